/**
 * Tests `Store`, which holds the state that a page shows (`view`) and lets the visitor pause and step through events.
 *
 * `applyFrame` delivers a batch of events, and `applyKeyframe` delivers a complete snapshot of the state. `q` is the
 * sequence number of an event or, in a state, of the last event applied.
 */

import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";

import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { AHEAD_EVENTS_MAX, Store } from "../../static/js/feed/store.js";
import { load } from "./fixtures.mjs";

const { header, events } = load("failover");
let store;
let scheduledCallbacks;

/** Run the callbacks that are waiting for the next animation frame. */
function runAnimationFrame() {
  const callbacks = scheduledCallbacks;
  scheduledCallbacks = [];
  for (const callback of callbacks) callback();
}

const receiveEvents = (from, to) => store.applyFrame({ events: events.slice(from, to), dropped: 0 });

beforeEach(() => {
  scheduledCallbacks = [];
  store = new Store((callback) => scheduledCallbacks.push(callback));
  store.applyKeyframe({ q: 0, run: header.run, state: begin(header) });
});

test("listeners run once per animation frame, with the newest state", () => {
  const notifiedSequences = [];
  store.subscribe((view) => notifiedSequences.push(view.q));
  receiveEvents(0, 3);
  receiveEvents(3, 6);
  assert.equal(scheduledCallbacks.length, 1);
  runAnimationFrame();
  assert.deepEqual(notifiedSequences, [6]);
  runAnimationFrame();
  assert.deepEqual(notifiedSequences, [6]);
});

test("an unsubscribed listener is not called", () => {
  const notifiedSequences = [];
  const unsubscribe = store.subscribe((view) => notifiedSequences.push(view.q));
  runAnimationFrame();
  unsubscribe();
  receiveEvents(0, 1);
  runAnimationFrame();
  assert.deepEqual(notifiedSequences, [0]);
});

test("a pause freezes the view and counts new events, and resuming shows the newest state", () => {
  receiveEvents(0, 5);
  store.pause();
  receiveEvents(5, 12);
  assert.equal(store.view.q, 5);
  assert.equal(store.eventsSincePause, 7);
  store.resume();
  assert.equal(store.view.q, 12);
  assert.deepEqual(store.view, foldAll(begin(header), events.slice(0, 12)));
});

test("stepping moves one event at a time, through events from before and during the pause", async () => {
  receiveEvents(0, 4);
  receiveEvents(4, 8);
  store.pause();
  receiveEvents(8, 10);
  assert.equal(store.currentEvent.q, 8);
  const viewAndEventSequences = () => [store.view.q, store.currentEvent.q];
  assert.equal(await store.step(-1), true);
  assert.deepEqual(viewAndEventSequences(), [7, 7]);
  for (let index = 0; index < 3; index += 1) assert.equal(await store.step(-1), true);
  assert.deepEqual(store.view, foldAll(begin(header), events.slice(0, 4)));
  for (let q = 5; q <= 10; q += 1) {
    assert.equal(await store.step(1), true);
    assert.deepEqual(viewAndEventSequences(), [q, q]);
  }
  assert.equal(await store.step(1), false);
});

test("stepping skips agg events (periodic counters), but still applies them to the state", async () => {
  const agg = { k: "agg", q: 2, ts: header.t0, window: 100, nodes: { 1: { queue: 9 } } };
  const mark = (q) => ({ k: "mark", q, ts: header.t0, text: "m" });
  store.applyFrame({ events: [mark(1), agg, mark(3)] });
  store.pause();
  await store.step(-1);
  assert.equal(store.currentEvent.q, 1);
  assert.equal(store.view.nodes[1].queue, 0);
  await store.step(1);
  assert.equal(store.currentEvent.q, 3);
  assert.equal(store.view.nodes[1].queue, 9);
});

test("stepping back stops at the oldest event in memory", async () => {
  receiveEvents(0, 2);
  store.pause();
  assert.equal(await store.step(-1), true);
  assert.equal(await store.step(-1), false);
  assert.equal(store.currentEvent.q, 1);
});

test("a step pauses the view automatically", async () => {
  receiveEvents(0, 3);
  await store.step(-1);
  assert.equal(store.paused, true);
  assert.equal(store.view.q, 2);
});

test("the events buffered during a pause are bounded, but the live state still includes all events", () => {
  store.pause();
  const marks = Array.from({ length: AHEAD_EVENTS_MAX + 50 }, (_, q) => ({ k: "mark", q, ts: header.t0, text: "m" }));
  store.applyFrame({ events: marks });
  assert.equal(store.eventsSincePause, AHEAD_EVENTS_MAX + 50);
  assert.equal(store.timeline.player.events.length, AHEAD_EVENTS_MAX);
  store.resume();
  assert.equal(store.view.q, AHEAD_EVENTS_MAX + 49);
});

test("if a keyframe arrives during a pause, stepping does not cross the gap before it", async () => {
  receiveEvents(0, 2);
  store.pause();
  store.applyKeyframe({ q: 20, run: header.run, state: foldAll(begin(header), events.slice(0, 20)) });
  receiveEvents(20, 22);
  assert.equal(await store.step(1), false);
  assert.equal(store.view.q, 2);
  store.resume();
  assert.equal(store.view.q, 22);
});

test("events that were dropped or fell into a gap are counted as missing", () => {
  store.applyFrame({ events: [], dropped: 3 });
  store.applyFrame({ events: [], dropped: 4 });
  store.gap({ from: 11, to: 15 });
  assert.equal(store.missing, 12);
});
