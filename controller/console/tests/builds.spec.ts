import { expect } from "@playwright/test";
import { test, tokenOf } from "./demo";
import { act, button, commands, confirm, expectAccessible, inspect, open, region, signIn, status } from "./person";

test("an operator releases, retries and undoes a build", async ({ demo, page }) => {
  await demo.start();
  const service = {
    name: "cart",
    bind: ["demo_v1"],
    versions: [
      { name: "blue", cluster: "demo_v1" },
      { name: "green", cluster: "demo_v2" },
    ],
    default: "blue",
    rollout: { slots: ["blue", "green"], weight: 5 },
  };
  demo.editPolicy(() => JSON.stringify({ apiVersion: "ombre/v1", services: [service] }));
  const served = async () => (await (await fetch(`${demo.address("traffic")}/basket`)).json()).version;
  await signIn(page, demo.address(), "bob");
  await expect(region(page, "Between releases")).toContainText("blue is stable; green is idle");
  await expect(demo.api("services/cart/builds", { command: "reserve", reason: "no role" }, "vera")).rejects.toThrow(
    "403",
  );
  await open(page, "cart");
  const builds = region(page, "Builds");
  await act(page, "Reserve slot", "No pipeline can deploy to green");
  await expect(builds).toContainText("green is reserved by bob");

  await button(page, "Release build").click();
  await page.getByLabel("Build ID").fill("1.4.2");
  await expectAccessible(page);
  await confirm(page);
  await expect(region(page, "Now")).toContainText("5% on green");
  await page.getByRole("link", { name: "Fleet" }).click();
  await expect(region(page, "Releases")).toContainText("blue → build 1.4.2");
  await open(page, "cart");
  await demo.command("cart", { rollback: { force: false } });
  await expect(status(page, "Phase")).toContainText("rolled back");
  await inspect(page, "rollback");
  await act(page, "Retry build", "starts its ramp again");
  await expect(region(page, "Recent releases")).toContainText("1.4.2running");
  await demo.command("cart", { set_weight: 100 });
  await expect(builds).toContainText("build 1.4.2 on green is stable");
  await expect(region(page, "Now")).toHaveCount(0);
  await expect.poll(served).toBe("v2");
  await expectAccessible(page);

  // Another operator is faster.
  await button(page, "Undo release").click();
  await expect(page.getByRole("dialog")).toContainText("from build 1.4.2 on green to blue");
  await demo.api("services/cart/builds", { command: "undo", reason: "errors" }, "alice");
  await confirm(page);
  await expect(page.locator("dialog")).toHaveCount(0);
  await expect(builds).toContainText("blue is stable");
  await expect(region(page, "Recent releases")).toContainText("1.4.2undone");
  await expect(button(page, "Undo release")).toHaveCount(0);
  await expect.poll(served).toBe("v1");
});

test("a pause and a rollback apply although the ramp has moved", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, `${demo.address()}/#/release/shop`, "bob");
  await expect(status(page, "Phase")).toHaveText("held");
  const applyAfterStep = async (verb: string, share: number) => {
    await button(page, verb).click();
    await demo.command("shop", { set_weight: share });
    await confirm(page);
    await expect(page.locator("dialog")).toHaveCount(0);
  };
  await applyAfterStep("Pause", 30);
  expect((await demo.api("services/shop")).holds).toContainEqual(expect.objectContaining({ by: "paused" }));
  await applyAfterStep("Roll back", 60);
  await expect(status(page, "Phase")).toContainText("rolled back");
});

test("an operator sees the jobs, and cancels one whose deployment hangs", async ({ demo, page }) => {
  await demo.launch();
  const environment = { OMBRE_CONTROLLER: demo.address(), OMBRE_TOKEN: tokenOf("bob") };
  const release = (build: string) =>
    demo.run(process.env.OMBRE_BIN!, ["release", "shop", "--build", build, "--", "sleep", "600"], environment);
  await signIn(page, `${demo.address()}/#/release/shop`, "bob");
  const jobs = region(page, "Jobs").getByRole("listitem");
  const hung = release("b1");
  await expect(jobs).toHaveText([/build b1: deploying to canary/]);
  release("b2");
  await expect(jobs).toHaveText([/build b1: deploying/, /build b2: queued at place 1/]);
  await inspect(page, "jobs");

  await act(page, "Cancel the job of b1", "the job exits with 2");
  await expect.poll(() => hung.exitCode).toBe(2);
  await expect(jobs).toHaveText([/build b2: deploying to canary/]);
  await expect(region(page, "Recent releases")).toContainText("b1cancelled");
  await expect(region(page, "Other events")).not.toContainText("b1");
});

test("a held build leads with what is wrong, and idle services count as stable", async ({ demo, page }) => {
  await demo.start();
  await page.route("**/v1/services/shop", async (route) => {
    const release = await (await route.fetch()).json();
    await route.fulfill({ json: { ...release, phase: "ramping", needs_person: ["POST /login is slower"] } });
  });
  await page.route("**/v1/services/shop/commands", (route) =>
    route.fulfill({ json: { commands: ["accept", "rollback"] } }),
  );
  await page.route("**/v1/fleet", async (route) => {
    const fleet = await (await route.fetch()).json();
    await route.fulfill({ json: { ...fleet, slots: [{ service: "cart", usage: "free", text: "v1 is stable" }] } });
  });
  await signIn(page, demo.address(), "bob");
  await expect(page.getByRole("button", { name: /^1 .*Stable/ })).toBeVisible();
  await open(page, "shop");
  await expect(status(page, "Phase").locator(".warn")).toHaveText("on hold");
  await expect(commands(page)).toHaveText(["Accept", "Roll back"]);
  await expect(button(page, "Accept")).not.toHaveClass(/primary/);
  await page.unrouteAll({ behavior: "ignoreErrors" });
});

test("a build is one release, with its stages and endpoints", async ({ demo, page }) => {
  await demo.start();
  const service = {
    name: "cart",
    bind: ["demo_v1"],
    versions: [
      { name: "home", cluster: "demo_v1" },
      { name: "canary", cluster: "demo_v2" },
    ],
    default: "home",
    unit: [{ header: "x-user-id" }],
    rollout: { slots: ["home", "canary"], home: "home", weight: 10, within: "5m", watch: "1s" },
    degrade: { sustained: { latency: "20s" }, evidence: { interval: "250ms", judge: "500ms" } },
  };
  demo.editPolicy(() => JSON.stringify({ apiVersion: "ombre/v1", services: [service] }));
  await signIn(page, demo.address(), "bob");
  await expect(region(page, "Between releases")).toContainText("canary is idle");
  await open(page, "cart");
  const release = (slot: string) =>
    demo.api("services/cart/builds", { command: "release", build: "r2", slot, reason: "merged" });
  await release("canary");
  for (let user = 0; user < 20; user++)
    await fetch(`${demo.address("traffic")}/basket/${user}`, { headers: { "x-user-id": `${user}` } });
  const steps = region(page, "Steps");
  await expect(steps.locator("li b")).toHaveText(["10%", "25%", "50%", "100%", "Watch", "Home"]);
  await expect(region(page, "Endpoints")).toContainText("GET /basket/*");
  await expectAccessible(page);

  await demo.command("cart", { set_weight: 100 });
  await expect(region(page, "Builds")).toContainText("build r2 on canary is stable");
  await expect(region(page, "Endpoints")).toContainText("r2 / home");
  await release("home");
  await expect(steps.locator("[aria-current] b")).toHaveText("Home");
  await expect(region(page, "Recent releases").locator("tbody tr")).toHaveText([/^r2on canary/]);
  await expect(button(page, "Roll back")).toHaveCount(0);
  await expect(region(page, "Builds").locator("code")).toContainText("ombre release cart --undo --build");
  await expect(demo.command("cart", { rollback: { force: false } })).rejects.toThrow(/both slots run.*--undo/);

  const path = "GET /<img src=x>/**b**";
  await page.route("**/v1/services/cart/endpoints", async (route) => {
    const table = await (await route.fetch()).json();
    await route.fulfill({ json: { ...table, rows: [{ ...table.rows[0], endpoint: path }] } });
  });
  await page.route("**/v1/services/cart", async (route) => {
    const triggers = [{ trigger: "sustained", text: "1 of 20 requests failed", level: 10 }];
    await route.fulfill({ json: { ...(await (await route.fetch()).json()), triggers } });
  });
  await expect(region(page, "Endpoints").locator("tbody code")).toHaveText([path]);
  await expect(region(page, "Triggers")).toContainText("not significant");
  await page.unrouteAll({ behavior: "ignoreErrors" });
});
