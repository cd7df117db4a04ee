/**
 * Turns a trace into beats: scenes of about a second, each with one sentence. This is a pure function.
 *
 * Each node's events keep their order, and a message is received in a later beat than it is sent, so every scene is a
 * consistent cut of the run. Within these limits, the order is the one that reads best: nodes that do the same thing
 * share a beat, and a cluster finishes its round before the picture turns to another.
 *
 * A *move* is what a node does in a beat: the messages that it takes in, one event that the sentence is about (the
 * *head*), and the messages that it sends because of it.
 */

import { captionOf } from "./captions.js";
import { phaseOf } from "./phases.js";
import { reenactmentOf } from "./reenactment.js";
import { storyScene } from "./storyscene.js";
import { select } from "./subject.js";
import { FAULTS, RETURNS, advance, inTimeOrder, reporterOf, worldOf } from "./world.js";

/** Events that are further apart than this are never reordered and never share a beat. */
export const CONCURRENT_US = 60_000;
const BEATS_MAX = 120;
/** These moves get a beat of their own only when nothing else can happen. */
const MINOR = new Set(["learn", "follow", "send", "receive"]);
const SEND_HEADS = {
  prepare: "stand", newview: "newview", nack: "nack", catchup: "catchup", snapshot: "snapshot", "tx.decision": "tell",
  "read.query": "query", "read.confirm": "confirm", "read.ack": "confirmed", "read.index": "index",
};
const QUIET_SENDS = new Set(["accepted", "commit", "heartbeat", "tx.ack", "promise"]);

/**
 * @param {object} state a state of reducer.js from before the subject began
 * @param {object[]} trace the events after that state
 * @param {object} subject see subject.js
 * @returns {{beats: object[], isOver: boolean, isWhole?: boolean, mayGoOn?: boolean}} as in `select`. A beat has a `scene`, a
 *   `caption`, a `phase`, a `note` about what was not recorded, the `ms` since the first beat, and `cut`: the `q` of each node's last event.
 */
export function beatsOf(state, trace, subject) {
  const events = inTimeOrder(trace.filter(({ inc }) => !inc || !state.inc || inc === state.inc));
  const story = select(state, events, subject);
  if (!story) return { beats: [], isOver: false };
  const run = new Run(state, events, story);
  let beats = [];
  const repeated = new Set();
  let [silenced, learners] = [0, null];
  for (let moves = run.next(); moves && beats.length < BEATS_MAX; moves = run.next()) {
    const { head, kind } = moves[0];
    if (kind === "timeout" && head.silent && beats.at(-1)?.kind !== "timeout" && silenced !== head.silent) {
      silenced = head.silent;
      run.land(({ lost, fate }) => lost || !fate);
      beats.push(run.beat({ kind: "silence", heads: [head], events: [] }, beats.at(-1)));
    }
    const done = run.perform(moves);
    const sendsNothing = done.every(({ k }) => k !== "msg.send" && k !== "msg.drop");
    // A late message that changes nothing lands with the next beat, and stragglers share one.
    if (kind === "receive" && !done.includes(story.closing) && sendsNothing) continue;
    // A message that is repeated until it is answered is shown once.
    const repetition = kind === "resend" && `${head.m} ${run.cluster} ${head.s}`;
    if (repeated.has(repetition)) continue;
    if (repetition) repeated.add(repetition);
    else if (!MINOR.has(kind)) repeated.clear();
    if (MINOR.has(kind) && done.includes(story.closing)) {
      run.cluster = run.world.nodes[story.closing.to].cluster;
      beats.push(run.beat({ kind: "receive", heads: [story.closing], events: done }, beats.at(-1)));
      continue;
    }
    // A follower may learn of an earlier slot while it syncs this one. Its vote is the news.
    const votes = done.filter(({ k, m }) => k === "msg.send" && m === "accepted");
    if ((kind === "learn" || kind === "send") && votes.length > 0) {
      beats.push(run.beat({ kind: "send", heads: votes.filter(({ to }) => to === votes[0].to), events: done }, beats.at(-1)));
      continue;
    }
    // A follower that changes its leader looks no different.
    if (kind === "follow" && sendsNothing && moves.every((move) => !story.led.has(move.head)) && (head.adopted || beats.at(-1)?.kind === "propose")) continue;
    const earlier = kind === "learn" && learners?.at === beats.length && beats.pop() ? learners.heads : [];
    const heads = [...earlier, ...moves.filter((move) => move.kind === kind).map((move) => move.head)];
    beats.push(run.beat({ kind, heads, events: done }, beats.at(-1)));
    learners = kind === "learn" && sendsNothing ? { at: beats.length, heads } : null;
  }
  // Between the many rounds of two clusters, the followers' cells fill without a beat of their own.
  const end = beats.findLastIndex(({ kind }) => kind !== "learn");
  if (story.clusters.length > 1) beats = beats.filter(({ kind }, index) => kind !== "learn" || (index > end && index === beats.length - 1));
  if (story.note && beats.length > 0) beats.at(-1).note = story.note;
  const caughtUp = beats.find(({ kind }) => ["catchup", "snapshot", "caught up"].includes(kind));
  if (caughtUp?.kind === "caught up") caughtUp.note ||= "The messages that it learned from were not recorded.";
  return { beats, isOver: story.isOver, isWhole: story.isWhole, mayGoOn: story.mayGoOn };
}

class Run {
  constructor(state, events, story) {
    this.state = state;
    this.story = story;
    this.world = worldOf(state);
    this.flying = [];
    this.now = story.from;
    this.cut = {};
    this.done = new Set();
    /** The events that each node has yet to go through. Node 0 has the faults of links. */
    this.queues = new Map();
    const last = events.findLast((event) => story.shown.has(event))?.ts ?? story.from;
    for (const event of events.filter(({ ts }) => ts <= last)) {
      const id = reporterOf(event);
      if (event.ts < story.from) this.#apply(event);
      else if (this.queues.has(id)) this.queues.get(id).push(event);
      else this.queues.set(id, [event]);
    }
    this.#pairMessages(events);
    for (const queue of this.queues.values()) {
      announceFirst(queue);
      for (const drop of queue.filter((event) => event.k === "msg.drop" && !this.sendOf.has(event))) placeAfterCause(queue, drop);
    }
  }

  /** `sendOf` leads from the receipt or loss of a message to its sending, and `fateOf` back. */
  #pairMessages(events) {
    const idOf = (event) => `${event.mid} ${event.tx ?? event.move}`;
    const sends = events.filter(({ k }) => k === "msg.send");
    const byId = new Map(sends.map((event) => [idOf(event), event]));
    this.sendOf = new Map();
    this.fateOf = new Map();
    const pair = (send, fate) => send && send.ts - CONCURRENT_US <= fate.ts && this.sendOf.set(fate, send) && this.fateOf.set(send, fate);
    for (const event of events) if (event.k === "msg.recv") pair(byId.get(idOf(event)), event);
    // The loss of a Paxos message is recorded without its id.
    for (const drop of events.filter((event) => event.k === "msg.drop" && this.story.shown.has(event))) {
      const isLike = (send) => !this.fateOf.has(send) && send.ts <= drop.ts && ["n", "to", "m", "s", "tx", "move"].every((name) => send[name] === drop[name]);
      pair(sends.findLast(isLike), drop);
    }
  }

  #apply(event) {
    advance(this.world, event);
    this.done.add(event);
    this.cut[reporterOf(event)] = Math.max(this.cut[reporterOf(event)] ?? 0, event.q ?? 0);
  }

  /** The kind of move that an event is the head of; "" if it only goes with another event. */
  #kindOf(event) {
    const leads = this.story.led.has(event);
    if (event.k in FAULTS) return "fault";
    if (RETURNS.has(event.k)) return "return";
    const learns = event.n === this.story.returning ? "caught up" : "learn";
    switch (event.k) {
      case "tx.submit": case "read.ask": return "request";
      case "tx.vote": return "vote";
      case "tx.reply": case "read.reply": return "reply";
      case "link.cut": case "link.heal": return event.k;
      case "timer.fire": return event.name === "election" ? "timeout" : "step down";
      case "paxos.ballot": return event.adopted ? "follow" : event.b[1] === event.n ? "stand" : "promise";
      case "paxos.leader": return event.leader === event.n ? "elected" : event.n === this.story.returning ? "rejoin" : "follow";
      case "paxos.accepted": return event.b[1] === event.n ? "propose" : "accept";
      case "paxos.chosen": return leads ? "chosen" : learns;
      case "paxos.applied": return leads ? "applied" : learns;
      case "status": return learns;
      case "msg.send": return SEND_HEADS[event.m] ?? ("granted" in event ? "prevote" : "");
      default: return "";
    }
  }

  /** The next move of a node, from position `start` of its queue; null if it has none. `isSingle` ends it at one event. */
  #moveOf(id, start = 0, isSingle = false) {
    const queue = this.queues.get(id);
    let move = null;
    let receipt = null;
    for (let index = start; index < queue.length; index += 1) {
      const event = queue[index];
      if (!this.story.shown.has(event)) continue;
      const kind = this.#kindOf(event);
      if (event.k === "msg.recv") {
        if (move || (receipt && !this.#hasBeenSent(event))) break;
        receipt = { id, kind: "receive", head: event, end: index + 1 };
      } else if (!move) {
        if (receipt && event.ts - receipt.head.ts > CONCURRENT_US) break;
        const isQuiet = event.k !== "msg.send" ? event.k === "msg.drop" || event.k.startsWith("tx.") : QUIET_SENDS.has(event.m);
        const lone = event.k.startsWith("tx.") && !this.story.slots[this.world.nodes[id]?.cluster]?.length ? "step" : "send";
        move = { id, kind: kind || (isQuiet ? lone : "resend"), head: event, end: index + 1 };
      } else if ((kind && (kind !== move.kind || kind === "timeout" || kind === "request")) || event.ts - move.head.ts > CONCURRENT_US
        || (event.k === "msg.drop" && this.sendOf.get(event)?.ts < event.ts && !this.done.has(this.sendOf.get(event)))) break;
      else move.end = index + 1;
      // What a follower learns after its vote may depend on that vote.
      if (move?.kind === "learn" && event.m === "accepted") break;
      if (move?.kind === "return" && queue[index + 1]?.k === "status" && !this.story.shown.has(queue[index + 1])) move.end = index + 2;
      // An Accept that fills a gap is accepted and chosen in one step.
      const next = queue[index + 1];
      if (kind === "accept" && next?.k === "paxos.chosen" && next.ts === event.ts && next.s >= event.s) move.end = index + 2;
      if (isSingle) break;
    }
    return move ?? receipt;
  }

  #hasBeenSent(receipt) {
    const send = this.sendOf.get(receipt);
    return !send || this.done.has(send);
  }

  /**
   * Extend `plan`, the number of events that each node goes through in this beat, so that node `id` reaches `end`. The
   * senders of messages that are not shown are taken along. Returns false if a cause has to be shown first.
   */
  #reach(plan, id, end, isShown = true) {
    const start = plan.get(id) ?? 0;
    if (end <= start) return true;
    plan.set(id, end);
    return this.queues.get(id).slice(start, end).every((event) => {
      if (!isShown && this.story.shown.has(event)) return false;
      if (event.k !== "msg.recv" || this.#hasBeenSent(event)) return true;
      const send = this.sendOf.get(event);
      const position = this.queues.get(send.n)?.indexOf(send) ?? -1;
      return !this.story.shown.has(send) && this.#reach(plan, send.n, position + 1, false);
    });
  }

  /** The moves of the next beat, the one that it is about first; null at the end. */
  next() {
    const movesOf = (isSingle) => [...this.queues.keys()].map((id) => this.#moveOf(id, 0, isSingle)).filter(Boolean).sort((a, b) => a.head.ts - b.head.ts);
    const isReady = (move) => this.#reach(new Map(), move.id, move.end);
    const waiting = movesOf(false);
    if (waiting.length === 0) return null;
    // Two whole moves can wait for each other. Single events can only in a damaged trace.
    let ready = waiting.filter(isReady);
    if (ready.length === 0) ready = movesOf(true).filter(isReady);
    if (ready.length === 0) ready = [waiting[0]];
    const soon = ready.filter(({ head }) => head.ts <= Math.max(this.now, ready[0].head.ts) + CONCURRENT_US);
    const clusterOf = ({ id }) => this.world.nodes[id]?.cluster;
    // What a fault prevents is not in the trace, so nothing passes a fault and a fault passes nothing.
    const barrier = soon.findIndex(({ kind }) => ["fault", "return", "link.cut", "link.heal"].includes(kind));
    const free = barrier < 0 ? soon : soon.slice(0, Math.max(1, barrier));
    const major = free.filter(({ kind }) => !MINOR.has(kind));
    const main = major.find((move) => clusterOf(move) === this.cluster) ?? major[0] ?? free.find(({ kind }) => kind === "learn") ?? free[0];
    this.cluster = clusterOf(main) ?? this.cluster;
    this.plan = new Map();
    this.#reach(this.plan, main.id, main.end);
    const moves = [main];
    const joins = (move) => move.head.ts <= main.head.ts + CONCURRENT_US
      && (MINOR.has(move.kind) || (move.kind === main.kind && clusterOf(move) === clusterOf(main) && move.kind !== "timeout"));
    for (const { id } of main.kind.startsWith("link.") ? soon.slice(0, 1) : soon) {
      for (let move = this.#moveOf(id, this.plan.get(id)); move && joins(move); move = this.#moveOf(id, move.end)) {
        const plan = new Map(this.plan);
        // A leader's count of votes stands still for the beat in which it is reached, and while another cluster acts.
        const isVote = move.head.m === "accepted" && move.head.s > this.world.nodes[id]?.chosen && clusterOf(move) !== clusterOf(main);
        if ((move.kind === "receive" && (id === main.id || isVote)) || !this.#reach(plan, id, move.end)) break;
        this.plan = plan;
        moves.push(move);
      }
    }
    return moves;
  }

  land(hasLanded) {
    this.flying = this.flying.filter((message) => !hasLanded(message));
  }

  /** Carry out the moves from `next`, and return the events that they show. */
  perform(moves) {
    const events = [...this.plan].flatMap(([id, end]) => this.queues.get(id).splice(0, end));
    this.land(({ lost, fate }) => lost || !fate);
    const shown = events.filter((event) => this.story.shown.has(event));
    for (const event of events) {
      this.#apply(event);
      const message = this.flying.find(({ send }) => send === this.sendOf.get(event));
      if (message && event.k === "msg.recv") this.land((other) => other === message);
      else if (message) message.lost = event.why ?? "lost";
      else if (this.story.shown.has(event) && (event.k === "msg.send" || (event.k === "msg.drop" && !this.sendOf.has(event)))) {
        const fate = this.fateOf.get(event);
        const isFollowed = fate && this.queues.get(reporterOf(fate))?.includes(fate);
        this.flying.push({ send: event, fate: isFollowed ? fate : null, lost: event.k === "msg.drop" ? event.why ?? "lost" : "" });
      }
    }
    this.now = Math.max(this.now, ...moves.filter(({ kind }) => kind === moves[0].kind).map(({ head }) => head.ts));
    return shown;
  }

  /** A real node keeps a delayed message, and records it only when it leaves. */
  #isHeldUp({ k, n, b }, events) {
    const { cuts, nodes } = this.world;
    const isAwaiting = (id) => (k === "tx.vote" ? nodes[id]?.cluster === this.story.clusters[0] : k === "paxos.accepted" && id === b[1]);
    return Object.values(cuts).some((cut) => cut.a === n && cut.delay > 0 && isAwaiting(cut.b))
      && !events.some((event) => event.n === n && (event.m === "accepted" || event.m === "tx.vote"));
  }

  beat(what, previous) {
    const { story, world } = this;
    const [head] = what.heads;
    const unsent = what.events.find((event) => event.k === "msg.recv" && !this.sendOf.has(event));
    const waiting = what.heads.filter((event) => this.#isHeldUp(event, what.events)).map(({ n }) => `n${n}`);
    // The beat of silence stands shortly before the timer runs out.
    const ts = what.kind === "silence" ? Math.max(this.now, head.ts - 250 * head.since_ms) : this.now;
    const moment = { ...what, head, ts, story, world, state: this.state, flying: this.flying, done: this.done, cluster: this.cluster };
    return {
      kind: what.kind,
      scene: storyScene(moment),
      caption: captionOf(moment),
      phase: phaseOf(moment, previous?.phase) || previous?.phase || "Start",
      note: unsent ? `n${unsent.n}'s sending of a message to n${unsent.to} was not recorded, so it is not drawn.`
        : waiting.length > 0 ? `A slow link holds up what ${waiting.join(" and ")} answered. It is drawn when it leaves.` : "",
      ts,
      ms: (ts - story.from) / 1_000,
      cut: { ...this.cut },
      whatIf: reenactmentOf(moment, previous?.whatIf),
    };
  }
}

/**
 * A real node records a message that a fault drops before the events of the step that sent it. It belongs beside its
 * copy to another node, or else at the end of that step.
 */
function placeAfterCause(queue, drop) {
  const from = queue.indexOf(drop);
  let place = from;
  while (queue[place + 1] && queue[place + 1].k !== "msg.recv" && queue[place + 1].ts - drop.ts < CONCURRENT_US) {
    place += 1;
    if (queue[place].k === "msg.send" && queue[place].m === drop.m) break;
  }
  queue.splice(place, 0, ...queue.splice(from, 1));
}

/** A new leader announces its view before it proposes, but a step's messages are recorded after all its events. */
function announceFirst(queue) {
  for (const [index, event] of queue.entries()) {
    if (event.k !== "msg.send" || event.m !== "newview") continue;
    let place = index;
    while (queue[place - 1]?.k === "paxos.accepted" || ["status", "msg.drop"].includes(queue[place - 1]?.k) || (queue[place - 1]?.k === "msg.send" && ["heartbeat", "read.confirm", "accept"].includes(queue[place - 1].m))) place -= 1;
    queue.splice(place, 0, ...queue.splice(index, 1));
  }
}
