// Five minutes of the demo's v2, which fill the charts of the first page.

import { expect } from "@playwright/test";
import { test } from "../demo";
import { button, expectAccessible, inspect, open, region, signIn, versionRow } from "../person";

const MINUTES = { timeout: 240_000 };

test("a slow v2 is degraded, returns, and then breaks", async ({ demo, page, context }) => {
  await demo.launch();
  const tour = await context.newPage();
  await tour.goto(demo.address("demo page"));
  await signIn(page, demo.address(), "alice");
  const health = versionRow(page, "v2").getByRole("cell").first();
  const points = async () => (await demo.api("fleet")).health[0].versions[0].history?.length ?? 0;
  await expect.poll(points, MINUTES).toBeGreaterThan(6);

  await button(tour, "Slow v2 down").click();
  await expect(region(page, "Needs attention")).toContainText("v2 took longer than 800ms", MINUTES);
  await expect(tour.getByText("answered by v2: 0")).toBeVisible();
  await expect(tour.getByText("slow: 0")).toBeVisible();
  await expectAccessible(tour);
  await button(tour, "Repair v2").click();
  await expect(health).toHaveText("serving", MINUTES);
  await expect.poll(points, MINUTES).toBeGreaterThan(26);

  await button(tour, "Break v2").click();
  await expect(health).toContainText("degraded");
  await expect(versionRow(page, "v2").getByRole("cell").nth(1)).toHaveText("0%");
  await inspect(page, "traffic");
  if (process.env.OMBRE_BLESS) await tour.screenshot({ path: "../../target/screens/demo.png" });
  await button(tour, "Repair v2").click();
  await open(page, "shop");
  await expect(health).toHaveText("serving", MINUTES);
  await expect(region(page, "Other events").locator(".badge.good").first()).toHaveText("version recovered", MINUTES);
  await inspect(page, "recovered");
});
