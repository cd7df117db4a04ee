import assert from "node:assert/strict";
import test from "node:test";

import { flowsOf } from "../../static/js/map/epochstory.js";

const routes = (before, after, beat) =>
  flowsOf([{ owners: before }, { owners: after }], beat).map(({ from, to, count }) => [from, to, count]);

test("an epoch's arrows count the accounts that moved, and no newcomer", () => {
  assert.deepEqual(routes([1, 1, 1, 3, 0], [2, 2, 1, 1, 2], { epoch: 2, moves: 3 }), [[1, 2, 2], [3, 1, 1]]);
});

test("the result has no arrows, nor has an epoch with more than six routes", () => {
  assert.deepEqual(routes([1], [2], { kind: "result", epoch: 2 }), []);
  assert.deepEqual(routes([1, 1, 1, 2, 2, 2, 3], [2, 3, 4, 1, 3, 4, 1], { epoch: 2, moves: 7 }), []);
});
