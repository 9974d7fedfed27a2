// Twenty users whose tabs stay open and keep loading a lazy page, beside new visitors. Two of them open second tabs.
// Half of them use a name, to which Chromium sends no `Sec-Fetch-` headers. It treats the loopback like HTTPS.

import { setTimeout as sleep } from "node:timers/promises";
import { action, timeout, url } from "../traffic.js";
import { browser } from "./browser.js";

const origin = (user) => (user % 2 ? url.replace("127.0.0.1", "shop.test") : url);

async function load(tab, user) {
  const response = await tab.goto(origin(user), { timeout });
  await tab.evaluate(() => globalThis.show("cart"));
  return response.headers()["x-ombre-decision"];
}

/** Loads the page's own chunk under a new URL, and returns the decision for a call. */
function use(tab) {
  return tab.evaluate(async () => {
    const chunk = performance.getEntriesByType("resource").find(({ name }) => name.includes("/cart-"));
    await import(`${chunk.name}?${Math.random()}`);
    return (await fetch("/api/products")).headers.get("x-ombre-decision");
  });
}

async function repeat(name, pause, perform) {
  for (;;) {
    await action(name, async () => console.log(`${name}: ${await perform()}`));
    await sleep(pause);
  }
}

const tabs = [];
for (let user = 0; user <= 20; user++) {
  const context = await browser.newContext({ viewport: { width: 200, height: 100 } });
  tabs.push(await context.newPage());
  await load(tabs[user], user);
}
const visitor = tabs.pop();
let visits = 0;
repeat("visitor", 200, async () => {
  await visitor.context().clearCookies();
  return load(visitor, visits++);
});
for (const [user, tab] of tabs.entries()) {
  const second = user < 2 && (await tab.context().newPage());
  if (second) repeat("second", 3000, () => load(second, user));
  repeat(second ? "first" : "single", 2000, () => use(tab));
}
