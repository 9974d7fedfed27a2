import { expect } from "@playwright/test";
import { test } from "./demo";
import { button, confirm, expectAccessible, open, region, signIn, status } from "./person";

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

test("a release shows its evidence, and who was faster", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, demo.address(), "alice");
  await open(page, "shop");
  await expect(region(page, "Requests")).toContainText(/v2 [\d.]+\/sv1 [\d.]+\/s/);
  await expectAccessible(page);

  await button(page, "Promote").click();
  await expect(page.getByRole("dialog")).toContainText(/After.*25%/);
  await demo.command("shop", "pause");
  await confirm(page);
  await expect(page.getByRole("dialog")).toContainText("bob was faster");
  // This time bob comes while alice's command is on its way.
  await page.route("**/commands", (route) => demo.command("shop", { set_weight: 30 }).then(() => route.continue()), {
    times: 1,
  });
  await confirm(page);
  await expect(page.getByRole("dialog")).toContainText(/bob was faster.*Now.*30%.*After.*50%/);
  expect((await demo.api("services/shop")).share).toBe(30);
  await confirm(page);
  await expect(region(page, "Now")).toContainText("50% on v2");
  await expect(page.getByRole("img", { name: "Share" })).toHaveAccessibleName(
    /20% to 50%; alice: promote; bob: set weight/,
  );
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
  await expectAccessible(page);
});
