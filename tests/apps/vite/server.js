// Builds a single-page shop with Vite, and serves it.
//
// The build `label` changes one label, and with it the names of two chunks. The build `fallback` has lost its API route,
// so the single-page fallback answers those calls with index.html and 200.

import { createServer } from "node:http";
import { resolve } from "node:path";
import sirv from "sirv";
import * as vite from "vite";

const [build, port] = process.argv.slice(2);
const outDir = resolve(`dist-${build}`);
const products = JSON.stringify(Array.from({ length: 20 }, (_, number) => `Product ${number}`));

process.env.VITE_CART_LABEL = build === "label" ? "Your basket" : "Your cart";
await vite.build({ root: resolve(import.meta.dirname, "src"), logLevel: "error", build: { outDir } });
const files = sirv(outDir, { single: true, setHeaders: (response) => response.setHeader("cache-control", "no-store") });

createServer({ keepAliveTimeout: 0 }, (request, response) => {
  if (request.url !== "/api/products" || build === "fallback") return files(request, response);
  response.setHeader("content-type", "application/json").end(products);
}).listen(port, "127.0.0.1");
