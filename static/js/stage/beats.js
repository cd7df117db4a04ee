/** Turns a trace into beats: scenes of about a second, each with one sentence. This is a pure function. */

import { reachesMajority } from "../feed/select.js";
import { captionOf, tellsWhatIsChosen } from "./captions.js";
import { inCausalOrder } from "./causalorder.js";
import { withConvoyOf } from "./convoys.js";
import { withImpliedSlots } from "./impliedslots.js";
import { MINOR } from "./nodemoves.js";
import { phaseOf } from "./phases.js";
import { Run } from "./run.js";
import { storyScene } from "./storyscene.js";
import { select } from "./subject.js";

const BEATS_MAX = 120;

/**
 * @param {object} state a state of reducer.js from before the subject began
 * @param {object[]} trace the events after that state
 * @param {object} subject see subject.js
 * @returns {{beats: object[], isOver: boolean, isWhole?: boolean, mayGoOn?: boolean}} as in `select`. A beat has a `scene`, a
 *   `caption`, a `phase`, a `note` about what was not recorded, the `ms` since the first beat, and `cut`: the `q` of each node's last event.
 *   Its `foldWith(fold)` goes through the run again, and returns `fold(moment, the result for the beat before)`.
 */
export function beatsOf(state, trace, subject) {
  const ordered = inCausalOrder(trace.filter(({ inc }) => !inc || !state.inc || inc === state.inc));
  const events = withImpliedSlots(subject.tx, withConvoyOf(subject.tx, ordered), state);
  const story = select(state, events, subject);
  if (!story) return { beats: [], isOver: false };
  const told = new Teller(new Run(state, events, story)).tell();
  for (const [index, beat] of told.entries())
    beat.foldWith = (other) => new Teller(new Run(state, events, story), other).tell()[index].folded;
  // Between the many rounds of two clusters, the followers' cells fill without a beat of their own.
  const beats = told.filter(
    ({ isLearning }, index) => story.clusters.length <= 1 || !isLearning || index === told.length - 1,
  );
  if (story.note && beats.length > 0) beats.at(-1).note = story.note;
  const caughtUp = beats.find(({ kind }) => ["catchup", "snapshot", "caught up"].includes(kind));
  if (caughtUp?.kind === "caught up") caughtUp.note ||= "The node's catch-up messages were not recorded.";
  return { beats, isOver: story.isOver, isWhole: story.isWhole, mayGoOn: story.mayGoOn };
}

/** Decides which of a run's moves are worth a beat. */
class Teller {
  beats = [];
  /** The messages that were shown to be sent again, since something else last happened. */
  repeated = new Set();
  /** The leader whose silence has been shown. */
  silenced = 0;
  /** The nodes that were shown to find no majority. */
  stranded = new Set();
  /** Those who learn in the beat at this position, if it has nothing else. */
  learners = null;

  constructor(run, fold) {
    Object.assign(this, { run, fold });
  }

  tell() {
    const { run, beats } = this;
    for (let moves = run.next(); moves && beats.length < BEATS_MAX; moves = run.next()) {
      this.#tellSilence(moves[0]);
      const events = run.perform(moves);
      const isSilent = events.every(({ k }) => k !== "msg.send" && k !== "msg.drop");
      // A late message that changes nothing lands with the next beat, and stragglers share one.
      const isLate = moves[0].kind === "receive" && isSilent && !events.includes(run.story.closing);
      if (!isLate && !this.#isInVain(moves[0]) && !this.#isRepetition(moves[0]))
        this.#tellMoves(moves, events, isSilent);
    }
    return beats;
  }

  #add(kind, heads, events) {
    // The two directions of a link that is cut share a beat.
    if (kind === "link.cut" && "cut" in this.run.story.subject && this.beats.at(-1)?.kind === kind) this.beats.pop();
    this.beats.push(beatOf(this.run, { kind, heads, events }, this.beats.at(-1), this.fold));
  }

  #tellSilence({ kind, head }) {
    if (kind !== "timeout" || !head.silent || head.silent === this.silenced || this.beats.at(-1)?.kind === "timeout")
      return;
    const { world } = this.run;
    if (world.nodes[head.n].role === "candidate" || !reachesMajority(world, world.nodes[head.n])) return;
    this.silenced = head.silent;
    this.run.forgetStrays();
    this.#add("silence", [head], []);
  }

  /** A node without a majority times out and asks for votes again and again. Only its first timeout is shown. */
  #isInVain({ kind, head }) {
    if (kind !== "timeout" && head.m !== "prevote") return false;
    const { world } = this.run;
    if (reachesMajority(world, world.nodes[head.n])) return false;
    const isTold = this.stranded.has(head.n);
    if (kind === "timeout") this.stranded.add(head.n);
    return isTold;
  }

  /** A message that is repeated until it is answered is shown once. */
  #isRepetition({ kind, head }) {
    if (kind === "resend") {
      const key = `${head.m} ${this.run.cluster} ${head.s}`;
      if (this.repeated.has(key)) return true;
      this.repeated.add(key);
    } else if (!MINOR.has(kind)) this.repeated.clear();
    return false;
  }

  /** A follower that changes its leader looks no different. */
  #isInvisible(moves) {
    const [{ kind, head }] = moves;
    const isFollower = moves.every((move) => !this.run.story.led.has(move.head));
    return kind === "follow" && isFollower && (head.adopted || this.beats.at(-1)?.kind === "propose");
  }

  #tellMoves(moves, events, isSilent) {
    const { run, beats } = this;
    const [{ kind }] = moves;
    const { closing } = run.story;
    const votes = events.filter(({ k, m }) => k === "msg.send" && m === "accepted");
    if (MINOR.has(kind) && events.includes(closing)) {
      run.cluster = run.world.nodes[closing.to].cluster;
      this.#add("receive", [closing], events);
    } else if (["learn", "send"].includes(kind) && votes.length > 0) {
      // A follower may learn of an earlier slot while it syncs this one. Its vote is the news.
      this.#add(
        "send",
        votes.filter(({ to }) => to === votes[0].to),
        events,
      );
    } else if (!isSilent || !this.#isInvisible(moves)) {
      const earlier = kind === "learn" && this.learners?.at === beats.length && beats.pop() ? this.learners.heads : [];
      const heads = [...earlier, ...moves.filter((move) => move.kind === kind).map((move) => move.head)];
      this.#add(kind, heads, events);
      this.learners = kind === "learn" && isSilent ? { at: beats.length, heads } : null;
    }
  }
}

/** A real node keeps a delayed message, and records it only when it leaves. */
function isHeldUp({ k, n, b }, events, { world: { cuts, nodes }, story }) {
  const isAwaiting = (id) =>
    k === "tx.vote" ? nodes[id]?.cluster === story.clusters[0] : k === "paxos.accepted" && id === b[1];
  return (
    Object.values(cuts).some((cut) => cut.a === n && cut.delay > 0 && isAwaiting(cut.b)) &&
    !events.some((event) => event.n === n && (event.m === "accepted" || event.m === "tx.vote"))
  );
}

function noteOn({ heads, events }, run) {
  if (run.state.src === "steps") return "Its Paxos rounds are no longer recorded, so they are not drawn.";
  if (heads[0].isImplied) return "The Paxos round of this slot was not recorded, so it is not drawn.";
  const unsent = events.find((event) => event.k === "msg.recv" && !run.sendOf.has(event));
  if (unsent) return `n${unsent.n}'s sending of a message to n${unsent.to} was not recorded, so it is not drawn.`;
  const waiting = heads.filter((event) => isHeldUp(event, events, run)).map(({ n }) => `n${n}`);
  return waiting.length > 0
    ? `A slow link delays the answer of ${waiting.join(" and ")}, which is drawn when it leaves.`
    : "";
}

const onlyTells = ({ heads, events }) =>
  heads.every(tellsWhatIsChosen) && events.every((event) => event.k !== "msg.send" || tellsWhatIsChosen(event));

function beatOf(run, what, previous, fold) {
  const { story, world, state, flying, done, cluster, now } = run;
  const [head] = what.heads;
  // The beat of silence stands shortly before the timer runs out.
  const ts = what.kind === "silence" ? Math.max(now, head.ts - 250 * head.since_ms) : now;
  const moment = { ...what, head, ts, story, world, state, flying, done, cluster };
  return {
    kind: what.kind,
    isLearning: what.kind === "learn" || (what.kind === "send" && onlyTells(what)),
    scene: storyScene(moment),
    caption: captionOf(moment),
    phase: phaseOf(moment, previous?.phase) || previous?.phase || "Start",
    note: noteOn(what, run),
    ts,
    ms: (ts - story.from) / 1_000,
    cut: { ...run.cut },
    folded: fold?.(moment, previous?.folded),
  };
}
