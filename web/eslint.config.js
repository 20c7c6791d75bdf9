import js from "@eslint/js";
import globals from "globals";

export default [
  js.configs.recommended,
  {
    files: ["**/*.js", "**/*.mjs", "**/*.cjs"],
    rules: {
      "eqeqeq": "error",
      "no-var": "error",
      "prefer-const": "error",
      "no-implied-eval": "error",
      "no-shadow": "error",
      "max-lines": ["error", 500],
      "max-lines-per-function": ["error", 60],
      // Users' texts are text, whatever they contain.
      "no-restricted-properties": [
        "error",
        { property: "innerHTML", message: "Use textContent or replaceChildren." },
        { property: "outerHTML", message: "Use replaceWith." },
        { property: "insertAdjacentHTML", message: "Use append." },
      ],
    },
  },
  { files: ["lab/**/*.js", "console/**/*.js"], languageOptions: { globals: globals.browser } },
  { files: ["tests/**/*.mjs", "eslint.config.js"], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
  { files: ["**/*.cjs"], languageOptions: { globals: globals.node } },
];
