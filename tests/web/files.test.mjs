/** Checks the files that browsers get: vendored files are unmodified, and scripts stay within a size budget. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";

const root = fileURLToPath(new URL("../../", import.meta.url));
const vendorDir = join(root, "static/vendor");
const manifest = JSON.parse(readFileSync(join(vendorDir, "vendor.json"), "utf8"));
/** Bytes of gzipped script that a page may load, without Plotly. */
const SCRIPT_BYTES_MAX = 200 * 1000;

function filesUnder(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath ?? entry.path, entry.name));
}

for (const { folder, version, licence, files } of manifest.packages) {
  test(`${folder} ${version} (${licence}) matches its published checksums`, () => {
    assert.match(version, /^\d+\.\d+\.\d+$/);
    assert.ok(files.some((file) => file.name === "LICENSE"), "the package includes its licence");
    for (const { name, sha256 } of files) {
      const bytes = readFileSync(join(vendorDir, folder, name));
      assert.equal(createHash("sha256").update(bytes).digest("hex"), sha256, `${folder}/${name}`);
    }
  });
}

test("every vendored file is listed in the manifest", () => {
  const listedFiles = manifest.packages.flatMap(({ folder, files }) => files.map((file) => join(folder, file.name)));
  const actualFiles = filesUnder(vendorDir).map((path) => relative(vendorDir, path)).filter((path) => path !== "vendor.json");
  assert.deepEqual(actualFiles.toSorted(), listedFiles.toSorted());
});

/** The paths of a module and of everything that it imports, directly or indirectly. Dynamic imports count too. */
function transitiveImports(path, visited = new Set()) {
  if (visited.has(path)) return visited;
  visited.add(path);
  const source = readFileSync(path, "utf8");
  for (const [, target] of source.matchAll(/(?:from|import)\s*\(?\s*"(\.[^"]+)"/g)) {
    transitiveImports(join(dirname(path), target), visited);
  }
  return visited;
}

test("every imported file exists", () => {
  for (const path of filesUnder(join(root, "static/js")).filter((name) => name.endsWith(".js"))) {
    for (const imported of transitiveImports(path)) assert.ok(existsSync(imported), `${path} imports ${imported}`);
  }
});

test("no two scripts have the same name", () => {
  const names = filesUnder(join(root, "static/js")).map((path) => basename(path));
  assert.deepEqual(names.filter((name, index) => names.indexOf(name) !== index), []);
});

for (const page of readdirSync(join(root, "static/js/pages"))) {
  test(`the scripts of ${page} and those shared by all pages together stay within the budget`, () => {
    // main.js runs on every page. It loads the page's module, and screenshot.js after a click, through the import map.
    // transitiveImports() does not follow such imports, so both modules are listed here.
    const entryPoints = ["main.js", `pages/${page}`, "base/screenshot.js"].map((name) => join(root, "static/js", name));
    // main.js loads these only for a live bank or a recording. The sandbox has neither, as a browser test checks.
    const unloaded = page === "step.js" ? ["why", "timebar", "experiments"].map((name) => join(root, `static/js/shell/${name}.js`)) : [];
    const modules = new Set(entryPoints.flatMap((path) => [...transitiveImports(path, new Set(unloaded))]));
    for (const path of unloaded) modules.delete(path);
    const libraries = [join(vendorDir, "htmx.org/htmx.min.js")];
    if ([...modules].some((path) => readFileSync(path, "utf8").includes("globalThis.uPlot"))) {
      libraries.push(join(vendorDir, "uplot/uPlot.iife.min.js"));
    }
    const dataFiles = ["base/sentences.json", "shell/glossary.json"].map((name) => join(root, "static/js", name));
    const bytes = [...modules, ...libraries, ...dataFiles].reduce((sum, path) => sum + gzipSync(readFileSync(path)).length, 0);
    assert.ok(modules.size > 20, "the shell's modules are found");
    assert.ok(bytes <= SCRIPT_BYTES_MAX, `${bytes} bytes of gzipped script`);
  });
}

test("templates have no inline styles, inline handlers or external URLs", () => {
  for (const path of filesUnder(join(root, "templates"))) {
    const source = readFileSync(path, "utf8");
    assert.doesNotMatch(source, /\sstyle=|<style|\son[a-z]+=|hx-on|javascript:/, path);
    assert.doesNotMatch(source, /(?:src|href)="(?:https?:)?\/\//, path);
  }
});
