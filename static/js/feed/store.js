/**
 * Holds the state that a page shows, and notifies listeners when it changes.
 *
 * `head` is the newest state of the running bank, computed from the frames (batches of trace events) that live.js
 * receives. `view` is the displayed state. It normally equals the head. When the visitor pauses, the view is "held":
 * the head keeps advancing, while the view can seek and play independently (position.js). In a recording, the view is
 * always held.
 *
 * Listeners run at most once per animation frame, however many events have arrived.
 */

import { Player } from "./stretch.js";
import { empty, foldAll } from "./reducer.js";
import { Timeline } from "./position.js";

/** How many past events stay in memory, so that the visitor can step back. */
export const PAST_EVENTS_MAX = 3_000;
/** How many new events are buffered during a pause, so that the visitor can step forward. */
export const AHEAD_EVENTS_MAX = 5_000;
/** How many frames stay in memory. About 20 arrive per second. */
const PAST_FRAMES_MAX = 200;

/**
 * What a page can ask for, as the transactions a second that each cluster traces for it under load. In light traffic
 * everything is traced. Statuses, counts, faults, elections, moves and users' own transfers always are.
 */
const SAMPLES = { counts: 0, slots: 2, transactions: 20 };

/** Stepping skips `agg` events, which carry periodic counters. */
const isSteppable = (event) => event.k !== "agg";

export class Store {
  /** @param {(callback: () => void) => void} schedule runs the callback in the next animation frame */
  constructor(schedule = (callback) => requestAnimationFrame(callback)) {
    this.schedule = schedule;
    this.head = empty();
    /** The position of a held view; null while it follows the head. */
    this.timeline = null;
    /** Fetches parts of the run that are not in memory. @type {import("./position.js").Source | null} */
    this.source = null;
    /** Resolves once the first attempt to open `source` is over. */
    this.sourceOpened = new Promise((resolve) => {
      this.onSourceOpened = resolve;
    });
    /** False in a recording, which has no live state to return to. */
    this.live = true;
    /** False while the connection is lost. `head` is then only the last state that was heard of. */
    this.isConnected = true;
    /** How many events, other than `agg`, have arrived since the pause. */
    this.eventsSincePause = 0;
    /** How many events this page has not received, because the site dropped them or reported a gap. */
    this.missing = 0;
    /** How many keyframes have arrived. Events may be missing before each. */
    this.keyframes = 0;
    this.pastFrames = [];
    this.pastEventCount = 0;
    this.listeners = new Set();
    this.eventListeners = new Set();
    /** The calls of `ask` that are not released. */
    this.asked = new Set();
    this.isScheduled = false;
    /** Schedules a call of the listeners. */
    this.wake = () => this.#wake();
  }

  /** The displayed state. */
  get view() {
    return this.timeline ? this.timeline.state : this.head;
  }

  /** Whether the view is detached from the head. */
  get held() {
    return this.timeline !== null;
  }

  /** Whether the view is held and not playing. */
  get paused() {
    return this.timeline !== null && !this.timeline.playing;
  }

  /** The current event of a held view. */
  get currentEvent() {
    return this.timeline?.event ?? null;
  }

  /** The largest sample that is asked for. */
  get sample() {
    return Math.max(SAMPLES.counts, ...[...this.asked].map(({ sample }) => sample));
  }

  /** Have the bank trace a `detail` of SAMPLES, until the returned function is called. */
  ask(detail) {
    if (!(detail in SAMPLES)) throw new RangeError(`no such detail: ${detail}`);
    const wish = { sample: SAMPLES[detail] };
    this.asked.add(wish);
    this.#wake();
    return () => this.asked.delete(wish) && this.#wake();
  }

  /** Up to `limit` of the events that led to the displayed state, oldest first. */
  recent(limit) {
    if (this.timeline) return this.timeline.player.recent(limit);
    return this.pastFrames.flatMap((frame) => frame.events).slice(-limit);
  }

  /** A state from before `time`, or the oldest one in memory, and the events since then. */
  since(time) {
    const frames = this.pastFrames.slice(Math.max(0, this.pastFrames.findLastIndex(({ state }) => state.ts <= time)));
    return { state: frames[0]?.state ?? this.head, events: frames.flatMap((frame) => frame.events) };
  }

  /** The state at the time `from` and at least the events up to `to`, from memory if they are there. */
  async between(from, to) {
    const isInMemory = this.pastFrames[0]?.state.ts <= from;
    return isInMemory || !this.source ? this.since(from) : this.source.between(from, to);
  }

  /** Calls `listener(view, store)` after changes; returns an unsubscribe function. */
  subscribe(listener) {
    this.listeners.add(listener);
    this.#wake();
    return () => this.listeners.delete(listener);
  }

  /** Calls `listener(events)` for each new frame, even if the view is held; returns an unsubscribe function. */
  onEvents(listener) {
    this.eventListeners.add(listener);
    return () => this.eventListeners.delete(listener);
  }

  /** Replace the head with a keyframe, which is a complete snapshot of the state. A held view stays where it is. */
  applyKeyframe(frame) {
    this.head = frame.state;
    this.keyframes += 1;
    this.pastFrames = [];
    this.pastEventCount = 0;
    // Events before a keyframe may be missing, so the timeline must not append later ones. Only its end time advances.
    this.timeline?.close();
    this.timeline?.extend([], this.head.ts, 0);
    this.#wake();
  }

  /** Apply a frame of events to the head. */
  applyFrame({ events, dropped = 0 }) {
    this.missing += dropped;
    if (events.length > 0) {
      const previousHead = this.head;
      this.head = foldAll(previousHead, events);
      this.#rememberFrame(previousHead, events);
      if (this.timeline) {
        this.eventsSincePause += events.filter(isSteppable).length;
        this.timeline.extend(events, this.head.ts, this.timelineEventsMax);
      }
      for (const listener of this.eventListeners) listener(events);
    }
    this.#wake();
  }

  /** Count the events with sequence numbers `from` to `to` as missing. The site sends a keyframe next. */
  gap({ from, to }) {
    this.missing += Math.max(0, to - from + 1);
    this.#wake();
  }

  /** Hold the view where it is. */
  pause() {
    if (this.timeline) {
      this.timeline.playing = false;
    } else {
      this.eventsSincePause = 0;
      const player = new Player(this.pastFrames[0]?.state ?? this.head, this.pastFrames.flatMap((frame) => frame.events));
      player.goto(player.events.length);
      this.timelineEventsMax = player.events.length + AHEAD_EVENTS_MAX;
      this.timeline = new Timeline(
        { player, from: player.start, to: player.end }, { source: this.source, open: true, changed: this.wake },
      );
    }
    this.#wake();
  }

  /** Show a recording: there is nothing live to follow. */
  replay(timeline) {
    this.live = false;
    this.source = timeline.source;
    this.timeline = timeline;
    timeline.changed = this.wake;
    this.#wake();
  }

  /** Follow the head again. */
  resume() {
    if (!this.timeline || !this.live) return;
    this.timeline = null;
    this.#wake();
  }

  /** Start or stop playback of a held view. */
  play(playing) {
    this.pause();
    this.timeline.playing = playing;
    this.#wake();
  }

  /** Pause, and move one event forward (1) or back (-1). Resolves to false if there is no event in that direction. */
  step(direction) {
    this.pause();
    return this.timeline.step(direction);
  }

  #rememberFrame(state, events) {
    this.pastFrames.push({ state, events });
    this.pastEventCount += events.length;
    while (this.pastFrames.length > PAST_FRAMES_MAX || (this.pastEventCount > PAST_EVENTS_MAX && this.pastFrames.length > 1)) {
      this.pastEventCount -= this.pastFrames.shift().events.length;
    }
  }

  #wake() {
    if (this.isScheduled) return;
    this.isScheduled = true;
    this.schedule(() => {
      this.isScheduled = false;
      for (const listener of this.listeners) listener(this.view, this);
    });
  }
}
