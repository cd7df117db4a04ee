/**
 * Cuts a node's events into moves. A *move* is what a node does in a beat: the messages that it takes in, one event that
 * the sentence is about (the *head*), and the messages that it sends because of it.
 */

import { FAULTS, RETURNS } from "./world.js";

/** Events that are further apart than this are never reordered and never share a beat. */
export const CONCURRENT_US = 60_000;
/** These moves get a beat of their own only when nothing else can happen. */
export const MINOR = new Set(["learn", "follow", "send", "receive"]);
const SEND_HEADS = {
  prepare: "stand",
  newview: "newview",
  nack: "nack",
  catchup: "catchup",
  snapshot: "snapshot",
  "tx.decision": "tell",
  "read.query": "query",
  "read.confirm": "confirm",
  "read.ack": "confirmed",
  "read.index": "index",
};
const QUIET_SENDS = new Set(["accepted", "commit", "heartbeat", "tx.ack", "promise"]);

const learning = ({ n }, { returning }) => (n === returning ? "caught up" : "learn");

const KINDS = {
  "tx.submit": () => "request",
  "read.ask": () => "request",
  "tx.vote": () => "vote",
  "tx.reply": () => "reply",
  "read.reply": () => "reply",
  "link.cut": ({ k }) => k,
  "link.heal": ({ k }) => k,
  "timer.fire": ({ name }) => (name === "election" ? "timeout" : "step down"),
  "paxos.ballot": ({ adopted, b, n }) => (adopted ? "follow" : b[1] === n ? "stand" : "promise"),
  "paxos.leader": ({ leader, n }, { returning }) => (leader === n ? "elected" : n === returning ? "rejoin" : "follow"),
  "paxos.accepted": ({ b, n }) => (b[1] === n ? "propose" : "accept"),
  "paxos.chosen": (event, story) => (story.led.has(event) ? "chosen" : learning(event, story)),
  "paxos.applied": (event, story) => (story.led.has(event) ? "applied" : learning(event, story)),
  status: learning,
  "msg.send": (event) => SEND_HEADS[event.m] ?? ("granted" in event ? "prevote" : ""),
};

/** The kind of move that an event is the head of; "" if it only goes with another event. */
function kindOf(event, story) {
  if (event.k in FAULTS) return "fault";
  return RETURNS.has(event.k) ? "return" : (KINDS[event.k]?.(event, story) ?? "");
}

/** The kind of move that such an event is after all, if there is no other that it can go with. */
const loneKindOf = ({ k, m }) => (k.startsWith("tx.") || k === "msg.drop" || QUIET_SENDS.has(m) ? "send" : "resend");

/** Whether `event` goes with what the node has done so far: its `move`, or else only the `receipt` of messages. */
function belongs(event, { move, receipt }, run) {
  if (event.k === "msg.recv") return !move && (!receipt || run.hasBeenSent(event));
  if (move) return !isNextMove(event, move, run);
  return !receipt || event.ts - receipt.head.ts <= CONCURRENT_US;
}

function isNextMove(event, move, run) {
  const kind = kindOf(event, run.story);
  const isOtherHead = kind && (kind !== move.kind || kind === "timeout" || kind === "request" || event.isImplied);
  const isLossOfUnsent = event.k === "msg.drop" && run.sendOf.get(event)?.ts < event.ts && !run.hasBeenSent(event);
  return isOtherHead || isLossOfUnsent || event.ts - move.head.ts > CONCURRENT_US;
}

/** Whether the `next` event is part of `event`, although it is not shown, or would be a move of its own. */
function takesAlong(event, next, move, story) {
  if (move.kind === "return" && next.k === "status") return !story.shown.has(next);
  // An Accept that fills a gap is accepted and chosen in one step.
  return kindOf(event, story) === "accept" && next.k === "paxos.chosen" && next.ts === event.ts && next.s >= event.s;
}

/** The node's move once `event`, at `index` of its queue, is part of it. */
function withEvent(move, id, index, run) {
  const [event, next] = [index, index + 1].map((place) => run.queues.get(id)[place]);
  const begun = move ?? { id, kind: kindOf(event, run.story) || loneKindOf(event), head: event };
  return { ...begun, end: index + (next && takesAlong(event, next, begun, run.story) ? 2 : 1) };
}

/**
 * The next move of a node in a run (run.js), from position `start` of its queue; null if it has none. `isSingle` ends it
 * at one event.
 */
export function moveOf(run, id, start = 0, isSingle = false) {
  const queue = run.queues.get(id);
  const done = { move: null, receipt: null };
  for (let index = start; index < queue.length; index += 1) {
    const event = queue[index];
    if (!run.story.shown.has(event)) continue;
    if (!belongs(event, done, run)) break;
    if (event.k === "msg.recv") done.receipt = { id, kind: "receive", head: event, end: index + 1 };
    else done.move = withEvent(done.move, id, index, run);
    // What a follower learns after its vote may depend on that vote.
    if (isSingle || (done.move?.kind === "learn" && event.m === "accepted")) break;
  }
  return done.move ?? done.receipt;
}
