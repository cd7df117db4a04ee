/**
 * What each node knows, as far as the trace tells. Unlike the reducer's state, a world can advance one node at a time,
 * which run.js needs to show events in causal order.
 */

import { FAULTS, RETURNS } from "../base/declared.js";
import { compareBallots } from "../feed/fold/ballots.js";
import { Acceptances } from "./acceptances.js";

export { FAULTS, RETURNS };

export const UNKNOWN = { value: "", b: [0, 0] };
/** A status lists the values in this many slots above the watermark. */
const UNCHOSEN_SHOWN = 8;

/** The world at a state of reducer.js. */
export function worldOf(state) {
  const nodes = Object.values(state.nodes).map((node) => [
    node.id,
    {
      id: node.id,
      cluster: node.cluster,
      up: node.up,
      role: node.role || "follower",
      ballot: node.ballot,
      leader: node.leader,
      chosen: node.watermark,
      timeoutMs: node.timeout_ms ?? 0,
      log: logOf(node, state),
      accounts: {},
      batches: {},
      promises: [],
      votes: {},
      reports: {},
      awaitsStatus: node.up === "down" || node.up === "unknown",
    },
  ]);
  return { nodes: Object.fromEntries(nodes), cuts: { ...state.cuts }, acceptances: new Acceptances(state) };
}

function logOf(node, state) {
  const died = state.feed.findLast(({ k, n }) => k === "node.down" && n === node.id)?.ts ?? 0;
  const entries = (state.paxos?.[node.cluster]?.slots ?? []).map((slot) => [slot.s, entryAt(node, slot, died)]);
  const log = Object.fromEntries(entries.filter(([, entry]) => entry));
  // A value that was fetched ahead of a gap has no event of its own.
  for (const slot of node.up === "down" || node.ts <= died ? [] : unchosenOf(node)) log[slot] ??= UNKNOWN;
  return log;
}

const valueOf = (slot, isKnown) => (isKnown ? (slot.value ?? slot.has[0] ?? "") : "");

/** What a node holds in a slot of the reducer's; null if nothing. */
function entryAt(node, slot, died) {
  const cell = slot.at[node.id];
  const b = cell?.b ?? slot.b;
  if (slot.s <= node.watermark) return { value: valueOf(slot, slot.has.length > 0 || isSame(slot.b, node.ballot)), b };
  // A value that was fetched is unchosen again once the node has lost its checkpoint.
  if (!cell?.accepted) return cell?.chosen && heldBallot(node, slot.s) !== null ? UNKNOWN : null;
  const entry = { value: valueOf(slot, isSame(cell.b, slot.b)), b };
  return node.up === "down" || cell.accepted > died ? entry : survivorOf(entry, node.ts > died ? node : {}, slot.s);
}

/** What is left of an entry that a node accepted before it died, according to a later `status`. */
function survivorOf(entry, status, slot) {
  const held = heldBallot(status, slot);
  if (held === null) return null;
  if (held && isSame(held, entry.b)) return entry;
  return held && compareBallots(held, entry.b) < 0 ? { value: "", b: held } : UNKNOWN;
}

const isSame = (a, b) => compareBallots(a, b) === 0;

const unchosenOf = ({ unchosen = [], watermark }) =>
  unchosen.filter((slot, place) => place % 3 === 0 && slot > watermark);

/** The ballot of an unchosen slot in a node's status; null if the slot is empty, and undefined if the status does not say. */
function heldBallot({ unchosen, watermark }, slot) {
  if (!unchosen || slot > watermark + UNCHOSEN_SHOWN) return undefined;
  const index = unchosen.findIndex((number, place) => place % 3 === 0 && number === slot);
  return index < 0 ? null : unchosen.slice(index + 1, index + 3);
}

/** The node at which an event happens; 0 for a fault of a link or an event of the site. */
export const reporterOf = (event) => (event.k === "msg.recv" ? event.to : (event.n ?? 0));

/** `events` in the order of time, with the statuses in an `agg` as one "status" event per node. */
export function inTimeOrder(events) {
  const split = events.flatMap((event) =>
    event.k !== "agg"
      ? [event]
      : Object.entries(event.nodes ?? {}).map(([id, status]) => ({
          ...status,
          k: "status",
          n: Number(id),
          ts: event.ts,
          q: event.q,
        })),
  );
  return split.sort((a, b) => a.ts - b.ts);
}

/** Change `world` by one event. */
export function advance(world, event) {
  if (event.k === "link.cut") world.cuts[`${event.a}>${event.b}`] = event;
  if (event.k === "link.heal") delete world.cuts[`${event.a}>${event.b}`];
  const node = world.nodes[reporterOf(event)];
  if (!node) return;
  if (event.k in FAULTS) {
    node.up = FAULTS[event.k];
    if (node.up === "down") Object.assign(node, { role: "follower", promises: [], votes: {}, awaitsStatus: true });
  } else if (RETURNS.has(event.k)) node.up = "up";
  else HANDLERS[event.k]?.(node, event, world);
}

/**
 * A new process has only what was on its disk: a log that is chosen up to `watermark` and ends at `proposed`. Its status
 * has the ballots of the first values in between, and a ballot has one value for a slot.
 */
function recover(node, status, world) {
  const { watermark = node.chosen, proposed = Infinity, applied = watermark } = status;
  node.chosen = Math.min(node.chosen, watermark);
  for (const slot of [...Object.keys(node.log), ...unchosenOf(status)].filter((number) => number > node.chosen)) {
    const held = slot > watermark ? heldBallot(status, Number(slot)) : undefined;
    const cells = Object.values(world.nodes)
      .filter(({ cluster }) => cluster === node.cluster)
      .map(({ log }) => log[slot]);
    if (slot > proposed || held === null) delete node.log[slot];
    else
      node.log[slot] = held
        ? (cells.find((cell) => cell?.value && isSame(cell.b, held)) ?? { value: "", b: held })
        : UNKNOWN;
  }
  for (const things of [node.accounts, node.batches]) {
    for (const [id, { slot }] of Object.entries(things)) if (slot > applied) delete things[id];
  }
}

/** The node learns that its log is chosen up to `watermark`. A value that it accepted in an older ballot may have lost. */
function choose(node, watermark, world) {
  if (watermark <= node.chosen) return;
  for (const [slot, cell] of Object.entries(node.log)) {
    if (slot > node.chosen && slot <= watermark && !isSame(cell.b, node.ballot)) delete node.log[slot];
  }
  for (const other of Object.values(world.nodes).filter(({ cluster }) => cluster === node.cluster)) {
    for (const [slot, cell] of Object.entries(other.log)) {
      if (slot > node.chosen && slot <= Math.min(watermark, other.chosen) && cell.value) node.log[slot] = cell;
    }
  }
  node.chosen = watermark;
}

const HANDLERS = {
  status(node, status, world) {
    node.timeoutMs = status.timeout_ms ?? node.timeoutMs;
    if (node.up !== "up" && node.up !== "unknown") return;
    // A status is stamped when the site gets it, so it may be older than the node's last event.
    if (node.awaitsStatus) {
      Object.assign(node, {
        up: status.state ?? "up",
        awaitsStatus: false,
        leader: status.leader ?? 0,
        ballot: status.ballot ?? node.ballot,
      });
      node.role = ["leader", "learner"].includes(status.role) ? status.role : "follower";
      recover(node, status, world);
    }
    // The reducer gives a learner the ballot of its leader, which it has not promised.
    if (!node.hasPromised) node.ballot = status.ballot ?? node.ballot;
    if (node.role === "learner" && status.role !== "learner") node.role = "follower";
    choose(node, status.watermark ?? 0, world);
  },
  leads(node, _, { nodes }) {
    for (const other of Object.values(nodes).filter(({ cluster }) => cluster === node.cluster))
      other.role = other === node ? "leader" : "follower";
  },
  "timer.fire"(node, event) {
    if (event.name !== "election") return;
    // The event's `since_ms` counts from the last heartbeat, so it is the timer's length only the first time.
    Object.assign(node, { triesAgain: node.role === "candidate", role: "candidate", leader: 0, promises: [] });
  },
  "paxos.ballot"(node, event) {
    const stands = event.b[1] === node.id && "why" in event;
    Object.assign(node, {
      ballot: event.b,
      hasPromised: true,
      leader: 0,
      promises: stands ? [node.id] : [],
      votes: {},
    });
    if (node.role !== "learner") node.role = stands ? "candidate" : "follower";
  },
  "paxos.leader"(node, event, world) {
    node.leader = event.leader;
    if (event.leader === node.id) {
      Object.assign(node, { role: "leader", ballot: event.b, promises: event.quorum ?? [], again: event.again ?? [] });
      noteReports(node, event.b, node.again);
    } else Object.assign(node, { role: node.role === "learner" ? "learner" : "follower", promises: [], votes: {} });
    choose(node, event.w, world);
  },
  "paxos.accepted"(node, event, world) {
    world.acceptances.accept(node.id, event.s, event.b);
    node.log[event.s] = { value: event.value ?? "", b: event.b };
    if (event.b[1] === node.id) node.votes[event.s] = [node.id];
  },
  "paxos.chosen"(node, event, world) {
    if (node.role === "leader") world.acceptances.confirmLeader(node, event.s);
    choose(node, event.s, world);
  },
  "paxos.applied"(node, event, world) {
    choose(node, event.s, world);
    node.log[event.s] = { b: node.log[event.s]?.b ?? node.ballot, value: event.value ?? event.has?.[0] ?? "" };
    for (const [id, state] of Object.entries(event.batches ?? {})) node.batches[id] = { state, slot: event.s };
    noteAccounts(node, event);
  },
  "msg.send"(node, event, world) {
    if (event.m === "read.confirm" && node.confirms?.round !== event.round)
      node.confirms = { round: event.round, by: [node.id] };
    if (event.checkpoint) node.truncated = event.checkpoint;
    noteReported(node, event, world);
    noteWritten(node, event, world);
    // A node asks for the slots that follow its watermark.
    if (event.m === "catchup" && "first" in event && !("w" in event) && event.first <= node.chosen)
      recover(node, { watermark: event.first - 1 }, world);
  },
  "msg.recv"(node, event) {
    if (event.m === "read.ack" && node.confirms?.round === event.round) node.confirms.by.push(event.n);
    if (event.m === "snapshot" && event.done && event.w > node.chosen)
      node.snapshot = { first: node.chosen + 1, last: event.w };
    if (event.m === "catchup" && "w" in event) noteFetched(node, event);
    if (event.b && isSame(event.b, node.ballot)) noteVote(node, event);
  },
};

function noteAccounts(node, event) {
  for (const [index, id] of (event.accounts ?? []).entries()) {
    const [old, before, balance] = [node.accounts[id], event.before?.[index], event.after?.[index]];
    // While an account is locked, and when it commits, `was` is the balance in its undo record.
    const was = old?.locked && before === balance ? old.was : before;
    node.accounts[id] = { balance, was, locked: event.locked?.includes(id) ?? false, slot: event.s };
    // A local transfer in the same slot may have changed the balance too.
    if (event.has?.includes("transfer")) node.accounts[id].isShared = true;
  }
}

/** Reporting a value shows that the node has it. If another node holds it under the same ballot, it is known. */
function noteReported(node, event, world) {
  const reported = event.m === "accepted" ? [event.s] : (event.m === "promise" && event.again) || [];
  for (const slot of reported.filter((number) => node.log[number] === UNKNOWN)) {
    const isAlike = (other) =>
      event.m === "accepted" && other.cluster === node.cluster && isSame(other.log[slot]?.b ?? [0, 0], event.b);
    node.log[slot] = Object.values(world.nodes).find(isAlike)?.log[slot] ?? { ...UNKNOWN };
  }
}

/** What a node holds in these slots as it promises `ballot`. A new leader's own log counts as a report. */
function noteReports(node, ballot, slots) {
  const held = slots.filter((slot) => slot in node.log).map((slot) => [slot, node.log[slot]]);
  node.reports[ballot] = Object.fromEntries(held);
}

/** Accepted and Promise leave only once what they report is on disk, and Prepare once the candidate's whole log is. */
function noteWritten(node, event, { acceptances }) {
  if (event.m === "accepted") acceptances.confirm(node.id, event.s, event.b, event);
  if (event.m === "prepare") for (const slot in node.log) acceptances.confirm(node.id, slot, node.log[slot].b);
  if (event.m !== "promise") return;
  for (const slot of event.again ?? []) acceptances.confirm(node.id, slot, node.log[slot]?.b);
  noteReports(node, event.b, event.again ?? []);
}

function noteFetched(node, { first, last }) {
  // A node that is sent values of these slots has not installed the snapshot.
  if (first <= node.snapshot?.last && node.chosen < node.snapshot.last) node.snapshot = null;
  // Fetched values replace accepted ones, whatever their ballot.
  for (const slot of Object.keys(node.log)) {
    if (slot >= first && slot <= last && node.log[slot] !== UNKNOWN) node.log[slot] = { ...node.log[slot], b: [0, 0] };
  }
  // Values beyond a gap are stored without an event.
  for (let slot = first; first > node.chosen + 1 && slot <= last; slot += 1) node.log[slot] ??= UNKNOWN;
}

function noteVote(node, { m, s, n }) {
  const voters = m === "accepted" ? node.votes[s] : m === "promise" && node.role === "candidate" && node.promises;
  if (voters && !voters.includes(n)) voters.push(n);
}
