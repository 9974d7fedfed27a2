import { expect } from "@playwright/test";
import { test } from "./demo";
import { button, expectAccessible, region, signIn } from "./person";

test("the demo's first line signs in once, and a token does always", async ({ demo, page, context }) => {
  await demo.start();
  const link = /^Open the console: (\S+)\n/.exec(demo.output)![1]!;
  await page.goto(link);
  await expect(region(page, "Releases")).toContainText("shop");
  expect(page.url()).not.toContain("link=");
  expect(await context.cookies()).toMatchObject([{ httpOnly: true, sameSite: "Strict", path: "/v1" }]);

  // Another port is the same site, so that the browser sends the cookie along.
  const foreign = await context.newPage();
  await foreign.goto(demo.address("demo page"));
  await foreign.evaluate(async (url) => {
    const request = { method: "POST", credentials: "include", body: '{"command":"pause","reason":"forged"}' } as const;
    await Promise.allSettled([
      fetch(url, { ...request, mode: "no-cors" }),
      fetch(url, { ...request, headers: { "content-type": "application/json" } }),
    ]);
  }, `${demo.address()}/v1/services/shop/commands`);
  expect((await demo.api("services/shop")).held_by).not.toContain("paused");
  expect((await context.request.get(`${demo.address()}/v1/fleet`)).status()).toBe(401);
  await foreign.close();

  await button(page, "Sign out").click();
  await expect(page.getByLabel("Token")).toBeVisible();
  await page.goto(link);
  await expect(page.getByRole("alert")).toContainText("this link was used");
  await page.getByLabel("Token").fill("wrong");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("this token is not valid");
  await expectAccessible(page);
  await signIn(page, demo.address(), "bob");
});
