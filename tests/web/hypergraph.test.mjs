/**
 * The drawings of a redistribution plan: the hypergraph, the progress chart, and the heat map.
 *
 * In the hypergraph, a vertex is an account, and a net joins the accounts of one transaction. A vertex's `place` is
 * its index, and its `home` is its cluster. The "cut" measures the traffic that crosses clusters.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { columns } from "../../static/js/parts/coursechart.js";
import { cividis, gridShape, logScale, tinted } from "../../static/js/parts/heat.js";
import { netWeights, prepareAnimation, homesAfter, positions } from "../../static/js/parts/hypergraph.js";

const SNAPSHOT = {
  vertices: [[10, 1, 9], [20, 2, 8], [30, 2, 7], [40, 3, 1]], // [account, cluster, load]
  nets: [[5, 0, 1], [3, 1, 2], [2, 0, 2, 3]], // [weight, ...places]
};
const MOVES = [[10, 1, 2], [77, 3, 1], [40, 3, 2]]; // [account, from cluster, to cluster]

test("moves of accounts outside the snapshot are left out", () => {
  const animation = prepareAnimation(SNAPSHOT, MOVES);
  assert.deepEqual(animation.homes, [1, 2, 2, 3]);
  assert.deepEqual(animation.moves, [{ place: 0, from: 1, to: 2, at: 1 }, { place: 3, from: 3, to: 2, at: 3 }]);
});

test("the weight of the nets that cross clusters falls as the moves are made", () => {
  const animation = prepareAnimation(SNAPSHOT, MOVES);
  assert.deepEqual(netWeights(SNAPSHOT.nets, homesAfter(animation, 0)), { across: 7, all: 10 });
  assert.deepEqual(netWeights(SNAPSHOT.nets, homesAfter(animation, 1)), { across: 2, all: 10 });
  assert.deepEqual(netWeights(SNAPSHOT.nets, homesAfter(animation, 2)), { across: 0, all: 10 });
  assert.deepEqual(animation.homes, [1, 2, 2, 3], "homesAfter() does not modify the animation");
});

test("the chart's lines stop at the current move, while its axis covers all moves", () => {
  // A sample is [moves made, cut, load imbalance, account imbalance]. The chart shows the cut in % of its first value.
  const samples = [[0, 400, 1, 0], [5, 100, 4, 3], [9, 20, 2, 0]];
  assert.deepEqual(columns(samples, 8), [[0, 5, 9], [100, 25, null], [1, 4, null], [0, 3, null]]);
  assert.deepEqual(columns(samples, 9)[1], [100, 25, 5]);
  assert.deepEqual(columns([[0, 0, 0, 0]], 0), [[0], [0], [0], [0]]);
});

test("clusters are drawn apart from each other, and inside the unit circle", () => {
  const homes = Array.from({ length: 900 }, (_, i) => 1 + (i % 3));
  const points = positions(homes, [1, 2, 3]);
  for (const [x, y] of points) assert.ok(Math.hypot(x, y) <= 1);
  const centre = (cluster) => {
    const clusterPoints = points.filter((_, i) => homes[i] === cluster);
    return [0, 1].map((axis) => clusterPoints.reduce((sum, point) => sum + point[axis], 0) / clusterPoints.length);
  };
  const centreDistance = Math.hypot(centre(1)[0] - centre(2)[0], centre(1)[1] - centre(2)[1]);
  const radius = Math.max(...points.filter((_, i) => homes[i] === 1)
    .map(([x, y]) => Math.hypot(x - centre(1)[0], y - centre(1)[1])));
  assert.ok(centreDistance > 2 * radius * 0.98, `distance ${centreDistance}, radius ${radius}`);
});

test("a single cluster is drawn in the middle", () => {
  const [[x, y]] = positions([4], [4]);
  assert.ok(Math.hypot(x, y) < 1);
});

test("heat is scaled logarithmically and mapped to a colour", () => {
  assert.equal(logScale(0, 100), 0);
  assert.equal(logScale(100, 100), 1);
  assert.ok(logScale(10, 100) > 0.5);
  // Cividis is a colour scale from dark blue to yellow.
  assert.deepEqual(cividis(0), [0, 34, 78]);
  assert.deepEqual(cividis(1), [254, 232, 56]);
  assert.deepEqual(tinted([0, 100, 200], [255, 255, 255], 1), [0, 100, 200]);
  assert.ok(tinted([0, 100, 200], [255, 255, 255], 0)[0] > 150);
});

test("a map's grid has an aspect ratio of about 10:6 and room for every cell", () => {
  for (const cells of [1, 7, 90, 9_000, 8_999]) {
    const { columns, rows } = gridShape(cells);
    assert.ok(columns * rows >= cells && columns * (rows - 1) < cells);
  }
  assert.deepEqual(gridShape(9_000), { columns: 123, rows: 74 });
});
