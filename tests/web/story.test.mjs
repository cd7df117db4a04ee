/**
 * Tests the playback of a recorded scenario, which is a guided experiment made of steps.
 *
 * The recording has two marks per step: one with the caption, and then one with the result. `ts` is in microseconds.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import {
  READ_MS, SHOW_RESULT_US, nextPlaybackAction, playableUntil, stepAt, stepsOf,
} from "../../static/js/recordedstory.js";

/** As the last argument of `nextPlaybackAction`: play all steps, rather than only the step with a given index. */
const ALL_STEPS = -1;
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

test("playback skips the idle time between steps, or stops if only one step is to be played", () => {
  const steps = stepsOf(MARKS);
  const resultShownUntil = 1_400_000 + SHOW_RESULT_US; // for step 1, the election
  // null means that playback simply continues.
  assert.equal(nextPlaybackAction(steps, 0, ALL_STEPS), null);
  assert.equal(nextPlaybackAction(steps, resultShownUntil - 1, ALL_STEPS), null);
  assert.deepEqual(nextPlaybackAction(steps, resultShownUntil, ALL_STEPS), { next: 2 });
  assert.deepEqual(nextPlaybackAction(steps, resultShownUntil, 1), { stop: resultShownUntil });
  assert.equal(nextPlaybackAction(steps, 99_000_000, ALL_STEPS), null, "the last step has no end");
});

test("playback waits before the next step until the visitor has had time to read the current one", () => {
  const steps = stepsOf(MARKS);
  // The arguments after `steps` are the current step, how long it has been shown, and the playback speed.
  assert.equal(playableUntil(steps, 0, READ_MS - 1, 1), 1_100_000);
  assert.equal(playableUntil(steps, 0, READ_MS, 1), Infinity);
  assert.equal(playableUntil(steps, 0, READ_MS / 4, 4), Infinity);
  assert.equal(playableUntil(steps, 2, 0, 1), Infinity, "after the last step there is none to wait for");
});

test("going back one step lands on the first step, even if the second step follows it immediately", () => {
  const steps = stepsOf(MARKS.slice(0, 4));
  const stepAfterEachClick = [];
  let clock = 9_000_000;
  for (let clicks = 0; clicks < 2; clicks += 1) {
    // Each click plays only the step before the current one.
    const soloStep = Math.max(0, stepAt(steps, clock) - 1);
    clock = steps[soloStep].ts;
    // Animation frames are 16 ms apart, so the clock overshoots the end of the step before playback can stop.
    while (!nextPlaybackAction(steps, clock, soloStep)) clock += 16_000;
    clock = nextPlaybackAction(steps, clock, soloStep).stop;
    stepAfterEachClick.push(stepAt(steps, clock));
  }
  assert.deepEqual(stepAfterEachClick, [0, 0]);
});
