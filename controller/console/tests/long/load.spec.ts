// The fleet with 500 releases and 50 events a second, for five minutes, measured in the browser.

import { expect } from "@playwright/test";
import { setTimeout as pace } from "node:timers/promises";
import { test } from "../demo";
import { button, region, signIn, status } from "../person";

const SERVICES = Array.from({ length: 499 }, (_, number) => `service-${number}`);
/** Each makes two events: the command and its transition. */
const COMMANDS_A_SECOND = 26;
const MINUTES = 5;
const KEYS = ["j", "j", "k", "/", "4", "Backspace", "Enter"];

test("500 services and 50 events a second stay smooth", async ({ demo, page, context }) => {
  await demo.start();
  await demo.addServices(SERVICES);
  await signIn(page, demo.address(), "bob");
  await expect(button(page, "Show more of 500")).toBeVisible();
  const keys = await page.evaluateHandle(() => {
    const keys = { delay: [] as number[], painted: [] as number[] };
    const measure = ({ timeStamp }: Event) => {
      keys.delay.push(performance.now() - timeStamp);
      requestAnimationFrame(() => setTimeout(() => keys.painted.push(performance.now() - timeStamp)));
    };
    addEventListener("keydown", measure, { capture: true });
    return keys;
  });
  const browser = await context.newCDPSession(page);
  const newestEvent = async () => (await demo.api("history?limit=1")).entries[0].id;
  const [first, begun] = [await newestEvent(), Date.now()];

  let sent = 0;
  const commanders = Array.from({ length: 4 }, async () => {
    while (Date.now() < begun + MINUTES * 60_000) {
      const number = sent++;
      await pace(Math.max(0, begun + (number * 1000) / COMMANDS_A_SECOND - Date.now()));
      await demo.command(SERVICES[(number * 37) % SERVICES.length]!, { set_weight: 6 + (number % 90) });
    }
  });
  const kilobytes: number[] = [];
  for (let minute = 1; minute <= MINUTES; minute++) {
    while (Date.now() < begun + minute * 60_000) {
      for (const key of KEYS) await page.keyboard.press(key, { delay: 300 });
    }
    await browser.send("HeapProfiler.collectGarbage");
    kilobytes.push(Math.round((await browser.send("Runtime.getHeapUsage")).usedSize / 1024));
  }
  await Promise.all(commanders);

  const rate = ((await newestEvent()) - first) / (MINUTES * 60);
  const { delay, painted } = await keys.jsonValue();
  const quantiles = (all: number[]) =>
    [0.5, 0.99, 1].map((it) => Math.round(all.toSorted((a, b) => a - b)[Math.ceil(it * all.length) - 1]!));
  console.log(`${rate.toFixed(1)} events/s; heap after each minute: ${kilobytes} KiB`);
  console.log(
    `${delay.length} keys (median, p99, most): input delay ${quantiles(delay)} ms, painted after ${quantiles(painted)} ms`,
  );
  expect(rate).toBeGreaterThanOrEqual(50);
  expect(quantiles(delay)[1]).toBeLessThan(100);
  expect(kilobytes.at(-1)! - kilobytes[0]!).toBeLessThan(1024);
  await demo.command("service-0", { set_weight: 1.234 });
  await expect(region(page, "Releases")).toContainText("1.234%");
  await expect(status(page, "Connection")).toHaveText("live");
});
