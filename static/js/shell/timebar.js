/**
 * The time bar of live pages and recordings. It has a position slider, playback controls, and marks that point to
 * notable events such as faults and elections (../feed/landmarks.js).
 *
 * While the view is paused or replaying (`store.held`), `store.timeline.clock` is the playback position.
 */

import { attribute, findAll, iconAddress, make, show, text } from "../base/dom.js";
import { count, moment, pace, timeOfDay } from "../base/format.js";
import { afterPress } from "../base/press.js";
import { MARK_WORDS } from "../feed/landmarks.js";
import { speedOf } from "../feed/stretch.js";
import { axisOf, layOutMarks } from "./timemarks.js";

/** How much of a live run the bar normally shows. */
export const RANGE_US = 600_000_000;
/** The bar extends further back if necessary, to keep this share of RANGE_US to the left of the playback position. */
const MARGIN_SHARE = 0.1;
/** How many marks of one kind fit on the bar. */
const MARK_POSITIONS = 120;
/** The width in pixels of a bar that is hidden. */
const WIDTH_GUESS = 500;
/** How often the marks are redrawn while the bar's range advances. */
const MARKS_EVERY_MS = 1_000;
/** Marks are not redrawn for this long after the pointer has moved over them, so that they can be clicked. */
const FREEZE_MARKS_MS = 2_000;

export class TimeBar {
  /**
   * @param {import("../feed/store.js").Store} store
   * @param {{narrate: Function, moves: import("../feed/playback.js").PlaybackControls}} shell
   */
  constructor(root, store, { narrate, moves: playback }) {
    this.store = store;
    this.narrate = narrate;
    this.playback = playback;
    this.marks = playback.marks;
    this.drawnVersion = -1;
    this.pointerMovedAt = -Infinity;
    this.parts = Object.fromEntries(findAll("[data-time]", root).map((element) => [element.dataset.time, element]));
    this.marksDrawnAt = -MARKS_EVERY_MS;
    this.#listen(root);
    this.showSpeed();
    show(root, true);
  }

  #listen(root) {
    const { bar, speed, marks: markStrip } = this.parts;
    root.addEventListener("click", (event) => {
      const name = event.target.closest("button[data-time]")?.dataset.time;
      if (name in this.playback.acts) this.playback.acts[name]();
    });
    bar.addEventListener("input", async () => {
      const share = Number(bar.value);
      if (this.store.live && !this.store.source) {
        // Until the recording is open, the bar does not know how far back it reaches.
        await this.store.sourceOpened;
        this.update();
      }
      this.playback.seek(Math.round(this.axis.timeOf(share)));
    });
    speed.addEventListener("input", () => {
      this.playback.setSpeed(Number(speed.value));
      this.showSpeed();
    });
    new ResizeObserver(() => this.from !== undefined && this.#drawMarks()).observe(markStrip);
    markStrip.addEventListener("pointermove", () => {
      this.pointerMovedAt = performance.now();
    });
    markStrip.addEventListener("click", (event) => {
      const mark = event.target.closest("[data-q]");
      // `t` is the event's time, and `q` its sequence number.
      if (mark) this.playback.goto(Number(mark.dataset.t), Number(mark.dataset.q));
    });
  }

  showSpeed() {
    const { speed } = this.parts;
    speed.value = String(this.playback.speedPosition);
    const speedText = pace(speedOf(this.playback.speedPosition));
    text(this.parts["speed-text"], speedText);
    attribute(speed, "aria-valuetext", speedText);
  }

  /** The bar's time range, as [from, to] in microseconds. */
  range() {
    const { timeline, live, source, head } = this.store;
    if (!live) return [timeline.start, timeline.end];
    const to = head.ts; // `head` is the newest live state
    const runStart = source ? source.start : (timeline?.start ?? to);
    const clock = timeline ? timeline.clock : to;
    const from = Math.min(to - RANGE_US, clock - RANGE_US * MARGIN_SHARE);
    return [Math.max(runStart, from), to];
  }

  update() {
    const { store, parts } = this;
    if (!store.view.run) return;
    const { timeline } = store;
    const [from, to] = this.range();
    const clock = timeline ? timeline.clock : to;
    const rangeChanged = from !== this.from || to !== this.to;
    this.from = from;
    this.to = to;
    if (rangeChanged || this.marks.version !== this.drawnVersion) {
      // The nodes' start needs no room.
      const marks = store.live ? [] : this.marks.between(from, to, MARK_POSITIONS);
      const told = marks.filter((_, index) => marks.slice(0, index + 1).some(([kind]) => kind !== "mend"));
      this.axis = axisOf(from, to, told.map(([, { ts }]) => ts));
    }
    parts.bar.value = String(this.axis.shareOf(clock));
    const timeText = moment(clock, store.view.src, timeline?.start ?? 0);
    attribute(parts.bar, "aria-valuetext", store.held ? timeText : `${timeText}, live`);
    text(parts.clock, store.held ? timeText : timeOfDay(to));
    attribute(parts.play, "aria-pressed", String(store.paused));
    text(parts["play-text"], store.paused ? "Play" : "Pause");
    attribute(parts["play-icon"], "href", iconAddress(store.paused ? "play" : "paused"));
    attribute(parts.link, "href", this.playback.link());
    const now = performance.now();
    // The bar is shown only while the view is held.
    if (!store.held || now - this.pointerMovedAt < FREEZE_MARKS_MS) return;
    const isRedrawDue = rangeChanged && now - this.marksDrawnAt >= MARKS_EVERY_MS;
    if (this.marks.version !== this.drawnVersion || isRedrawDue) {
      this.marksDrawnAt = now;
      this.drawnVersion = this.marks.version;
      this.#drawMarks();
    }
  }

  #drawMarks() {
    const { from, to, store } = this;
    const width = this.parts.marks.clientWidth || WIDTH_GUESS;
    const marks = this.marks.between(from, to, MARK_POSITIONS).map(([kind, event, eventCount]) => (
      { kind, event, eventCount, x: width * this.axis.shareOf(event.ts) }));
    const { placed, labels } = layOutMarks(marks, width, matchMedia("(max-width: 520px)").matches);
    const at = (element, x) => {
      element.style.left = `${((100 * x) / width).toFixed(2)}%`;
      return element;
    };
    const markElements = placed.map(({ kind, event, eventCount, x }) => {
      const timeText = moment(event.ts, store.view.src, store.timeline?.start ?? 0);
      const title = `${timeText} ${this.narrate(event) ?? MARK_WORDS[kind]}${eventCount > 1 ? ` and ${count(eventCount - 1)} more` : ""}`;
      return at(make("i", { class: `time-mark mark-of-${kind}`, title, "data-t": event.ts, "data-q": event.q }), x);
    });
    const labelElements = labels.map(({ words, x, side }) => at(make("span", { class: "time-label", "data-side": side }, words), x));
    afterPress(this.parts.marks, () => this.parts.marks.replaceChildren(...markElements, ...labelElements));
  }
}
