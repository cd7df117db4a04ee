/**
 * Bundles the scripts that the pages start with, so that a story needs few requests and half the bytes. Its input names
 * the `folder`, the `entries` and the worker's `engine` folder; its output, the files that each entry has become.
 * The style sheets lose their comments and spaces.
 */

import { readFileSync, readdirSync } from "node:fs";
import { relative, resolve } from "node:path";
import { build } from "esbuild";

const SITE = resolve("static/js");
const { folder, entries, engine } = JSON.parse(readFileSync(0, "utf8"));

const locate = (path, from) => (path.startsWith("bank/") ? resolve(SITE, path.slice(5)) : resolve(from, path));

const site = {
  name: "site",
  setup: ({ onResolve }) =>
    onResolve({ filter: /^(bank|\.\.?)\// }, ({ path, resolveDir, kind }) => {
      const file = locate(path, resolveDir);
      // What is loaded on demand stays as it is: saving a page reads the sources of its modules.
      if (kind === "dynamic-import") return { path: `../js/${relative(SITE, file)}`, external: true };
      return { path: file === resolve(SITE, "sandbox/engine.js") ? resolve("playground/js/engine.js") : file };
    }),
};

const options = { bundle: true, minify: true, format: "esm", charset: "utf8", logLevel: "error" };
await build({ ...options, entryPoints: ["playground/js/worker.js"], outdir: engine, external: ["./pyodide.*"] });
const styles = resolve(folder, "static/css");
const sheets = readdirSync(styles).map((name) => resolve(styles, name));
await build({ entryPoints: sheets, outdir: styles, allowOverwrite: true, minifyWhitespace: true, logLevel: "error" });
const { metafile } = await build({
  ...options,
  entryPoints: entries.map((entry) => resolve(entry)),
  outdir: resolve(folder, "static/bundles"),
  entryNames: "[name]-[hash]",
  splitting: true,
  metafile: true,
  plugins: [site],
});
const filesOf = (file) => [
  file,
  ...metafile.outputs[file].imports.filter(({ external }) => !external).map(({ path }) => path),
];
const bundles = Object.entries(metafile.outputs).filter(([, { entryPoint }]) => entryPoint);
console.log(
  JSON.stringify(
    Object.fromEntries(
      bundles.map(([file, { entryPoint }]) => [entryPoint, filesOf(file).map((path) => relative(folder, path))]),
    ),
  ),
);
