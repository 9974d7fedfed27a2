import { expect } from "@playwright/test";
import { type ChainService, connectedChains, pathAt, stagesOf } from "../src/chains/layout";
import { test } from "./demo";
import { button, inspect, open, region, signIn } from "./person";

const serviceOf = (service: string, ...behind: string[]): ChainService => ({
  service,
  behind,
  versions: ["v1"],
  serving: ["v1"],
  colors: {},
});

test("the demo's chain shows each version's health, and the path of a color", async ({ demo, page }) => {
  await demo.launch();
  await signIn(page, demo.address(), "vera");
  const path = region(page, "Call chain of shop").locator("[aria-current=true]");
  await expect(path.last()).toHaveText(/main.*serving/);
  await button(page, "canary-v2").click();
  await expect(path.locator("b")).toHaveText(["v2", "main"]);
  await button(page, "pr-17").click();
  await expect(path.last()).toContainText("pr-17");
  await inspect(page, "chain");

  await open(page, "Explain");
  await page.getByLabel("A request").fill("/shop/pay?color=pr-17\nx-user-id: bob");
  await button(page, "Explain").click();
  await expect(region(page, "Decision")).toContainText("payments: pr-17, because");
});

test("callers come first, also in diamonds and cycles", () => {
  const diamond = [serviceOf("d", "a", "b"), serviceOf("b", "a"), serviceOf("c", "a"), serviceOf("a")];
  const chains = connectedChains([...diamond, serviceOf("x", "y"), serviceOf("y", "x")]);
  const drawn = chains.map((chain) => stagesOf(chain).map((stage) => stage.map((it) => it.service).join("")));
  expect(drawn).toEqual([
    ["a", "bc", "d"],
    ["x", "y"],
  ]);
  expect(pathAt(serviceOf("a"), "constructor")).toEqual(["v1"]);
});
