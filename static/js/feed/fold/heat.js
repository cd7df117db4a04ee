/**
 * The part of reducer.js that counts account accesses over time. `state.heat` has one row per two seconds.
 * consensus/trace/fold_heat.py is the same code in Python.
 */

/** The period that one row covers, in microseconds. */
export const ROW_US = 2_000_000;
/** Enough rows for the last minute. */
export const ROWS_MAX = 30;
/** How many of the newest rows still accept late counts. */
const SEARCHED_ROWS = 3;
/** How many of the busiest accounts a row stores, for all nodes together. */
const TOP_MAX = 60;

/**
 * Add the accesses that one node reported. `event.heat` counts them per bin (a range of accounts), and `event.topk`
 * lists the busiest accounts.
 */
export function addAccesses(draft, event) {
  const row = draft.row("heat", { ts: event.ts - (event.ts % ROW_US), uses: {}, top: {} }, ROWS_MAX, SEARCHED_ROWS);
  if (!row) return;
  const uses = draft.writableChild(row, "uses");
  for (const [bin, count] of Object.entries(event.heat)) uses[bin] = (uses[bin] ?? 0) + count;
  const top = draft.writableChild(row, "top");
  for (const [account, count] of event.topk ?? []) top[account] = (top[account] ?? 0) + count;
  const entries = Object.entries(top);
  if (entries.length <= TOP_MAX) return;
  entries.sort(([accountA, countA], [accountB, countB]) => countB - countA || Number(accountA) - Number(accountB));
  row.top = Object.fromEntries(entries.slice(0, TOP_MAX));
}
