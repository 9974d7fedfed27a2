// New users in Chromium. Each opens the catalog, keeps the tab open for a while, and then opens the cart.

import { setTimeout as sleep } from "node:timers/promises";
import { action, run, timeout, url } from "../traffic.js";
import { browser } from "./browser.js";

const REQUESTS_PER_VISIT = 5;
const READING_MS = 3000;
// An overloaded machine skips visits, because further tabs would slow it down more.
const MAX_VISITS = 8;

// A new tab costs far more CPU than a visit, so users take over idle ones.
const idle = [];
let visits = 0;

async function show(tab, name) {
  const shown = await tab.evaluate(
    (name) =>
      globalThis.show?.(name).then(
        () => true,
        () => false,
      ),
    name,
  );
  if (!shown) throw new Error("blank page");
}

async function visit() {
  if (visits === MAX_VISITS) return;
  visits++;
  const tab = idle.pop() ?? (await browser.newPage({ viewport: { width: 200, height: 100 } }));
  await tab.context().clearCookies();
  const opened = await action("catalog", async () => {
    await tab.goto(url, { timeout });
    await show(tab, "catalog");
  });
  if (opened) {
    await sleep(READING_MS);
    await action("cart", () => show(tab, "cart"));
  }
  idle.push(tab);
  visits--;
}

run(visit, REQUESTS_PER_VISIT);
