import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  { ignores: ["vite/src/**"], languageOptions: { globals: globals.node } },
  { files: ["vite/src/**"], languageOptions: { globals: globals.browser } },
];
