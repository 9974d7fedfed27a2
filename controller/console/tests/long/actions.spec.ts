import { expect } from "@playwright/test";
import { freePort, test } from "../demo";
import { act, button, commands, expectAccessible, open, region, signIn, status } from "../person";

test("pause, resume, a blackout, and unlock", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, demo.address(), "bob");
  await act(page, "Blackout", "No release advances until");
  await expect(page.getByText("bob: as planned").first()).toBeVisible();
  await expectAccessible(page);
  await open(page, "shop");
  await expect(commands(page)).toHaveText(["Pause", "Set weight", "Roll back"]);
  await open(page, "Fleet");
  await act(page, "End blackout", "bob started the blackout");
  await open(page, "shop");
  await act(page, "Pause", "After");
  await expect(region(page, "Now")).toContainText("bob paused v2");
  await act(page, "Resume", "After");
  await expect(region(page, "Now")).not.toContainText("bob paused v2");

  demo.editPolicy((text) => `${text}    degrade: { guards: { trips_per_day: 1 } }\n`);
  await demo.press("dead");
  await expect(status(page, "Phase")).toHaveText("rolled back");
  await expectAccessible(page);
  await expect(commands(page)).toHaveText(["Unlock", "Pause"]);
  await act(page, "Unlock", "After");
  expect((await demo.api("services/shop")).held_by).not.toContain("locked");
});

test("a slow candidate shows in the latency, and is rolled back", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, `${demo.address()}/#/release/shop`, "vera");
  demo.ramp();
  await demo.press("slow");
  await expect(region(page, "Latency")).toContainText(/v2 [6-9]\d\d ms.*slow 400 ms/);
  await expect(status(page, "Phase")).toHaveText("rolled back");
});

test("a viewer may not act, and a session expires", async ({ demo, page }) => {
  await demo.start({ OMBRE_SESSION_LIFETIME: "15s" });
  await signIn(page, demo.address(), "vera");
  await expect(region(page, "Releases")).toContainText("shop");
  for (const key of ["j", "r", "Enter"]) await page.keyboard.press(key);
  await expect(page.getByText("Commands require the operator role")).toBeVisible();
  await expect(page.getByText(/^(Roll back|Promote|Audit)$/)).toHaveCount(0);
  await expect(page.getByRole("alert")).toContainText("Your session has ended");
  await signIn(page, page.url(), "bob");
  await expect(button(page, "Promote")).toBeVisible();
});

test("a guardrail has a chart, and the sync log its backlog", async ({ demo, page }) => {
  const address = `127.0.0.1:${await freePort()}`;
  demo.run(process.env.PROMETHEUS_PATH!, [
    `--config.file=${demo.write("prometheus.yml", "")}`,
    `--storage.tsdb.path=${demo.dir}/tsdb`,
    `--web.listen-address=${address}`,
  ]);
  await demo.start({ OMBRE_GUARDRAIL_PROMQL: `http://${address}` });
  const degrade = {
    guardrails: [{ name: "queue", promql: "vector(7)", max: 5 }],
    sync_log: { apply_url: "http://127.0.0.1:1/" },
  };
  demo.editPolicy((text) => `${text}    degrade: ${JSON.stringify(degrade)}\n`);
  await signIn(page, `${demo.address()}/#/release/shop`, "bob");
  await expect(region(page, "Guardrail queue")).toContainText("v2 7max 5");
  await expect(region(page, "Triggers")).toContainText("breached");
  await demo.api("services/shop/sync-log", [{ src_ver: "v2", dst_ver: "v1", pk: "a", payload: {}, ts: 1 }], "alice");
  await expect(region(page, "Sync log")).toContainText("Pending1");
  await button(page, "Set weight").click();
  await page.getByLabel("Share of v2").fill("1");
  await expect(page.getByRole("dialog")).toContainText("Not possible now");
  await button(page, "Cancel").click();
  await expectAccessible(page);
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
  await expect(region(page, "Decision")).toContainText("group button=");
  await expectAccessible(page);
});

test("failed requests stay text", async ({ demo, page }) => {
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
  await expect(region(page, "Sample failures before the last rollback")).toContainText(`GET ${path}500server error`);
  await expectAccessible(page);
});

test("a stopped experiment is not advised to keep running", async ({ demo, page }) => {
  await demo.start();
  await signIn(page, `${demo.address()}/#/experiment/shop/button`, "bob");
  await expect(region(page, "Verdict")).toContainText("keep running");
  await act(page, "Stop", "The experiment ends");
  await expect(status(page, "State")).toHaveText("stopped");
  expect(await region(page, "Verdict").innerText()).toContain("undecided");
  await expect(commands(page)).toHaveText(["Download CSV", "Ship", "Resume"]);
});
