/** Scenarios in a recording: steps from marks, and where a view that plays goes on. */

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  READ_MS, SHOW_RESULT_US, nextPlaybackAction, playableUntil, stepAt, stepsOf,
} from "../../static/js/recordedstory.js";

const MARKS = [
  { ts: 1_000_000, text: "The leader is killed." }, { ts: 1_100_000, text: "→ n1 was killed" },
  { ts: 1_100_001, text: "The others elect one." }, { ts: 1_400_000, text: "→ n2 leads cluster 1" },
  { ts: 61_000_000, text: "A transfer." },
];

test("a mark that begins with an arrow is the result of the step before it", () => {
  const steps = stepsOf([{ ts: 1, text: "→ of a step that is not recorded" }, ...MARKS]);
  assert.deepEqual(steps.map(({ caption }) => caption), ["The leader is killed.", "The others elect one.", "A transfer."]);
  assert.deepEqual(steps.map(({ over }) => over), [1_100_000, 1_400_000, Infinity]);
  assert.equal(steps[1].result, "n2 leads cluster 1");
  assert.equal(stepAt(steps, 999_999), -1);
  assert.equal(stepAt(steps, 1_100_001), 1);
});

test("a view that plays passes over the wait for a click, and stops after a single step", () => {
  const steps = stepsOf(MARKS);
  assert.equal(nextPlaybackAction(steps, 0, -1), null);
  assert.equal(nextPlaybackAction(steps, 1_400_000 + SHOW_RESULT_US - 1, -1), null);
  assert.deepEqual(nextPlaybackAction(steps, 1_400_000 + SHOW_RESULT_US, -1), { next: 2 });
  assert.deepEqual(nextPlaybackAction(steps, 1_400_000 + SHOW_RESULT_US, 1), { stop: 1_400_000 + SHOW_RESULT_US });
  assert.equal(nextPlaybackAction(steps, 99_000_000, -1), null, "the last step has no end");
});

test("a film waits before the next step until there was time to read this one", () => {
  const steps = stepsOf(MARKS);
  assert.equal(playableUntil(steps, 0, READ_MS - 1, 1), 1_100_000);
  assert.equal(playableUntil(steps, 0, READ_MS, 1), Infinity);
  assert.equal(playableUntil(steps, 0, READ_MS / 4, 4), Infinity);
  assert.equal(playableUntil(steps, 2, 0, 1), Infinity, "after the last step there is none to wait for");
});

test("from the last step one step before leads to the first, also where steps follow each other at once", () => {
  const steps = stepsOf(MARKS.slice(0, 4));
  const seen = [];
  let clock = 9_000_000;
  for (let clicks = 0; clicks < 2; clicks += 1) {
    const alone = Math.max(0, stepAt(steps, clock) - 1);
    clock = steps[alone].ts;
    // A picture comes every 16 ms, so the clock passes the end of a step before it is seen.
    while (!nextPlaybackAction(steps, clock, alone)) clock += 16_000;
    clock = nextPlaybackAction(steps, clock, alone).stop;
    seen.push(stepAt(steps, clock));
  }
  assert.deepEqual(seen, [0, 0]);
});
