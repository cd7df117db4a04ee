/** Charts a benchmark's metrics over time with uPlot. The chart has a cursor, and can be saved as an image. */

import { attribute, colour, make } from "../base/dom.js";
import { pictureOf } from "./chartpicture.js";

const LEGEND_EM = 2.5;
const MARK_ROWS = 4;
const SPOKEN_MARKS = 5;
const OFF_PLOT_PX = -10;
const KEY_STEPS = { ArrowLeft: -1, ArrowRight: 1, PageUp: -10, PageDown: 10 };
const SECONDS = { label: "time", caption: "seconds since measuring began", format: (value) => `${value} s` };
const SHARE_AXIS = {
  scale: "share", side: 1, grid: { show: false }, splits: () => [0, 25, 50, 75, 100], values: (_, ticks) => ticks.map((tick) => `${tick} %`),
};

export const tickText = (tick) => tick.toLocaleString("en");
const markerOf = ([length] = []) => (length ? (length > 2 ? "dashed" : "dotted") : "solid");

export class TimeChart {
  /**
   * @param {HTMLElement} root a focusable element with `role=img`
   * @param {{label: string, title: string, format: (value: number) => string, lines: [string, string, number][]}} spec
   *   `label` is for screen readers. `title` is for the saved image, and includes the unit. Each entry of `lines` is
   *   [label, CSS colour variable, column in the data rows, optional dashes]. Column 0 is the time in seconds, unless `spec.x`
   *   describes it as `SECONDS` does. With `spec.startsAtZero`, so does its axis. `spec.shareColumn` is in percent, and has an axis on the right.
   */
  constructor(root, spec) {
    this.root = root;
    this.spec = { x: SECONDS, ...spec };
    this.rows = [];
    this.marks = [];
    this.cursorRow = null;
    addEventListener("resize", () => this.draw());
    new ResizeObserver(() => this.plot?.setSize(this.#size())).observe(root);
    root.addEventListener("keydown", (event) => this.#onKey(event));
    root.addEventListener("blur", () => this.#moveCursor(null));
    this.draw();
  }

  /**
   * Show new rows, which extend or replace the old ones.
   *
   * @param {{seconds: number, text: string}[]} marks events to name on the time axis, in order
   */
  show(rows, marks = []) {
    const hadRows = this.rows.length > 0;
    this.rows = rows;
    this.marks = marks;
    if (hadRows) this.plot.setData(this.#columns());
    else this.draw();
    this.#updateLabel();
  }

  /** Rebuild the plot with the current theme's colours. */
  draw() {
    this.plot?.destroy();
    const { lines, format, x, startsAtZero, shareColumn } = this.spec;
    const { fontSize, fontFamily } = getComputedStyle(this.root);
    const em = parseFloat(fontSize);
    const axis = {
      stroke: colour("--muted"), font: `${Math.round(em)}px ${fontFamily}`, // uPlot scales only whole pixels
      grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false },
    };
    this.plot = new globalThis.uPlot({
      ...this.#size(),
      padding: [8, 16, 0, 0],
      cursor: { points: { size: 6 }, drag: { x: false, y: false } },
      legend: { markers: { dash: (_, index) => markerOf(lines[index - 1]?.[3]) } },
      hooks: { draw: [(plot) => this.#drawMarks(plot, em, fontFamily)] },
      scales: {
        x: { time: false, ...(startsAtZero && { range: () => [0, this.rows.at(-1)?.[0] ?? 1] }) },
        // The labels of marks stand above the lines.
        y: { range: (_, low, high) => [0, Math.max(4, high ?? 0) * (this.marks.length ? 1.35 : 1.1)] },
        share: { range: () => [0, 120] },
      },
      axes: [
        { ...axis, size: 2 * em, space: 5 * em, ...x.axis, values: (_, ticks) => ticks.map(x.format) },
        { ...axis, size: 4.5 * em, space: 2 * em, values: (_, ticks) => ticks.map(tickText) },
        ...(shareColumn ? [{ ...axis, ...SHARE_AXIS, stroke: colour("--twopc"), size: 3.5 * em }] : []),
      ],
      series: [
        { label: x.label, value: (_, value) => (value === null ? "–" : x.format(value)) },
        ...lines.map(([label, colourName, column, dash]) => ({
          label, dash, scale: column === shareColumn ? "share" : "y", stroke: colour(colourName), width: 3, points: { show: () => this.rows.length === 1 },
          value: (_, value) => (value === null || value === undefined ? "" : format(value)),
        })),
      ],
    }, this.#columns(), this.root);
    this.#updateLabel();
  }

  /** Download the chart as an image; `note` describes what was measured. */
  save(fileName, note) {
    const { title, lines } = this.spec;
    const captions = { title, note, x: this.spec.x.caption, lines: lines.map(([label, colourName]) => [label, colour(colourName)]) };
    const style = {
      ground: colour("--surface"), text: colour("--text"), muted: colour("--muted"),
      font: getComputedStyle(document.body).fontFamily, ratio: globalThis.devicePixelRatio || 1,
    };
    const createCanvas = (width, height) => make("canvas", { width, height });
    pictureOf(createCanvas, this.plot.ctx.canvas, captions, style).toBlob((blob) => {
      const link = make("a", { href: URL.createObjectURL(blob), download: fileName });
      link.click();
      URL.revokeObjectURL(link.href);
    });
  }

  /** Each mark is a line. Its label takes the first row in which there is room, and is left out if none has. */
  #drawMarks(plot, em, fontFamily) {
    const { ctx, bbox } = plot;
    const size = 0.9 * em * devicePixelRatio;
    const rowEnds = Array(MARK_ROWS).fill(0);
    const placed = this.marks.map(({ seconds, text }) => ({ text, x: plot.valToPos(seconds, "x", true) }));
    ctx.save();
    Object.assign(ctx, {
      font: `${size}px ${fontFamily}`, textAlign: "left", textBaseline: "top", lineJoin: "round",
      fillStyle: colour("--text"), strokeStyle: colour("--surface"), lineWidth: size / 3,
    });
    ctx.setLineDash([]);
    for (const { x } of placed) ctx.fillRect(x, bbox.top, devicePixelRatio, bbox.height);
    for (const { x, text } of placed) {
      const width = ctx.measureText(text).width;
      const left = x + width + size / 3 < ctx.canvas.width ? x + size / 3 : x - width - size / 3;
      const row = rowEnds.findIndex((end) => end <= left);
      if (row < 0) continue;
      rowEnds[row] = left + width + size / 2;
      ctx.strokeText(text, left, bbox.top + 1.25 * row * size);
      ctx.fillText(text, left, bbox.top + 1.25 * row * size);
    }
    ctx.restore();
  }

  #columns() {
    if (!this.rows.length) return [[0, 1], ...this.spec.lines.map(() => [null, null])];
    return [this.rows.map(([second]) => second), ...this.spec.lines.map(([, , column]) => this.rows.map((row) => row[column]))];
  }

  #onKey(event) {
    const lastRow = this.rows.length - 1;
    if (lastRow < 0 || event.ctrlKey || event.altKey || event.metaKey) return;
    if (event.key === "Home") this.#moveCursor(0);
    else if (event.key === "End") this.#moveCursor(lastRow);
    else if (event.key in KEY_STEPS) this.#moveCursor(Math.min(lastRow, Math.max(0, (this.cursorRow ?? lastRow) + KEY_STEPS[event.key])));
    else return;
    event.preventDefault();
  }

  #moveCursor(rowIndex) {
    this.cursorRow = rowIndex;
    const left = rowIndex === null ? OFF_PLOT_PX : this.plot.valToPos(this.rows[rowIndex][0], "x");
    this.plot.setCursor({ left, top: rowIndex === null ? OFF_PLOT_PX : this.plot.height / 4 });
    this.#updateLabel();
  }

  #updateLabel() {
    const { label, lines, format } = this.spec;
    const row = this.cursorRow === null ? this.rows.at(-1) : this.rows[this.cursorRow];
    const when = this.cursorRow === null ? "latest values" : `at ${this.spec.x.format(row[0])}`;
    const values = lines.map(([name, , column]) => `${name} ${row && row[column] !== null ? format(row[column]) : "–"}`);
    const events = this.cursorRow === null ? this.marks.slice(-SPOKEN_MARKS) : [];
    const spoken = events.map(({ seconds, text }) => ` At ${this.spec.x.format(seconds)}, ${text}.`).join("");
    attribute(this.root, "aria-label", `${label}, ${when}: ${values.join(", ")}.${spoken} Arrow keys move along it.`);
  }

  #size() {
    const { fontSize, minHeight } = getComputedStyle(this.root);
    const em = parseFloat(fontSize);
    return { width: Math.max(160, this.root.clientWidth - em), height: parseFloat(minHeight) - LEGEND_EM * em };
  }
}

/** Append the `rows` that the table lacks, and renew its last one. A table with other data is cleared first. */
export function fillTable(body, rows, formats) {
  const isStale = body.rows.length > rows.length
    || (body.rows.length && body.rows[0].dataset.at !== String(rows[0][0]));
  if (isStale) body.replaceChildren();
  body.lastElementChild?.remove();
  for (const row of rows.slice(body.rows.length)) {
    const cells = row.map((value, column) => {
      const formatted = value === null ? "–" : formats[column](value);
      return column ? make("td", { class: "num" }, formatted) : make("th", { scope: "row" }, formatted);
    });
    body.append(make("tr", { "data-at": row[0] }, ...cells));
  }
}
