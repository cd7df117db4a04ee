/**
 * Goes through the events of a story (subject.js), some moves (nodemoves.js) at a time.
 *
 * Each node's events keep their order, a message is received later than it is sent, and a timeout follows the fault that
 * caused it. So the world is always a consistent cut of the run. Within these limits, the order is the one that reads
 * best: nodes that do the same thing go together, and a cluster finishes its round before another has its turn.
 */

import { CONCURRENT_US, MINOR, moveOf } from "./nodemoves.js";
import { FAULTS, advance, reporterOf, worldOf } from "./world.js";

/** What a fault prevents is not in the trace, so nothing passes a fault and a fault passes nothing. */
const BARRIERS = new Set(["fault", "return", "link.cut", "link.heal"]);

export class Run {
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
      for (const drop of queue.filter((event) => event.k === "msg.drop" && !this.sendOf.has(event)))
        placeAfterCause(queue, drop);
    }
  }

  /** `sendOf` leads from the receipt or loss of a message to its sending, and `fateOf` back. */
  #pairMessages(events) {
    const idOf = (event) => `${event.mid} ${event.tx ?? event.move}`;
    const sends = events.filter(({ k }) => k === "msg.send");
    const byId = new Map(sends.map((event) => [idOf(event), event]));
    this.sendOf = new Map();
    this.fateOf = new Map();
    const pair = (send, fate) =>
      send && send.ts - CONCURRENT_US <= fate.ts && this.sendOf.set(fate, send) && this.fateOf.set(send, fate);
    for (const event of events) if (event.k === "msg.recv") pair(byId.get(idOf(event)), event);
    // The loss of a Paxos message is recorded without its id.
    for (const drop of events.filter((event) => event.k === "msg.drop" && this.story.shown.has(event))) {
      const isLike = (send) =>
        !this.fateOf.has(send) &&
        send.ts <= drop.ts &&
        ["n", "to", "m", "s", "tx", "move"].every((name) => send[name] === drop[name]);
      pair(sends.findLast(isLike), drop);
    }
  }

  #apply(event) {
    advance(this.world, event);
    this.done.add(event);
    this.cut[reporterOf(event)] = Math.max(this.cut[reporterOf(event)] ?? 0, event.q ?? 0);
  }

  hasBeenSent(receipt) {
    const send = this.sendOf.get(receipt);
    return !send || this.done.has(send);
  }

  /** No message leads from a leader's fault to the timeout that it causes. */
  #awaitsFault({ k, silent, ts }) {
    const isCause = (event) => event.k in FAULTS && event.ts <= ts && this.story.shown.has(event);
    return k === "timer.fire" && this.queues.get(silent)?.some(isCause);
  }

  /** A killed leader's events are lost, but what its cluster did before it reported on a batch still comes first. */
  #awaitsSendersCluster(event) {
    if (event.k !== "msg.recv" || !event.move || this.sendOf.has(event)) return false;
    const isEarlier = (other) => other.k === "paxos.accepted" && other.ts < event.ts && this.story.shown.has(other);
    const cluster = this.#clusterOf({ id: event.n });
    return [...this.queues].some(([id, queue]) => this.#clusterOf({ id }) === cluster && queue.some(isEarlier));
  }

  /**
   * Extend `plan`, the number of events that each node goes through in this beat, so that node `id` reaches `end`. The
   * senders of messages that are not shown are taken along. Returns false if a cause has to be shown first.
   */
  #reach(plan, id, end, isShown = true) {
    const start = plan.get(id) ?? 0;
    if (end <= start) return true;
    plan.set(id, end);
    return this.queues
      .get(id)
      .slice(start, end)
      .every((event) => {
        if (!isShown && this.story.shown.has(event)) return false;
        if (this.#awaitsFault(event) || this.#awaitsSendersCluster(event)) return false;
        if (event.k !== "msg.recv" || this.hasBeenSent(event)) return true;
        const send = this.sendOf.get(event);
        const position = this.queues.get(send.n)?.indexOf(send) ?? -1;
        return !this.story.shown.has(send) && this.#reach(plan, send.n, position + 1, false);
      });
  }

  #clusterOf({ id }) {
    return this.world.nodes[id]?.cluster;
  }

  /** The nodes' next moves whose causes have been shown, the earliest first. */
  #readyMoves() {
    const movesOf = (isSingle) =>
      [...this.queues.keys()]
        .map((id) => moveOf(this, id, 0, isSingle))
        .filter(Boolean)
        .sort((a, b) => a.head.ts - b.head.ts);
    const isReady = (move) => this.#reach(new Map(), move.id, move.end);
    const waiting = movesOf(false);
    // Two whole moves can wait for each other. Single events can only in a damaged trace.
    let ready = waiting.filter(isReady);
    if (ready.length === 0) ready = movesOf(true).filter(isReady);
    return ready.length > 0 ? ready : waiting.slice(0, 1);
  }

  #mainOf(moves) {
    // No recorded message leads to an implied slot (impliedslots.js), so only the time tells what has caused it.
    const barrier = moves.findIndex(({ kind, head }) => BARRIERS.has(kind) || head.isImplied);
    const free = barrier < 0 ? moves : moves.slice(0, Math.max(1, barrier));
    const major = free.filter(({ kind }) => !MINOR.has(kind));
    return (
      major.find((move) => this.#clusterOf(move) === this.cluster) ??
      major[0] ??
      free.find(({ kind }) => kind === "learn") ??
      free[0]
    );
  }

  #goesWith(move, main) {
    const isElsewhere = this.#clusterOf(move) !== this.#clusterOf(main);
    const { m, s, ts } = move.head;
    // A leader's count of votes stands still for the beat in which it is reached, and while another cluster acts.
    const isVote = m === "accepted" && s > this.world.nodes[move.id]?.chosen && isElsewhere;
    if (ts > main.head.ts + CONCURRENT_US || (move.kind === "receive" && (move.id === main.id || isVote))) return false;
    const standsAlone = move.kind === "timeout" || move.head.isImplied;
    return MINOR.has(move.kind) || (move.kind === main.kind && !isElsewhere && !standsAlone);
  }

  /** The moves of the next beat, the one that it is about first; null at the end. */
  next() {
    const ready = this.#readyMoves();
    if (ready.length === 0) return null;
    const soon = ready.filter(({ head }) => head.ts <= Math.max(this.now, ready[0].head.ts) + CONCURRENT_US);
    const main = this.#mainOf(soon);
    this.cluster = this.#clusterOf(main) ?? this.cluster;
    this.plan = new Map();
    this.#reach(this.plan, main.id, main.end);
    const moves = [main];
    for (const { id } of main.kind.startsWith("link.") ? soon.slice(0, 1) : soon) {
      const first = moveOf(this, id, this.plan.get(id));
      for (let move = first; move && this.#goesWith(move, main); move = moveOf(this, id, move.end)) {
        const plan = new Map(this.plan);
        if (!this.#reach(plan, id, move.end)) break;
        this.plan = plan;
        moves.push(move);
      }
    }
    return moves;
  }

  /** Messages that are lost, or whose arrival is not recorded, are in the air for one beat. */
  forgetStrays() {
    this.flying = this.flying.filter(({ lost, fate }) => fate && !lost);
  }

  /** Carry out the moves from `next`, and return the events that they show. */
  perform(moves) {
    const events = [...this.plan].flatMap(([id, end]) => this.queues.get(id).splice(0, end));
    this.forgetStrays();
    for (const event of events) {
      this.#apply(event);
      const message = this.flying.find(({ send }) => send === this.sendOf.get(event));
      if (!message) this.#launch(event);
      else if (event.k === "msg.recv") this.flying = this.flying.filter((other) => other !== message);
      else message.lost = event.why ?? "lost";
    }
    this.now = Math.max(this.now, ...moves.filter(({ kind }) => kind === moves[0].kind).map(({ head }) => head.ts));
    return events.filter((event) => this.story.shown.has(event));
  }

  #launch(event) {
    const isLost = event.k === "msg.drop" && !this.sendOf.has(event);
    if (!this.story.shown.has(event) || (event.k !== "msg.send" && !isLost)) return;
    const fate = this.fateOf.get(event);
    const isFollowed = fate && this.queues.get(reporterOf(fate))?.includes(fate);
    this.flying.push({ send: event, fate: isFollowed ? fate : null, lost: isLost ? (event.why ?? "lost") : "" });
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

const isOfFirstStep = ({ k, m }) =>
  ["paxos.accepted", "status", "msg.drop"].includes(k) ||
  (k === "msg.send" && ["heartbeat", "read.confirm", "accept"].includes(m));

/** A new leader announces its view before it proposes, but a step's messages are recorded after all its events. */
function announceFirst(queue) {
  for (const [index, event] of queue.entries()) {
    if (event.k !== "msg.send" || event.m !== "newview") continue;
    let place = index;
    while (place > 0 && isOfFirstStep(queue[place - 1])) place -= 1;
    queue.splice(place, 0, ...queue.splice(index, 1));
  }
}
