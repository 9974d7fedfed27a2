// What a service leaves behind: earlier releases, long logs and ended Envoy processes, also on a phone.

import { type Page, expect } from "@playwright/test";
import { readFileSync } from "node:fs";
import { test } from "../demo";
import { button, expectLegible, inspect, open, region, signIn, status } from "../person";

const REASON = '=1+1 `a` <b>b</b>,  "c" `';

async function exported(page: Page, format: string) {
  const [file] = await Promise.all([page.waitForEvent("download"), button(page, `Export ${format}`).click()]);
  return readFileSync(await file.path(), "utf8");
}

test("a release is shown apart from the earlier ones", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, `${demo.address()}/#/release/shop`, "alice");
  await demo.command("shop", { set_weight: 60 });
  demo.ramp();
  await expect(region(page, "Steps")).toContainText("50% needs approval");
  await button(page, "p50").click();
  await expect(region(page, "Latency")).toContainText(/v1 [\d.]+ ms.*slow 400 ms \(above the chart\)/);
  await expect(page.getByRole("img", { name: "Latency" })).toHaveAccessibleName(/axis 0 ms to \d\d?(\.\d+)? ms/);
  await demo.press("dead");
  await expect(region(page, "Steps")).toContainText(/0% rolled back.*% failed here/);
  demo.editPolicy((text) => text.replace(/(name|candidate|canary-v2): v2/g, "$1: v3"));

  const earlier = region(page, "Recent releases").locator("tbody tr");
  await expect(earlier).toHaveText([/^bld-/, /bld-.*rolled back/, /bld-b71c004superseded/]);
  await expect(region(page, "Share")).toContainText(/v3 \d+%v2 bld-\w+ \(earlier\)v2 bld-b71c004 \(earlier\)/);
  await expect(page.getByRole("img", { name: "Share" })).toHaveAccessibleName(/v2 bld-b71c004: 20% to 60%; .*rollback/);
  await expect(region(page, "History")).toContainText(
    "rollout.candidate v2 → v3, removed version v2, added version v3",
  );
  await inspect(page, "earlier");

  demo.editPolicy((text) => text.replace(/^ {4}rollout:.*\n/m, ""));
  await expect(earlier).toHaveCount(3);
});

test("search and export reach beyond the first page", async ({ demo, page }) => {
  await demo.start();
  await demo.command("shop", { set_weight: 21 }, REASON);
  for (let number = 0; number < 120; number++) await demo.command("shop", { set_weight: 30 + (number % 2) });
  await expect(demo.api("services/shop/commands", { command: "pause", reason: "no" }, "vera")).rejects.toThrow();
  await signIn(page, `${demo.address()}/#/history`, "alice");
  const items = page.getByRole("listitem");
  await expect(items).toHaveCount(50);
  for (const count of [100, 122]) {
    await button(page, "Show older entries").click();
    await expect(items).toHaveCount(count);
  }
  await expect(button(page, "Show older entries")).toHaveCount(0);
  await page.reload();
  await page.getByLabel("Search the history").fill("Set-Weight `a`");
  await expect(items).toHaveCount(1);
  expect(await items.innerText()).toContain(REASON);

  await open(page, "Audit");
  const rows = page.locator("tbody tr");
  await page.getByLabel("Outcome", { exact: true }).and(page.locator("select")).selectOption("refused");
  await expect(rows).toHaveText([/vera/]);
  await page.reload();
  await page.getByLabel("User", { exact: true }).selectOption("bob");
  await page.getByLabel("Time", { exact: true }).selectOption("Last hour");
  expect(JSON.parse(await exported(page, "JSON")).entries).toHaveLength(121);
  await page.getByLabel("Search the audit log").fill("<b>");
  await expect(rows).toHaveCount(1);
  expect(await rows.innerText()).toContain(REASON);
  const lines = (await exported(page, "CSV")).trimEnd().split("\r\n");
  expect(lines).toEqual([
    expect.stringContaining('"reason"'),
    expect.stringContaining(`"'=1+1 \`a\` <b>b</b>,  ""c""`),
  ]);
});

test("an Envoy that was restarted is listed once", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, `${demo.address()}/#/envoys`, "vera");
  await expect(page.getByText("1 Envoy, 0 with problems")).toBeVisible();
  // The demo ends with its own Envoy, so this one is a second, whose admin interface and listener take free ports.
  const options = readFileSync(`/proc/${demo.processes("envoy")[0]}/cmdline`, "utf8").split("\0");
  let ports = 0;
  const config = readFileSync(options[options.indexOf("-c") + 1]!, "utf8").replace(/port_value: \d+/g, (port) =>
    ++ports <= 2 ? "port_value: 0" : port,
  );
  const own = ["-c", demo.write("second.yaml", config), "--service-node", "second", "--disable-hot-restart"];
  const start = (workers: string) => demo.run(process.env.ENVOY_PATH!, [...own, "--concurrency", workers]);
  const rows = page.getByRole("row", { name: "second" });

  const first = start("2");
  await expect(rows).toHaveText([/2 workers/]);
  first.kill();
  await expect(page.getByText("1 ended process", { exact: true })).toBeVisible();
  await expect(rows).toHaveCount(0);
  start("1");
  await expect(rows).toHaveText([/, 1 worker\s*serving.*up to date/]);
  await page.getByText("1 ended process").click();
  await expect(page.getByRole("group", { name: "Ended processes" })).toContainText(/second\s*replaced/);
  await inspect(page, "ended");
});

test("every screen and dialog is legible at every width", async ({ demo, page }) => {
  await demo.start();
  await demo.command("shop", { set_weight: 33.333 }, "x".repeat(300));
  demo.editPolicy((text) => text.replace("weight: 20", "weight: 40"));
  await signIn(page, demo.address(), "alice");
  const screens = {
    fleet: ["Blackout"],
    "release/shop": ["Follow policy", "Promote", "Pause", "Set weight", "Roll back"],
    "experiment/shop/button": ["Ship", "Stop"],
    ...{ history: [], policy: [], envoys: [], audit: [], explain: [] },
  };
  for (const width of [320, 390, 768, 1060, 1440]) {
    await page.setViewportSize({ width, height: 800 });
    for (const [screen, dialogs] of Object.entries<string[]>(screens)) {
      await page.goto(`${demo.address()}/#/${screen}`);
      await expect(status(page, "Connection")).toHaveText("live");
      await expect(page.getByText("Loading…")).toHaveCount(0);
      await expectLegible(page);
      for (const name of dialogs) {
        await button(page, name).click();
        if (screen.startsWith("release")) await expect(page.getByRole("dialog")).toContainText("After");
        await expectLegible(page);
        await page.keyboard.press("Escape");
      }
    }
  }
});
