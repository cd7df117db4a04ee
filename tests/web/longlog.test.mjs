import assert from "node:assert/strict";
import test from "node:test";

import { changeOf } from "../../static/js/stage/draw/histories.js";
import { logOf } from "../../static/js/stage/draw/logs.js";
import { folded, withoutUpkeep, withTransfers } from "../../static/js/stage/draw/longlog.js";

/** A node whose slots from 1 on hold these values, of which the first `chosen` are chosen. */
const nodeOf = (values, chosen) => ({
  cells: Object.fromEntries(
    values.map((value, index) => [index + 1, { value, label: value, state: index < chosen ? "chosen" : "accepted" }]),
  ),
});

test("the long log folds only runs of audits that all nodes know to be chosen", () => {
  const values = ["", "audit", "audit", "audit", "7→12", "audit", "audit"];
  const { slots, firstOf, nodes } = folded({
    slots: [1, 2, 3, 4, 5, 6, 7, 8],
    nodes: [nodeOf(values, 7), nodeOf(values, 6)],
  });
  assert.deepEqual(slots, [4, 5, 6, 7, 8]);
  assert.deepEqual(firstOf, { 4: 2 });
  assert.deepEqual(
    [4, 6].map((slot) => nodes[1].cells[slot].label),
    ["3 audits", "audit"],
  );
});

test("an entry of two-phase commit names its transfer only if the slot has just that one, and it is known", () => {
  const values = ["prepare", "commit", "prepare +1", "abort", "finish"];
  const slots = [["a"], ["a", "b"], ["a"], ["b"], ["a"]].map((tx, index) => ({ s: index + 1, tx }));
  const tx = [
    { id: "a", from: 7, to: 4000 },
    { id: "b", from: 0, to: 0 },
  ];
  const { nodes } = withTransfers({ id: 1, nodes: [nodeOf(values, 5), { cells: {} }] }, { paxos: { 1: { slots } }, tx });
  assert.deepEqual(
    Object.values(nodes[0].cells).map(({ label }) => label),
    ["prepare 7→4000", ...values.slice(1)],
  );
});

test("a chosen transfer that was aborted says so", () => {
  const tx = ["aborted", "committed"].map((outcome) => ({ id: outcome, from: 7, to: 12, outcome }));
  const slots = tx.map(({ id }, index) => ({ s: index + 1, tx: [id] }));
  const [{ cells }] = withTransfers({ id: 1, nodes: [nodeOf(["7→12", "7→12"], 2)] }, { paxos: { 1: { slots } }, tx }).nodes;
  assert.deepEqual([cells[1].label, cells[2].label], ["7→12 fails", "7→12"]);
});

test("a phone's log leaves out upkeep and free slots, unless the log has nothing else", () => {
  const slotsOf = (values) => withoutUpkeep({ slots: [1, 2, 3, 4, 5], nodes: [{ cells: {} }, nodeOf(values, 3)] }).slots;
  assert.deepEqual(slotsOf(["commit", "finish", "audit", "prepare"]), [1, 4]);
  assert.deepEqual(slotsOf(["finish", "audit"]), [1, 2, 3, 4, 5]);
});

const textsOf = (mark, key) =>
  mark.key === key ? mark.children : (mark.children ?? []).flatMap((child) => textsOf(child, key));

function drawnSlot(states, column, facts = {}, row = 60) {
  const cellOf = (state) => ({ state, label: "pay 5", txs: ["A"], ballotNote: "(2, n1)" });
  const nodes = states.map((state, index) => ({ id: index + 1, state: "up", cells: { 7: cellOf(state) } }));
  const log = logOf({ id: 1, slot: 7, nodes, ...facts }, { x: 0, y: 0, row, column, font: 14, slots: [7, 8] }, () => ({}));
  return [...textsOf(log, "number"), ...textsOf(log, "note"), ...textsOf(log, "ballot")];
}

test("the current slot is open until a majority has accepted it, and each cell says what its node knows", () => {
  assert.equal(drawnSlot(["accepted", "accepted"], 150)[0], "slot 7: open");
  assert.equal(drawnSlot(["accepted", "accepted"], 150, { chosen: { 7: { ballot: [2, 1], by: [1, 2] } } })[0], "slot 7: chosen");
  assert.equal(drawnSlot(["accepted", "accepted"], 150, { chosen: {}, unsure: [7] })[0], "slot 7");
  const twice = { 7: { ballot: [1, 1], by: [1, 2], rival: { ballot: [2, 2], by: [1, 2] } } };
  assert.equal(drawnSlot(["accepted", "accepted"], 150, { chosen: twice })[0], "slot 7: two chosen");
  assert.equal(drawnSlot(["accepted"], 150, { chosen: {}, gaps: [7] })[0], "slot 7: gap");
  assert.equal(drawnSlot(["chosen"], 150, { chosen: {} })[0], "slot 7", "a node that breaks a rule does not make it so");
  assert.deepEqual(drawnSlot(["chosen", "accepted"], 150), [
    "slot 7: chosen",
    "slot 8",
    "known (2, n1)",
    "accepted (2, n1)",
  ]);
});

test("a narrow column gives up the states, and keeps the number and the ballot", () => {
  assert.deepEqual(drawnSlot(["chosen"], 60), ["7", "slot 8", "(2, n1)"]);
});

test("a long slot number gives up its first digits, and keeps the word", () => {
  const headingIn = (column) => {
    const nodes = [{ id: 1, state: "up", cells: { 43200431: { state: "chosen", label: "pay 5" } } }];
    const place = { x: 0, y: 0, row: 30, column, font: 14, slots: [43200431] };
    return textsOf(logOf({ id: 1, slot: 43200431, nodes }, place, () => ({})), "number")[0];
  };
  assert.deepEqual([200, 130, 100].map(headingIn), ["slot 43200431: chosen", "43200431: chosen", "…431: chosen"]);
});

test("a cell on a lane has the last digits of a long slot number, and all of them in its title", () => {
  const columnOf = (cells) => ({ clusters: [{ own: [43200431, 43200432], nodes: [{ id: 1, state: "up", cells }] }] });
  const cell = { state: "accepted", label: "" };
  const drawn = (cells) => changeOf(1, [columnOf({}), columnOf(cells)], 1, { x: 0, y: 0 });
  assert.deepEqual(textsOf(drawn({ 43200431: cell }), "slot"), ["…431"]);
  assert.deepEqual(textsOf(drawn({ 43200431: cell, 43200432: cell }), "slot"), ["…431–…432"]);
  assert.match(JSON.stringify(drawn({ 43200431: cell })), /slot 43200431 accepted/);
});

test("a cell of one line keeps its ballot", () => {
  for (const column of [100, 150]) assert.equal(drawnSlot(["accepted"], column, {}, 26).at(-1), "(2, n1)");
});
