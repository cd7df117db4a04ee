/**
 * Tests `Player`, which seeks and steps through trace events that are held in memory.
 *
 * An event has a kind `k`, a node `n`, a sequence number `q` and a time `ts` in microseconds. Events of the kind "agg"
 * carry periodic counters. `foldAll` applies events to a state, and `header.t0` is the start of the recording.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { KEYFRAME_EVENTS, Player, speedOf } from "../../static/js/feed/stretch.js";
import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { load } from "./fixtures.mjs";

const { header, events } = load("failover");
/** Enough events to span several keyframes, which are the snapshots that the player caches. */
const manyEvents = Array.from({ length: 3 * KEYFRAME_EVENTS + 7 }, (_, index) => ({
  k: index % 3 ? "node.down" : "node.up", n: 1 + (index % 3), q: index + 1, ts: header.t0 + 10 * index,
}));

test("goto(index) gives the state after that many events, regardless of the previous position", () => {
  for (const eventList of [events, manyEvents]) {
    const player = new Player(begin(header), eventList);
    for (const index of [eventList.length, 0, 7, eventList.length - 1, Math.floor(eventList.length / 2), 1]) {
      assert.deepEqual(player.goto(index), foldAll(begin(header), eventList.slice(0, index)), `after ${index}`);
    }
  }
});

test("a seek finds the last event at or before a time, even if a node's clock was behind", () => {
  const makeEvent = (offsetUs, q) => ({ k: "node.up", n: 1, q, ts: header.t0 + offsetUs });
  const player = new Player(begin(header), [makeEvent(10, 1), makeEvent(5, 2), makeEvent(20, 3)]);
  assert.deepEqual([4, 10, 15, 20, 99].map((offsetUs) => player.indexAt(header.t0 + offsetUs)), [0, 2, 2, 3, 3]);
  assert.equal(player.seek(header.t0 + 15).q, 2);
  assert.equal(player.time, header.t0 + 10);
});

test("step() skips agg events, goToLandmark() visits election events, and both stop at the end", () => {
  const player = new Player(begin(header), events);
  while (player.step(1)) assert.notEqual(player.event.k, "agg");
  const lastIndex = player.index;
  assert.equal(player.step(1), false);
  assert.equal(player.index, lastIndex);
  player.goto(0);
  let landmarkCount = 0;
  while (player.goToLandmark(1)) landmarkCount += 1;
  // The ballot `b` is [round, candidate].
  const isCandidacy = ({ k, n, b }) => k === "paxos.ballot" && b[1] === n;
  const isVictory = ({ k, n, leader }) => k === "paxos.leader" && leader === n;
  assert.equal(landmarkCount, events.filter((event) => isCandidacy(event) || isVictory(event)).length);
  assert.ok(landmarkCount > 0 && player.goToLandmark(-1) && !new Player(begin(header), []).step(1));
});

test("in a recorded test of an external program, goToLandmark() visits the program's failures", () => {
  // The source "judged" identifies such a recording. In it, each "mark" event reports a failure.
  const makeEvent = (k, q) => ({ k, q, ts: header.t0 + q, n: 1, text: "Lost mark" });
  const judgedEvents = [makeEvent("mark", 1), makeEvent("node.fail", 2), makeEvent("mark", 3)];
  const player = new Player(begin({ ...header, src: "judged" }), judgedEvents);
  player.goto(0);
  assert.ok(player.goToLandmark(1) && player.goToLandmark(1));
  assert.equal(player.event.q, 3);
  assert.ok(player.goToLandmark(-1));
  assert.equal(player.event.q, 1);
});

test("a step back from trailing agg events goes to the event before the displayed one", () => {
  const makeEvent = (k, q) => ({ k, q, ts: header.t0 + q, n: 1, window: 100 });
  const eventList = [makeEvent("node.up", 1), makeEvent("node.down", 2), makeEvent("agg", 3), makeEvent("agg", 4)];
  const player = new Player(begin(header), eventList);
  player.goto(4);
  assert.equal(player.event.q, 2);
  assert.equal(player.step(-1), true);
  assert.equal(player.event.q, 1);
  assert.equal(player.step(-1), false);
});

test("appended events behave like events that the player had from the start", () => {
  const player = new Player(begin(header), manyEvents.slice(0, 10));
  player.goto(10);
  player.append(manyEvents.slice(10));
  assert.deepEqual(player.goto(manyEvents.length), foldAll(begin(header), manyEvents));
  assert.equal(player.end, manyEvents.at(-1).ts);
  assert.ok(player.goToSequence(700) && player.event.q === 700 && !player.goToSequence(10 ** 9));
  assert.deepEqual(player.recent(3).map(({ q }) => q), [698, 699, 700]);
});

test("the speed slider ranges from 1/10,000 to 16", () => {
  assert.deepEqual([speedOf(0).toFixed(6), speedOf(100).toFixed(6)], ["0.000100", "16.000000"]);
});
