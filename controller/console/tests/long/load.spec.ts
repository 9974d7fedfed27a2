// The fleet with 500 releases and 50 events a second, for five minutes, measured in the browser.

import { expect } from "@playwright/test";
import { createServer, request } from "node:http";
import { createInterface } from "node:readline";
import { type Demo, freePort, test } from "../demo";
import { button, region, signIn, status } from "../person";

const SERVICES = Array.from({ length: 499 }, (_, number) => `service-${number}`);
const EVENTS_A_SECOND = 52;
const MINUTES = 5;
const KEYS = ["j", "j", "k", "/", "4", "Backspace", "Enter"];

/** An automatic ramp with many steps. */
function ramp(number: number) {
  const steps = Array.from({ length: 90 }, (_, step) => step + 5);
  return {
    allow: ["trailing_slash"],
    rollout: { candidate: "v2", weight: 5, steps, hold: `${8 + (number % 20)}s` },
    degrade: {
      sustained: { errors: 0.3, slow: 0.3 },
      drift: { enabled: false },
      evidence: { judge: "1s", short: "3s", window: "4s", enough: 20 },
      guards: { min_requests: 20 },
    },
  };
}

/**
 * A proxy that repeats the newest event whenever the stream is below its rate. A debug build of the controller makes
 * fewer events, and in bursts, which are easier for the page than a steady flow.
 */
async function startProxy(demo: Demo) {
  const count = { real: 0, all: 0 };
  const server = createServer((asked, answer) => {
    const forwarded = request(
      demo.address() + asked.url,
      { method: asked.method, headers: asked.headers, agent: false },
      (answered) => {
        answer.writeHead(answered.statusCode!, answered.headers).flushHeaders();
        if (asked.url !== "/v1/events") return void answered.pipe(answer);
        const [opened, before] = [Date.now(), count.all];
        let newest = "";
        const send = () => {
          count.all++;
          answer.write(`${newest}\n\n`);
        };
        createInterface(answered)
          .on("error", () => answer.end())
          .on("line", (line) => {
            if (!line.startsWith("data:")) return;
            newest = line;
            count.real++;
            send();
          });
        const timer = setInterval(() => {
          while (newest && count.all - before < ((Date.now() - opened) / 1000) * EVENTS_A_SECOND) send();
        }, 20);
        answer.on("close", () => clearInterval(timer));
      },
    );
    asked.pipe(forwarded).on("error", () => answer.destroy());
  });
  const port = await freePort();
  server.listen(port, "127.0.0.1").unref();
  return { url: `http://127.0.0.1:${port}/`, count };
}

test("500 services and 50 events a second stay smooth", async ({ demo, page, context }) => {
  await demo.start();
  await demo.addServices(SERVICES, ramp);
  const { url, count } = await startProxy(demo);
  await signIn(page, url, "bob");
  await expect(button(page, "Show more (500 total)")).toBeVisible();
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
  const before = { ...count };
  const begun = Date.now();
  const kilobytes: number[] = [];
  let moves = 0;
  for (let minute = 1; minute <= MINUTES; minute++) {
    while (Date.now() < begun + minute * 60_000) {
      // These services have no traffic, so only commands move them.
      await demo.command(SERVICES[moves % 400]!, { set_weight: 6 + (moves++ % 80) });
      for (const key of KEYS) await page.keyboard.press(key, { delay: 300 });
    }
    await browser.send("HeapProfiler.collectGarbage");
    kilobytes.push(Math.round((await browser.send("Runtime.getHeapUsage")).usedSize / 1024));
  }

  const rate = (of: "real" | "all") => ((count[of] - before[of]) * 1000) / (Date.now() - begun);
  const { delay, painted } = await keys.jsonValue();
  const quantiles = (all: number[]) =>
    [0.5, 0.99, 1].map((it) => Math.round(all.toSorted((a, b) => a - b)[Math.ceil(it * all.length) - 1]!));
  console.log(
    `${rate("all").toFixed(1)} events/s, ${rate("real").toFixed(1)} of them new; heap after each minute: ${kilobytes} KiB`,
  );
  console.log(
    `${delay.length} keys (median, p99, most): input delay ${quantiles(delay)} ms, painted after ${quantiles(painted)} ms`,
  );
  expect(rate("real")).toBeGreaterThan(0);
  if (process.env.OMBRE_BENCH_CONSOLE) {
    expect(rate("all")).toBeGreaterThanOrEqual(50);
    expect(quantiles(delay)[1]).toBeLessThan(100);
  }
  expect(kilobytes.at(-1)! - kilobytes[0]!).toBeLessThan(1024);
  await demo.command("service-498", { rollback: { force: false } });
  await expect(region(page, "Releases")).toContainText("requested by bob");
  await expect(status(page, "Connection")).toHaveText("live");
});
