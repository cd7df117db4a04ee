/** Tests the chart, the move list and the progress display of a redistribution, which moves accounts between clusters. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { movesByCluster } from "../../static/js/parts/movelist.js";
import { columns, describeChart } from "../../static/js/parts/sharechart.js";
import { describeProgress, stepOf } from "../../static/js/parts/stepper.js";

const METRICS_BEFORE = { cross_shard_pct: 66.7, throughput_tps: 1000 };
const REDISTRIBUTION = {
  // A row starts with: seconds since the moves began, cross-shard percentage, accounts moved, throughput.
  series: [[-1, 66, 0, 1000, null], [0.5, 40, 90, 1500, 8], [1.5, 7, 380, 2400, 5]],
  before: METRICS_BEFORE, predicted: { cross_shard_pct: 6.6, throughput_tps: 2370 }, started: "2026-01-01",
};

test("the chart draws predictions only from the start of the moves", () => {
  const [times, measuredShare, shareBefore, predictedShare, measuredTps, predictedTps] = columns(REDISTRIBUTION);
  assert.deepEqual(times, [-1, 0.5, 1.5]);
  assert.deepEqual(measuredShare, [66, 40, 7]);
  assert.deepEqual(shareBefore, [66.7, 66.7, 66.7]);
  assert.deepEqual(predictedShare, [null, 6.6, 6.6]);
  assert.deepEqual(measuredTps, [1000, 1500, 2400]);
  assert.deepEqual(predictedTps, [null, 2370, 2370]);
});

test("the chart's description compares the latest measurement with the baseline and the prediction", () => {
  assert.equal(describeChart(REDISTRIBUTION),
    "Now 7.0 % across clusters. Before 66.7 %, predicted 6.6 %. 2,400 /s committed, 2.4 times as many as before; expected 2,370 /s.");
  assert.equal(describeChart({ ...REDISTRIBUTION, series: [] }), "Nothing measured yet.");
  assert.equal(describeChart({ series: [[1, 5, 0, 0, null]], before: null, predicted: null, started: null }), "Now 5.0 % across clusters.");
});

test("a move is listed under its source and target clusters, and a finished move expires", () => {
  // `is` is the status of a batch of moves. Times (`ts`) are in microseconds.
  const batch = { plan: "p", batch: 1, from: 1, to: 2, accounts: [2007, 9], is: "moving", ts: 0 };
  const view = {
    ts: 10_000_000, clusters: { 1: { id: 1 }, 2: { id: 2 } },
    moves: [
      { ...batch, batch: 0, accounts: [5], is: "moved" }, // finished 10 s ago, so it has expired
      batch,
      { ...batch, batch: 2, accounts: [3], is: "back", ts: 9_000_000 }, // went back 1 s ago
    ],
  };
  const [cluster1, cluster2] = movesByCluster(view);
  assert.deepEqual(cluster1.leaving.map(({ account, is }) => [account, is]), [[3, "back"], [2007, "moving"], [9, "moving"]]);
  assert.deepEqual(cluster1.arriving, []);
  assert.deepEqual(cluster2.arriving.map(({ account }) => account), [3, 2007, 9]);
  assert.deepEqual(movesByCluster({ ts: 0, clusters: { 1: { id: 1 } } }), [{ id: 1, leaving: [], arriving: [] }]);
});

test("the partitioner's latest event determines the current step and the progress text", () => {
  const [COARSEN, PLACE, REFINE] = [1, 2, 3];
  // `is` is the kind of the event. The second argument is the coarsest level that the partitioner has reached.
  assert.equal(stepOf({ is: "snapshot" }, 0), COARSEN, "step 0, watching the traffic, is over once planning starts");
  assert.equal(stepOf({ is: "level", level: 3 }, 3), COARSEN);
  assert.equal(stepOf({ is: "moves", level: 3 }, 3), PLACE);
  assert.equal(stepOf({ is: "moves", level: 1 }, 3), REFINE);
  assert.equal(stepOf({ is: "quality", level: 0 }, 3), REFINE);
  assert.equal(describeProgress({ is: "level", level: 2, vertices: 1200, trial: true }),
    "Trial on a part of the traffic: grouping accounts that trade often, 1,200 groups so far.");
  assert.equal(describeProgress({ is: "moves", level: 2, moved: 40, trial: false }), "Plan for all of the traffic: 40 accounts tried in other clusters.");
});
