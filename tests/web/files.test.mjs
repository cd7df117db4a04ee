/** Checks the files that browsers get: vendored files are unmodified, and every import is found. */

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("../../", import.meta.url));
const vendorDir = join(root, "static/vendor");
const manifest = JSON.parse(readFileSync(join(vendorDir, "vendor.json"), "utf8"));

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

test("no template has htmx replace an element that it could morph", () => {
  for (const path of filesUnder(join(root, "templates"))) {
    assert.doesNotMatch(readFileSync(path, "utf8"), /hx-swap(-oob)?="(innerHTML|outerHTML|true)|hx-preserve/, path);
  }
});

test("templates have no inline styles, inline handlers or external URLs", () => {
  for (const path of filesUnder(join(root, "templates"))) {
    const source = readFileSync(path, "utf8");
    assert.doesNotMatch(source, /\sstyle=|<style|\son[a-z]+=|hx-on|javascript:/, path);
    assert.doesNotMatch(source, /(?:src|href)="(?:https?:)?\/\//, path);
  }
});
