/**
 * Recent account activity, up to the time of a state.
 *
 * Pure. Events count accesses per bin (a range of accounts), and name the accounts that were used most.
 */

import { ROW_US, ROWS_MAX } from "./fold/heat.js";

/** Number of bins in `heat`, as in consensus/trace/events.py. */
const BINS = 90;
/** The window for current activity, in rows and in seconds. */
const RECENT_ROWS = 5;
export const RECENT_S = (RECENT_ROWS * ROW_US) / 1e6;
const HOT = 10;

const binsOf = (accounts) => Math.min(BINS, accounts);

/** Accounts per bin; 0 if each has its own. */
export const nearOf = (accounts) => (accounts > BINS ? Math.ceil(accounts / BINS) : 0);

/** Start of the row that holds the moment of a state. The results of this module change with it. */
export const startOf = (state) => state.ts - (state.ts % ROW_US);

/** Accesses by time (newest first) and bin, for drawHistory; null without data. */
export function historyAt(state, accounts) {
  if (!state.heat?.length) return null;
  const bins = binsOf(accounts);
  const rows = Array.from({ length: ROWS_MAX }, () => new Array(bins).fill(0));
  for (const { ts, uses } of state.heat) {
    const row = rows[(startOf(state) - ts) / ROW_US];
    if (row) for (const [bin, count] of Object.entries(uses)) row[bin] += count;
  }
  return { bucket_s: ROW_US / 1e6, bins, rows };
}

/**
 * Accesses to each map cell's bin in the last `RECENT_S` seconds; null without data.
 *
 * @param {object} state
 * @param {{accounts: number, per_cell: number, cells: number}} shape
 */
export function heatAt(state, { accounts, per_cell: perCell, cells }) {
  const history = historyAt(state, accounts);
  if (!history) return null;
  const { bins, rows } = history;
  const recent = new Array(bins).fill(0);
  for (const row of rows.slice(0, RECENT_ROWS)) row.forEach((count, bin) => (recent[bin] += count));
  return Array.from({ length: cells }, (_, cell) => recent[Math.floor((cell * perCell * bins) / accounts)]);
}

/** The accounts used most in the last `RECENT_S` seconds, most used first: `[[account, count], …]`. */
export function hottestAt(state) {
  const since = startOf(state) - RECENT_ROWS * ROW_US;
  const sums = new Map();
  for (const { ts, top } of state.heat ?? []) {
    if (ts <= since) continue;
    for (const [account, count] of Object.entries(top)) sums.set(Number(account), (sums.get(Number(account)) ?? 0) + count);
  }
  return [...sums].sort(([a, x], [b, y]) => y - x || a - b).slice(0, HOT);
}
