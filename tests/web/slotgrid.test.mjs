/**
 * Tests the slot grid, which shows a cluster's log with a row per replica and a column per slot. Also tests the heat
 * strip, which replaces the grid when slots are chosen too fast to see.
 *
 * In events and states, `k` is the kind of event, `q` its sequence number, `n` a node, `s` a slot number and `b` a
 * ballot. A node's log is chosen up to its `watermark`.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { PACE_MAX, PACE_US } from "../../static/js/feed/fold/paxos.js";
import { begin, foldAll } from "../../static/js/feed/reducer.js";
import {
  ballotAges, cellInWords, cellOf, contents, contentsInWords, GLYPHS, groupOf, missingSlotCount, paceStrip,
  slotGrid, slotRate, STAGES, wantsStrip,
} from "../../static/js/panels/slotgrid.js";
import { load } from "./fixtures.mjs";

const { header, events } = load("consensus");
const CLUSTER_ID = 1;
const MAX_COLUMNS = 10;
const stateAfter = (q) => foldAll(begin(header), events.filter((event) => event.q <= q));
/** The sequence number of the first event that has these field values. */
const firstSequenceOf = (fields) =>
  events.find((event) => Object.entries(fields).every(([name, value]) => event[name] === value)).q;
const stagesOf = (column) => column.cells.map(({ stage }) => stage);

test("every stage has a distinct glyph", () => {
  assert.equal(new Set(STAGES.map((stage) => GLYPHS[stage])).size, 4);
});

test("a slot advances through its stages separately on each replica", () => {
  const firstAcceptSequence = firstSequenceOf({ k: "paxos.accepted", s: 1, n: 1 });
  let { columns } = slotGrid(stateAfter(firstAcceptSequence), CLUSTER_ID, MAX_COLUMNS);
  assert.deepEqual(stagesOf(columns[0]), ["accepted", "promised", "promised"]);
  assert.deepEqual(columns[0].cells[1].b, [1, 1]);
  ({ columns } = slotGrid(stateAfter(firstSequenceOf({ k: "paxos.chosen", s: 1, n: 1 })), CLUSTER_ID, MAX_COLUMNS));
  assert.deepEqual(stagesOf(columns[0]), ["chosen", "accepted", "accepted"]);
  ({ columns } = slotGrid(stateAfter(firstSequenceOf({ k: "paxos.applied", s: 1, n: 3 })), CLUSTER_ID, MAX_COLUMNS));
  assert.deepEqual(stagesOf(columns[0]), ["applied", "applied", "applied"]);
});

test("the last column is the next slot, which is in the promised stage on every replica", () => {
  const { columns } = slotGrid(stateAfter(firstSequenceOf({ k: "paxos.applied", s: 2, n: 3 })), CLUSTER_ID, MAX_COLUMNS);
  const nextColumn = columns.at(-1);
  assert.equal(nextColumn.next, true);
  assert.equal(nextColumn.s, 3);
  assert.deepEqual(stagesOf(nextColumn), ["promised", "promised", "promised"]);
  assert.equal(contents(nextColumn), "next");
});

test("after an election, an unfinished slot shows the new ballot on the replicas that accepted it again", () => {
  const { columns } = slotGrid(stateAfter(firstSequenceOf({ k: "paxos.applied", s: 3, n: 3 })), CLUSTER_ID, MAX_COLUMNS);
  const slot = columns.find(({ s }) => s === 3);
  assert.deepEqual(slot.cells.map(({ stage, b }) => [stage, b]), [
    ["accepted", [1, 1]], ["applied", [2, 2]], ["applied", [2, 2]],
  ]);
});

test("columns are limited in number, end with the newest slot, and count the unrecorded slots before them", () => {
  const state = stateAfter(Infinity);
  const { columns, nodes } = slotGrid(state, CLUSTER_ID, 12);
  assert.deepEqual(nodes.map(({ id }) => id), [1, 2, 3]);
  assert.equal(columns.length, 12);
  assert.ok(columns.every((column, index) => index === 0 || column.s > columns[index - 1].s));
  const stateWithGap = structuredClone(state);
  stateWithGap.paxos[1].slots.splice(-3, 2); // drop the two slots before the last one
  assert.deepEqual(slotGrid(stateWithGap, CLUSTER_ID, 4).columns.map(({ missing }) => missing), [0, 0, 2, 0]);
});

test("slots that a replica received through a snapshot are shown as applied or chosen, without a ballot", () => {
  const slot = { s: 5, at: {} }; // `at` is empty: no replica has reported on this slot
  const node = { id: 3, applied: 7, watermark: 9, ballot: [2, 2] };
  assert.deepEqual(cellOf(slot, node), { stage: "applied", b: null });
  assert.deepEqual(cellOf({ ...slot, s: 8 }, node), { stage: "chosen", b: null });
  assert.deepEqual(cellOf({ ...slot, s: 10 }, node), { stage: "promised", b: [2, 2] });
  assert.deepEqual(cellOf({ ...slot, s: 10 }, { ...node, ballot: [0, 0] }), { stage: "", b: null });
});

test("cells and slot contents have descriptions, and columns have short labels", () => {
  const node = { id: 3 };
  assert.equal(cellInWords({ s: 5 }, node, { stage: "chosen", b: [2, 2] }), "Slot 5 on n3: chosen, ballot (2,2)");
  assert.equal(cellInWords({ s: 5 }, node, { stage: "applied", b: null }), "Slot 5 on n3: applied, ballot not reported");
  assert.match(cellInWords({ s: 5 }, node, { stage: "promised", b: [2, 2] }), /has promised ballot \(2,2\)/);
  assert.match(cellInWords({ s: 5 }, node, { stage: "", b: null }), /has reported nothing/);
  // `has` lists the kinds of entries in a slot, and `count` is its number of transactions.
  assert.equal(contentsInWords({ has: ["transfer", "decision"], count: 2 }), "transfer, decision; 2 transactions");
  assert.equal(contentsInWords({ has: ["transfer"], count: 1 }), "transfer; 1 transaction");
  assert.deepEqual(
    [{ has: ["new view"], count: 0 }, { has: ["no-op"], count: 0 }, { has: [], count: 0 }, { has: ["transfer"], count: 3 }].map(contents),
    ["NV", "·", "", "3"],
  );
});

/** A state in which cluster 1 chooses slots at a steady rate. Its nodes report four times per second. */
function steadyState(slotsPerSecond, seconds) {
  const progressReports = Array.from({ length: seconds * 4 }, (_, index) => ({
    k: "agg", ts: header.t0 + index * PACE_US, inc: 1, window: 100,
    nodes: Object.fromEntries([1, 2, 3].map((nodeId) => {
      const watermark = (index * slotsPerSecond) / 4;
      const lag = nodeId; // n1 lags by one slot, n2 by two and n3 by three
      return [nodeId, { watermark, applied: Math.max(0, watermark - lag) }];
    })),
  }));
  return foldAll(begin(header), progressReports);
}

test("the slot rate covers the last second, and is 0 for an idle cluster", () => {
  assert.equal(slotRate(steadyState(400, 8), CLUSTER_ID), 400);
  assert.equal(slotRate(steadyState(8, 3), CLUSTER_ID), 8);
  assert.equal(slotRate(begin(header), CLUSTER_ID), 0);
  assert.equal(slotRate({ ...steadyState(400, 8), ts: header.t0 + 60e6 }, CLUSTER_ID), 0);
});

test("the strip replaces the grid above 200 slots per second, until the rate is below 150 or the view is paused", () => {
  // The arguments are the rate, whether the strip is already shown, and whether the view is paused.
  assert.equal(wantsStrip(199, false, false), false);
  assert.equal(wantsStrip(201, false, false), true);
  assert.equal(wantsStrip(160, true, false), true);
  assert.equal(wantsStrip(140, true, false), false);
  assert.equal(wantsStrip(5_000, true, true), false);
});

test("the strip shows each replica's rate of applied slots for each quarter of a second", () => {
  const strip = paceStrip(steadyState(400, 30), CLUSTER_ID);
  assert.equal(strip.times.length, PACE_MAX);
  assert.equal(strip.rows.length, 3);
  assert.equal(strip.rows[0][0], null, "the first interval has no earlier report to compute a rate from");
  assert.ok(strip.rows.every((row) => row.slice(1).every((rate) => rate === 400)));
  assert.equal(strip.most, 400); // `most` is the highest rate
  const emptyStrip = paceStrip(begin(header), CLUSTER_ID);
  assert.deepEqual([emptyStrip.times, emptyStrip.most], [[], 0]);
});

test("intervals without a report have a rate of 0, and the next report makes up for them", () => {
  const state = structuredClone(steadyState(400, 4));
  state.paxos[1].pace.splice(5, 3); // drop three progress reports
  const { rows, times } = paceStrip(state, CLUSTER_ID);
  assert.equal(times.length, 16);
  assert.deepEqual(rows[0].slice(4, 9), [400, 0, 0, 0, 1600]);
});

test("an unknown cluster has no nodes and no slots", () => {
  const unknownClusterId = 7;
  assert.deepEqual(slotGrid(stateAfter(5), unknownClusterId, 4).nodes, []);
  assert.deepEqual(groupOf({ clusters: {}, nodes: {} }, CLUSTER_ID).slots, []);
});

test("a grid counts its unrecorded slots and ranks its ballots by age", () => {
  const cell = (...b) => ({ stage: "applied", b });
  const columns = [
    { s: 4111, missing: 0, next: false, cells: [cell(1, 1), cell(1, 1)] },
    { s: 4117, missing: 5, next: false, cells: [cell(3, 2), { stage: "", b: null }] },
    { s: 4228, missing: 110, next: true, cells: [cell(2, 3), cell(3, 2)] },
  ];
  assert.equal(missingSlotCount(columns), 115);
  assert.deepEqual([...ballotAges(columns)], [["3,2", 0], ["2,3", 1], ["1,1", 2]]);
});
