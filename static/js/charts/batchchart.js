/**
 * Draws the time line of a redistribution (batchlanes.js) with uPlot: the lanes, below them the latency of transfers,
 * and across both the faults and elections. A pointer or the arrow keys choose a bar, and a drag or + and − zoom.
 */

import { colour, make } from "../base/dom.js";
import { shortcutOf } from "../base/keys.js";
import { barNear, distanceOf, extentOf, latencyRows, viewAround } from "./batchlanes.js";
import { ticks } from "./lanes.js";
import { tickText } from "./timechart.js";

/** Of the plot's height. */
const LATENCY_SHARE = 0.3;
const GAP_SHARE = 0.08;
const ZOOM_FACTOR = 3;
const VIEW_MIN_US = 20_000;
const DRAG_MIN_PX = 6;
const BAR_MIN_PX = 2;
const PAGE_BARS = 20;
const PAINTS = ["copy", "flip", "activate", "rollback", "unsplit", "moving"];
const MARK_COLOURS = { fault: "bad", election: "text", recovery: "good" };

export class BatchChart {
  /** The part of the time line that is shown; null for all of it. */
  view = null;
  chosen = null;

  /**
   * @param {HTMLElement} root focusable, and with the colours of `PAINTS` as custom properties
   * @param {{onChoice: (bar: object) => void, onOpen: (bar: object) => void, onView: () => void}} handlers
   */
  constructor(root, handlers) {
    this.root = root;
    this.handlers = handlers;
    this.playhead = make("div", { class: "timeline-playhead", hidden: "" });
    new ResizeObserver(() => this.content && this.rebuild()).observe(root);
    root.addEventListener("keydown", (event) => this.#onKey(event));
  }

  /** @param {{bars: object[], lanes: object[], timeline: object}} content `timeline` is the body of `timeline/` */
  show(content) {
    this.content = content;
    this.extent = extentOf(content.bars, content.timeline);
    this.zero = content.bars[0].batch.began_us;
    this.playable = content.bars.filter(({ batch }) =>
      content.timeline.clips.some(({ number }) => number === batch.number),
    );
    if (this.plot) this.#redraw();
    else this.rebuild();
  }

  /** Mark `bar`, and bring it into view. */
  choose(bar) {
    this.chosen = bar;
    if (this.view && distanceOf({ from: this.view[0], to: this.view[1] }, (bar.from + bar.to) / 2) > 0) this.zoom(0);
    else this.plot?.redraw(false);
  }

  /** In by 1 step or out by -1, around the chosen bar. */
  zoom(steps) {
    const [from, to] = this.#range;
    const middle = this.chosen ? (this.chosen.from + this.chosen.to) / 2 : (from + to) / 2;
    this.#setView(middle, (to - from) / ZOOM_FACTOR ** steps);
  }

  /** @param {number} time that of the map's replay; Infinity if there is none */
  showMoment(time) {
    const [from, to] = this.content ? this.#range : [];
    this.playhead.hidden = !(from <= time && time <= to);
    if (!this.playhead.hidden) this.playhead.style.left = `${(100 * (time - from)) / (to - from)}%`;
  }

  get #range() {
    return this.view ?? this.extent;
  }

  #setView(middle, width) {
    this.view = viewAround(middle, Math.max(VIEW_MIN_US, width), this.extent);
    this.#redraw();
    this.handlers.onView();
  }

  #seconds(time) {
    return (time - this.zero) / 1e6;
  }

  #redraw() {
    this.plot?.setData(this.#columns());
  }

  /** Also finds the top of the latency's axis, `ceilingMs`, which is 0 if there were no transfers. */
  #columns() {
    const { timeline } = this.content;
    const [from, to] = this.#range;
    const inView = timeline.latency.filter((span) => span.from_us < to && span.from_us + timeline.span_us > from);
    const highest = Math.max(0, ...inView.map(({ p99_ms: p99 }) => p99));
    const [, step] = highest ? ticks(highest, 8) : [0, 1];
    this.ceilingMs = step * Math.ceil(highest / step);
    const rows = timeline.latency.length
      ? latencyRows(timeline)
      : [
          [from, null, null],
          [to, null, null],
        ];
    return [rows.map(([time]) => this.#seconds(time)), rows.map(([, median]) => median), rows.map(([, , p99]) => p99)];
  }

  /** With the present size, and the colours of the present theme. */
  rebuild() {
    this.plot?.destroy();
    this.plot = null;
    if (!this.content || !this.root.clientWidth) return;
    const { fontSize, fontFamily } = getComputedStyle(this.root);
    const em = Math.round(parseFloat(fontSize)); // uPlot scales only whole pixels for a dense screen
    const names = [...PAINTS, "text", "muted", "line", "surface", "shade", "bad", "good", "accent-fill", "on-accent"];
    this.colours = Object.fromEntries(names.map((name) => [name, colour(`--${name}`, this.root)]));
    this.font = { family: fontFamily, px: em * devicePixelRatio };
    const axis = { stroke: this.colours.muted, font: `${em}px ${fontFamily}`, ticks: { show: false }, gap: 3 };
    const grid = { stroke: this.colours.line, width: 1 };
    const line = (stroke, width) => ({ stroke: this.colours[stroke], width, points: { show: false } });
    this.plot = new globalThis.uPlot(
      {
        width: this.root.clientWidth,
        height: this.root.clientHeight,
        padding: [1.25 * em, 1.2 * em, 0, 0],
        legend: { show: false },
        cursor: {
          x: false,
          y: false,
          points: { show: false },
          drag: { x: true, y: false, setScale: false, dist: DRAG_MIN_PX },
        },
        hooks: { draw: [(plot) => this.#draw(plot)], setSelect: [(plot) => this.#onDrag(plot)] },
        scales: {
          x: { time: false, range: () => this.#range.map((time) => this.#seconds(time)) },
          y: { range: () => [0, (this.ceilingMs || 1) / LATENCY_SHARE] },
        },
        axes: [
          {
            ...axis,
            grid,
            size: 1.4 * em,
            space: 6 * em,
            values: (_, splits) => splits.map((tick) => `${tickText(tick)} s`),
          },
          {
            ...axis,
            grid,
            size: 4.6 * em,
            splits: () => (this.ceilingMs ? [0, this.ceilingMs] : []),
            values: (_, splits) => splits.map((tick) => (tick ? `${tickText(tick)} ms` : "0")),
          },
        ],
        series: [{}, line("muted", 1), { ...line("text", 1.5), fill: this.colours.shade }],
      },
      this.#columns(),
      this.root,
    );
    const { over } = this.plot;
    over.append(this.playhead);
    over.addEventListener("mousemove", (event) => event.buttons || this.#point(event));
    over.addEventListener("click", (event) => {
      const { bar, isOn } = this.#point(event);
      if (isOn) this.handlers.onOpen(bar);
    });
    over.addEventListener("dblclick", () => this.#setView(0, Infinity));
  }

  #onDrag(plot) {
    const { left, width } = plot.select;
    if (width < DRAG_MIN_PX) return;
    const [from, to] = [left, left + width].map((x) => this.zero + 1e6 * plot.posToVal(x, "x"));
    plot.setSelect({ width: 0, height: 0 }, false);
    this.#setView((from + to) / 2, to - from);
  }

  /** Where things are on the canvas. */
  #geometry() {
    const { left, top, width, height } = this.plot.bbox;
    const [from, to] = this.#range;
    const lanesHeight = height * (this.content.timeline.latency.length ? 1 - LATENCY_SHARE - GAP_SHARE : 1);
    const pitch = lanesHeight / this.content.lanes.length;
    const x = (time) => left + (width * (time - from)) / (to - from);
    const y = (lane) => top + (lane + 0.5) * pitch;
    const pinRadius = 0.55 * this.font.px;
    const pinOf = (bar) => ({ x: Math.max(left + pinRadius, x(bar.from) - pinRadius), y: y(bar.lane) });
    return {
      x,
      y,
      pitch,
      pinRadius,
      pinOf,
      thickness: Math.max(BAR_MIN_PX * devicePixelRatio, Math.min(0.78 * pitch, 1.6 * this.font.px)),
    };
  }

  /** Choose the bar under a pointer. It `isOn` one that plays if it is on that bar or near its pin. */
  #point({ clientX, clientY }) {
    const { x, pitch, pinRadius, pinOf } = this.#geometry();
    const { bbox, over } = this.plot;
    const [box, { lanes }, [from, to]] = [over.getBoundingClientRect(), this.content, this.#range];
    const at = {
      x: bbox.left + (clientX - box.left) * devicePixelRatio,
      y: bbox.top + (clientY - box.top) * devicePixelRatio,
    };
    const pinned = this.playable.find(
      (bar) => x(bar.to) >= bbox.left && Math.hypot(pinOf(bar).x - at.x, pinOf(bar).y - at.y) < 1.5 * pinRadius,
    );
    const lane = lanes[Math.floor((at.y - bbox.top) / pitch)];
    const time = from + ((to - from) * (at.x - bbox.left)) / bbox.width;
    const bar =
      pinned ??
      (lane && barNear(lane.bars.filter((each) => each.to >= from && each.from <= to).concat(lane.bars[0]), time));
    const isOn = Boolean(pinned) || (this.playable.includes(bar) && distanceOf(bar, time) === 0);
    over.style.cursor = isOn ? "pointer" : "";
    if (bar && bar !== this.chosen && bar.to >= from && bar.from <= to) {
      this.chosen = bar;
      this.plot.redraw(false);
      this.handlers.onChoice(bar);
    }
    return { bar, isOn };
  }

  #onKey(event) {
    const { bars, lanes } = this.content;
    const chosen = this.chosen ?? bars[0];
    const along = (steps) => {
      const own = lanes[chosen.lane].bars;
      return own[Math.max(0, Math.min(own.length - 1, own.indexOf(chosen) + steps))];
    };
    const across = (steps) =>
      barNear((lanes[chosen.lane + steps] ?? lanes[chosen.lane]).bars, (chosen.from + chosen.to) / 2);
    const go = (bar) => {
      this.choose(bar);
      this.handlers.onChoice(bar);
    };
    const action = {
      ArrowLeft: () => go(along(-1)),
      ArrowRight: () => go(along(1)),
      PageUp: () => go(along(-PAGE_BARS)),
      PageDown: () => go(along(PAGE_BARS)),
      ArrowUp: () => go(across(-1)),
      ArrowDown: () => go(across(1)),
      Home: () => go(bars[0]),
      End: () => go(bars.at(-1)),
      Enter: () => this.handlers.onOpen(chosen),
      "+": () => this.zoom(1),
      "=": () => this.zoom(1),
      "-": () => this.zoom(-1),
    }[shortcutOf(event)];
    if (!action) return;
    event.preventDefault();
    event.stopPropagation();
    action();
  }

  #draw({ ctx, bbox }) {
    const geometry = this.#geometry();
    ctx.save();
    ctx.setLineDash([]);
    Object.assign(ctx, { font: `${this.font.px}px ${this.font.family}`, textBaseline: "middle", lineJoin: "round" });
    this.#drawLanes(ctx, bbox, geometry);
    this.#drawMarks(ctx, bbox, geometry);
    ctx.beginPath();
    ctx.rect(bbox.left, 0, bbox.width, bbox.top + bbox.height);
    ctx.clip();
    const [from, to] = this.#range;
    const isInView = (bar) => bar.to >= from && Math.min(bar.from, bar.batch.began_us) <= to;
    const bars = this.content.bars.filter(isInView);
    for (const bar of bars) this.#drawBar(ctx, bar, geometry);
    for (const bar of bars) if (bar.batch.phase === "rolled_back") this.#drawCross(ctx, bar, geometry);
    if (this.chosen) this.#drawFrame(ctx, this.chosen, geometry);
    for (const bar of this.playable.filter(isInView)) this.#drawPin(ctx, geometry.pinOf(bar), geometry.pinRadius);
    ctx.restore();
  }

  /** Where lanes are too thin for their names, only the first of each source is named. */
  #drawLanes(ctx, { left, width }, { y, pitch }) {
    const { colours, font } = this;
    const { lanes } = this.content;
    const isThin = pitch < 0.8 * font.px;
    let namedY = -Infinity;
    ctx.textAlign = "right";
    for (const [index, lane] of lanes.entries()) {
      const isFirstOfSource = lane.from !== lanes[index - 1]?.from;
      ctx.fillStyle = colours.shade;
      if ((isThin ? lane.from : index + 1) % 2) ctx.fillRect(left, y(index) - pitch / 2, width, pitch);
      if (isThin && (!isFirstOfSource || y(index) - namedY < font.px)) continue;
      namedY = y(index);
      ctx.fillStyle = colours.muted;
      ctx.fillText(isThin ? `${lane.from} → …` : lane.name, left - font.px / 3, namedY);
    }
  }

  #write(ctx, words, x, y, fillStyle) {
    Object.assign(ctx, { fillStyle, strokeStyle: this.colours.surface, lineWidth: this.font.px / 4 });
    ctx.strokeText(words, x, y);
    ctx.fillText(words, x, y);
  }

  /** A mark's words stand after its line, or else before it. They are left out if another's are in both places. */
  #drawMarks(ctx, { left, top, width, height }, { x }) {
    const { px } = this.font;
    const marks = this.content.timeline.marks
      .map((mark) => ({ ...mark, at: x(mark.at_us) }))
      .filter(({ at }) => at >= left && at <= left + width);
    const taken = [];
    ctx.textAlign = "left";
    for (const { at, kind } of marks) {
      ctx.fillStyle = this.colours[MARK_COLOURS[kind]];
      ctx.fillRect(Math.round(at), top - px / 3, devicePixelRatio, height + px / 3);
    }
    for (const [index, { at, kind, text }] of marks.entries()) {
      const size = ctx.measureText(text).width;
      const sides = [at + px / 4, at - px / 4 - size];
      if (marks[index + 1]?.at < at + size + px / 2) sides.reverse();
      const isFree = (start) =>
        start >= 0 && start + size <= ctx.canvas.width && taken.every(([a, b]) => start > b || start + size < a);
      const start = sides.find(isFree);
      if (start === undefined) continue;
      taken.push([start - px / 4, start + size + px / 4]);
      this.#write(ctx, text, start, top - 0.7 * px, this.colours[MARK_COLOURS[kind]]);
    }
  }

  /** A thin line leads from the mover's request to the freeze. A bar too short for its parts has the last one's colour. */
  #drawBar(ctx, { batch, from, to, parts, lane }, { x, y, thickness }) {
    const [top, least] = [y(lane) - thickness / 2, (BAR_MIN_PX * devicePixelRatio) / 2];
    ctx.fillStyle = this.colours.copy;
    const asked = x(Math.min(from, batch.began_us)); // a restarted site asks again
    ctx.fillRect(asked, y(lane), Math.max(2 * least, x(from) - asked), devicePixelRatio);
    const isShort = x(to) - x(from) < parts.length * least;
    let start = from;
    for (const { name, ms } of isShort ? [{ ...parts.at(-1), ms: (to - from) / 1e3 }] : parts) {
      ctx.fillStyle = this.colours[name];
      ctx.fillRect(x(start), top, Math.max(least, x(start + 1e3 * ms) - x(start)), thickness);
      start += 1e3 * ms;
    }
  }

  #drawCross(ctx, bar, { x, y }) {
    const [middleX, middleY, arm] = [x(bar.to), y(bar.lane), 0.3 * this.font.px];
    ctx.beginPath();
    for (const slope of [-1, 1]) {
      ctx.moveTo(middleX - arm, middleY - slope * arm);
      ctx.lineTo(middleX + arm, middleY + slope * arm);
    }
    for (const [paint, lineWidth] of [
      ["surface", 4],
      ["rollback", 2],
    ]) {
      Object.assign(ctx, {
        strokeStyle: this.colours[paint],
        lineWidth: lineWidth * devicePixelRatio,
        lineCap: "round",
      });
      ctx.stroke();
    }
  }

  #drawFrame(ctx, bar, { x, y, thickness }) {
    const gap = 1.5 * devicePixelRatio;
    Object.assign(ctx, { strokeStyle: this.colours.text, lineWidth: gap });
    ctx.strokeRect(
      x(bar.from) - gap,
      y(bar.lane) - thickness / 2 - gap,
      x(bar.to) - x(bar.from) + 2 * gap,
      thickness + 2 * gap,
    );
  }

  #drawPin(ctx, { x, y }, radius) {
    Object.assign(ctx, {
      fillStyle: this.colours["accent-fill"],
      strokeStyle: this.colours.surface,
      lineWidth: 2 * devicePixelRatio,
    });
    ctx.beginPath();
    ctx.arc(x, y, radius, 0, 2 * Math.PI);
    ctx.stroke();
    ctx.fill();
    ctx.fillStyle = this.colours["on-accent"];
    ctx.beginPath();
    for (const [dx, dy] of [
      [-0.35, -0.5],
      [0.55, 0],
      [-0.35, 0.5],
    ])
      ctx.lineTo(x + dx * radius, y + dy * radius);
    ctx.fill();
  }
}
