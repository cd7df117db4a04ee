/**
 * The time bar of live pages and recordings. It has a position slider, playback controls, and marks that point to
 * notable events such as faults and elections (../marks.js). `moves` is the playback controller (../moves.js).
 */

import { attribute, findAll, iconAddress, make, show, text } from "../dom.js";
import { count, moment, pace, timeOfDay } from "../format.js";
import { MARK_WORDS } from "../marks.js";
import { speedOf } from "../player.js";

/** How much of a live run the bar shows, at most, in microseconds. */
export const RANGE_US = 600_000_000;
/** If the playback position is older than that range, the bar is extended to it plus this share of the range. */
const MARGIN_SHARE = 0.1;
/** How many marks of one class fit on the bar. */
const MARK_POSITIONS = 120;
/** How often the marks are redrawn while the bar's range advances. */
const MARKS_EVERY_MS = 1_000;
/** Marks stand still for this time after the pointer moved over them, so that they can be clicked. */
const FREEZE_MARKS_MS = 2_000;

export class TimeBar {
  /**
   * @param {import("../store.js").Store} store
   * @param {{narrate: Function, moves: import("../moves.js").PlaybackControls}} parts
   */
  constructor(root, store, { narrate, moves }) {
    this.store = store;
    this.narrate = narrate;
    this.moves = moves;
    this.marks = moves.marks;
    this.drawnVersion = -1;
    this.pointedAt = -Infinity;
    this.parts = Object.fromEntries(findAll("[data-time]", root).map((element) => [element.dataset.time, element]));
    this.drawnAt = -MARKS_EVERY_MS;
    this.#listen(root);
    this.showSpeed();
    show(root, true);
  }

  #listen(root) {
    const { bar, speed, marks: markStrip } = this.parts;
    root.addEventListener("click", (event) => {
      const name = event.target.closest("button[data-time]")?.dataset.time;
      if (name in this.moves.acts) this.moves.acts[name]();
    });
    bar.addEventListener("input", () => this.moves.seek(this.from + Number(bar.value)));
    speed.addEventListener("input", () => {
      this.moves.setSpeed(Number(speed.value));
      this.showSpeed();
    });
    markStrip.addEventListener("pointermove", () => {
      this.pointedAt = performance.now();
    });
    markStrip.addEventListener("click", (event) => {
      const mark = event.target.closest("[data-q]");
      if (mark) this.moves.goto(Number(mark.dataset.t), Number(mark.dataset.q));
    });
  }

  showSpeed() {
    const { speed } = this.parts;
    speed.value = String(this.moves.speedPosition);
    const speedText = pace(speedOf(this.moves.speedPosition));
    text(this.parts["speed-text"], speedText);
    attribute(speed, "aria-valuetext", speedText);
  }

  /** The bar's time range. */
  range() {
    const { timeline, live, source, head } = this.store;
    if (!live) return [timeline.start, timeline.end];
    const to = head.ts;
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
    attribute(parts.bar, "max", Math.max(1, to - from));
    parts.bar.value = String(clock - from);
    const timeText = moment(clock, store.view.src, store.timeline?.start ?? 0);
    attribute(parts.bar, "aria-valuetext", store.held ? timeText : `${timeText}, live`);
    text(parts.clock, store.held ? timeText : timeOfDay(to));
    attribute(parts.play, "aria-pressed", String(store.paused));
    text(parts["play-text"], store.paused ? "Play" : "Pause");
    attribute(parts["play-icon"], "href", iconAddress(store.paused ? "play" : "paused"));
    attribute(parts.link, "href", this.moves.link());
    const now = performance.now();
    if (now - this.pointedAt < FREEZE_MARKS_MS) return;
    if (this.marks.version !== this.drawnVersion || (rangeChanged && now - this.drawnAt >= MARKS_EVERY_MS)) {
      this.drawnAt = now;
      this.drawnVersion = this.marks.version;
      this.#drawMarks();
    }
  }

  #drawMarks() {
    const { from, to, store } = this;
    const duration = Math.max(1, to - from);
    const markElements = this.marks.between(from, to, MARK_POSITIONS).map(([cls, event, eventCount]) => {
      const when = moment(event.ts, store.view.src, store.timeline?.start ?? 0);
      const title = `${when} ${this.narrate(event) ?? MARK_WORDS[cls]}${eventCount > 1 ? ` and ${count(eventCount - 1)} more` : ""}`;
      const mark = make("i", { class: `time-mark mark-of-${cls}`, title, "data-t": event.ts, "data-q": event.q });
      mark.style.left = `${((100 * (event.ts - from)) / duration).toFixed(2)}%`;
      return mark;
    });
    this.parts.marks.replaceChildren(...markElements);
  }
}
