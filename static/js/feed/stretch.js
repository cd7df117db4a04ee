/**
 * Plays a contiguous part of a recording that is held in memory. `goto(index)` computes the state after the first
 * `index` events by applying them with reducer.js.
 *
 * Events can be slightly out of order, so the player gives each event the highest timestamp (`ts`) seen so far.
 *
 * A snapshot of the state (a keyframe) is cached every `KEYFRAME_EVENTS` events. A seek starts from the nearest
 * earlier keyframe.
 *
 * `agg` events carry periodic counters. They are frequent, so stepping skips them.
 */

import { landmarkOf, markOf } from "./landmarks.js";
import { foldAll } from "./reducer.js";

export const KEYFRAME_EVENTS = 500;

export class Player {
  /**
   * @param {object} state the state at the start
   * @param {object[]} events the events that follow it, in order
   */
  constructor(state, events) {
    this.events = events;
    this.keyframes = [state];
    this.times = [];
    let latest = state.ts;
    for (const event of events) {
      latest = Math.max(latest, event.ts);
      this.times.push(latest);
    }
    this.start = state.ts;
    this.end = latest;
    this.index = 0;
    this.state = state;
  }

  /** How many events happened at or before `time` (UTC microseconds). */
  indexAt(time) {
    let low = 0;
    let high = this.times.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.times[middle] <= time) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Go to the state after the first `index` events, and return it. */
  goto(index) {
    const target = Math.max(0, Math.min(this.events.length, index));
    if (target >= this.index && target - this.index <= KEYFRAME_EVENTS) {
      this.state = foldAll(this.state, this.events.slice(this.index, target));
    } else {
      const keyframeIndex = Math.floor(target / KEYFRAME_EVENTS);
      while (this.keyframes.length <= keyframeIndex) {
        const from = (this.keyframes.length - 1) * KEYFRAME_EVENTS;
        this.keyframes.push(foldAll(this.keyframes.at(-1), this.events.slice(from, from + KEYFRAME_EVENTS)));
      }
      this.state = foldAll(this.keyframes[keyframeIndex], this.events.slice(keyframeIndex * KEYFRAME_EVENTS, target));
    }
    this.index = target;
    return this.state;
  }

  /** Go to a time. */
  seek(time) {
    return this.goto(this.indexAt(time));
  }

  /** Append events after the last one. */
  append(events) {
    for (const event of events) {
      this.end = Math.max(this.end, event.ts);
      this.events.push(event);
      this.times.push(this.end);
    }
  }

  /** The current index, moved back over any `agg` events just before it. */
  #visibleIndex() {
    let index = this.index;
    while (index > 0 && !isVisible(this.events[index - 1])) index -= 1;
    return index;
  }

  /** The current event, ignoring `agg`; null at the start. */
  get event() {
    return this.events[this.#visibleIndex() - 1] ?? null;
  }

  /** The time of the current state. */
  get time() {
    return this.index === 0 ? this.start : this.times[this.index - 1];
  }

  /** Go to the next (1) or previous (-1) event that `isWanted` accepts. Returns false if there is none. */
  step(direction, isWanted = isVisible) {
    let index = (direction < 0 ? this.#visibleIndex() : this.index) + direction;
    while (index > 0 && index <= this.events.length && !isWanted(this.events[index - 1])) index += direction;
    if (index < 1 || index > this.events.length) return false;
    this.goto(index);
    return true;
  }

  /**
   * Go to the next (1) or previous (-1) election. In a recorded test of an external program, go to a failure of that
   * program instead. Returns false if there is none.
   */
  goToLandmark(direction) {
    const markClass = landmarkOf(this.state);
    return this.step(direction, (event) => markOf(event) === markClass);
  }

  /** Go to the event with the sequence number `q`. Returns false if this player does not have it. */
  goToSequence(q) {
    const index = this.events.findLastIndex((event) => event.q === q);
    if (index >= 0) this.goto(index + 1);
    return index >= 0;
  }

  /** The events from at least `reach` before the current one to `reach` after it, and the state before them. */
  around(reach) {
    const { index } = this;
    const first = Math.floor(Math.max(0, index - reach) / KEYFRAME_EVENTS) * KEYFRAME_EVENTS;
    const current = this.state;
    const state = this.goto(first);
    Object.assign(this, { index, state: current });
    return { state, events: this.events.slice(first, index + reach) };
  }

  /** The last `limit` events that have been applied, oldest first. */
  recent(limit) {
    return this.events.slice(Math.max(0, this.index - limit), this.index);
  }
}

const isVisible = (event) => event.k !== "agg";

const SPEED_MIN_LOG10 = -4;
const SPEED_MAX_LOG10 = Math.log10(16);

/** The playback speed for a slider position from 0 to `steps`. It ranges from 1/10,000 to 16, on a log scale. */
export function speedOf(position, steps = 100) {
  return 10 ** (SPEED_MIN_LOG10 + (position / steps) * (SPEED_MAX_LOG10 - SPEED_MIN_LOG10));
}
