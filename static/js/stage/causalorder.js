/**
 * Puts a trace in an order in which no effect precedes its cause. Time alone does not: the nodes' clocks differ, and the
 * site stamps a death when it notices it. The rest of the stage goes by `ts`, so an event that has to move is copied with
 * another `ts`. The copy keeps the recorded time as `stamped`.
 */

import { LATE_REPORT_US } from "../feed/causes.js";
import { FAULTS, RETURNS, inTimeOrder, reporterOf } from "./world.js";

/** These events are part of the step that applies their slot, however long the process was held up in between. */
const OF_APPLYING = new Set(["tx.lock", "tx.apply", "tx.decide", "convoy.lock", "convoy.apply"]);

/** The time by which addresses and subjects name an event. */
export const stampOf = ({ ts, stamped = ts }) => stamped;

const isFaultOrReturn = ({ k }) => k in FAULTS || RETURNS.has(k);

/** A node numbers its own events, in `ns`. What the site notices about a node or a link has no such number. */
function isNoticed(event) {
  const { k, ns } = event;
  return k === "status" || !reporterOf(event) || (!ns && isFaultOrReturn(event));
}

export function inCausalOrder(trace) {
  const entries = inTimeOrder(trace).map((event) => ({ event, ts: event.ts }));
  const noticed = entries.filter(({ event }) => isNoticed(event));
  const lanes = new Map();
  for (const entry of entries.filter(({ event }) => !isNoticed(event))) {
    const node = reporterOf(entry.event);
    if (lanes.has(node)) lanes.get(node).push(entry);
    else lanes.set(node, [entry]);
  }
  for (const lane of lanes.values()) keepStepsWhole(lane);
  setClocks([...lanes.values()]);
  noteLastSigns(entries);
  const context = { lanes, noticed, silences: silencesIn(entries) };
  for (const entry of noticed) entry.ts = timeOfNoticed(entry, context);
  keepFaultsInOrder(noticed);
  return entries
    .sort((a, b) => a.ts - b.ts)
    .map(({ event, ts }) => (ts === event.ts ? event : { ...event, ts, stamped: stampOf(event) }));
}

/** A lane has the entries of one node, in the order of its clock. */
function keepStepsWhole(lane) {
  const applied = new Map();
  for (const entry of lane) {
    const { k, s } = entry.event;
    if (k === "paxos.applied") applied.set(s, entry.ts);
    else if (OF_APPLYING.has(k) && entry.ts - applied.get(s) < LATE_REPORT_US) entry.ts = applied.get(s);
  }
  lane.sort((a, b) => a.ts - b.ts);
}

/** Gives each receipt its `send`, if that was recorded. Returns the receipts that have one. */
function linkReceipts(entries) {
  const idOf = ({ event: { mid, n, to } }) => `${mid} ${n} ${to}`;
  const sends = entries.filter(({ event }) => event.k === "msg.send" && event.mid);
  // A message that concerns several transactions is recorded once for each.
  const firsts = new Map(sends.toReversed().map((entry) => [idOf(entry), entry]));
  const receipts = entries.filter((entry) => entry.event.k === "msg.recv" && firsts.has(idOf(entry)));
  for (const receipt of receipts) receipt.send = firsts.get(idOf(receipt));
  return receipts;
}

/**
 * A node that receives a message before it was sent has a clock that is behind, and that clock is put forward. The
 * first walk finds out by how much, so that the second also corrects what the node did before that message.
 */
function setClocks(lanes) {
  if (linkReceipts(lanes.flat()).every(({ ts, send }) => send.ts <= ts)) return;
  const clocks = lanes.map((lane) => ({ lane, ahead: 0 }));
  walk(clocks);
  for (const [entry, ts] of walk(clocks)) entry.ts = ts;
}

/** Goes through all lanes, each receipt after its send, and returns the time of each entry. */
function walk(clocks) {
  const times = new Map();
  const heads = clocks.map((clock) => ({ clock, next: 0 }));
  const total = clocks.reduce((sum, { lane }) => sum + lane.length, 0);
  while (times.size < total) {
    const before = times.size;
    for (const head of heads) goOn(head, times);
    if (times.size > before) continue;
    // Receipts wait for each other only in a damaged trace.
    const stuck = heads.find(({ clock, next }) => next < clock.lane.length);
    stuck.clock.lane[stuck.next].send = undefined;
  }
  return times;
}

/** Up to the lane's first receipt whose send has no time yet. */
function goOn(head, times) {
  const { clock } = head;
  for (; head.next < clock.lane.length; head.next += 1) {
    const entry = clock.lane[head.next];
    if (entry.send && !times.has(entry.send)) return;
    if (entry.send) clock.ahead = Math.max(clock.ahead, times.get(entry.send) + 1 - entry.ts);
    times.set(entry, entry.ts + clock.ahead);
  }
}

/**
 * What the site notices about a node follows all that the node has reported by then, which ends at its `lastSign`. `q` is
 * the order in which the site has heard of things.
 */
function noteLastSigns(entries) {
  const latest = new Map();
  for (const entry of entries.toSorted((a, b) => a.event.q - b.event.q)) {
    const node = reporterOf(entry.event);
    entry.lastSign = latest.get(node) ?? -Infinity;
    if (!isNoticed(entry.event)) latest.set(node, Math.max(entry.lastSign, entry.ts));
  }
}

/** The site's stamp, as far as the nodes' own events allow it. */
function timeOfNoticed({ event, lastSign }, context) {
  const { k, n, a, ts } = event;
  const own = context.lanes.get(n ?? a) ?? [];
  if (k.startsWith("link.")) return Math.min(ts, recordOfLink(event, own)?.ts ?? ts);
  if (k === "node.up") return timeOfReturn(event, own);
  if (k !== "status" && !(k in FAULTS)) return ts;
  const time = k === "status" ? ts : timeOfFault(event, lastSign, context);
  return time < lastSign ? lastSign + 1 : time;
}

function timeOfReturn({ q, ts }, own) {
  // The steps of a convoy are copied to its members later, so they may be those of an earlier process.
  const first = own.find(({ event }) => event.q > q && !event.convoy);
  return first && first.ts < ts ? first.ts - 1 : ts;
}

/** The sending node records a change of its link itself. */
const recordOfLink = ({ k, b, ts }, own) =>
  own
    .filter(({ event }) => event.k === k && event.b === b && Math.abs(event.ts - ts) < LATE_REPORT_US)
    .sort((one, other) => Math.abs(one.event.ts - ts) - Math.abs(other.event.ts - ts))[0];

/** If a node has timed out on this one before the site noticed the `fault`, the fault is as old as that silence. */
function timeOfFault(fault, lastSign, { lanes, noticed, silences }) {
  const isOfNode = (event) => event.n === fault.n && isFaultOrReturn(event);
  const earlier = noticed.findLast(({ event }) => isOfNode(event) && event.ts < fault.ts);
  const own = lanes.get(fault.n)?.findLast(({ event }) => isOfNode(event) && event.q < fault.q);
  // A node that was paused or had failed was silent for that reason.
  if ([earlier, own].some((entry) => entry?.event.k in FAULTS)) return fault.ts;
  const from = Math.max(lastSign + 1, earlier?.ts ?? -Infinity);
  const unrefuted = silences
    .filter(({ event, ts }) => event.silent === fault.n && ts > from && ts <= fault.ts)
    .sort((a, b) => a.ts - b.ts);
  // A living leader takes no notice of a timeout, but reports a rival's ballot. So that counts, however late the site is.
  const noticedAt = unrefuted.find(({ event }) => event.k === "paxos.ballot")?.ts ?? fault.ts;
  return unrefuted.find(({ since }) => since >= noticedAt - LATE_REPORT_US)?.since ?? fault.ts;
}

/** The timeouts and candidacies that no fault of a link explains. `since` is when the follower last heard from its leader. */
function silencesIn(entries) {
  const links = new Map();
  return entries.flatMap(({ event, ts }) => {
    const { k, n, a, b, silent, since_ms: sinceMs } = event;
    const isOnlySlow = event.delay > 0 && !event.loss;
    if (k.startsWith("link.")) links.set(`${a}>${b}`, { isCut: k === "link.cut" && !isOnlySlow, ts });
    if (!silent || (k !== "timer.fire" && k !== "paxos.ballot")) return [];
    const since = ts - Math.ceil(1_000 * (sinceMs || 1));
    const link = links.get(`${silent}>${n}`);
    return link?.isCut || link?.ts > since ? [] : [{ event, ts, since }];
  });
}

/** The site has seen a node's faults and returns one after the other. Swapped, they would leave a running node dead. */
function keepFaultsInOrder(noticed) {
  const latest = new Map();
  for (const entry of noticed.filter(({ event }) => isFaultOrReturn(event))) {
    const before = latest.get(entry.event.n) ?? -Infinity;
    if (entry.ts < before) entry.ts = before + 1;
    latest.set(entry.event.n, entry.ts);
  }
}
