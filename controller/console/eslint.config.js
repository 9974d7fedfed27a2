import { readFileSync } from "node:fs";
import { defineConfig, globalIgnores } from "eslint/config";
import tseslint from "typescript-eslint";

const here = "controller/console/";
const unlinted = readFileSync(new URL("../../.ci/unlinted", import.meta.url), "utf8")
  .split("\n")
  .filter((path) => path.startsWith(here))
  .map((path) => path.slice(here.length));

export default defineConfig(globalIgnores(["dist", "src/api/schema.d.ts", ...unlinted]), tseslint.configs.recommended);
