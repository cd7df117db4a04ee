import { readFileSync } from "node:fs";
import js from "@eslint/js";
import globals from "globals";

const OLD_SCRIPTS = readFileSync(new URL(".prettierignore", import.meta.url), "utf8").match(/^static.*/gm);

/** The rooms of static/js, from the top floor down (docs/architecture.md). A room imports only from lower floors. */
const FLOORS = [["pages"], ["panels"], ["sandbox", "partitioner"], ["map"], ["stage", "charts"], ["shell"], ["feed"], ["base"]];

/** Such as "/accounts/", `/${path}` and `/?${query}`. */
const NO_PATH_FROM_ROOT = {
  selector: String.raw`Literal[value=/^\x2F([a-z]|[?#].)/], TemplateLiteral[quasis.0.value.raw=/^\x2F([a-z?#]|$)/]`,
  message: "The site may run under a path prefix. Use sitePath() of base/site.js.",
};

const roomRules = FLOORS.flatMap((floor, level) =>
  floor.map((room) => {
    const closed = ["main", ...FLOORS.slice(0, level + 1).flat()].filter((other) => other !== room);
    const source = `/^(bank.|(\\.\\..)+)(${closed.join("|")})\\b/`;
    const selector = `:matches(ImportDeclaration, ImportExpression, ExportNamedDeclaration, ExportAllDeclaration)[source.value=${source}]`;
    const message = `${room}/ may import only from the floors below it.`;
    return { files: [`static/js/${room}/**/*.js`], rules: { "no-restricted-syntax": ["error", { selector, message }, NO_PATH_FROM_ROOT] } };
  }),
);

export default [
  js.configs.recommended,
  {
    files: ["static/js/**/*.js", "playground/js/*.js"],
    languageOptions: { ecmaVersion: 2024, sourceType: "module", globals: globals.browser },
    rules: {
      eqeqeq: "error",
      "no-implicit-globals": "error",
      "no-restricted-syntax": ["error", NO_PATH_FROM_ROOT],
      "no-var": "error",
      "prefer-const": "error",
      "no-param-reassign": "off",
      "max-lines": ["error", { max: 450 }],
      "max-lines-per-function": ["error", { max: 70 }],
    },
  },
  {
    files: ["static/js/**/*.js", "playground/js/*.js"],
    ignores: OLD_SCRIPTS,
    rules: { complexity: ["error", 14] },
  },
  ...roomRules,
  { files: ["tests/web/**/*.mjs", "playground/node/*.mjs"], languageOptions: { ecmaVersion: 2024, globals: globals.node } },
];
