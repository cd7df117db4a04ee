/**
 * Computes recent account activity for the shard map, from a state of reducer.js.
 *
 * Accesses are counted per bin, which is a range of adjacent accounts. `state.heat` has one row per two seconds. A row
 * holds the counts by bin (`uses`) and the counts of the busiest accounts (`top`). All functions here are pure.
 */

import { ROW_US, ROWS_MAX } from "../feed/fold/heat.js";

/** Number of bins in `heat`, as in consensus/trace/events.py. */
const BINS = 90;
/** How many of the newest rows count as recent. `RECENT_S` is the same period in seconds. */
const RECENT_ROWS = 5;
export const RECENT_S = (RECENT_ROWS * ROW_US) / 1e6;
/** How many accounts `hottestAt` returns. */
const HOTTEST_MAX = 10;

const binCount = (accountCount) => Math.min(BINS, accountCount);

/** The number of accounts per bin, or 0 if every account has a bin to itself. */
export const accountsPerBin = (accountCount) => (accountCount > BINS ? Math.ceil(accountCount / BINS) : 0);

/** The start time of the row that contains `state.ts`. When it changes, cached results of this module are stale. */
export const currentRowStart = (state) => state.ts - (state.ts % ROW_US);

/** Access counts by row (newest first) and bin, for the history chart. Returns null if there is no data. */
export function historyAt(state, accountCount) {
  if (!state.heat?.length) return null;
  const bins = binCount(accountCount);
  const rows = Array.from({ length: ROWS_MAX }, () => new Array(bins).fill(0));
  for (const { ts, uses } of state.heat) {
    const row = rows[(currentRowStart(state) - ts) / ROW_US];
    if (row) for (const [bin, count] of Object.entries(uses)) row[bin] += count;
  }
  return { bucket_s: ROW_US / 1e6, bins, rows };
}

/**
 * For each cell of the shard map, the accesses to its bin in the last `RECENT_S` seconds. Returns null if there is no
 * data.
 * @param {object} state
 * @param {{accounts: number, per_cell: number, cells: number}} shape
 */
export function heatAt(state, { accounts, per_cell: perCell, cells }) {
  const history = historyAt(state, accounts);
  if (!history) return null;
  const { bins, rows } = history;
  const binSums = new Array(bins).fill(0);
  for (const row of rows.slice(0, RECENT_ROWS)) row.forEach((count, bin) => (binSums[bin] += count));
  const binOfCell = (cell) => Math.floor((cell * perCell * bins) / accounts);
  return Array.from({ length: cells }, (_, cell) => binSums[binOfCell(cell)]);
}

/** The accounts used most in the last `RECENT_S` seconds, most used first: `[[account, count], …]`. */
export function hottestAt(state) {
  const since = currentRowStart(state) - RECENT_ROWS * ROW_US;
  const sums = new Map();
  for (const { ts, top } of state.heat ?? []) {
    if (ts <= since) continue;
    for (const [account, count] of Object.entries(top)) sums.set(Number(account), (sums.get(Number(account)) ?? 0) + count);
  }
  const busiestFirst = ([accountA, countA], [accountB, countB]) => countB - countA || accountA - accountB;
  return [...sums].sort(busiestFirst).slice(0, HOTTEST_MAX);
}
