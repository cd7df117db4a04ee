/**
 * The websocket over which the site streams trace events to a page. It reconnects with backoff.
 *
 * The site first sends a key frame, which is a snapshot of the whole displayed state. Frames of events follow, and the
 * page acknowledges each one. A gap message means that events were skipped and that a new key frame follows.
 */

const RETRY_MS_MIN = 500;
const RETRY_MS_MAX = 8_000;
/** Close code for an expired session; retrying would not help. */
const CLOSE_SIGNED_OUT = 4401;
/** Data older than this is stale. The site sends something every second. */
export const STALE_MS = 2_500;

/**
 * @typedef {object} Handlers
 * @property {(frame: object) => void} key
 * @property {(frame: object) => void} frame
 * @property {(frame: object) => void} gap
 * @property {(frame: object) => void} [history] called if the bank's history differs from what this tab saw before,
 *   for example after a backup was restored
 */

export class Live {
  /**
   * @param {string} url of the websocket
   * @param {Handlers} handlers
   * @param {{Socket?: typeof WebSocket, now?: () => number, later?: typeof setTimeout}} [parts] replaced in tests
   */
  constructor(url, handlers, parts = {}) {
    this.url = url;
    this.handlers = handlers;
    this.Socket = parts.Socket ?? globalThis.WebSocket;
    this.now = parts.now ?? (() => performance.now());
    this.later = parts.later ?? ((callback, ms) => setTimeout(callback, ms));
    /** The connection's state: "waiting" (for a key frame), "live" or "signed-out". */
    this.link = "waiting";
    this.lastMessageAt = null;
    this.retryMs = RETRY_MS_MIN;
    this.lastFrame = 0;
  }

  /** Seconds since the last message arrived, or null before the first one. */
  ageSeconds() {
    return this.lastMessageAt === null ? null : (this.now() - this.lastMessageAt) / 1000;
  }

  /** "live", "stale", "waiting" or "signed-out". */
  status() {
    if (this.link !== "live") return this.link;
    return this.now() - this.lastMessageAt > STALE_MS ? "stale" : "live";
  }

  connect() {
    const socket = new this.Socket(this.url);
    this.socket = socket;
    socket.onmessage = (message) => {
      if (socket === this.socket) this.#onMessage(message.data);
    };
    socket.onclose = (event) => {
      if (socket === this.socket) this.#onClose(event.code);
    };
  }

  /** Drop the connection and ask for a fresh key frame. */
  restart() {
    const socket = this.socket;
    this.socket = null;
    this.link = "waiting";
    socket?.close();
    this.connect();
  }

  #onMessage(data) {
    let frame;
    try {
      frame = JSON.parse(data);
    } catch {
      console.warn("live: a frame was not JSON; asking for a new key frame");
      this.restart();
      return;
    }
    this.lastMessageAt = this.now();
    if (frame.type === "key") {
      this.link = "live";
      this.retryMs = RETRY_MS_MIN;
      this.handlers.key(frame);
    } else if (frame.type === "frame" && this.link === "live") {
      this.handlers.frame(frame);
      this.lastFrame = frame.f;
      this.send({ type: "ack", f: frame.f });
    } else if (frame.type === "gap") {
      // No frame can be applied until the next key frame.
      this.link = "waiting";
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
      this.link = "signed-out";
      return;
    }
    this.link = "waiting";
    const delayMs = this.retryMs;
    this.retryMs = Math.min(2 * this.retryMs, RETRY_MS_MAX);
    this.later(() => {
      if (this.socket === null && this.link === "waiting") this.connect();
    }, delayMs);
  }
}
