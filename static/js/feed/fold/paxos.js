/**
 * The part of reducer.js that tracks Paxos. Each cluster has an entry in `state.paxos`, called a `group` here. It holds
 * the cluster's `slots`, its `views` (one per ballot), its messages, and its `pace` (each node's progress over time).
 *
 * Fields: `s` is a slot number, `b` a ballot as [round, node], `n` a node, `m` a message type, and `w` the last
 * chosen slot. `at` maps each node to its progress.
 *
 * "Writable" means already copied by the copy-on-write `draft`. consensus/trace/fold_paxos.py is the same code in
 * Python, and describes more fields.
 */

import { compareBallots } from "./ballots.js";

export const SLOTS_MAX = 48;
const SLOT_TX_MAX = 8;
export const VIEWS_MAX = 20;
/**
 * The maximum length of each message list. Election messages have a separate list, because they are rare and are often
 * looked at long afterwards.
 */
export const MESSAGES_MAX = 160;
/** How many recent messages are searched to match a send with its receive. */
const SEARCHED_MESSAGES = 80;
export const PACE_MAX = 48;
/** The period that one entry of `pace` covers, in microseconds. */
export const PACE_US = 250_000;

const ELECTION_MESSAGES = new Set(["prevote", "prepare", "promise", "newview", "nack"]);
const SLOT_MESSAGES = new Set(["accept", "accepted", "commit", "heartbeat"]);
/** Event fields that are copied into a message's entry if they are present. */
const OPTIONAL_FIELDS = ["w", "again", "first", "last", "granted", "body"];

/** The initial state of a cluster. */
export const emptyPaxosState = () => ({ slots: [], views: [], messages: [], elections: [], pace: [] });

/** The writable state of a node's cluster; undefined for an unknown node. */
function groupOf(draft, node) {
  const nodeState = draft.state.nodes[node];
  if (!nodeState) return undefined;
  if (!(nodeState.cluster in draft.state.paxos)) draft.part("paxos")[nodeState.cluster] = emptyPaxosState();
  return draft.entry("paxos", nodeState.cluster);
}

/**
 * Return the writable entry of a sorted list for which `compare(entry)` is 0. If it is missing, insert `makeEntry()`.
 * Returns undefined if the list is full and the new entry would be its oldest.
 */
function findOrInsert(draft, list, compare, makeEntry, limit) {
  let index = list.length;
  while (index > 0 && compare(list[index - 1]) > 0) index -= 1;
  if (index > 0 && compare(list[index - 1]) === 0) return draft.writableChild(list, index - 1);
  if (index === 0 && list.length >= limit) return undefined;
  list.splice(index, 0, makeEntry());
  if (list.length > limit) {
    list.shift();
    index -= 1;
  }
  return draft.writableChild(list, index);
}

// --- slots ------------------------------------------------------------------------------------------

function slotOf(draft, group, event) {
  const makeEntry = () => ({ s: event.s, b: [0, 0], ts: event.ts, has: [], count: 0, tx: [], at: {} });
  return findOrInsert(draft, draft.writableChild(group, "slots"), (entry) => entry.s - event.s, makeEntry, SLOTS_MAX);
}

function slotAtNode(draft, entry, node) {
  const at = draft.writableChild(entry, "at");
  at[node] ??= { b: [0, 0], accepted: 0, chosen: 0, applied: 0 };
  return draft.writableChild(at, node);
}

export function accepted(draft, event) {
  const group = groupOf(draft, event.n);
  const entry = group && slotOf(draft, group, event);
  if (!entry) return;
  const cell = slotAtNode(draft, entry, event.n);
  if (cell.accepted === 0 || compareBallots(event.b, cell.b) > 0) {
    cell.b = [...event.b];
    cell.accepted = event.ts;
  }
  if ("value" in event && compareBallots(event.b, entry.b) >= 0 && entry.has.length === 0) entry.value = event.value;
  if (compareBallots(event.b, entry.b) > 0) entry.b = [...event.b];
}

/** Mark every slot up to `slot` as "chosen" or "applied" (given by `field`) on `node`. */
export function markSlotsUpTo(draft, node, slot, field, ts) {
  const group = groupOf(draft, node);
  if (!group) return;
  let { slots } = group;
  for (let index = slots.length - 1; index >= 0; index -= 1) {
    if (slots[index].s > slot) continue;
    if (slots[index].at[node]?.[field]) return; // All lower slots are marked already.
    slots = draft.writableChild(group, "slots");
    const cell = slotAtNode(draft, draft.writableChild(slots, index), node);
    cell[field] = ts;
    cell.chosen ||= ts; // An applied slot is also chosen.
  }
}

/** `has` lists the kinds of entries in the applied slot, and `count` counts its transactions. */
export function applied(draft, event) {
  const group = groupOf(draft, event.n);
  const entry = group && slotOf(draft, group, event);
  if (entry && event.has) Object.assign(entry, { has: [...event.has], count: event.count ?? 0 });
  if (entry && event.has && "value" in event) entry.value = event.value;
  markSlotsUpTo(draft, event.n, event.s, "applied", event.ts);
}

/** Add a transaction to its slot. */
export function addToSlot(draft, event) {
  const group = "s" in event ? groupOf(draft, event.n ?? 0) : undefined;
  const entry = group && slotOf(draft, group, event);
  if (entry && !entry.tx.includes(event.tx) && entry.tx.length < SLOT_TX_MAX) entry.tx = [...entry.tx, event.tx];
}

// --- ballots ----------------------------------------------------------------------------------------

function viewOf(draft, event) {
  const group = groupOf(draft, event.n);
  if (!group) return undefined;
  const makeEntry = () => ({
    b: [...event.b], n: event.b[1], ts: event.ts, q: event.q ?? 0, why: "", since_ms: 0,
    silent: 0, promised: [], led: 0, w: 0, quorum: [], again: [],
  });
  const views = draft.writableChild(group, "views");
  return findOrInsert(draft, views, (view) => compareBallots(view.b, event.b), makeEntry, VIEWS_MAX);
}

/** Handle `paxos.ballot`: a node has become a candidate, or has promised a candidate's ballot. */
export function ballot(draft, event) {
  const view = viewOf(draft, event);
  if (!view) return;
  if (event.n === view.n) {
    Object.assign(view, {
      ts: event.ts, why: event.why ?? "", since_ms: event.since_ms ?? 0, silent: event.silent ?? 0, q: event.q ?? 0,
    });
  }
  if (!view.promised.includes(event.n) && !event.adopted) view.promised = [...view.promised, event.n];
}

/** Handle `paxos.leader`: a candidate has won. `led` is the time, and `again` lists the slots that it re-proposes. */
export function leader(draft, event) {
  const view = event.leader === event.b[1] ? viewOf(draft, event) : undefined;
  if (!view) return;
  if (event.n === view.n) {
    Object.assign(view, {
      led: event.ts, w: event.w, quorum: [...(event.quorum ?? [])], again: [...(event.again ?? [])],
    });
  }
  view.led ||= event.ts;
}

// --- messages ---------------------------------------------------------------------------------------

/** Whether a node belongs to an external program under test rather than to this bank. Only external clusters have `names`. */
function isExternal({ state }, node) {
  const nodeState = state.nodes[node];
  return nodeState !== undefined && "names" in state.clusters[nodeState.cluster];
}

/** Record a message within a cluster. For the bank's own nodes, only slot and election messages are kept. */
export function message(draft, event) {
  const isElection = ELECTION_MESSAGES.has(event.m);
  const isAboutSlot = "s" in event && SLOT_MESSAGES.has(event.m);
  if (!isElection && !isAboutSlot && !isExternal(draft, event.n)) return;
  const group = groupOf(draft, event.n);
  if (!group) return;
  const messages = draft.writableChild(group, isElection ? "elections" : "messages");
  let index = findMessage(messages, event.mid);
  if (index < 0) {
    const present = OPTIONAL_FIELDS.filter((name) => name in event);
    const optional = Object.fromEntries(present.map((name) => [name, event[name]]));
    messages.push({
      mid: event.mid, m: event.m, n: event.n, to: event.to, s: event.s ?? 0,
      b: [...(event.b ?? [0, 0])], sent: 0, got: 0, lost: "", ...optional,
    });
    if (messages.length > MESSAGES_MAX) messages.shift();
    index = messages.length - 1;
  }
  const entry = draft.writableChild(messages, index);
  entry[event.k === "msg.recv" ? "got" : "sent"] = event.ts;
  if (event.k === "msg.drop") entry.lost = event.why ?? "lost";
}

/** The index of the recent message with the id `mid`, or -1. */
function findMessage(messages, mid) {
  const oldestSearched = Math.max(0, messages.length - SEARCHED_MESSAGES);
  for (let index = messages.length - 1; mid !== "" && index >= oldestSearched; index -= 1) {
    if (messages[index].mid === mid) return index;
  }
  return -1;
}

// --- pace -------------------------------------------------------------------------------------------

/** Record a node's reported progress. */
export function status(draft, node, ts) {
  const group = groupOf(draft, node.id);
  if (!group) return;
  markSlotsUpTo(draft, node.id, node.applied, "applied", ts);
  markSlotsUpTo(draft, node.id, node.watermark, "chosen", ts);
  const periodStart = ts - (ts % PACE_US);
  const pace = draft.writableChild(group, "pace");
  if (pace.length === 0 || pace.at(-1).ts < periodStart) {
    pace.push({ ts: periodStart, at: {} });
    if (pace.length > PACE_MAX) pace.shift();
  }
  if (pace.at(-1).ts !== periodStart) return;
  const byNode = draft.writableChild(draft.writableChild(pace, pace.length - 1), "at");
  byNode[node.id] = [node.watermark, node.applied];
}
