// Releases and faults from the demo's page, and then every screen with what they have left behind.

import { expect } from "@playwright/test";
import { test } from "../demo";
import { act, button, confirm, expectAccessible, inspect, open, region, signIn, status } from "../person";

const RAMP = { timeout: 180_000 };

test("the demo's page releases a broken build, a good one and a hotfix", async ({ demo, page, context }) => {
  await demo.launch();
  const tour = await context.newPage();
  await tour.goto(demo.address("demo page"));
  await signIn(page, demo.address(), "alice");
  await open(page, "shop");

  await button(tour, "Release a broken build").click();
  await expect(tour.getByText("broken-1 is in progress")).toBeVisible();
  await expect(tour.getByRole("log")).toContainText(/rolled back.*POST \/cart\/checkout/, RAMP);
  await expect(status(page, "Phase")).toContainText("rolled back");
  await expect(region(page, "Endpoints")).toContainText("POST /cart/checkout");
  await expect(region(page, "Sample failures before the last rollback")).toBeVisible();
  await expect(tour.getByText("broken-1 was not promoted")).toBeVisible();
  await inspect(page, "broken");

  await button(tour, "Release a good build").click();
  await expect(region(page, "Now")).toContainText("50% on", RAMP);
  await expect(region(page, "Sample failures before the last rollback")).toBeHidden();
  await inspect(page, "release");

  await button(tour, "Ship a hotfix").click();
  await expect(region(page, "Builds")).toContainText(/hotfix\S* on home is stable/, RAMP);
});

test("a ramp, a fault, the rollback, the recovery, and every screen", async ({ demo, page, context }) => {
  await demo.start();
  const tour = await context.newPage();
  await tour.goto(demo.address("demo page"));
  await expectAccessible(tour);
  await page.goto(demo.address());
  await expect(page.getByLabel("Token")).toBeVisible();
  await inspect(page, "sign-in");
  await signIn(page, demo.address(), "alice");
  await open(page, "shop");

  await test.step("the tour", async () => {
    const begun = Date.now();
    demo.ramp();
    for (const share of [10, 25, 50]) await expect(region(page, "Now")).toContainText(`${share}% on v2`, RAMP);
    await button(tour, "Make it fail 30%").click();
    await expect(region(page, "Triggers")).toContainText("over threshold");
    const seen = await page.waitForFunction(
      () => document.querySelector("[aria-label=Phase]")?.textContent === "rolled back" && Date.now(),
      null,
      { ...RAMP, polling: 20 },
    );
    const delay = Number(await seen.jsonValue()) - (await demo.api("services/shop")).since;
    if (process.env.OMBRE_BENCH_CONSOLE) expect(delay).toBeLessThan(2000);
    await button(tour, "Repair it").click();
    await expect(region(page, "Now")).toContainText(/rolled back from 50%/i);
    await expect(region(page, "Steps")).toContainText("50% failed here");
    await inspect(page, "failure");
    await expect(region(page, "Now")).toContainText("50% on v2", RAMP);
    await expect(page.getByText("Needs attention")).toBeVisible(RAMP);
    console.log(`rollback on the screen after ${delay} ms; the tour took ${Date.now() - begun} ms`);
    await inspect(page, "approval");
  });

  await test.step("fleet, and the approval", async () => {
    await demo.addServices(["accounts", "checkout", "payments", "reviews", "search"]);
    await demo.command("payments", { rollback: { force: false } }, "refunds are booked twice");
    await demo.command("accounts", { set_weight: 100 });
    await demo.command("checkout", { set_weight: 25 });
    await demo.command("search", "pause", "the index is being rebuilt");
    await open(page, "Fleet");
    await expect(region(page, "Releases").getByRole("link")).toHaveText([
      "shop",
      "payments",
      "accounts",
      "checkout",
      "reviews",
      "search",
    ]);
    await expect(region(page, "Releases")).toContainText(/paused · \d+ s.*refunds are booked twice/);
    await expect(page).toHaveTitle("(1) Fleet · ombre");
    await inspect(page, "fleet");
    await page.getByLabel("Filter releases").fill("paused");
    await expect(region(page, "Releases").getByRole("link")).toHaveText(["payments", "search"]);
    await region(page, "Needs attention").getByRole("link", { name: "shop" }).click();
    await button(page, "Roll back").click();
    await expect(page.getByRole("dialog")).toContainText("After");
    await inspect(page, "command");
    await page.keyboard.press("Escape");
    await act(page, "Approve", "After");
    await expect(region(page, "Now")).toContainText("100% on v2");
    await button(page, "Set weight").click();
    await page.getByLabel("Share of v2").fill("12.5");
    await expect(page.getByRole("dialog")).toContainText("v2 at 12.5%");
    await confirm(page);
    await expect(region(page, "Now")).toContainText("12.5% on v2");
    await expect(status(page, "Outcome")).toBeEmpty();
  });

  await test.step("history", async () => {
    await open(page, "All entries");
    await button(page, "Transitions").click();
    await expect(page.getByRole("listitem").filter({ hasText: /^[\d: -]+command/ })).toHaveCount(0);
    const failBack = page.getByRole("listitem").filter({ hasText: "50% -> 25%" });
    await failBack.getByText("Evidence", { exact: true }).click();
    // The test on users may fire between two judgements, and then no threshold was checked.
    await expect(failBack.getByRole("row", { name: "Errors" })).toContainText(/\([23]\d.*%\)0 \(0%\)(5%|–)$/);
    await inspect(page, "history");
    const time = failBack.locator("time");
    const at = new Date((await time.getAttribute("datetime"))!);
    await expect(time).toContainText(at.toLocaleTimeString("en-GB", { timeZone: "Europe/Berlin" }));
    await page.getByLabel("Time zone").selectOption("UTC");
    await expect(time).toContainText(`${at.toISOString().slice(11, 19)} UTC`);
  });

  await test.step("policy", async () => {
    await open(page, "Policy");
    demo.editPolicy((text) => text.replace("weight: 10,", "weight: 40,"));
    await expect(region(page, "Pending edits")).toContainText("the policy sets v2 to 40%");
    await expect(region(page, "Active files")).toContainText("weight: 40");
    const edit = page.getByRole("listitem").filter({ hasText: "10 → 40" });
    await edit.getByText("Changed fields").click();
    await expect(edit.getByRole("insertion")).toHaveText("40");
    demo.editPolicy((text) => text.replace("default: v1", "default: v7"));
    await expect(page.getByRole("region", { name: "Refused" })).toContainText(/policy.yaml:19:\d+.*v7.*v1/);
    await inspect(page, "policy");
    demo.editPolicy((text) => `${text.replace("default: v7", "default: v1")}debug: { token: sesame-sesame }\n`);
    await expect(region(page, "Active files")).toContainText("contains a secret");
  });

  await test.step("explain", async () => {
    await open(page, "Explain");
    const explain = async (text: string) => {
      await page.getByLabel("A request").fill(text);
      await button(page, "Explain").click();
    };
    await explain("curl -si -H 'x-user-id: carol' localhost:8080/shop/cart");
    await expect(region(page, "Decision")).toContainText(/goes to v.*carol.*slot/);
    await inspect(page, "explain");
    await explain("GET /shop/cart\nx-envoy-traffic-color: canary-v2");
    await expect(region(page, "Decision")).toContainText(/goes to v2.*canary-v2/);
    const traced = await fetch(`${demo.address("traffic")}/shop/cart`, {
      headers: { "x-debug-token": "sesame-sesame", "x-user-id": "dave" },
    });
    await explain(traced.headers.get("x-ombre-trace")!);
    await expect(region(page, "Decision")).toContainText(/traced.*dave/);
  });

  await test.step("experiment", async () => {
    await open(page, "Fleet");
    await open(page, "button");
    await expect(page.getByRole("img", { name: "Lift in revenue" })).toBeVisible();
    await inspect(page, "experiment");
  });

  await test.step("Envoys and audit", async () => {
    await open(page, "Envoys");
    await expect(page.getByRole("row", { name: "serving" })).toContainText("up to date");
    await inspect(page, "envoys");
    await open(page, "Audit");
    await expect(page.getByRole("row", { name: "alice approve shop done" })).toBeVisible();
    await expect(page.getByRole("row", { name: "alice sign in" })).toBeVisible();
    await inspect(page, "audit");
  });

  await test.step("charts and session outlive the controller", async () => {
    await page.goto(`${demo.address()}/#/release/shop`);
    const stale = page.waitForFunction(() => document.body.innerText.includes("Stale since"), null, { polling: 20 });
    await button(tour, "Kill and restart the controller").click();
    await stale;
    await expect(status(page, "Connection")).toHaveText("live");
    await button(page, "7 days").click();
    await expect(region(page, "Errors").getByRole("img")).toHaveAccessibleName(/v2: [\d.]+% to [1-9]/);
    await act(page, "Follow policy", "v2 at 40%");
    await expect(region(page, "Now")).toContainText("40% on v2");
  });
});
