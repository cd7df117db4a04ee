import js from "@eslint/js";
import globals from "globals";

/** The rooms of static/js, from the top floor down (docs/architecture.md). A room imports only from lower floors. */
const FLOORS = [["pages"], ["panels"], ["sandbox", "partitioner"], ["map"], ["stage", "charts"], ["shell"], ["feed"], ["base"]];

const roomRules = FLOORS.flatMap((floor, level) =>
  floor.map((room) => {
    const closed = ["main", ...FLOORS.slice(0, level + 1).flat()].filter((other) => other !== room);
    const source = `/^(bank.|(\\.\\..)+)(${closed.join("|")})\\b/`;
    const selector = `:matches(ImportDeclaration, ImportExpression, ExportNamedDeclaration, ExportAllDeclaration)[source.value=${source}]`;
    const message = `${room}/ may import only from the floors below it.`;
    return { files: [`static/js/${room}/**/*.js`], rules: { "no-restricted-syntax": ["error", { selector, message }] } };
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
      "no-var": "error",
      "prefer-const": "error",
      "no-param-reassign": "off",
      "max-lines": ["error", { max: 450 }],
      "max-lines-per-function": ["error", { max: 70 }],
    },
  },
  {
    files: ["playground/js/*.js", "static/js/sandbox/**/*.js", "static/js/stage/**/*.js", "static/js/pages/{cluster,judgedrun,learn,step}.js", "static/js/panels/{drawings,recordedviews,replay,stageviews,views}.js"],
    rules: { complexity: ["error", 14] },
  },
  ...roomRules,
  { files: ["tests/web/**/*.mjs", "playground/node/*.mjs"], languageOptions: { ecmaVersion: 2024, globals: globals.node } },
];
