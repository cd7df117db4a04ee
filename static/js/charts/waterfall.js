/**
 * Draws one transaction as a waterfall chart, with a table of its steps and a cursor that moves through both.
 * ./lanes.js computes the chart. It has a lane (a row) for the client and for each node, bars for phases, arrows
 * for messages, and marks for single events. The fields `at` and `span` are milliseconds since the first event.
 */

import { attribute, find, make, show, svg, text } from "../base/dom.js";
import { millis } from "../base/format.js";
import { MARKS, MESSAGES, PHASES, ticks } from "./lanes.js";

const LABEL_PX = 112;
const RIGHT_PX = 14;
const PLOT_MIN_PX = 200;
const TOP_PX = 26;
const ROW_PX = 30;
/** Offset of a node's role label, after a one-digit id and after a longer one. */
const ROLE_PX = 34;
const ROLE_WIDE_PX = 42;
const BAR_PX = 14;
const TICK_PX = 90;
const TICKS_MAX = 8;
export const GLYPHS = { submit: "?", lock: "P", vote: "V", decide: "D", apply: "■", reply: "!" };
const GLYPH_LEGEND = {
  submit: "asked", lock: "prepared: any account that changes is locked, and the change can be undone",
  vote: "votes yes", decide: "decided", apply: "applied to the balances", reply: "answered",
};

const LATE_VOTE_NOTE = "Another cluster has already refused. Both were asked at the same time, "
  + "and this one had already logged the request, so its vote changes nothing";

/** Make `tableRow` visible by scrolling the table, but not the page. */
function keepInView(table, tableRow) {
  const headerHeight = find("thead", table).offsetHeight;
  if (tableRow.offsetTop - headerHeight < table.scrollTop) table.scrollTop = tableRow.offsetTop - headerHeight;
  const minScrollTop = tableRow.offsetTop + tableRow.offsetHeight - table.clientHeight;
  if (minScrollTop > table.scrollTop) table.scrollTop = minScrollTop;
}

export class Waterfall {
  /** @param {HTMLElement} root @param {(event: object) => string | null} narrate */
  constructor(root, narrate) {
    this.root = root;
    this.narrate = narrate;
    this.chart = null;
    this.stepIndex = -1;
    this.frame = find("[data-waterfall-frame]", root);
    this.hint = find("[data-waterfall-step]", root).textContent;
    this.frame.addEventListener("keydown", (event) => this.#onKey(event));
    find("[data-waterfall-back]", root).addEventListener("click", () => this.#goToStep(this.stepIndex - 1));
    find("[data-waterfall-on]", root).addEventListener("click", () => this.#goToStep(this.stepIndex + 1));
    new ResizeObserver(() => this.#draw()).observe(this.frame);
  }

  /** Show an updated result of waterfall(). */
  update(chart) {
    this.chart = chart;
    this.#draw();
    this.#fillTable();
    this.#fillLegend();
  }

  /** Clear the current transaction. */
  clear() {
    this.chart = null;
    this.stepIndex = -1;
    this.frame.replaceChildren();
    find("[data-waterfall-rows]", this.root).replaceChildren();
    text(find("[data-waterfall-step]", this.root), this.hint);
  }

  #x(ms) {
    const width = Math.max(PLOT_MIN_PX, this.frame.clientWidth - LABEL_PX - RIGHT_PX);
    return LABEL_PX + (ms / this.chart.span) * width;
  }

  #draw() {
    if (!this.chart || this.frame.clientWidth === 0) return;
    const { lanes } = this.chart;
    const width = Math.max(PLOT_MIN_PX + LABEL_PX + RIGHT_PX, this.frame.clientWidth);
    const height = TOP_PX + lanes.length * ROW_PX + 8;
    const title = `Waterfall over ${millis(this.chart.span)} ms and ${lanes.length - 1} nodes; the table below has every step`;
    const picture = svg("svg", {
      width, height, viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": title, class: "waterfall",
    });
    picture.append(...this.#axis(width, height), ...this.#lanes(width), ...this.#bars(), ...this.#arrows(), ...this.#marks());
    this.cursor = svg("line", { class: "wf-cursor", y1: TOP_PX - 6, y2: height - 4 });
    picture.append(this.cursor);
    this.frame.replaceChildren(picture);
    this.#showCurrentStep();
  }

  #axis(width, height) {
    const maxTicks = Math.min(TICKS_MAX, Math.max(2, Math.floor((width - LABEL_PX) / TICK_PX)));
    return ticks(this.chart.span, maxTicks).flatMap((ms) => {
      const x = this.#x(ms);
      return [
        svg("line", { class: "wf-grid", x1: x, x2: x, y1: TOP_PX - 6, y2: height - 4 }),
        svg("text", { class: "wf-tick", x, y: 12, "text-anchor": ms === 0 ? "start" : "middle" }, `${Number(ms.toPrecision(3))} ms`),
      ];
    });
  }

  #y = (lane) => TOP_PX + lane * ROW_PX + ROW_PX / 2;

  #lanes(width) {
    const hasLongIds = this.chart.lanes.some(({ node }) => node > 9);
    return this.chart.lanes.flatMap((lane, index) => {
      const y = this.#y(index);
      const startsCluster = index > 0 && lane.cluster !== this.chart.lanes[index - 1].cluster;
      const name = lane.cluster ? `n${lane.node}` : "client";
      // `lane.first` is true if the transaction involves only one cluster.
      const roleLabels = { coordinator: lane.first ? "leader" : "coordinates", participant: "takes part", replica: "replica", client: "" };
      const group = svg("g", lane.cluster ? { "data-hue": lane.cluster } : {});
      if (lane.cluster) group.append(svg("rect", { class: "wf-stripe", x: 0, y: y - ROW_PX / 2 + 1, width: 4, height: ROW_PX - 2 }));
      group.append(svg("text", { class: "wf-name", x: 10, y: y + 4 }, name));
      group.append(svg("text", { class: "wf-role", x: hasLongIds ? ROLE_WIDE_PX : ROLE_PX, y: y + 4 },
        lane.cluster ? roleLabels[lane.role] : ""));
      const line = svg("line", { class: startsCluster ? "wf-lane wf-first" : "wf-lane", x1: 0, x2: width, y1: y - ROW_PX / 2, y2: y - ROW_PX / 2 });
      return [line, group];
    });
  }

  #bars() {
    return this.chart.bars.map((bar) => {
      const x = this.#x(bar.from);
      const isThin = bar.phase === "locks";
      const height = isThin ? 4 : BAR_PX;
      const y = this.#y(bar.lane) + (isThin ? BAR_PX / 2 + 1 : -BAR_PX / 2 - 1);
      const lane = this.chart.lanes[bar.lane];
      const name = lane.cluster ? `n${lane.node}` : "client";
      const tooltip = `${name}: ${PHASES[bar.phase] ?? "waits for the answer"}, ${millis(bar.to - bar.from)} ms`;
      const attributes = {
        class: `wf-bar wf-${bar.phase}`, x, y, width: Math.max(2, this.#x(bar.to) - x), height, rx: 2,
      };
      if (lane.cluster) attributes["data-hue"] = lane.cluster;
      return svg("rect", attributes, svg("title", {}, tooltip));
    });
  }

  #arrows() {
    return this.chart.arrows.flatMap((arrow) => {
      const [x1, x2] = [this.#x(arrow.sent), this.#x(arrow.got)];
      const direction = arrow.to > arrow.from ? 1 : -1;
      const y1 = this.#y(arrow.from) + direction * (BAR_PX / 2);
      const y2 = this.#y(arrow.to) - direction * (BAR_PX / 2 + 3);
      const tooltip = `${MESSAGES[arrow.m] ?? arrow.m}: ${millis(arrow.got - arrow.sent)} ms on the way`;
      const head = `M${x2 - 3.5},${y2 - direction * 5} L${x2},${y2} L${x2 + 3.5},${y2 - direction * 5}`;
      return [
        svg("line", { class: `wf-arrow wf-${arrow.m.replace(".", "-")}`, x1, x2, y1, y2 }, svg("title", {}, tooltip)),
        svg("path", { class: "wf-head", d: head }),
      ];
    });
  }

  /** `mark.no` is true for a no vote or an abort. */
  #marks() {
    return this.chart.marks.map((mark) => {
      const attributes = { class: mark.no ? "wf-mark wf-no" : "wf-mark", x: this.#x(mark.at), y: this.#y(mark.lane) + 3, "text-anchor": "middle" };
      const tooltip = `${MARKS[mark.mark]}${mark.no ? " (no)" : ""} at ${millis(mark.at)} ms`;
      return svg("text", attributes, mark.no ? "×" : GLYPHS[mark.mark], svg("title", {}, tooltip));
    });
  }

  #fillTable() {
    const body = find("[data-waterfall-rows]", this.root);
    body.replaceChildren(...this.chart.rows.map((row, index) => {
      const tableRow = make("tr", {},
        make("td", { class: "num" }, millis(row.at)),
        make("td", {}, `n${row.node}`),
        make("td", {}, this.#describeRow(row)));
      tableRow.addEventListener("click", () => this.#goToStep(index));
      return tableRow;
    }));
    show(find("[data-waterfall-table]", this.root), this.chart.rows.length > 0);
  }

  #describeRow({ event, late: isLateVote }) {
    const sentence = this.narrate(event) ?? event.k;
    return isLateVote ? `${sentence}. ${LATE_VOTE_NOTE}` : sentence;
  }

  #fillLegend() {
    const { bars, marks } = this.chart;
    const usedPhases = Object.keys(PHASES).filter((phase) => bars.some((bar) => bar.phase === phase));
    find("[data-waterfall-legend]", this.root).replaceChildren(...usedPhases.map((phase) =>
      make("li", {}, make("span", { class: `wf-swatch wf-${phase}`, "aria-hidden": "true" }), PHASES[phase])));
    const usedMarks = Object.keys(GLYPH_LEGEND).filter((name) => marks.some(({ mark, no }) => mark === name && !no));
    const glyphTexts = usedMarks.map((name) => `${GLYPHS[name]} ${GLYPH_LEGEND[name]}`);
    if (marks.some(({ no }) => no)) glyphTexts.push("× no, or aborted");
    text(find("[data-waterfall-signs]", this.root), `${glyphTexts.join(" · ")}. Each node measures times by its own clock.`);
  }

  // --- the cursor ---

  #onKey(event) {
    const keySteps = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };
    if (event.key in keySteps) this.#goToStep(this.stepIndex + keySteps[event.key]);
    else if (event.key === "Home") this.#goToStep(0);
    else if (event.key === "End") this.#goToStep(this.chart.rows.length - 1);
    else return;
    event.preventDefault();
    event.stopPropagation();
  }

  /** Move the cursor to the last step at or before `time` (UTC microseconds). This lets it follow the time bar. */
  follow(time) {
    if (this.chart) this.#goToStep(Math.max(0, this.chart.rows.findLastIndex(({ event }) => event.ts <= time)));
  }

  #goToStep(index) {
    if (!this.chart?.rows.length) return;
    this.stepIndex = Math.min(this.chart.rows.length - 1, Math.max(0, index));
    this.#showCurrentStep();
  }

  #showCurrentStep() {
    const row = this.chart.rows[this.stepIndex];
    attribute(this.cursor, "visibility", row ? null : "hidden");
    if (!row) return;
    this.#placeCursor(row.at);
    this.#describeStep();
  }

  #placeCursor(ms) {
    const x = this.#x(ms);
    attribute(this.cursor, "visibility", null);
    attribute(this.cursor, "x1", x);
    attribute(this.cursor, "x2", x);
  }

  #describeStep() {
    const row = this.chart.rows[this.stepIndex];
    const description = row
      ? `Step ${this.stepIndex + 1} of ${this.chart.rows.length}, ${millis(row.at)} ms: ${this.#describeRow(row)}`
      : "Before the first step: the request is on its way.";
    text(find("[data-waterfall-step]", this.root), description);
    const table = find("[data-waterfall-table]", this.root);
    for (const [step, tableRow] of [...find("[data-waterfall-rows]", this.root).children].entries()) {
      attribute(tableRow, "aria-current", step === this.stepIndex ? "step" : null);
      if (step === this.stepIndex) keepInView(table, tableRow);
    }
  }
}
