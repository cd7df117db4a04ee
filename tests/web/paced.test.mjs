/** Tests `Paced`, which throttles drawing to at most one draw per interval. The clock and the timers are fakes. */

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { Paced } from "../../static/js/base/paced.js";

const INTERVAL_MS = 100;
let nowMs = 0;
let timers = [];
/** The [time, view] of each draw so far. */
let draws = [];
let paced;

/** Advance the fake clock, and then run the timers that are due. */
function advanceClock(ms) {
  nowMs += ms;
  const dueTimers = timers.filter(([dueAt]) => dueAt <= nowMs);
  timers = timers.filter(([dueAt]) => dueAt > nowMs);
  for (const [, callback] of dueTimers) callback();
}

beforeEach(() => {
  nowMs = 0;
  timers = [];
  draws = [];
  const testDoubles = { now: () => nowMs, later: (callback, ms) => timers.push([nowMs + ms, callback]) };
  paced = new Paced((view) => draws.push([nowMs, view]), INTERVAL_MS, testDoubles);
});

test("the first view is drawn immediately; of the views that follow within the interval, only the last is drawn", () => {
  for (const view of ["a", "b", "c"]) {
    paced.update(view);
    advanceClock(10);
  }
  assert.deepEqual(draws, [[0, "a"]]);
  advanceClock(INTERVAL_MS);
  assert.deepEqual(draws, [[0, "a"], [130, "c"]]);
  advanceClock(10 * INTERVAL_MS);
  assert.equal(draws.length, 2);
  paced.update("d");
  assert.deepEqual(draws.at(-1), [1130, "d"]);
});

test("a forced update is drawn immediately, and the pending timer does not draw it again", () => {
  paced.update("a");
  paced.update("b");
  paced.update("c", true); // `true` bypasses the throttle
  assert.deepEqual(draws, [[0, "a"], [0, "c"]]);
  advanceClock(INTERVAL_MS);
  assert.equal(draws.length, 2);
});

test("after a late timer, the next interval starts at the time of the late draw", () => {
  paced.update("a");
  paced.update("b");
  advanceClock(3 * INTERVAL_MS);
  paced.update("c");
  assert.deepEqual(draws, [[0, "a"], [300, "b"]]);
  advanceClock(INTERVAL_MS);
  assert.deepEqual(draws.at(-1), [400, "c"]);
});

test("the interval can be changed between updates", () => {
  paced.update("a");
  paced.everyMs = 1_000;
  advanceClock(INTERVAL_MS);
  paced.update("b");
  assert.equal(draws.length, 1);
  advanceClock(900);
  assert.deepEqual(draws.at(-1), [1000, "b"]);
});
