// Three controllers with one PostgreSQL, behind an nginx with TLS and a path prefix that asks them in turn.

import { expect } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { type Demo, freePort, test } from "../demo";
import { act, button, region, status } from "../person";
import { signInAtProvider, startProvider } from "../provider";

test.use({ ignoreHTTPSErrors: true });

function startProxy(demo: Demo, port: number) {
  execFileSync(
    "openssl",
    "req -x509 -newkey rsa:2048 -nodes -subj /CN=ops.test -keyout key.pem -out cert.pem".split(" "),
    { cwd: demo.dir, stdio: "ignore" },
  );
  const servers = demo.addresses("controller").map((url) => `server ${new URL(url).host};`);
  const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((name) => `${name}_temp_path ${name};`);
  const config = `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; ${folders.join(" ")}
      upstream ombre { ${servers.join(" ")} }
      server {
        listen 127.0.0.1:${port} ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem;
        location /ombre/ { proxy_pass http://ombre/; proxy_http_version 1.1; }
      }
    }`;
  demo.run(process.env.NGINX_PATH!, ["-p", demo.dir, "-e", "stderr", "-c", demo.write("nginx.conf", config)]);
}

test("one session works at every controller, and outlives the leader", async ({ demo, page, context }) => {
  const port = await freePort();
  const url = `https://ops.test:${port}/ombre/`;
  await demo.start({ HA: "3", OMBRE_CONSOLE_URL: url });
  startProxy(demo, port);
  await startProvider(demo, url);
  await expect(() => page.goto(`${url}#/release/shop`)).toPass();
  await signInAtProvider(page, "olga");
  await act(page, "Promote", "v2 at 25%");
  await expect(region(page, "Now")).toContainText("25% on v2");

  const [cookie] = await context.cookies(`${url}v1/`);
  expect(cookie).toMatchObject({ secure: true, path: "/ombre/v1" });
  const headers = {
    cookie: `${cookie!.name}=${cookie!.value}`,
    "ombre-session-key": await page.evaluate(() => localStorage["ombre-session-key /ombre/"]),
  };
  const statuses = () =>
    Promise.all(
      demo.addresses("controller").map((address) =>
        fetch(`${address}/v1/services/shop/series`, { headers }).then(
          (it) => it.status,
          () => 0,
        ),
      ),
    );
  expect(await statuses()).toEqual([200, 200, 200]);

  const firstMinute = async () => (await demo.api("services/shop/series")).points[0];
  await expect.poll(firstMinute, { timeout: 120_000 }).toMatchObject({ seconds: 60 });
  const before = await firstMinute();
  const leaders = () => [...demo.output.matchAll(/kill -9 (\d+)/g)].map((found) => Number(found[1]));
  const known = leaders();
  process.kill(known.at(-1)!, "SIGKILL");
  await expect.poll(() => leaders().length).toBeGreaterThan(known.length);
  await expect.poll(statuses).toEqual([200, 200, 200]);
  expect(await firstMinute()).toEqual(before);
  await expect(status(page, "Connection")).toHaveText("live");
  await act(page, "Roll back", "After");
  await expect(status(page, "Phase")).toHaveText("rolled back");

  await button(page, "Sign out").click();
  await expect.poll(statuses).toEqual([401, 401, 401]);
});
