import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.recommended,
  // A browser test runs in Node.js, and passes functions to the page.
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
];
