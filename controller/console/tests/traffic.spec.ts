import { type Page, expect } from "@playwright/test";
import type { ServiceHealth, VersionHealth } from "../src/api/types";
import { test } from "./demo";
import { button, expectAccessible, inspect, open, region, signIn, versionRow } from "./person";

test("the first page shows v1 taking over from a broken v2", async ({ demo, page, context }) => {
  await demo.launch();
  const tour = await context.newPage();
  await tour.goto(demo.address("demo page"));
  await signIn(page, demo.address(), "bob");
  const [traffic, v2] = [region(page, "Live traffic"), versionRow(page, "v2")];
  await expect(v2.getByRole("cell")).toHaveText([/serving/, /[1-9].*%/, /[1-9]/, "0%", /\d ms/]);
  await expect(v2.getByRole("img")).toHaveCount(3);
  await expect(versionRow(page, "canary").first()).toContainText("unknown");
  await expect(tour.getByText(/answered by v2: [1-9]/)).toBeVisible();

  await button(tour, "Break v2").click();
  await expect(tour.getByText(/answered by v1: [1-9]/)).toBeVisible();
  await expect(traffic).toContainText(/[\d.]+ requests\/s moved v2: home serves its requests/);
  await expect(page.getByText("1 degraded version")).toBeVisible();
  await button(tour, "Check v2 with X-Stage").click();
  await expect(tour.getByText("X-Stage: v2 answered 500")).toBeVisible();
  await region(page, "Needs attention").getByRole("link", { name: "shop" }).first().click();
  await expect(page.getByText(/Needs attention: v2 failed/)).toBeVisible();
  await expect(v2).toContainText("degraded");
  await expect(region(page, "Other events").locator(".badge.warn", { hasText: "version degraded" })).toBeVisible();
  await expectAccessible(page);

  await button(tour, "Repair v2").click();
  await expect(tour.getByText("Repair v2: done")).toBeVisible();
  await button(tour, "Check v2 with X-Stage").click();
  await expect(tour.getByText("X-Stage: v2 answered 200")).toBeVisible();
});

test("a service without a release has a page with its versions", async ({ demo, page }) => {
  await demo.start();
  const versions = ["v1", "v2"].map((name) => ({ name, cluster: `demo_${name}` }));
  const service = { name: "cart", bind: ["demo_v1"], versions, default: "v1", detect: ["accept"], degrade: {} };
  demo.editPolicy(() => JSON.stringify({ apiVersion: "ombre/v1", services: [service] }));
  await signIn(page, `${demo.address()}/#/release/cart`, "vera");
  await expect(versionRow(page, "v1")).toBeVisible();
  await expect(versionRow(page, "v2").getByRole("cell")).toHaveText([/unknown/, /0%|–/, "0", "–", "–"]);
  await expect(page.getByRole("alert")).toHaveCount(0);
  await inspect(page, "versions");
  await open(page, "Fleet");
  await expect(region(page, "Live traffic")).toContainText("cart");
  await expect(region(page, "Releases")).toHaveCount(0);
  await page.goto(`${demo.address()}/#/release/nothing`);
  await expect(page.getByRole("alert")).toContainText("nothing");
});

test("among 200 services, the failing ones come first", async ({ demo, page }) => {
  await demo.start();
  const health = Array.from({ length: 197 }, (_, number) => serviceOf(`idle-${number}`, [versionOf("v1")]));
  const busy = { health: "serving", share: 50 };
  const message = "the move was taken back, because <b>v1</b> did no better";
  health.push(
    serviceOf("search", [versionOf("v1", busy, 12_345), versionOf("v2", { ...busy, guard: "kept" }, 12_345)]),
    serviceOf("reviews", [versionOf("v1", { health: "not_counted" })]),
    serviceOf("payments", [
      versionOf("v1", busy, 40),
      versionOf("2027-01-01-preview", { ...busy, health: "failing", guard: "reverted", message }, 40),
    ]),
  );
  await mockHealth(page, health);
  await signIn(page, demo.address(), "vera");
  const traffic = region(page, "Live traffic");
  await expect(traffic.locator("tbody a")).toHaveText(["payments", "search", "idle-0"]);
  await expect(page.getByText("1 failing version")).toBeVisible();
  await expect(traffic).toContainText(message);
  await expect(traffic).toContainText("idle-0 no requests in the last minute");
  await expect(traffic).toContainText("The reports of 1 Envoy do not arrive");
  await expect(region(page, "Releases")).toBeVisible();
  await inspect(page, "services");

  await button(page, "Show more services (200 total)").click();
  await expect(traffic.locator("tbody a")).toHaveCount(53);
  await page.getByRole("searchbox").fill("not counted");
  await expect(versionRow(page, "v1").getByRole("cell")).toHaveText(["not counted", "–", "–", "–", "–"]);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

function mockHealth(page: Page, health: ServiceHealth[]) {
  return page.route("**/v1/fleet", async (route) => {
    const fleet = await (await route.fetch()).json();
    await route.fulfill({ json: { ...fleet, health } });
  });
}

function serviceOf(service: string, versions: VersionHealth[]): ServiceHealth {
  return { service, versions, needs_person: [], uncounted_envoys: ["edge-7"] };
}

/** A version that has had about `rate` requests a second for five minutes. */
function versionOf(version: string, fields: Partial<VersionHealth> = {}, rate = 0): VersionHealth {
  const span = (ago: number) => ({
    at: Date.now() - ago * 10_000,
    requests_per_second: rate * (1 + Math.sin(ago) / 10),
    moved_per_second: 0,
    ...(rate > 0 && { errors: fields.health === "failing" && ago < 8 ? 100 : 0.04, p95_ms: 120 + (ago % 4) }),
  });
  const history = Array.from({ length: 30 }, (_, index) => span(30 - index));
  return { version, health: "unknown", traffic: span(0), history, takeovers: [], ...fields };
}
