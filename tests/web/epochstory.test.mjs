import assert from "node:assert/strict";
import test from "node:test";

import { beatsOf, flowsOf } from "../../static/js/map/epochstory.js";

const routes = (before, after, beat) =>
  flowsOf([{ owners: before }, { owners: after }], beat).map(({ from, to, count }) => [from, to, count]);

test("an epoch's arrows count the accounts that moved, and no newcomer", () => {
  assert.deepEqual(routes([1, 1, 1, 3, 0], [2, 2, 1, 1, 2], { epoch: 2, moves: 3 }), [[1, 2, 2], [3, 1, 1]]);
});

test("the result has no arrows, nor has an epoch with more than six routes", () => {
  assert.deepEqual(routes([1], [2], { kind: "result", epoch: 2 }), []);
  assert.deepEqual(routes([1, 1, 1, 2, 2, 2, 3], [2, 3, 4, 1, 3, 4, 1], { epoch: 2, moves: 7 }), []);
});

test("the result weighs the share across against the imbalance", () => {
  const answerOf = (share, imbalances) =>
    beatsOf({
      status: "done",
      cast: {},
      frames: [{ owners: [] }],
      epochs: [{ epoch: 1, moves: 0, cross_shard_pct: 45, load_imbalance_pct: 20 }],
      baselines: [{ name: "without moves", cross_shard_pct: [share], load_imbalance_pct: imbalances }],
    }).at(-1).answer;
  assert.deepEqual([answerOf(43, [99]), answerOf(43, [25]), answerOf(43)], ["Partly.", "No.", "No."]);
  assert.deepEqual([answerOf(60, [2]), answerOf(60, [15]), answerOf(60)], ["Partly.", "Yes.", "Yes."]);
});
