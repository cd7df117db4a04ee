import assert from "node:assert/strict";
import test from "node:test";

import { dress } from "../../static/js/sandbox/dress.js";
import { logOf } from "../../static/js/stage/draw/logs.js";

function cellOf(...deeds) {
  const node = { id: 1, state: "up", role: "leader", ballot: [1, 1], cells: { 2: { deeds, ballot: [1, 1] } } };
  const { txs, label } = dress({ clusters: [{ id: 1, nodes: [node] }], messages: [] }).clusters[0].nodes[0].cells[2];
  return `${txs.join(" ")} ${label}`;
}

test("a slot with several entries says of no transfer what is true of another", () => {
  assert.equal(cellOf({ tx: "A", word: "commit" }, { tx: "B", word: "commit" }), "A B commit");
  assert.equal(cellOf({ tx: "A", word: "commit" }, { tx: "B", word: "abort" }), "A commit, …");
});

test("an entry that had no effect keeps its value", () => {
  assert.equal(cellOf({ tx: "A", word: "prepare", amount: -15, isVoid: true }), "A prepare record, −15 fails");
});

test("a bracket never joins cells of different ballots", () => {
  const bracketed = (...ballots) => {
    const cell = (ballot) => ballot && { 2: { state: "accepted", label: "pay", ballotNote: ballot } };
    const nodes = ballots.map((ballot, index) => ({ id: index + 1, state: "up", cells: cell(ballot) }));
    const cluster = { id: 1, nodes, chosen: { 2: { ballot: [1, 1], by: [1, 2] } } };
    const drawn = logOf(cluster, { x: 0, y: 0, row: 10, column: 200, font: 13, slots: [2] }, () => ({}));
    return [...JSON.stringify(drawn).matchAll(/"cy":"?(\d+)/g)].map(([, y]) => Math.ceil(y / 10));
  };
  assert.deepEqual(bracketed("old", "old", "new"), [1, 2]);
  assert.deepEqual(bracketed("old", "new", "new"), [2, 3]);
  assert.deepEqual(bracketed("old", "new", null), []);
});
