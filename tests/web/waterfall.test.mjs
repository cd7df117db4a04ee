/**
 * Tests the waterfall chart of one transaction. The chart has a lane for the client and for each node, bars for phases,
 * marks for single events, and arrows for messages.
 *
 * An event has a kind `k`, a node `n` and a time `ts` in microseconds. `m` is a message type. Chart times are in ms.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { narrator } from "../../static/js/feed/narrate.js";
import { ticks, waterfall } from "../../static/js/charts/lanes.js";

const readJson = (path) => JSON.parse(readFileSync(new URL(path, import.meta.url), "utf8"));
/** `steps` holds the trace events that a bank of nine nodes recorded for one transfer from cluster 1 to cluster 2. */
const { clusters, steps } = readJson("../data/cross-transfer.json");
const narrate = narrator(readJson("../../static/js/base/sentences.json"));
const chart = waterfall(steps, clusters);
const txEvent = (k, n, ts, fields = {}) => ({ k, n, ts, tx: "a-1", ...fields });
/** A node's bars, keyed by phase. By default they come from `chart`. */
const barsOf = (node, { bars, lanes } = chart) =>
  Object.fromEntries(bars.filter((bar) => lanes[bar.lane].node === node).map((bar) => [bar.phase, bar]));

test("lanes are ordered client, coordinator cluster, participant cluster, with each cluster's leader first", () => {
  assert.deepEqual(chart.lanes.map((lane) => lane.node), ["client", 1, 2, 3, 4, 5, 6]);
  assert.deepEqual(chart.lanes.map((lane) => lane.role),
    ["client", "coordinator", "replica", "replica", "participant", "replica", "replica"]);
});

test("phases follow each other without a gap, at both leaders", () => {
  const coordinatorBars = barsOf(1);
  assert.equal(coordinatorBars.prepare.from, 0);
  assert.equal(coordinatorBars.prepare.to, coordinatorBars.votes.from);
  assert.equal(coordinatorBars.votes.to, coordinatorBars.acks.from);
  const participantBars = barsOf(4);
  // In the "doubt" phase, the participant is prepared and waits for the decision.
  assert.equal(participantBars.prepare.to, participantBars.doubt.from);
  assert.equal(participantBars.doubt.to, participantBars.decide.from);
  assert.ok(participantBars.prepare.from > coordinatorBars.prepare.from);
  assert.ok(participantBars.decide.from >= coordinatorBars.votes.to, "the participant cannot receive the decision before it is made");
});

test("every node holds the locks from the prepare until the decision", () => {
  for (const node of [1, 2, 3, 4, 5, 6]) {
    const { locks } = barsOf(node);
    assert.ok(locks.to > locks.from, `n${node}`);
  }
  assert.deepEqual(chart.missing, []); // `missing` lists the nodes that have not applied the outcome
});

test("each arrow runs from the sender's lane to the receiver's, including the client's request and reply", () => {
  const routes = chart.arrows.map((arrow) => [arrow.m, chart.lanes[arrow.from].node, chart.lanes[arrow.to].node]);
  assert.deepEqual(routes, [
    ["submit", "client", 1], ["tx.prepare", 1, 4], ["tx.vote", 4, 1], ["reply", 1, "client"],
    ["tx.decision", 1, 4], ["tx.ack", 4, 1],
  ]);
  for (const arrow of chart.arrows) assert.ok(arrow.got >= arrow.sent);
});

test("table rows are sorted by time and have a node and a sentence, and each message has only one row", () => {
  // Each of the four messages between nodes has a send event and a receive event, but only one row.
  assert.equal(chart.rows.length, steps.length - 4);
  let previousRowMs = 0;
  for (const row of chart.rows) {
    assert.ok(row.at >= previousRowMs);
    previousRowMs = row.at;
    assert.ok(row.node >= 1 && narrate(row.event), row.event.k);
  }
  const prepareRow = chart.rows.find((row) => row.event.m === "tx.prepare");
  assert.deepEqual([prepareRow.node, narrate(prepareRow.event)], [4, "n4 received a prepare from n1"]);
});

test("a transfer within one cluster has a single ordering phase and no votes", () => {
  const localChart = waterfall([
    txEvent("tx.submit", 2, 1_000, { from: 1, to: 2, amt: 3 }),
    txEvent("tx.apply", 2, 3_000, { s: 7, outcome: "committed" }),
    txEvent("tx.reply", 2, 3_100, { outcome: "committed", ms: 2.1 }),
    txEvent("tx.apply", 1, 4_000, { s: 7, outcome: "committed" }),
  ], [{ id: 1, nodes: [1, 2, 3] }]);
  assert.deepEqual(localChart.lanes.map((lane) => lane.node), ["client", 2, 1, 3]);
  assert.deepEqual(barsOf(2, localChart), { order: { lane: 1, phase: "order", from: 0, to: 2 } });
  assert.deepEqual(localChart.marks.map((mark) => [mark.mark, mark.lane]), [["submit", 0], ["apply", 1], ["reply", 0], ["apply", 2]]);
  assert.deepEqual([localChart.span, localChart.outcome, localChart.missing], [3, "committed", [3]]);
});

test("a refusal and an abort are marked as negative; phases and messages with missing events are not drawn", () => {
  const abortedChart = waterfall([
    txEvent("tx.submit", 1, 0, { from: 1, to: 9, amt: 3 }),
    txEvent("msg.recv", 1, 500, { to: 4, m: "tx.prepare", mid: "x" }),
    txEvent("tx.vote", 4, 900, { yes: false, why: "lock_timeout" }),
    txEvent("tx.decide", 1, 2_000, { s: 3, outcome: "aborted" }),
  ], clusters);
  // A mark has the flag `no` if it stands for a no vote or an abort. Its field `mark` is its kind.
  const negativeMarks = abortedChart.marks.filter((mark) => mark.no);
  assert.deepEqual(negativeMarks.map(({ mark }) => mark), ["vote", "decide"]);
  assert.deepEqual(Object.keys(barsOf(4, abortedChart)), ["prepare"]);
  assert.deepEqual(barsOf(1, abortedChart), {});
  assert.deepEqual(abortedChart.arrows.map((arrow) => arrow.m), ["submit"], "an arrow needs both a send event and a receive event");
});

test("a yes vote is flagged as late if the transaction has already been aborted", () => {
  const lateVoters = (abortedAt) => waterfall([
    txEvent("tx.submit", 1, 0, { from: 1, to: 9, amt: 3 }),
    txEvent("tx.decide", 1, abortedAt, { s: 3, outcome: "aborted" }),
    txEvent("tx.vote", 4, 900, { yes: true }),
  ], clusters).rows.filter(({ late }) => late).map(({ node }) => node);
  assert.deepEqual([lateVoters(500), lateVoters(2_000)], [[4], []]);
});

test("a transaction without events gives empty lanes", () => {
  const emptyChart = waterfall([], clusters);
  assert.equal(emptyChart.lanes.length, 7);
  assert.deepEqual([emptyChart.bars, emptyChart.marks, emptyChart.arrows, emptyChart.rows], [[], [], [], []]);
  assert.ok(emptyChart.span > 0);
});

test("axis ticks are round numbers", () => {
  assert.deepEqual(ticks(33.5, 8), [0, 5, 10, 15, 20, 25, 30]);
  assert.deepEqual(ticks(3, 2), [0, 2]);
  assert.deepEqual(ticks(0.9, 4), [0, 0.5]);
});
