/**
 * Tests the reducer, which folds (applies) trace events into the state that a page shows.
 *
 * Each fixture has events and keyframes. A keyframe is a pair [q, state], where `state` is what the Python reducer
 * computed from the events up to sequence number `q`.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { TRANSACTIONS_MAX } from "../../static/js/feed/fold/tx.js";
import { begin, empty, FEED_MAX, fold, foldAll, SERIES_MAX } from "../../static/js/feed/reducer.js";
import { load, names as fixtureNames } from "./fixtures.mjs";

function deepFreeze(value) {
  if (value && typeof value === "object" && !Object.isFrozen(value)) {
    Object.freeze(value);
    Object.values(value).forEach(deepFreeze);
  }
  return value;
}

test("all expected fixtures are found", () => {
  assert.deepEqual(fixtureNames.sort(), ["consensus", "experiments", "failover", "faults", "heat", "moves", "named", "traffic"]);
});

for (const name of fixtureNames) {
  const { header, events, states: keyframes } = load(name);
  const finalState = keyframes.at(-1)[1];

  test(`${name}: the reducer computes the same states as the Python reducer`, () => {
    for (const [q, expected] of keyframes) {
      assert.deepEqual(foldAll(begin(header), events.filter((event) => event.q <= q)), expected);
    }
  });

  test(`${name}: continuing from any keyframe gives the same final state`, () => {
    for (const [q, state] of keyframes) {
      assert.deepEqual(foldAll(state, events.filter((event) => event.q > q)), finalState);
    }
  });

  test(`${name}: folding one event at a time gives the same final state and mutates no input`, () => {
    let state = deepFreeze(begin(header));
    for (const event of events) state = deepFreeze(fold(state, deepFreeze(event)));
    assert.deepEqual(state, finalState);
  });
}

test("the time series, the transaction list and the feed are bounded", () => {
  const finalState = load("traffic").states.at(-1)[1];
  assert.equal(finalState.series.length, SERIES_MAX);
  assert.equal(finalState.tx.length, TRANSACTIONS_MAX);
  const marks = Array.from({ length: 3 * FEED_MAX }, (_, q) => ({ k: "mark", ts: 1, q, text: "m" }));
  const feed = foldAll(empty(), marks).feed;
  assert.equal(feed.length, FEED_MAX);
  assert.equal(feed[0].q, 2 * FEED_MAX);
});
