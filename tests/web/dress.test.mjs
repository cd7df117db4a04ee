import assert from "node:assert/strict";
import test from "node:test";

import { dress } from "../../static/js/sandbox/dress.js";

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
  assert.equal(cellOf({ tx: "A", word: "prepare", amount: -15, isVoid: true }), "A lock, −15 fails");
});
