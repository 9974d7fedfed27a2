// The demo of `make run` for one test: the real controller, Envoy and both versions, with an access file.

import { test as base, expect } from "@playwright/test";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

const PEOPLE = { alice: "admin", bob: "operator", vera: "viewer", eve: "evaluator" };
export type Person = keyof typeof PEOPLE;
/** The demo itself uses alice's token, see tests/src/access.rs. */
export const tokenOf = (name: Person) => `ombre_${name === "alice" ? "7e57".repeat(16) : name}`;

const read = (path: string) => readFileSync(new URL(path, import.meta.url), "utf8");
const serviceFields = (path: string) => read(path).replace(/^(?=.)/gm, "    ");
const POLICY = read("../../../envoy/demo-policy.yaml") + serviceFields("../../../envoy/demo-experiment.yaml");

export class Demo {
  readonly dir = mkdtempSync(join(tmpdir(), "ombre-"));
  output = "";
  private children: ChildProcess[] = [];

  /** Starts with a policy that names the candidate, so that a release is always running. */
  start(environment: Record<string, string> = {}) {
    return this.launch(["--policy", this.write("first-policy.yaml", POLICY)], environment);
  }

  /** Without options, starts with the slots that `init --canary` writes. */
  async launch(options: string[] = [], environment: Record<string, string> = {}) {
    this.writeAccess();
    const child = this.run(`${process.env.OMBRE_BIN}-demo`, ["--dir", this.dir, ...options], {
      OMBRE_ACCESS: join(this.dir, "access.yaml"),
      ...environment,
    });
    await expect.poll(() => this.output.includes("Ctrl-C") || child.exitCode !== null, { timeout: 120_000 }).toBe(true);
    expect(child.exitCode, this.output).toBeNull();
  }

  /** Starts a program that ends with the test. */
  run(program: string, options: string[], environment = {}) {
    const child = spawn(program, options, { env: { ...process.env, ...environment } });
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => (this.output += text));
    this.children.push(child);
    return child;
  }

  async stop() {
    for (const child of this.children) if (child.kill()) await once(child, "exit");
    rmSync(this.dir, { recursive: true, force: true });
  }

  /** The addresses that the demo has printed under this name. */
  addresses(name: string) {
    return [...this.output.matchAll(new RegExp(`^${name} +(http\\S+)`, "gm"))].map((found) => found[1]!);
  }

  address(name = "controller") {
    return this.addresses(name)[0]!;
  }

  /** The ids of the demo's processes of this name. */
  processes(name: "envoy" | "ombre") {
    const found = execFileSync("pgrep", ["-P", String(this.children[0]!.pid), name], { encoding: "utf8" });
    return found.trim().split("\n").map(Number);
  }

  /** Stops the demo's processes of this name for the time of `work`. */
  async freeze(name: "envoy" | "ombre", work: () => Promise<void>) {
    const pids = this.processes(name);
    const send = (signal: string) => pids.forEach((pid) => process.kill(pid, signal));
    send("SIGSTOP");
    await work().finally(() => send("SIGCONT"));
  }

  write(name: string, text: string) {
    const path = join(this.dir, name);
    writeFileSync(`${path}.new`, text);
    renameSync(`${path}.new`, path);
    return path;
  }

  writeAccess(more = {}) {
    const principals = Object.entries(PEOPLE).map(([name, role]) => {
      const hash = createHash("sha256")
        .update(tokenOf(name as Person))
        .digest("hex");
      return { name, role, services: ["*"], tokens: [`sha256:${hash}`] };
    });
    this.write("access.yaml", JSON.stringify({ apiVersion: "ombre/v1", principals, ...more }));
  }

  editPolicy(edit: (text: string) => string, file = "policy.yaml") {
    this.write(file, edit(readFileSync(join(this.dir, file), "utf8")));
  }

  /** Starts an automatic ramp of another build of v2. */
  ramp() {
    const policy = POLICY.replace(/^ {4}rollout:.*\n/m, serviceFields("ramp.yaml"));
    this.write("policy.yaml", policy.replace("bld-b71c004", "bld-c82d115"));
  }

  /** Adds releases that share the clusters of `shop`, which therefore cannot stay bound to them. */
  async addServices(names: string[], more = (_number: number) => ({})) {
    const versions = [
      { name: "v1", cluster: "demo_v1" },
      { name: "v2", cluster: "demo_v2" },
    ];
    const service = (name: string) => ({
      name,
      routes: [{ name, path: `/${name}` }],
      versions,
      default: "v1",
      unit: ["mint"],
      rollout: { candidate: "v2", weight: 5 },
    });
    this.editPolicy(
      (text) =>
        text.replace(/bind: .*/, "") +
        names.map((name, number) => `  - ${JSON.stringify({ ...service(name), ...more(number) })}\n`).join(""),
    );
    await expect
      .poll(async () => (await this.api("fleet")).releases.length, { timeout: 120_000 })
      .toBe(names.length + 1);
  }

  /** Asks the API beside the browser. */
  async api(path: string, body?: unknown, as: Person = "bob") {
    const answer = await post(`${this.address()}/v1/${path}`, body, { authorization: `Bearer ${tokenOf(as)}` });
    if (!answer.ok) throw new Error(`${path}: ${await answer.text()}`);
    return answer.json();
  }

  command(service: string, command: unknown, reason = "as agreed") {
    return this.api(`services/${service}/commands`, { command, reason });
  }

  /** Does what a button of the demo's page does. */
  async press(button: string) {
    expect((await post(this.address("demo page"), button)).ok).toBe(true);
  }

  /** The version that Envoy gives a user among the first 20 %. */
  async versionOfCarol() {
    const answer = await fetch(`${this.address("traffic")}/shop/cart`, { headers: { "x-user-id": "carol" } });
    return (await answer.json()).version;
  }
}

/** Without a body it is a GET. */
function post(url: string, body: unknown, headers = {}) {
  return fetch(url, {
    method: body ? "POST" : "GET",
    headers: { "content-type": "application/json", ...headers },
    body: JSON.stringify(body),
  });
}

export async function freePort() {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}

/** Every test also fails by an exception in a page, and by anything that the CSP has to block. */
export const test = base.extend<{ demo: Demo }>({
  demo: async ({ context }, use, info) => {
    const [demo, problems] = [new Demo(), [] as string[]];
    context.on("weberror", (error) => problems.push(String(error.error().stack)));
    context.on("console", (message) => /Content.Security.Policy/.test(message.text()) && problems.push(message.text()));
    await use(demo);
    if (info.status !== "passed") console.log(demo.output.slice(-1000));
    await demo.stop();
    expect(problems).toEqual([]);
  },
});
