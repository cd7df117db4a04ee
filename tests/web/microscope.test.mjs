/**
 * The slow-motion playback of one transaction across two clusters. Lane 0 is the client, and each node has a lane too.
 *
 * A timing point pairs a real time in milliseconds (`at`) with a playback position from 0 to 1 (`play`). In a scene,
 * a lane's `mark` is the furthest step that it has reached. A flight is a message in transit: `m` is its type, `part`
 * the fraction travelled, and `guessed` says that the travel time is an estimate.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { realTimeAt, pace, playbackPositionAt, sceneAt } from "../../static/js/microscope.js";
import { waterfall } from "../../static/js/waterfall.js";

const { clusters, steps } = JSON.parse(readFileSync(new URL("../data/cross-transfer.json", import.meta.url), "utf8"));
const chart = waterfall(steps, clusters);
const timing = pace(chart);
const laneOf = (node) => chart.lanes.findIndex((lane) => lane.node === node);
const sceneAtTime = (timeMs) => sceneAt(chart, timing, timeMs);

test("playback covers the whole transaction, and gives every step a minimum duration", () => {
  assert.ok(timing.start < 0 && timing.end >= chart.span);
  assert.ok(timing.seconds >= 6 && timing.seconds <= 24);
  assert.deepEqual([timing.points[0].play, timing.points.at(-1).play], [0, 1]);
  const minStepShare = 0.5 / timing.points.length;
  for (let i = 1; i < timing.points.length; i += 1) {
    assert.ok(timing.points[i].at > timing.points[i - 1].at);
    assert.ok(timing.points[i].play - timing.points[i - 1].play > minStepShare, "each step lasts long enough to be seen");
  }
});

test("real time and playback position convert back and forth, and are clamped to their ranges", () => {
  for (const play of [0, 0.11, 0.37, 0.5, 0.93, 1]) {
    assert.ok(Math.abs(playbackPositionAt(timing, realTimeAt(timing, play)) - play) < 1e-9);
  }
  assert.equal(realTimeAt(timing, 2), timing.end);
  assert.equal(realTimeAt(timing, -1), timing.start);
  assert.equal(playbackPositionAt(timing, 1e9), 1);
});

test("before the request arrives, the scene shows only the request in flight", () => {
  const scene = sceneAtTime(timing.start / 2);
  assert.ok(scene.lanes.every((lane) => lane.mark === "" && lane.phase === "" && !lane.locked));
  assert.deepEqual(scene.flights.map(({ from, to, m, guessed }) => [from, to, m, guessed]), [[0, laneOf(1), "submit", true]]);
  assert.ok(scene.flights[0].part > 0 && scene.flights[0].part < 1);
  assert.equal(scene.row, -1);
});

test("a message is in flight between its reported send and receive times", () => {
  const prepare = chart.arrows.find((arrow) => arrow.m === "tx.prepare");
  const prepareFlight = sceneAtTime((prepare.sent + prepare.got) / 2).flights.find((flight) => flight.m === "tx.prepare");
  assert.deepEqual([prepareFlight.from, prepareFlight.to, prepareFlight.guessed], [laneOf(1), laneOf(4), false]);
  assert.ok(Math.abs(prepareFlight.part - 0.5) < 0.01);
  assert.ok(!sceneAtTime(prepare.got).flights.some((flight) => flight.m === "tx.prepare"));
});

test("each node holds its locks from the prepare to the decision", () => {
  for (const node of [1, 2, 4]) {
    const locks = chart.bars.find((bar) => bar.lane === laneOf(node) && bar.phase === "locks");
    assert.ok(!sceneAtTime(locks.from - 0.001).lanes[laneOf(node)].locked);
    assert.ok(sceneAtTime(locks.from).lanes[laneOf(node)].locked);
    assert.ok(!sceneAtTime(locks.to).lanes[laneOf(node)].locked);
  }
});

test("the client's lane shows the reply when it arrives, not when it is sent", () => {
  const { sent } = chart.arrows.find((arrow) => arrow.m === "reply");
  const sceneAtSend = sceneAtTime(sent);
  assert.equal(sceneAtSend.lanes[0].mark, "submit");
  assert.ok(sceneAtSend.flights.some((flight) => flight.m === "reply" && flight.part === 0));
  const sceneAtArrival = sceneAtTime(timing.answer);
  assert.equal(sceneAtArrival.lanes[0].mark, "reply");
  assert.ok(!sceneAtArrival.flights.some((flight) => flight.m === "reply"));
});

test("at the end, every node has applied the transaction and the client has the reply", () => {
  const { lanes, flights, row } = sceneAtTime(timing.end);
  assert.deepEqual(lanes.map((lane) => lane.mark), ["reply", ...Array(6).fill("apply")]);
  assert.deepEqual([flights, row], [[], chart.rows.length - 1]);
});

test("an aborted decision is shown as an abort", () => {
  const abortedChart = waterfall([
    { k: "tx.submit", n: 1, ts: 0, tx: "a-1", from: 1, to: 9, amt: 3 },
    { k: "tx.decide", n: 1, ts: 2_000, tx: "a-1", s: 3, outcome: "aborted" },
  ], clusters);
  const scene = sceneAt(abortedChart, pace(abortedChart), 2);
  // `no` is true after an abort or a "no" vote.
  assert.deepEqual([scene.lanes[1].mark, scene.lanes[1].no], ["decide", true]);
});

test("if clock skew puts a message's arrival before its sending, the message is never shown in flight", () => {
  const skewedChart = waterfall([
    { k: "tx.submit", n: 1, ts: 0, tx: "a-1" },
    { k: "msg.send", n: 1, ts: 900, to: 4, m: "tx.prepare", mid: "x" },
    { k: "msg.recv", n: 1, ts: 500, to: 4, m: "tx.prepare", mid: "x" },
    { k: "tx.apply", n: 1, ts: 2_000, tx: "a-1", outcome: "committed" },
  ], clusters);
  const skewedTiming = pace(skewedChart);
  for (let play = 0; play <= 1; play += 0.01) {
    const scene = sceneAt(skewedChart, skewedTiming, realTimeAt(skewedTiming, play));
    assert.ok(!scene.flights.some((flight) => flight.m === "tx.prepare"));
  }
});

test("an empty chart gives an empty scene", () => {
  const emptyChart = waterfall([], clusters);
  const scene = sceneAt(emptyChart, pace(emptyChart), 0);
  assert.deepEqual([scene.flights, scene.row], [[], -1]);
});
