/**
 * Computes the slot grid of the Consensus page: one cluster's log, with a row per replica and a column per slot. When
 * slots are chosen too fast to see, the page shows a heat strip of rates instead.
 *
 * The functions are pure. In their state (reducer.js), `s` is a slot number, `b` a ballot, and `pace` the nodes'
 * progress over time. A node's log is chosen up to its `watermark`. slotcanvas.js draws the result.
 */

import { ballot } from "../base/format.js";
import { compareBallots } from "../feed/fold/ballots.js";
import { PACE_MAX, PACE_US } from "../feed/fold/paxos.js";

/** The stages of a slot at a replica, in order. */
export const STAGES = ["promised", "accepted", "chosen", "applied"];
export const GLYPHS = { promised: "○", accepted: "◐", chosen: "●", applied: "■" };
/** Slots per second at which the view switches to the strip, and back to the grid. */
export const STRIP_ABOVE = 200;
export const GRID_BELOW = 150;
/** Rates are averages over this time, in microseconds. */
const RATE_US = 1_000_000;
/** A cluster without events for this long is idle. */
const IDLE_US = 2_000_000;

/** A cluster's Paxos state; empty lists if unknown. */
export function groupOf(state, cluster) {
  return state.paxos?.[cluster] ?? { slots: [], views: [], messages: [], elections: [], pace: [] };
}

/** The state's entries for the nodes of a cluster. */
export function replicasOf(state, cluster) {
  return (state.clusters[cluster]?.nodes ?? []).map((id) => state.nodes[id]);
}

/**
 * A slot's state at one replica. `stage` is one of STAGES, or "" if nothing is known. `b` is the ballot in which the
 * replica accepted the slot or, if it has not yet, the ballot that it has promised. `b` is null if unknown.
 */
export function cellOf(slot, node) {
  const replica = slot.at[node.id];
  const b = replica && replica.b[0] > 0 ? replica.b : null;
  if (replica?.applied || slot.s <= node.applied) return { stage: "applied", b };
  if (replica?.chosen || slot.s <= node.watermark) return { stage: "chosen", b };
  if (replica?.accepted) return { stage: "accepted", b };
  return node.ballot[0] > 0 ? { stage: "promised", b: node.ballot } : { stage: "", b: null };
}

/**
 * The grid's columns: the most recent slots, oldest first, and then the next slot.
 * @returns {{nodes: object[], columns: object[]}} a column has the slot's fields, such as `has` (the kinds of entries
 *   in it) and `count` (its transactions). It also has `cells` (one per node), `missing` (how many slots just before it
 *   were not recorded) and `next` (true for the slot that is not proposed yet).
 */
export function slotGrid(state, cluster, maxColumns) {
  const nodes = replicasOf(state, cluster);
  const { slots } = groupOf(state, cluster);
  const recentSlots = slots.slice(-Math.max(1, maxColumns - 1));
  const highestSlot = Math.max(0, recentSlots.at(-1)?.s ?? 0, ...nodes.map((node) => node.watermark));
  const next = { s: highestSlot + 1, b: [0, 0], has: [], count: 0, tx: [], at: {}, ts: 0 };
  let previousSlot = null;
  const columns = [...recentSlots, next].map((slot) => {
    const missing = previousSlot === null ? 0 : slot.s - previousSlot - 1;
    previousSlot = slot.s;
    return { ...slot, missing, next: slot === next, cells: nodes.map((node) => cellOf(slot, node)) };
  });
  return { nodes, columns };
}

/** How many slots between the grid's columns were not recorded. */
export const missingSlotCount = (columns) => columns.reduce((sum, { missing }) => sum + missing, 0);

/** Ballots of a grid by age: 0 for the newest, 1 for the one before it, and so on. @returns {Map<string, number>} */
export function ballotAges(columns) {
  const ballots = new Map(columns.flatMap(({ cells }) => cells.filter(({ b }) => b).map(({ b }) => [String(b), b])));
  return new Map([...ballots.values()].sort(compareBallots).reverse().map((b, age) => [String(b), age]));
}

/** A cluster's recent rate of chosen slots per second. */
export function slotRate(state, cluster) {
  const { pace } = groupOf(state, cluster);
  if (pace.length < 2 || state.ts - pace.at(-1).ts > IDLE_US) return 0;
  const progress = [];
  let highestSlot = 0;
  for (const { ts, at } of pace) {
    highestSlot = Math.max(highestSlot, ...Object.values(at).map(([watermark]) => watermark));
    progress.push([ts, highestSlot]);
  }
  const [end, lastSlot] = progress.at(-1);
  const [start, firstSlot] = progress.findLast(([ts]) => ts <= end - RATE_US) ?? progress[0];
  return ((lastSlot - firstSlot) * 1e6) / (end - start);
}

/** Whether to show the strip instead of the grid. A paused view always gets the grid. */
export const wantsStrip = (rate, isStripShown, paused) => !paused && rate > (isStripShown ? GRID_BELOW : STRIP_ABOVE);

/**
 * The heat strip: slots applied per second, for each replica and each 250 ms.
 * @returns {{nodes: object[], times: number[], rows: (number | null)[][], most: number}} a rate is null if the node
 *   had reported nothing yet; `most` is the highest rate
 */
export function paceStrip(state, cluster) {
  const nodes = replicasOf(state, cluster);
  const { pace } = groupOf(state, cluster);
  const end = pace.at(-1)?.ts ?? 0;
  const start = Math.max(pace[0]?.ts ?? 0, end - (PACE_MAX - 1) * PACE_US);
  const reports = new Map(pace.map(({ ts, at }) => [ts, at]));
  const times = [];
  for (let ts = start; ts <= end && pace.length > 0; ts += PACE_US) times.push(ts);
  const rows = nodes.map((node) => {
    let previous = null;
    return times.map((ts) => {
      // A node's report is [watermark, applied].
      const applied = reports.get(ts)?.[node.id]?.[1] ?? previous;
      const rate = previous === null || applied === null ? null : (Math.max(0, applied - previous) * 1e6) / PACE_US;
      previous = applied;
      return rate;
    });
  });
  return { nodes, times, rows, most: Math.max(0, ...rows.flat().filter((rate) => rate !== null)) };
}

// --- words ---------------------------------------------------------------------------------------------

/** The label under a column: how many transactions, "NV" for a new view, or a dot for other entries. */
export function contents(column) {
  if (column.next) return "next";
  if (column.count > 0) return String(column.count);
  if (column.has.includes("new view")) return "NV";
  return column.has.length === 0 ? "" : "·";
}

/** What is in a slot, in words. */
export function contentsInWords(column) {
  if (column.next) return "no node has proposed it yet";
  if (column.has.length === 0) return "no node has reported what is in it";
  const count = column.count === 1 ? "1 transaction" : `${column.count} transactions`;
  return column.count > 0 ? `${column.has.join(", ")}; ${count}` : column.has.join(", ");
}

/** A cell in words. */
export function cellInWords(column, node, cell) {
  const where = `Slot ${column.s} on n${node.id}`;
  if (cell.stage === "") return `${where}: the node has reported nothing`;
  if (cell.stage === "promised") return `${where}: not accepted; the node has promised ballot ${ballot(cell.b)}`;
  return `${where}: ${cell.stage}, ${cell.b === null ? "ballot not reported" : `ballot ${ballot(cell.b)}`}`;
}
