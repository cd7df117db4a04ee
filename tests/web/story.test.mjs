/**
 * Tests finding a scenario's steps in a recording.
 *
 * The recording has two marks per step: one with the caption, and then one with the result. `ts` is in microseconds.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { stepAt, stepsOf } from "../../static/js/feed/recordedstory.js";

const MARKS = [
  { ts: 1_000_000, text: "The leader is killed." }, { ts: 1_100_000, text: "→ n1 was killed" },
  { ts: 1_100_001, text: "The others elect one." }, { ts: 1_400_000, text: "→ n2 leads cluster 1" },
  { ts: 61_000_000, text: "A transfer." },
];

test("a mark that begins with an arrow is the result of the preceding step", () => {
  const steps = stepsOf([{ ts: 1, text: "→ of a step that is not recorded" }, ...MARKS]);
  assert.deepEqual(steps.map(({ caption }) => caption), ["The leader is killed.", "The others elect one.", "A transfer."]);
  // `over` is when a step finished, or Infinity if it has no result.
  assert.deepEqual(steps.map(({ over }) => over), [1_100_000, 1_400_000, Infinity]);
  assert.equal(steps[1].result, "n2 leads cluster 1");
  assert.equal(stepAt(steps, 999_999), -1);
  assert.equal(stepAt(steps, 1_100_001), 1);
});
