import { expect } from "@playwright/test";
import { test } from "../demo";
import { button, region, signIn, versionRow } from "../person";

test("the first page shows a repaired v2 getting its requests back", async ({ demo, page, context }) => {
  await demo.launch();
  const tour = await context.newPage();
  await tour.goto(demo.address("demo page"));
  await signIn(page, demo.address(), "bob");
  const [traffic, v2] = [region(page, "Live traffic"), versionRow(page, "v2")];
  await expect(v2).toContainText("serving");

  await button(tour, "Break v2").click();
  await expect(traffic).toContainText("moved");
  await button(tour, "Repair v2").click();
  await expect(v2.getByRole("cell").first()).toHaveText("serving", { timeout: 90_000 });
  await expect(traffic).not.toContainText("moved");
});
