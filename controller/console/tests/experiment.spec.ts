import { type Page, expect } from "@playwright/test";
import { readFileSync } from "node:fs";
import type { Schema } from "../src/api/types";
import { type Demo, test, tokenOf } from "./demo";
import { act, button, commands, confirm, expectAccessible, open, region, signIn, status } from "./person";

const RESULTS = "services/shop/experiments/button";
const REASON = "<img src=x onerror=alert(1)><b>sells</b> more";

/** Users who buy three times as often with the green button, so that it wins within seconds. */
async function addShoppers(demo: Demo) {
  const visit = async (number: number) => {
    const headers = { "x-user-id": `user-${number}` };
    const cart = await fetch(`${demo.address("traffic")}/shop/cart`, { headers });
    if (number % 10 >= ((await cart.text()).includes("green") ? 6 : 2)) return;
    await (await fetch(`${demo.address("traffic")}/api/v1/orders`, { method: "POST", headers })).text();
  };
  for (let first = 0; first < 600; first += 10)
    await Promise.all(Array.from({ length: 10 }, (_, number) => visit(first + number)));
}

/** The figures of the first goal on the page, and in the API. Shoppers keep coming, so the two agree only at its end. */
async function purchases(demo: Demo, page: Page) {
  const { goals }: Schema["ExperimentResults"] = await demo.api(RESULTS);
  const rows = await region(page, "Goal purchase").locator("tbody tr").all();
  const cells = await Promise.all(rows.map((row) => row.locator("th, td").allTextContents()));
  const shown = cells.map(([group, ...figures]) => [
    group,
    ...figures.slice(0, 4).map((it) => parseFloat(it.replaceAll(",", ""))),
  ]);
  const known = goals[0]!.groups.map(({ group, units, converted, mean, lift }) => [
    group,
    units,
    converted,
    expect.closeTo(mean! * 100, 0.9),
    lift ? expect.closeTo(lift.estimate * 100, 0.9) : NaN,
  ]);
  return { shown, known };
}

test("an experiment shows its winner, and an operator ships it", async ({ demo, page }) => {
  await demo.start();
  await addShoppers(demo);
  await signIn(page, demo.address(), "bob");
  await expect(region(page, "Experiments")).toContainText(/button.*shop.*running.*control 50%, green 50%.*green wins/);
  await open(page, "shop");
  await region(page, "Experiments").getByRole("link", { name: "button" }).click();
  await expect(page).toHaveURL(/#\/experiment\/shop\/button$/);
  await open(page, "Fleet");
  await open(page, "button");
  await expect(region(page, "Verdict")).toContainText("green wins: purchase +");

  const setup = region(page, "Setup");
  await expect(setup.locator("tbody tr")).toHaveText([/control baseline50%color = "gray"/, /green 50%color = "green"/]);
  // The slots are random, so one split in twenty is doubtful.
  await expect(setup).toContainText(/Started.* ago.*100% of users.*Split check(passed|doubtful)/);

  const green = region(page, "Goal purchase").getByRole("row", { name: "green" });
  await expect(green).toContainText("better");
  const left = async (part: string) => (await green.getByRole("img").locator(part).boundingBox())!.x;
  await expect.poll(async () => (await left(".range")) - (await left(".zero"))).toBeGreaterThan(0);
  await expect(page.getByRole("img", { name: "Lift in purchase" })).toHaveAccessibleName(/green: .*; low: .*; high: /);
  await expect(region(page, "Health").getByRole("row", { name: "green" })).toContainText(/0 \(0%\).* ms/);

  await expectAccessible(page);

  await button(page, "Ship").click();
  await expect(page.getByRole("dialog").getByLabel("Group")).toHaveValue("green");
  await demo.api(`${RESULTS}/commands`, { command: "stop", group: "green", reason: "complaints" }, "alice");
  await confirm(page, REASON);
  await expect(page.getByRole("dialog")).toContainText("your command was not applied");
  await page.keyboard.press("Escape");
  await expect(status(page, "State")).toHaveText("stopped");
  await expect(region(page, "Verdict")).toContainText("green wins");
  await button(page, "Ship").click();
  await confirm(page, REASON);
  await expect(status(page, "State")).toHaveText("shipped");
  await expect(setup).toContainText(/now 0%.*now 100%/);
  await expect(commands(page)).toHaveText(["Download CSV", "Ship another", "Resume", "Stop"]);
  for (const name of ["Verdict", "History"]) await expect(region(page, name)).toContainText(REASON);
  await expect(page.locator("main img")).toHaveCount(0);
  await expect(async () => {
    const { shown, known } = await purchases(demo, page);
    expect(shown).toEqual(known);
  }).toPass({ timeout: 40_000 });

  const [file] = await Promise.all([page.waitForEvent("download"), button(page, "Download CSV").click()]);
  expect(file.suggestedFilename()).toBe("shop-button.csv");
  expect(readFileSync(await file.path(), "utf8")).toMatch(/"purchase",.*"green",/);

  await open(page, "History");
  await button(page, "Experiments").click();
  await expect(page.getByRole("listitem")).toHaveText([
    /shop experiment button is shipped.*bob: <img/,
    /green of experiment button is stopped/,
  ]);
  await open(page, "shop");

  await test.step("events, changes, rare goals and a mismatch are shown", async () => {
    const json: Schema["ExperimentResults"] = await demo.api(RESULTS);
    const goal = json.goals[0]!;
    goal.events = {
      counted: 1200,
      capped: 0,
      before_exposure: 3,
      unmatched: 576,
      outside_window: 0,
      excluded: 0,
      dropped: 0,
    };
    goal.groups[1]!.lift = null;
    json.setup!.split = "failed";
    json.experiment.verdict!.kind = "not_trustworthy";
    json.changes = [{ at: Date.now(), text: "goal refund was added" }];
    await page.route(`**/${RESULTS}`, (route) => route.fulfill({ json }));
    await page.reload();
    await expect(region(page, "Goal purchase")).toContainText(
      /points.*1,200 counted, 3 before exposure, 576 unmatched/,
    );
    await expect(region(page, "Verdict")).toContainText("goal refund was added");
    await expect(setup).toContainText("Sample ratio mismatch");
    await expect(green).toContainText("unreliable");
  });

  await test.step("a stop needs no results", async () => {
    await page.route(`**/${RESULTS}`, (route) => route.fulfill({ status: 503, json: { detail: "the store is away" } }));
    await page.reload();
    await expect(page.getByText("the store is away")).toBeVisible();
    await act(page, "Stop", "all participants get control");
    await expect(status(page, "State")).toHaveText("stopped");
    await page.unroute(`**/${RESULTS}`);
  });

  await test.step("a viewer follows it, and cannot act", async () => {
    await button(page, "Sign out").click();
    await signIn(page, page.url(), "vera");
    await expect(page.getByText("Commands require the operator role")).toBeVisible();
    await expect(page.getByRole("button", { name: /Ship|Stop|Resume/ })).toHaveCount(0);
    const resume = { command: "resume", reason: "one more day" };
    await expect(demo.api(`${RESULTS}/commands`, resume, "vera")).rejects.toThrow(/viewer/);
    await demo.api(`${RESULTS}/commands`, resume);
    await expect(status(page, "State")).toHaveText("running");
    await page.goto(`${demo.address()}/#/experiment/shop/banner`);
    await expect(page.getByRole("alert")).toContainText("no such experiment, only button");
  });

  await test.step("a removed experiment keeps its results", async () => {
    demo.editPolicy((text) => text.replace("experiment: button", "experiment: banner"));
    await page.goto(`${demo.address()}/#/experiment/shop/button`);
    await expect(region(page, "Verdict")).toContainText(/green wins.*removed from the policy/i, { timeout: 20_000 });
    await expect(region(page, "Goal purchase")).toBeVisible();
  });
});

test("a page of another origin evaluates flags, and reads nothing else", async ({ demo, page }) => {
  await demo.start();
  await page.goto(demo.address("demo page"));
  const ask = (path: string, headers: Record<string, string>, method = "POST") =>
    page.evaluate(
      async ({ url, ...request }) => {
        const answer = await fetch(url, request);
        return { status: answer.status, tag: answer.headers.get("etag"), body: await answer.json().catch(() => null) };
      },
      {
        url: demo.address() + path,
        method,
        headers: { "content-type": "application/json", ...headers },
        body: method === "POST" ? JSON.stringify({ context: { targetingKey: "u1" } }) : undefined,
      },
    );

  const flags = "/ofrep/v1/evaluate/flags";
  const flag = { key: "color", value: expect.stringMatching(/^(gray|green)$/), reason: "SPLIT" };
  for (const [name, prefix] of Object.entries({ authorization: "Bearer ", "x-api-key": "" })) {
    const proof = { [name]: prefix + tokenOf("eve") };
    expect(await ask(`${flags}/color`, proof)).toMatchObject({ status: 200, body: flag });
    const all = await ask(flags, proof);
    expect(all).toMatchObject({ status: 200, tag: expect.any(String), body: { flags: [flag] } });
    expect(await ask(flags, { ...proof, "if-none-match": all.tag! })).toMatchObject({ status: 304 });
  }
  expect(await ask(flags, { "x-api-key": "ombre_wrong" })).toMatchObject({ status: 401 });
  // Alice may read it, so only the missing CORS headers can be in the way.
  await demo.api("status", undefined, "alice");
  for (const name of ["eve", "alice"] as const)
    await expect(ask("/v1/status", { authorization: `Bearer ${tokenOf(name)}` }, "GET")).rejects.toThrow(
      "Failed to fetch",
    );
});
