/**
 * Fetches a recording over REST for position.js. It loads one stretch at a time: a state and the events that follow it.
 * It also loads the events that get a mark on the time bar.
 */

import { fetchJson } from "../base/rest.js";
import { MARKED_KINDS } from "./landmarks.js";
import { Player } from "./stretch.js";

/** How far a stretch reaches before and after the requested time. */
const BEFORE_US = 20_000_000;
const AFTER_US = 100_000_000;
const PAGE_EVENTS = 20_000;
/** Maximum events per stretch; the rest go into the next one. */
const EVENTS_MAX = 60_000;
/** While a run is being recorded, events younger than this may not be on disk yet. */
const UNWRITTEN_US = 300_000;
const MARKS_MAX = 5_000;

export class Recorded {
  /**
   * @param {string} base the recording's REST URL
   * @param {{id: string, start: number, grows?: boolean}} metadata `grows` is true if the run is still being recorded
   */
  constructor(base, { id, start, grows = false }) {
    this.baseUrl = base;
    this.id = id;
    this.start = start;
    this.grows = grows;
  }

  /** Fetch a recording's metadata. Returns it as `metadata`, with a reader for the recording as `recorded`. */
  static async open(base, options = {}) {
    const metadata = await fetchJson(base);
    return { metadata, recorded: new Recorded(base, { ...metadata, ...options }) };
  }

  /** Fetch the stretch around `time`: a player, and the period that it covers. `end` is the recording's current end. */
  async stretch(time, end) {
    const from = Math.max(this.start, Math.floor(time - BEFORE_US));
    const until = Math.min(end, Math.ceil(time + AFTER_US));
    const { state, events, isTruncated } = await this.between(from, until);
    const player = new Player(state, events);
    if (isTruncated) return { player, from, to: player.end };
    const reachesLiveEnd = this.grows && until >= end;
    return { player, from, to: reachesLiveEnd ? Math.max(player.end, end - UNWRITTEN_US) : until };
  }

  /** Fetch the state at the time `from`, and the events up to `to` unless they are too many. */
  async between(from, to) {
    const { state, q } = await fetchJson(`${this.baseUrl}state?t=${Math.max(this.start, from)}`);
    const events = [];
    let cursor = q;
    while (cursor !== null && events.length < EVENTS_MAX) {
      const page = await fetchJson(`${this.baseUrl}events?to=${to}&after=${cursor}&limit=${PAGE_EVENTS}`);
      events.push(...page.events);
      cursor = page.next;
    }
    return { state, events, isTruncated: cursor !== null };
  }

  /** Fetch a page of the `events` after the event `q`. Its `next` is null if there are no more yet. */
  after(q) {
    return fetchJson(`${this.baseUrl}events?after=${q}&limit=${PAGE_EVENTS}`);
  }

  /** Fetch the events that get a mark on the time bar, starting at the time `from`. */
  async marks(from) {
    const page = await fetchJson(`${this.baseUrl}events?from=${Math.floor(from)}&kinds=${MARKED_KINDS.join(",")}&limit=${MARKS_MAX}`);
    return page.events;
  }
}
