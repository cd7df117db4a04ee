/** The colours and the grid of the accounts by number. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { cividis, gridShape, logScale, tinted } from "../../static/js/map/shades.js";

test("heat is scaled logarithmically and mapped to a colour", () => {
  assert.equal(logScale(0, 100), 0);
  assert.equal(logScale(100, 100), 1);
  assert.ok(logScale(10, 100) > 0.5);
  // Cividis is a colour scale from dark blue to yellow.
  assert.deepEqual(cividis(0), [0, 34, 78]);
  assert.deepEqual(cividis(1), [254, 232, 56]);
  assert.deepEqual(tinted([0, 100, 200], [255, 255, 255], 1), [0, 100, 200]);
  assert.ok(tinted([0, 100, 200], [255, 255, 255], 0)[0] > 150);
});

test("a map's grid has an aspect ratio of about 10:6 and room for every cell", () => {
  for (const cells of [1, 7, 90, 9_000, 8_999]) {
    const { columns, rows } = gridShape(cells);
    assert.ok(columns * rows >= cells && columns * (rows - 1) < cells);
  }
  assert.deepEqual(gridShape(9_000), { columns: 123, rows: 74 });
});
