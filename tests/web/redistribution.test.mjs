/** The charts below the map of a redistribution. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { columns as courseColumns } from "../../static/js/charts/coursechart.js";
import { columns, describeChart } from "../../static/js/charts/sharechart.js";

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

test("a finished redistribution is described by its result, and not by its last second", () => {
  const finished = { ...REDISTRIBUTION, series: [[9, 37.3, 380, 20, 5]], ended: "2026-01-01", observed: { cross_shard_pct: 14.8, throughput_tps: 2000 } };
  assert.match(describeChart(finished), /14\.8 %.*2,000/);
  assert.doesNotMatch(describeChart(finished), /Now|37\.3/);
  assert.doesNotMatch(describeChart({ ...finished, observed: null }), /\d/);
});

test("the cut along a plan's moves is in percent of its first value", () => {
  // A sample is [moves made, cut, load imbalance, account imbalance].
  assert.deepEqual(courseColumns([[0, 400, 1, 0], [5, 100, 4, 3], [9, 20, 2, 0]]), [[0, 5, 9], [100, 25, 5], [1, 4, 2], [0, 3, 0]]);
  assert.deepEqual(courseColumns([[0, 0, 0, 0]]), [[0], [0], [0], [0]]);
});
