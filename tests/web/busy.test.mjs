/**
 * Recent account activity ("heat") on the shard map. Accesses are counted per bin, which is a range of adjacent
 * accounts, and per row, which is a period of two seconds.
 *
 * In an event, `q` is the sequence number and `ts` the time in microseconds. `inc` is the bank's incarnation, which
 * grows with each reset.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { heatAt, historyAt, hottestAt } from "../../static/js/map/busy.js";
import { ROW_US } from "../../static/js/feed/fold/heat.js";
import { OwnersMap, ownersAt } from "../../static/js/map/owners.js";
import { begin, fold, foldAll } from "../../static/js/feed/reducer.js";
import { load } from "./fixtures.mjs";

const { header, events: allEvents } = load("heat");
const heatEvents = allEvents.filter(({ heat }) => heat);
const initialState = begin(header);
const lastEvent = heatEvents.filter(({ inc }) => inc === 1).at(-1);
const stateBeforeReset = foldAll(initialState, heatEvents.filter(({ q }) => q <= lastEvent.q));

test("each row sums the accesses that were reported for its period", () => {
  const { bins, rows, bucket_s: seconds } = historyAt(stateBeforeReset, 9_000);
  assert.deepEqual([bins, rows.length, seconds], [90, 30, 2]);
  const newestRowStart = stateBeforeReset.ts - (stateBeforeReset.ts % ROW_US);
  for (const [age, row] of rows.entries()) {
    const expectedCounts = new Array(90).fill(0);
    for (const event of heatEvents) {
      const isInRow = event.ts - (event.ts % ROW_US) === newestRowStart - age * ROW_US;
      // The fixture uses this count for reports that arrive too late to be counted.
      const isTooLate = event.heat["3"] === 700;
      if (event.inc !== 1 || !isInRow || isTooLate) continue;
      for (const [bin, count] of Object.entries(event.heat)) expectedCounts[bin] += count;
    }
    assert.deepEqual(row, expectedCounts, `${age} rows ago`);
  }
});

test("rows shift as time passes without accesses", () => {
  const laterState = fold(stateBeforeReset,
    { k: "mark", q: lastEvent.q + 1, ts: stateBeforeReset.ts + 4_000_000, text: "later" });
  assert.deepEqual(historyAt(laterState, 9_000).rows.slice(2), historyAt(stateBeforeReset, 9_000).rows.slice(0, -2));
});

test("a cell's heat is the number of recent accesses to its bin", () => {
  const heat = heatAt(stateBeforeReset, { accounts: 9_000, per_cell: 1, cells: 9_000 });
  const recentRows = historyAt(stateBeforeReset, 9_000).rows.slice(0, 5);
  const recentSums = recentRows.reduce((sums, row) => sums.map((sum, bin) => sum + row[bin]));
  assert.deepEqual([heat[0], heat[99], heat[100], heat[8_999]], [recentSums[0], recentSums[0], recentSums[1], recentSums[89]]);
  const coarseHeat = heatAt(stateBeforeReset, { accounts: 900_000, per_cell: 100, cells: 9_000 });
  assert.deepEqual(coarseHeat, heat);
});

test("the busiest accounts of the last seconds come first", () => {
  const hottest = hottestAt(stateBeforeReset);
  assert.equal(hottest.length, 10);
  const busiestFirst = ([accountA, countA], [accountB, countB]) => countB - countA || accountA - accountB;
  assert.deepEqual(hottest, [...hottest].sort(busiestFirst));
  const [, highestCount] = hottest[0];
  assert.ok(highestCount >= 40);
});

test("the map includes the heat, which is null before any access is reported", () => {
  const map = ownersAt(stateBeforeReset);
  // `near` is the number of accounts per bin.
  assert.deepEqual([map.near, map.recent_s, map.heat.length], [100, 10, 9_000]);
  assert.equal(ownersAt(initialState).heat, null);
  assert.equal(historyAt(initialState, 9_000), null);
});

test("the cached map cools down as time passes without accesses", () => {
  const map = new OwnersMap();
  assert.ok(Math.max(...map.at(stateBeforeReset).heat) > 0);
  const laterState = fold(stateBeforeReset,
    { k: "mark", q: lastEvent.q + 1, ts: stateBeforeReset.ts + 20_000_000, text: "later" });
  assert.equal(Math.max(...map.at(laterState).heat), 0);
  assert.equal(map.at(laterState), map.at(laterState));
});

test("in a small bank, accounts are not grouped into bins", () => {
  const smallBank = begin({ ...header, topology: { clusters: [{ id: 1, nodes: [1], first: 1, last: 60 }] } });
  assert.equal(ownersAt(smallBank).near, 0);
});

test("a reset discards the earlier rows", () => {
  assert.equal(foldAll(initialState, heatEvents).heat.length, 1);
});
