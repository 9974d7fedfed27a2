import { readFileSync } from "node:fs";
import { defineConfig } from "vite";

const licence = (name: string) => `/*! ${name}\n${readFileSync(`node_modules/${name}/LICENSE`, "utf8")}*/`;

export default defineConfig({
  // Relative addresses work behind any path prefix.
  base: "./",
  build: {
    modulePreload: false,
    rolldownOptions: {
      output: {
        // Without hashes: ../server/src/api/console.rs embeds the files by name.
        entryFileNames: "console/[name].js",
        assetFileNames: "console/[name][extname]",
        postFooter: ["preact", "uplot"].map(licence).join("\n"),
      },
    },
  },
});
