/**
 * Finds the beats of a subject in a store (../store.js): one of the past, or one that is about to happen on the live
 * bank. A browser that falls behind is not sent all events, but the recording has them.
 */

import { followWordOf, parseFollowWord } from "./address.js";
import { beatsOf } from "./beats.js";
import { FAULTS, RETURNS } from "./world.js";

/** The parts of a recording that are tried for a subject, in microseconds around its time. */
const WINDOWS_US = [[-1e6, 2e6], [-6e6, 25e6]];
export const LIVE_EVENTS_MAX = 20_000;
/** The kinds of events with which what a visitor does begins. */
const FIRST_KINDS = ["tx.submit", "link.heal", ...Object.keys(FAULTS), ...RETURNS];

/** What `beatsOf` gives for the subject `word`. `between(from, to)` resolves to a state and the events after it. */
export async function recordedBeats(source, word) {
  const { subject, ts } = parseFollowWord(word);
  let best = { beats: [], isOver: false };
  for (const [before, after] of subject ? WINDOWS_US : []) {
    const { state, events, isTruncated } = await source.between(ts + before, ts + after);
    const result = beatsOf(state, events, subject);
    // Under load, the wider part may be cut off sooner than the narrow one.
    if (result.beats.length > (isTruncated ? best.beats.length : 0)) best = result;
    if (result.isOver && result.isWhole && !result.mayGoOn) break;
  }
  return best;
}

export class Awaited {
  /** @param {(event: object) => boolean} isFirst recognizes the subject's first event */
  constructor(store, isFirst) {
    this.store = store;
    this.isFirst = isFirst;
    /** The subject, once its first event is known. */
    this.word = "";
    this.before = store.head;
    this.keyframes = store.keyframes;
    this.trace = store.since(store.head.ts - 1e6);
    this.isFull = false;
    this.stop = store.onEvents((arrived) => {
      this.isFull ||= this.trace.events.length > LIVE_EVENTS_MAX;
      if (!this.isFull) this.trace.events.push(...arrived);
      this.#lookForFirst(arrived);
    });
  }

  /** Resolves to what `beatsOf` gives so far. Rejects if events are missing here and the recording cannot supply them. */
  async look() {
    const { store, trace, before } = this;
    if (!this.isFull && store.keyframes === this.keyframes) {
      return this.word ? beatsOf(trace.state, trace.events, parseFollowWord(this.word).subject) : { beats: [], isOver: false };
    }
    const { source } = store;
    if (!source || store.head.run !== before.run) throw new Error("this page has missed events, and has no recording of them");
    if (!this.word) this.#lookForFirst((await source.marks(before.ts - 1e6, FIRST_KINDS)).filter(({ q }) => q > before.q));
    return recordedBeats(source, this.word);
  }

  #lookForFirst(events) {
    const first = !this.word && events.find(this.isFirst);
    if (first) this.word = followWordOf(first, this.before);
  }
}
