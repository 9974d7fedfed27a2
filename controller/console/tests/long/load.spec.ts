// The fleet with 500 releases and 50 events a second, for five minutes, measured in the browser.

import { expect } from "@playwright/test";
import { type Demo, test, tokenOf } from "../demo";
import { button, region, signIn, status } from "../person";

const SERVICES = Array.from({ length: 499 }, (_, number) => `service-${number}`);
const MINUTES = 5;
const KEYS = ["j", "j", "k", "/", "4", "Backspace", "Enter"];

/** An automatic ramp with a step every 5 to 9 s. Each step is an event. */
function ramp(number: number) {
  const steps = Array.from({ length: 90 }, (_, step) => step + 5);
  return {
    allow: ["trailing_slash"],
    rollout: { candidate: "v2", weight: 5, steps, hold: `${5 + (number % 5)}s` },
    degrade: {
      sustained: { errors: 0.3, slow: 0.3 },
      drift: { enabled: false },
      evidence: { judge: "1s", short: "3s", window: "4s", enough: 20 },
      guards: { min_requests: 20 },
    },
  };
}

/** Counts on a second stream what the page gets. */
async function countEvents(demo: Demo) {
  const stream = await fetch(`${demo.address()}/v1/events`, {
    headers: { authorization: `Bearer ${tokenOf("vera")}` },
  });
  let count = 0;
  const counter = new WritableStream({ write: (text: string) => void (count += text.match(/^event:/gm)?.length ?? 0) });
  // The stream breaks when the demo ends.
  stream
    .body!.pipeThrough(new TextDecoderStream())
    .pipeTo(counter)
    .catch(() => {});
  return () => count;
}

test("500 services and 50 events a second stay smooth", async ({ demo, page, context }) => {
  await demo.start();
  await demo.addServices(SERVICES, ramp);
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
  const events = await countEvents(demo);
  const begun = Date.now();
  const kilobytes: number[] = [];
  for (let minute = 1; minute <= MINUTES; minute++) {
    while (Date.now() < begun + minute * 60_000) {
      for (const key of KEYS) await page.keyboard.press(key, { delay: 300 });
    }
    await browser.send("HeapProfiler.collectGarbage");
    kilobytes.push(Math.round((await browser.send("Runtime.getHeapUsage")).usedSize / 1024));
  }

  const rate = (events() * 1000) / (Date.now() - begun);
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
  await demo.command("service-498", { rollback: { force: false } });
  await expect(region(page, "Releases")).toContainText("bob asked for it");
  await expect(status(page, "Connection")).toHaveText("live");
});
