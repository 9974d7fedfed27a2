// Builds a single-page shop with Vite, and serves it.
//
// The build `label` changes one label, and with it the names of two chunks. The build `fallback` has lost its API route,
// so the single-page fallback answers those calls with index.html and 200. The build `missing` has lost its main script.

import { readdirSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { resolve } from "node:path";
import sirv from "sirv";
import * as vite from "vite";

const [build, port] = process.argv.slice(2);
const outDir = resolve(`dist-${build}`);
const products = JSON.stringify(Array.from({ length: 20 }, (_, number) => `Product ${number}`));

process.env.VITE_CART_LABEL = ["label", "missing"].includes(build) ? "Your basket" : "Your cart";
await vite.build({ root: resolve(import.meta.dirname, "src"), logLevel: "error", build: { outDir } });
for (const name of readdirSync(resolve(outDir, "assets"))) {
  if (build === "missing" && name.startsWith("index-")) rmSync(resolve(outDir, "assets", name));
}
const files = sirv(outDir, { single: true, setHeaders: (response) => response.setHeader("cache-control", "no-store") });

createServer({ keepAliveTimeout: 0 }, (request, response) => {
  if (request.url !== "/api/products" || build === "fallback") return files(request, response);
  response.setHeader("content-type", "application/json").end(products);
}).listen(port, "127.0.0.1");
