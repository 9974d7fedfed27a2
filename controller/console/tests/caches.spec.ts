// What a browser keeps of a build that was rolled back, with what `ombre init --canary` writes.

import { expect } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { type Demo, freePort, test } from "./demo";

const TYPES = "type.googleapis.com/envoy.extensions.filters";
const address = (port_value: number) => ({ socket_address: { address: "127.0.0.1", port_value } });

/** Serves files as a web server without entity tags does. Returns its port. */
async function serve(build: string, modified: Date) {
  const files: Record<string, [string, string, string]> = {
    "/": ["text/html", "no-cache", `<script src="/dated.js"></script><script src="/kept.js"></script>`],
    "/kept.js": ["text/javascript", "max-age=86400", `document.title += " ${build}"`],
    "/dated.js": ["text/javascript", "no-cache", `document.title = "${build}"`],
  };
  const server = createServer((request, response) => {
    const [type, caching, text] = files[request.url!] ?? ["text/plain", "no-store", ""];
    const isFresh = Date.parse(request.headers["if-modified-since"] ?? "") >= modified.getTime();
    const headers = { "content-type": type, "cache-control": caching, "last-modified": modified.toUTCString() };
    response.writeHead(isFresh ? 304 : 200, headers).end(text);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return (server.address() as AddressInfo).port;
}

function plainEnvoy(listener: number, home: number) {
  const manager = {
    "@type": `${TYPES}.network.http_connection_manager.v3.HttpConnectionManager`,
    stat_prefix: "shop",
    route_config: {
      virtual_hosts: [
        { name: "all", domains: ["*"], routes: [{ match: { prefix: "/" }, route: { cluster: "shop" } }] },
      ],
    },
    http_filters: [{ name: "router", typed_config: { "@type": `${TYPES}.http.router.v3.Router` } }],
  };
  const filter_chains = [{ filters: [{ name: "http", typed_config: manager }] }];
  const endpoints = [{ lb_endpoints: [{ endpoint: { address: address(home) } }] }];
  const clusters = [{ name: "shop", load_assignment: { cluster_name: "shop", endpoints } }];
  return JSON.stringify({ static_resources: { listeners: [{ address: address(listener), filter_chains }], clusters } });
}

/** Starts Envoy and the controller in front of two builds. Returns the site's URL, and a way to run `ombre`. */
async function startSite(demo: Demo) {
  const [home, canary] = [await serve("good", new Date("2026-01-01")), await serve("bad", new Date("2026-02-01"))];
  const [listener, controller] = [await freePort(), `127.0.0.1:${await freePort()}`];
  const [program, path] = [process.env.OMBRE_BIN!, (name: string) => join(demo.dir, name)];
  const socket = ["--local-socket", path("run/delivery.sock")];
  const config = demo.write("envoy.yaml", plainEnvoy(listener, home));
  const init = ["init", "--envoy-config", config, "--canary", `shop=127.0.0.1:${canary}`, ...socket];
  execFileSync(program, init, { cwd: demo.dir });
  const state = ["--policy", path("policy.yaml"), "--state-dir", path("ombre-state")];
  demo.run(program, ["serve", "--listen", controller, ...state, ...socket]);
  demo.run(process.env.ENVOY_PATH!, ["-c", path("ombre-envoy.yaml"), "--disable-hot-restart", "--concurrency", "1"]);
  const ombre = (line: string) => {
    const OMBRE_TOKEN = readFileSync(path("ombre-state/admin-token"), "utf8").trim();
    const env = { ...process.env, OMBRE_CONTROLLER: `http://${controller}`, OMBRE_TOKEN };
    return execFileSync(program, line.split(" "), { env, encoding: "utf8", stdio: "pipe" });
  };
  await expect(() => expect(ombre("envoys")).toContain("serving")).toPass({ timeout: 60_000 });
  return { url: `http://127.0.0.1:${listener}/`, ombre };
}

test("cached scripts do not outlive a rollback", async ({ demo, page }) => {
  const { url, ombre } = await startSite(demo);
  const builds = async (user: number) => {
    const answer = await fetch(`${url}dated.js`, { headers: { "x-user-id": `${user}` } });
    return answer.text();
  };
  const allGet = (build: string) =>
    expect.poll(async () => (await Promise.all([...Array(40).keys()].map(builds))).every((it) => it.includes(build)));
  await expect(() => ombre("release shop --build r2")).toPass({ timeout: 60_000 });
  ombre("set-weight shop 99.999 --reason test");
  await allGet("bad").toBe(true);
  await page.goto(url);
  await expect(page).toHaveTitle("bad bad");

  ombre("rollback shop --reason errors");
  await allGet("good").toBe(true);
  // The list of refused builds follows the rollback in the next policy.
  const dated = { headers: { "if-modified-since": new Date("2026-02-01").toUTCString() } };
  await expect.poll(async () => (await fetch(`${url}dated.js`, dated)).status, { timeout: 10_000 }).toBe(200);
  await page.goto("about:blank");
  await page.goto(url);
  // Chromium obeys `Clear-Site-Data` for its disk cache, but a tab keeps fresh files in its own memory.
  await expect(page).toHaveTitle(/^good /);
  const tab = await page.context().newPage();
  await tab.goto(url);
  await expect(tab).toHaveTitle("good good");
});
