/**
 * The websocket over which the site streams trace events to a page. It reconnects with backoff.
 *
 * The site first sends a keyframe, which is a snapshot of the whole displayed state. Frames of events follow, and the
 * page acknowledges some. A gap message means that events were skipped and that a new keyframe follows.
 */

import { parseJson } from "../base/json.js";

/** The site sends up to 40 frames beyond the last acknowledged one. */
const ACK_EVERY = 10;
const RETRY_MS_MIN = 500;
const RETRY_MS_MAX = 8_000;
/** Close code for an expired session; retrying would not help. */
const CLOSE_SIGNED_OUT = 4401;
/** Data older than this is stale. The site sends something every second. */
export const STALE_MS = 2_500;

/**
 * @typedef {object} Handlers
 * @property {(frame: object) => void} key a keyframe
 * @property {(frame: object) => void} frame
 * @property {(frame: object) => void} gap
 * @property {(frame: object) => void} [history] called if the bank's history differs from what this tab saw before,
 *   for example after a backup was restored
 */

export class Live {
  /**
   * @param {string} url of the websocket
   * @param {Handlers} handlers
   * @param {{Socket?: typeof WebSocket, now?: () => number, later?: typeof setTimeout}} [testDoubles]
   */
  constructor(url, handlers, testDoubles = {}) {
    this.url = url;
    this.handlers = handlers;
    this.Socket = testDoubles.Socket ?? globalThis.WebSocket;
    this.now = testDoubles.now ?? (() => performance.now());
    this.schedule = testDoubles.later ?? ((callback, ms) => setTimeout(callback, ms));
    /** "waiting" (for a keyframe), "live" or "signed-out". */
    this.phase = "waiting";
    this.lastMessageAt = null;
    this.retryMs = RETRY_MS_MIN;
    /** The sample that the page wants (store.js), and the one that the site knows of. */
    this.sample = 0;
    this.sentSample = 0;
  }

  /** Seconds since the last message arrived, or null before the first one. */
  ageSeconds() {
    return this.lastMessageAt === null ? null : (this.now() - this.lastMessageAt) / 1000;
  }

  /** "live", "stale", "waiting" or "signed-out". */
  status() {
    if (this.phase !== "live") return this.phase;
    return this.now() - this.lastMessageAt > STALE_MS ? "stale" : "live";
  }

  /** Whether the page once heard from the site, and no longer does. The short wait for a keyframe does not count. */
  isLost() {
    return this.lastMessageAt !== null && (this.phase === "signed-out" || this.now() - this.lastMessageAt > STALE_MS);
  }

  connect() {
    this.sentSample = this.sample;
    const socket = new this.Socket(`${this.url}?sample=${this.sample}`);
    this.socket = socket;
    socket.onmessage = (message) => {
      if (socket === this.socket) this.#onMessage(message.data);
    };
    socket.onclose = (event) => {
      if (socket === this.socket) this.#onClose(event.code);
    };
  }

  /** Ask for another sample, now or as soon as there is a connection. */
  watch(sample) {
    this.sample = sample;
    if (this.phase !== "live" || sample === this.sentSample) return;
    this.sentSample = sample;
    this.send({ type: "watch", sample });
  }

  /** Drop the connection and ask for a fresh keyframe. */
  restart() {
    const socket = this.socket;
    this.socket = null;
    this.phase = "waiting";
    socket?.close();
    this.connect();
  }

  /** Drop the connection, and do not retry. A proxy leaves a websocket open when its own session ends. */
  signOut() {
    this.socket?.close();
    this.#onClose(CLOSE_SIGNED_OUT);
  }

  #onMessage(data) {
    let frame;
    try {
      frame = parseJson(data);
    } catch {
      console.warn("live: a frame was not JSON; asking for a new key frame");
      this.restart();
      return;
    }
    this.lastMessageAt = this.now();
    if (frame.type === "key") {
      this.phase = "live";
      this.retryMs = RETRY_MS_MIN;
      this.watch(this.sample);
      this.handlers.key(frame);
    } else if (frame.type === "frame" && this.phase === "live") {
      this.handlers.frame(frame);
      if (frame.f % ACK_EVERY === 0) this.send({ type: "ack", f: frame.f });
    } else if (frame.type === "gap") {
      // No frame can be applied until the next keyframe.
      this.phase = "waiting";
      this.handlers.gap(frame);
    } else if (frame.type === "history") this.handlers.history?.(frame);
  }

  /** Send a message to the site. */
  send(message) {
    this.socket.send(JSON.stringify(message));
  }

  #onClose(code) {
    this.socket = null;
    if (code === CLOSE_SIGNED_OUT) {
      this.phase = "signed-out";
      return;
    }
    this.phase = "waiting";
    const delayMs = this.retryMs;
    this.retryMs = Math.min(2 * this.retryMs, RETRY_MS_MAX);
    this.schedule(() => {
      if (this.socket === null && this.phase === "waiting") this.connect();
    }, delayMs);
  }
}
