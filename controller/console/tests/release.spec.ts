import { expect } from "@playwright/test";
import { test } from "./demo";
import { button, confirm, expectAccessible, expectLegible, open, region, signIn, status } from "./person";

test("the fleet is live, and five keys roll a release back", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, demo.address(), "alice");
  const releases = region(page, "Releases");
  await expect(releases).toContainText("20%");
  await demo.command("shop", { set_weight: 35 });
  await expect(releases).toContainText("35%");
  await expectAccessible(page);
  await expect.poll(() => demo.versionOfCarol()).toBe("v2");

  for (const key of ["j", "r"]) await page.keyboard.press(key);
  await expect(page.getByRole("dialog")).toContainText("After failed back v2 has 0%");
  await expectAccessible(page);
  for (const key of ["Tab", "Enter", "Enter"]) await page.keyboard.press(key);
  await expect(status(page, "Outcome")).toContainText("alice asked for it (Users see errors)");
  await expect(releases).toContainText("failed back");
  await expect(page.getByRole("link", { name: "shop" })).toBeFocused();
  await expect.poll(() => demo.versionOfCarol()).toBe("v1");
});

test("a release shows its evidence, and who changed it first", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, demo.address(), "alice");
  await open(page, "shop");
  await expect(region(page, "Requests")).toContainText(/v2 [\d.]+\/sv1 [\d.]+\/s/);
  await expectAccessible(page);

  await button(page, "Promote").click();
  await expect(page.getByRole("dialog")).toContainText(/After.*25%/);
  await demo.command("shop", "pause");
  await confirm(page);
  await expect(page.getByRole("dialog")).toContainText("bob changed the release first");
  // This time bob comes while alice's command is on its way.
  await page.route("**/commands", (route) => demo.command("shop", { set_weight: 30 }).then(() => route.continue()), {
    times: 1,
  });
  await confirm(page);
  await expect(page.getByRole("dialog")).toContainText(/bob changed the release first.*Now.*30%.*After.*50%/);
  expect((await demo.api("services/shop")).share).toBe(30);
  await confirm(page);
  await expect(region(page, "Now")).toContainText("50% on v2");
  await expect(page.getByRole("img", { name: "Share" })).toHaveAccessibleName(/20% to 50%; promote; set weight/);
  await expect(region(page, "Steps")).toContainText(/25% skipped.*50% paused.*100% upcoming/);
  await expect(region(page, "Sync log")).toHaveCount(0);
  await expect(region(page, "Now")).toContainText(/of 1 Envoy(?!s)/);

  await test.step("one row for each action, with the reason as it was typed", async () => {
    const reason = "a `b` <i>c</i>  `";
    await demo.command("shop", { set_weight: 40 }, reason);
    await expect(region(page, "History").getByRole("listitem").filter({ hasText: "40%" })).toHaveCount(1);
    for (const name of ["Now", "History"]) await expect.poll(() => region(page, name).innerText()).toContain(reason);
  });

  await test.step("a phone has the settings in a menu, and the commands in one row", async () => {
    await page.setViewportSize({ width: 390, height: 800 });
    const top = async (name: string) => (await button(page, name).boundingBox())!.y;
    expect(await top("Roll back")).toBe(await top("Promote"));
    expect((await page.getByRole("banner").boundingBox())!.height).toBeLessThan(90);
    await expect(button(page, "Sign out")).toBeHidden();
    await button(page, "Settings").click();
    await page.getByLabel("Theme").selectOption("Dark");
    await expect(page.locator("html.dark")).toHaveCount(1);
    await expectLegible(page);
  });
});

test("audiences are listed, and Explain names the deciding condition", async ({ demo, page }) => {
  await demo.start();
  demo.editPolicy(
    (text) => `${text}    audiences:
      staff: { all: [{ address: 203.0.113.0/24 }, { claim: groups, has: <b>staff }] }
    rules: [{ audience: staff, version: v2 }]
`,
  );
  const rule = "rule 1 puts staff on v2";
  await signIn(page, demo.address(), "alice");
  await open(page, "shop");
  await expect(region(page, "Now")).toContainText(`${rule}: the address is in 203.0.113.0/24 and claim groups`);
  await open(page, "Policy");
  await expect(region(page, "Audiences")).toContainText(`shop: ${rule}`);

  await open(page, "Explain");
  await page.getByLabel("A request").fill("/shop/cart\nx-user-id: bob");
  await page.getByText("Client address and JWT claims").click();
  await page.getByLabel("Client address").fill("203.0.113.7");
  await button(page, "Explain").click();
  await expect(region(page, "Decision")).toContainText("outside (not: claim groups has the member <b>staff)");
  await page.getByLabel("Verified claims").fill('{ "groups": ["<b>staff"] }');
  await button(page, "Explain").click();
  await expect(region(page, "Decision")).toContainText(`goes to v2 (cluster demo_v2): ${rule} (the address is in`);
  await page.getByLabel("A request").fill("/shop/cart\nx-user-id: a `b` c");
  await button(page, "Explain").click();
  await expect(region(page, "Decision")).toContainText("a `b` c (header");
  await expectAccessible(page);
});

test("a difference offers Accept, and failed requests stay text", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, demo.address(), "alice");
  const path = "/pay/<b>7</b>";
  const failed = {
    method: "GET",
    path,
    status: 500,
    ending: "server_error",
    flags: "",
    request_id: "1f",
    trace_id: "",
  };
  await page.route("**/history?service=shop", async (route) => {
    const { entries } = await demo.api("history?service=shop");
    entries[0].detail.exemplars = [failed];
    await route.fulfill({ json: { entries } });
  });
  await open(page, "shop");
  await expect(region(page, "Failed requests of the last fail-back")).toContainText(`GET ${path}500server error`);
  await expect(button(page, "Accept")).toHaveCount(0);
  await page.route("**/services/shop", async (route) => {
    const release = await demo.api("services/shop");
    release.judgement = { findings: [{ check: "shape", level: "hold" }] };
    await route.fulfill({ json: release });
  });
  await expect(button(page, "Accept")).toBeVisible();
  await expectAccessible(page);
});
