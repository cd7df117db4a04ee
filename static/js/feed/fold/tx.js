/**
 * The part of reducer.js that tracks the most recent transactions. Ambient transactions are the background traffic that
 * the site generates itself. consensus/trace/fold_tx.py is the same code in Python.
 *
 * Fields: `cl` is a cluster, `s` a slot, `b` a ballot, `n` a node, and `q` an event's sequence number.
 */

import { addToSlot } from "./paxos.js";

export const TRANSACTIONS_MAX = 100;
/** How many of the stored transactions may be ambient. The limit keeps room for the visitors' transactions. */
export const AMBIENT_MAX = 20;
/** Id prefix of ambient transactions (consensus/protocol/types.py, AMBIENT_PREFIX). */
const AMBIENT_HEX = "616d6269";
/** The maximum length of a transaction's list of nodes that have applied it. */
const APPLIED_MAX = 16;

/** Whether an event's `tx` is the id of an ambient transaction. In `agg` events, `tx` is a map of counts instead. */
export const isAmbient = (tx) => typeof tx === "string" && tx.startsWith(AMBIENT_HEX);

/** Whether it is the id of a zero transfer, which changes and locks nothing (ZERO_PREFIX). */
export const isZero = (tx) => typeof tx === "string" && tx.startsWith(`${AMBIENT_HEX}7a65726f`);

/** The session of a convoy ends in the bytes of "convoy". Lists show its members instead. */
export const isConvoy = (tx) => tx.includes("636f6e766f79-");

/** Return the writable entry of the event's transaction, creating it if it is missing. */
function writableEntry(draft, event) {
  let index = draft.state.tx.findLastIndex((entry) => entry.id === event.tx);
  if (index < 0) {
    if (isAmbient(event.tx)) makeRoomForAmbient(draft);
    const newEntry = {
      id: event.tx, ts: event.ts, from: 0, to: 0, amt: 0, cl: 0, s: 0, b: [0, 0],
      outcome: "", why: "", ms: 0, n: 0, applied: [], q: 0,
    };
    draft.push("tx", newEntry, TRANSACTIONS_MAX);
    index = draft.state.tx.length - 1;
  }
  return draft.entry("tx", index);
}

/** Drop the oldest ambient transaction if their limit is reached. */
function makeRoomForAmbient(draft) {
  const indices = draft.state.tx.flatMap((entry, index) => (isAmbient(entry.id) ? [index] : []));
  if (indices.length >= AMBIENT_MAX) draft.part("tx").splice(indices[0], 1);
}

/** Copy sender, receiver, amount and ballot if the event has them. */
function copyDetails(entry, event) {
  if ("from" in event) Object.assign(entry, { from: event.from, to: event.to, amt: event.amt });
  if ("b" in event) entry.b = [...event.b];
}

export function submit(draft, event) {
  const entry = writableEntry(draft, event);
  copyDetails(entry, event);
  Object.assign(entry, { ts: event.ts, n: event.n ?? 0, q: event.q ?? 0, cl: clusterOf(draft, event) });
  if ("bulk" in event) entry.bulk = event.bulk;
}

export function apply(draft, event) {
  if (isConvoy(event.tx)) return;
  const entry = writableEntry(draft, event);
  copyDetails(entry, event);
  const { s, outcome, why = "" } = event;
  if (!entry.ms) Object.assign(entry, { s, outcome, why, cl: clusterOf(draft, event) });
  if ("bulk" in event) entry.paid = event.bulk;
  if ("opened" in event) entry.opened = event.opened;
  if (!entry.applied.includes(event.n) && entry.applied.length < APPLIED_MAX) {
    entry.applied = [...entry.applied, event.n];
  }
  if (entry.q === 0) entry.q = event.q ?? 0;
  addToSlot(draft, event);
}

export function reply(draft, event) {
  const entry = writableEntry(draft, event);
  copyDetails(entry, event);
  entry.outcome = event.outcome;
  entry.why = event.why ?? "";
  entry.ms = event.ms ?? 0;
  entry.n = event.n ?? 0;
  entry.q = event.q ?? 0;
  if ("s" in event) entry.s = event.s;
  entry.cl = clusterOf(draft, event) || entry.cl;
}

function clusterOf(draft, event) {
  return event.cl ?? draft.state.nodes[event.n ?? 0]?.cluster ?? 0;
}
