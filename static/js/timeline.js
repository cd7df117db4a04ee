/**
 * A held view's position and movement in a run. A Player holds one stretch of events; others are fetched on demand. It
 * uses neither the DOM nor REST.
 */

import { landmarkOf } from "./marks.js";

/** How near to the end of a live run counts as having caught up with it, in microseconds. */
const CAUGHT_UP_US = 400_000;

/**
 * @typedef {object} Stretch
 * @property {import("./player.js").Player} player
 * @property {number} from times of the run that it covers, quiet ones included
 * @property {number} to
 *
 * @typedef {object} Source where stretches come from
 * @property {number} start of the run, UTC microseconds
 * @property {boolean} grows the run is still live
 * @property {(time: number, end: number) => Promise<Stretch>} stretch around `time`; `end` is the run's current end
 */

export class Timeline {
  /**
   * @param {Stretch} stretch to begin with
   * @param {{source?: Source | null, open?: boolean, end?: number, changed?: () => void}} [options] `open`: more events will
   *   be appended; `end` of the run, if it is later than that of the stretch
   */
  constructor(stretch, { source = null, open = false, end = stretch.to, changed = () => {} } = {}) {
    this.stretch = stretch;
    this.source = source;
    this.open = open;
    this.end = Math.max(end, stretch.to);
    this.changed = changed;
    this.clock = stretch.player.time;
    this.playing = false;
    this.speed = 1;
    /** Playback waits at this time until the limit is raised. */
    this.until = Infinity;
    /** Why the last stretch could not be fetched; "" when it could. */
    this.error = "";
    this.wanted = null;
    this.fetching = null;
  }

  get player() {
    return this.stretch.player;
  }

  get state() {
    return this.player.state;
  }

  get event() {
    return this.player.event;
  }

  /** The earliest available time of the run. */
  get start() {
    return this.source ? this.source.start : this.stretch.from;
  }

  get loading() {
    return this.fetching !== null;
  }

  /** Add live events. An open stretch accepts them until it has `most`. */
  extend(events, end, most) {
    this.end = Math.max(this.end, end);
    if (!this.open) return;
    const taken = events.slice(0, Math.max(0, most - this.player.events.length));
    this.player.append(taken);
    if (taken.length < events.length) this.close();
    else this.stretch.to = this.end;
  }

  /** Stop appending events to the stretch. */
  close() {
    this.open = false;
  }

  /** Go to a time, at once if it is loaded. */
  async seek(time) {
    const clock = Math.max(this.start, Math.min(this.end, time));
    this.clock = clock;
    if (!covers(this.stretch, clock)) await this.#fetch(clock);
    // A newer seek has superseded this one.
    if (this.clock !== clock) return;
    this.player.seek(clock);
    this.changed();
  }

  /** Go to an event: to its time, then to its order number, as events may share a time. */
  async goto(time, q) {
    await this.seek(time);
    if (this.player.find(q)) this.#stand();
  }

  /** Step one event back or forward; false when there is none. */
  async step(direction) {
    this.playing = false;
    // Step from the target of a pending seek.
    await this.fetching;
    if (this.player.step(direction)) return this.#stand();
    const edge = direction < 0 ? this.stretch.from - 1 : this.stretch.to + 1;
    if (this.source === null || edge < this.start || edge > this.end) return false;
    const { q } = this.state;
    this.clock = edge;
    await this.#fetch(edge);
    const moved = this.player.find(q) ? this.player.step(direction) : this.error === "";
    this.#stand();
    return moved;
  }

  /** Go to the previous or next election or lost mark; false if none. `marks` has those outside of the stretch. */
  async round(direction, marks = null) {
    this.playing = false;
    await this.fetching;
    if (this.player.round(direction)) return this.#stand();
    const found = marks?.next(this.event?.q ?? this.state.q, direction, landmarkOf(this.state));
    if (!found) return false;
    await this.goto(found.ts, found.q);
    return true;
  }

  /** Advance by `millis` of wall-clock time. True once the end of the run is reached. */
  tick(millis) {
    if (!this.playing || this.loading) return false;
    this.seek(Math.max(this.clock, Math.min(this.until, this.clock + Math.max(0, millis) * 1000 * this.speed)));
    return this.clock >= this.end - (this.open || this.source?.grows ? CAUGHT_UP_US : 0);
  }

  #stand() {
    this.clock = this.player.time;
    this.changed();
    return true;
  }

  /** Load the stretch around a time. One request runs at a time; of the waiting ones the newest is next. */
  async #fetch(time) {
    if (this.source === null) return;
    this.wanted = time;
    this.fetching ??= this.#fetchWanted();
    this.changed();
    await this.fetching;
  }

  async #fetchWanted() {
    while (this.wanted !== null) {
      const time = this.wanted;
      this.wanted = null;
      try {
        const stretch = await this.source.stretch(time, this.end);
        // A seek that needed no stretch may have gone elsewhere meanwhile.
        if (covers(stretch, this.clock) || !covers(this.stretch, this.clock)) {
          this.stretch = stretch;
          this.player.seek(this.clock);
          this.open = false;
        }
        this.error = "";
      } catch (error) {
        this.error = error.message;
        this.playing = false;
      }
    }
    this.fetching = null;
    this.changed();
  }
}

const covers = ({ from, to }, time) => time >= from && time <= to;
