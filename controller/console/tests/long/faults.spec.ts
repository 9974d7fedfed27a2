import { expect } from "@playwright/test";
import { test } from "../demo";
import { expectAccessible, region, signIn, status } from "../person";

test("an Envoy is shown as behind, without statistics, and rejecting", async ({ demo, page }) => {
  await demo.start({ XDS: "1" });
  await signIn(page, `${demo.address()}/#/envoys`, "vera");
  const table = page.getByRole("table");
  await demo.freeze("envoy", async () => {
    await demo.command("shop", { set_weight: 30 });
    await expect(table).toContainText(/behind.*shop with 20% for the candidate, not 30%/);
    await expect(table).toContainText("no statistics");
  });
  await expect(table).toContainText("serving");
  const taken = new URL(demo.address("demo page")).host;
  demo.editPolicy((text) => `${text}  - { name: taken, address: "${taken}", default_cluster: demo_v1 }\n`, "xds.yaml");
  await expect(table).toContainText(/rejecting.*in use/);
  await expect(table).not.toContainText("up to date");
  await expectAccessible(page);
});

test("a controller that hangs makes the page stale", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, demo.address(), "vera");
  await expect(region(page, "Releases")).toContainText("shop");
  await demo.freeze("ombre", async () => {
    await expect(page.getByRole("alert")).toContainText("Stale since");
    await expect(region(page, "Releases")).toContainText("shop");
    await expectAccessible(page);
  });
  await expect(status(page, "Connection")).toHaveText("live");
});
