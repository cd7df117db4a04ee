import assert from "node:assert/strict";
import { test } from "node:test";

import { ownerBarsOf } from "../../static/js/stage/draw/owners.js";
import { CLIENT_SHARE, barsOf } from "../../static/js/stage/ownership.js";

const cluster = (id, owns, frozen = []) => ({ id, owns, frozen, nodes: [{ id }] });
const scene = (one, two, { frozen, map = {}, asks } = {}) => ({
  clusters: [cluster(1, one, frozen), cluster(2, two)],
  map,
  messages: asks ? [{ from: asks, to: "client", answers: "request" }] : [],
});
const MOVE = [scene([1, 2, 3], []), scene([1, 2, 3], [], { frozen: [1, 2] }), scene([3], []), scene([3], [1, 2])];
const told = ({ stretches }) => stretches.map(({ start, texts }) => [start, texts[0]]);

test("accounts that move together share a bar, which shows the gap without an owner", () => {
  const [bar, ...others] = barsOf(MOVE);
  assert.deepEqual([bar.names[0], others], ["owner of accounts 1, 2", []]);
  assert.deepEqual(told(bar), [[0, "cluster 1"], [1, "cluster 1, frozen"], [2, "nobody"], [3, "cluster 2"]]);
  assert.deepEqual(barsOf(MOVE.slice(0, 1)), []);
});

test("the client's map changes when a refusal arrives, or before the visitor sends it elsewhere", () => {
  const changeAfter = (asks) => told(barsOf([...MOVE, scene([3], [1, 2], { map: { 1: 2 }, asks })])[1])[1];
  assert.deepEqual(changeAfter(1), [4 + CLIENT_SHARE, "account 1 is in cluster 2"]);
  assert.deepEqual(changeAfter(2), [4 - CLIENT_SHARE, "account 1 is in cluster 2"]);
});

test("a bar does not give away the beats that are yet to come", () => {
  const grid = { columns: [{}, {}], first: 0, left: 200, right: 900, x: (column) => 200 + 150 * column };
  const drawn = JSON.stringify(ownerBarsOf({ bars: barsOf(MOVE) }, 0, grid));
  assert.deepEqual(["frozen", "nobody", "cluster 2"].map((text) => drawn.includes(text)), [true, false, false]);
});
