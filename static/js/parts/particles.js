/**
 * Animates messages as dots on a canvas that lies over the node cards (stage.js).
 *
 * Nodes report exact message counts per link for each short reporting window (`agg.links` in the trace). Only some
 * messages become dots: a link shows about 1 + 3·log10(rate) dots at a time, and the whole page at most DOTS_MAX.
 */

import { colour, find, findAll, text } from "../dom.js";
import { CLASSES, classOf } from "../select.js";

export const DOTS_MAX = 300;
/** Seconds a dot takes to cross its link. */
const TRAVEL_S = 1.1;
/** The start delay for each class of message, in seconds, so that a reply follows its request. */
const START_DELAY_S = { accept: 0, accepted: TRAVEL_S, repair: 2 * TRAVEL_S, election: 0, twopc: 0, heartbeat: 0 };
/** Dots keep to the right of the line by this many pixels, so that both directions show. */
const SIDE_OFFSET_PX = 4.5;
/** The lowest animation speed, so that dots still move in very slow playback. */
const SPEED_MIN = 0.02;
/** A jump in time larger than this counts as a seek. A link whose counts are older than this counts as idle. */
const JUMP_US = 5_000_000;
/** Weight of the newest window in the running rate of a link. */
const NEWEST_WEIGHT = 0.1;
/** The decay per update of `recentDots` and `recentMessages`. */
const LEGEND_DECAY = 0.98;

/** The share of messages that become dots, given their rate per second. */
export function shareDrawn(rate) {
  if (rate <= 1) return 1;
  return Math.min(1, (1 + 3 * Math.log10(rate)) / (rate * TRAVEL_S));
}

/** Whether a node at either end of a link is not up, so that no message gets through. `key` is like "1>2". */
const hasDownEnd = ({ nodes }, key) => key.split(">").some((id) => nodes?.[id] && nodes[id].up !== "up");

/** Decides which messages become dots, from a moving average of each link's rate. It does not draw. */
export class Sampler {
  constructor() {
    this.linkStates = new Map();
    this.lastViewTs = 0;
  }

  /**
   * Sample the reporting windows that are new in `view`.
   *
   * Each of the returned `dots` has a sender `a`, a receiver `b`, a message class `cls` and a `delay` in seconds.
   * `messages` is how many messages they represent. `hasJumped` is true if the view has jumped in time, which makes
   * the dots in flight stale.
   */
  take(view) {
    const dots = [];
    let messages = 0;
    const wentBack = view.ts < this.lastViewTs;
    const hasJumped = wentBack || view.ts - this.lastViewTs > JUMP_US;
    // After a backward seek, the stored timestamps lie in the future, so new windows would be skipped as old.
    if (wentBack) this.linkStates.clear();
    this.lastViewTs = view.ts;
    for (const [key, link] of Object.entries(view.links)) {
      const linkState = this.linkStates.get(key) ?? { ts: 0, rates: {}, remainders: {} };
      if (link.ts <= linkState.ts) continue;
      linkState.ts = link.ts;
      this.linkStates.set(key, linkState);
      if (view.ts - link.ts > JUMP_US || hasDownEnd(view, key)) continue;
      messages += this.#sampleWindow(key, link, linkState, dots);
    }
    return { dots, messages, hasJumped };
  }

  /** Append the dots for one window of a link to `dots`. Returns the window's number of messages. */
  #sampleWindow(key, link, linkState, dots) {
    const [a, b] = key.split(">");
    const countByClass = {};
    for (const [messageType, count] of Object.entries(link.m)) {
      countByClass[classOf(messageType)] = (countByClass[classOf(messageType)] ?? 0) + count;
    }
    let messages = 0;
    for (const cls of CLASSES) {
      const messageCount = countByClass[cls] ?? 0;
      const rate = (messageCount * 1000) / link.window;
      linkState.rates[cls] = (linkState.rates[cls] ?? 0) * (1 - NEWEST_WEIGHT) + rate * NEWEST_WEIGHT;
      // `remainders` carries the fraction of a dot that was left over from the previous window.
      const dotsDue = (linkState.remainders[cls] ?? 0) + messageCount * shareDrawn(linkState.rates[cls]);
      const dotCount = Math.floor(dotsDue + 1e-9);
      linkState.remainders[cls] = dotsDue - dotCount;
      messages += messageCount;
      for (let index = 0; index < dotCount; index += 1) dots.push({ a, b, cls, delay: (index / dotCount) * (link.window / 1000) });
    }
    return messages;
  }
}

export class Particles {
  constructor(canvas, stage) {
    this.canvas = canvas;
    this.stage = stage;
    this.context = canvas.getContext("2d");
    this.sampler = new Sampler();
    this.dots = [];
    this.isPaused = false;
    /** Animation time in seconds: real time, or slower in slow playback. */
    this.clock = 0;
    this.speed = 1;
    this.reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");
    this.isAnimating = false;
    /** Decaying sums of the dots drawn and of the messages that they represent, for the legend. */
    this.recentDots = 0;
    this.recentMessages = 0;
    stage.onLayout(() => this.#fitCanvas());
    this.recolour();
    canvas.hidden = false;
  }

  recolour() {
    this.colours = {
      text: colour("--text"), muted: colour("--muted"), warn: colour("--warn"), surface: colour("--surface"),
      accent: colour("--accent"),
    };
    this.hueByNode = new Map(findAll("[data-cluster]", this.stage.root).flatMap((group) => {
      const hue = colour("--hue", group);
      return findAll("[data-node]", group).map((element) => [element.dataset.node, hue]);
    }));
  }

  /** Start dots for the new reporting windows. `isPaused` freezes the dots; `speed` is the playback speed. */
  update(view, isPaused, speed = 1) {
    this.isPaused = isPaused;
    this.speed = Math.max(SPEED_MIN, Math.min(1, speed));
    const { dots, messages, hasJumped } = this.sampler.take(view);
    if (hasJumped) this.dots = [];
    if (isPaused || this.reducedMotion.matches) return;
    for (const dot of dots) {
      if (this.dots.length >= DOTS_MAX) break;
      this.dots.push({ ...dot, startsAt: this.clock + START_DELAY_S[dot.cls] + dot.delay });
    }
    this.recentDots = this.recentDots * LEGEND_DECAY + dots.length;
    this.recentMessages = this.recentMessages * LEGEND_DECAY + messages;
    if (this.dots.length && !this.isAnimating) {
      this.isAnimating = true;
      this.lastFrameAt = performance.now() / 1000;
      requestAnimationFrame(() => this.#draw());
    }
  }

  /** About how many messages one dot stands for. */
  messagesPerDot() {
    return this.recentDots < 1 ? 1 : Math.max(1, Math.round(this.recentMessages / this.recentDots));
  }

  #fitCanvas() {
    const ratio = Math.min(window.devicePixelRatio || 1, 2);
    const { clientWidth, clientHeight } = this.stage.root;
    this.canvas.width = Math.round(clientWidth * ratio);
    this.canvas.height = Math.round(clientHeight * ratio);
    this.context.setTransform(ratio, 0, 0, ratio, 0, 0);
    this.paths = new Map();
  }

  #path(a, b) {
    const key = `${a}>${b}`;
    let path = this.paths.get(key);
    if (!path) {
      if (!this.stage.boxes.has(a) || !this.stage.boxes.has(b)) return null;
      const [from, to] = this.stage.segment(a, b);
      const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
      const sideOffset = { x: (-(to.y - from.y) / length) * SIDE_OFFSET_PX, y: ((to.x - from.x) / length) * SIDE_OFFSET_PX };
      path = { x: from.x + sideOffset.x, y: from.y + sideOffset.y, dx: to.x - from.x, dy: to.y - from.y };
      this.paths.set(key, path);
    }
    return path;
  }

  #draw() {
    const now = performance.now() / 1000;
    // Dots stand still while the view is paused. The cap on the step stops them from jumping after the page was hidden.
    if (!this.isPaused) this.clock += Math.min(0.25, now - this.lastFrameAt) * this.speed;
    this.lastFrameAt = now;
    this.dots = this.dots.filter((dot) => this.clock - dot.startsAt < TRAVEL_S);
    const { context } = this;
    context.clearRect(0, 0, this.canvas.width, this.canvas.height);
    for (const dot of this.dots) {
      const progress = (this.clock - dot.startsAt) / TRAVEL_S;
      const path = progress < 0 ? null : this.#path(dot.a, dot.b);
      if (path) this.#drawDot(dot, path.x + path.dx * progress, path.y + path.dy * progress);
    }
    if (this.dots.length) requestAnimationFrame(() => this.#draw());
    else this.isAnimating = false;
  }

  #drawDot({ a, cls }, x, y) {
    const { context, colours } = this;
    const hue = this.hueByNode.get(a) ?? colours.text;
    if (cls === "heartbeat") return this.#drawDisc(x, y, 1.5, colours.muted);
    if (cls === "accept") return this.#drawDisc(x, y, 3.6, hue);
    if (cls === "accepted") return this.#drawRing(x, y, hue);
    if (cls === "repair") {
      context.fillStyle = colours.muted;
      return context.fillRect(x - 2.2, y - 2.2, 4.4, 4.4);
    }
    if (cls === "twopc") return this.#drawPolygon(colours.accent, [[x, y - 4.4], [x + 4.2, y + 3.2], [x - 4.2, y + 3.2]]);
    return this.#drawPolygon(colours.warn, [[x, y - 4.6], [x + 4.6, y], [x, y + 4.6], [x - 4.6, y]]);
  }

  #drawPolygon(style, points) {
    const { context } = this;
    context.fillStyle = style;
    context.beginPath();
    for (const [x, y] of points) context.lineTo(x, y);
    context.fill();
  }

  #drawDisc(x, y, radius, style) {
    const { context } = this;
    context.fillStyle = style;
    context.beginPath();
    context.arc(x, y, radius, 0, 2 * Math.PI);
    context.fill();
  }

  #drawRing(x, y, style) {
    const { context } = this;
    this.#drawDisc(x, y, 3.2, this.colours.surface);
    context.strokeStyle = style;
    context.lineWidth = 1.6;
    context.stroke();
  }
}

/** Update the legend's scale. */
export function showScale(particles) {
  const scale = particles.messagesPerDot();
  text(find("[data-legend=scale]"), scale === 1 ? "1 dot = 1 message" : `1 dot ≈ ${scale} messages`);
}
