import assert from "node:assert/strict";
import { test } from "node:test";

import { fileSizeError } from "../../static/js/shell/filesize.js";

const MIB = 2 ** 20;

test("the error for an oversized file gives its name, its size and the limit", () => {
  assert.equal(fileSizeError(undefined, MIB), "");
  assert.equal(fileSizeError({ name: "a.csv", size: MIB }, MIB), "");
  assert.equal(
    fileSizeError({ name: "a.csv", size: 50 * MIB }, 4 * MIB - 16_384),
    "a.csv is 50 MB; choose one of at most 4.0 MB.",
  );
  assert.match(fileSizeError({ name: "b.csv", size: 4.2 * MIB }, 4 * MIB), /is 4\.20 MB; .* 4\.0 MB/u);
});
