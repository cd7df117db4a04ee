/** Throughput and latency over the last minutes, drawn with uPlot once a second. */

import { attribute, colour, find, findAll, make, text } from "../base/dom.js";
import { millis, rate } from "../base/format.js";
import { MARK_WORDS } from "../feed/landmarks.js";
import { chartSeries, figures } from "../feed/select.js";

export const CHART_SECONDS = 180;
/** The y axis reaches at least this value, so that a quiet bank does not look busy. */
const Y_AXIS_MIN = 4;
const ANNOTATED = ["epoch", "fault", "election", "benchmark"];

const CHARTS = {
  throughput: {
    label: "Throughput", unit: "per second", format: rate,
    lines: [
      { key: "committed", label: "committed", colour: "--c1", isFilled: true },
      { key: "aborted", label: "aborted", colour: "--c2", dash: [5, 4] },
    ],
  },
  latency: {
    label: "Latency", unit: "ms", format: millis,
    lines: [
      { key: "p50", label: "p50", colour: "--c3" },
      { key: "p99", label: "p99", colour: "--c4", dash: [5, 4] },
    ],
  },
};

const compactNumber = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

class Chart {
  constructor(root, spec, marks) {
    this.root = root;
    this.marks = marks;
    this.spec = spec;
    this.shownSecond = 0;
    root.setAttribute("role", "img");
    new ResizeObserver(() => this.#resize()).observe(root);
  }

  update(view) {
    const second = Math.floor(view.ts / 1_000_000);
    if (second === this.shownSecond || second === 0) return;
    this.shownSecond = second;
    this.series = chartSeries(view, CHART_SECONDS);
    this.data = [this.series.time, ...this.spec.lines.map((line) => this.series[line.key])];
    if (this.plot) this.plot.setData(this.data);
    else this.draw();
    this.#showLatestInLegend();
    this.#describe();
    const [{ key }] = this.spec.lines;
    text(find(`[data-kpi=${key}]`), this.spec.format(figures(view)[key]));
    const peak = Math.max(0, ...this.series[key]);
    attribute(this.root, "data-idle", peak > 0 ? null : "");
    text(find(`[data-peak=${key}]`), peak > 0 ? `, and ${this.spec.format(peak)} at most` : "");
  }

  /** Rebuild the plot with the current theme's colours. */
  draw() {
    if (!this.data) return;
    this.plot?.destroy();
    const axis = {
      stroke: colour("--muted"), font: "13px Inter Variable, sans-serif",
      grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false },
    };
    const { format } = this.spec;
    this.plot = new globalThis.uPlot({
      ...this.#size(),
      padding: [8, 22, 0, 0],
      cursor: { points: { size: 6 }, drag: { x: false, y: false } },
      legend: { live: true },
      hooks: { draw: [(plot) => this.#annotate(plot)] },
      scales: { y: { range: (_, low, high) => [0, Math.max(Y_AXIS_MIN, high ?? 0) * 1.1] } },
      axes: [
        { ...axis, space: 90, values: "{HH}:{mm}:{ss}", size: 30 },
        { ...axis, size: 46, space: 36, values: (_, ticks) => ticks.map((tick) => compactNumber.format(tick)) },
      ],
      series: [
        { label: "time", value: "{HH}:{mm}:{ss}" },
        ...this.spec.lines.map((line) => ({
          label: line.label, stroke: colour(line.colour), width: 2.2, fill: line.isFilled ? colour("--line") : undefined, dash: line.dash, spanGaps: false,
          points: { show: false }, value: (_, value) => (value === null ? "–" : format(value)),
        })),
      ],
    }, this.data, this.root);
  }

  /** Write the time bar's marks on the plot, each kind in its own row and only where it has room. */
  #annotate(plot) {
    const { ctx, bbox } = plot;
    const [from, to] = [this.series.time[0], this.series.time.at(-1)].map((second) => second * 1e6);
    const line = 15 * devicePixelRatio;
    const freeFrom = new Map();
    Object.assign(ctx, { font: `600 ${0.87 * line}px Inter Variable, sans-serif`, fillStyle: colour("--text"), textAlign: "right" });
    for (const [kind, { ts }] of this.marks.between(from, to, CHART_SECONDS).filter(([its]) => ANNOTATED.includes(its))) {
      const x = plot.valToPos(ts / 1e6, "x", true);
      const { width } = ctx.measureText(MARK_WORDS[kind]);
      if (x - width < (freeFrom.get(kind) ?? bbox.left)) continue;
      freeFrom.set(kind, x + line);
      ctx.fillRect(x, bbox.top, 1, bbox.height);
      ctx.fillText(MARK_WORDS[kind], x - line / 3, bbox.top + line * (ANNOTATED.indexOf(kind) + 0.5));
    }
  }

  #size() {
    const legendHeight = 26;
    return { width: Math.max(160, this.root.clientWidth), height: Math.max(90, this.root.clientHeight - legendHeight - 4) };
  }

  /** While the pointer is off the plot, show the newest values in the legend. */
  #showLatestInLegend() {
    if ((this.plot.cursor.left ?? -1) < 0) this.plot.setLegend({ idx: this.series.time.length - 1 });
  }

  #resize() {
    this.plot?.setSize(this.#size());
  }

  /** Describe the chart in words. */
  #describe() {
    const { label, unit, format, lines } = this.spec;
    const latestValues = lines.map((line) => `${line.label} ${format(this.series[line.key].at(-1) ?? null)}`);
    attribute(this.root, "aria-label", `${label}, ${unit}, last second: ${latestValues.join(", ")}`);
  }
}

function loadLibrary() {
  const script = make("script", { src: new URL("../../vendor/uplot/uPlot.iife.min.js", import.meta.url) });
  document.head.append(script);
  return new Promise((resolve, reject) => {
    script.addEventListener("load", resolve);
    script.addEventListener("error", () => reject(new Error("their script did not load")));
  });
}

/** uPlot is loaded at the first `update`. */
export function startCharts(marks, onError) {
  const charts = findAll("[data-chart]").map((root) => new Chart(root, CHARTS[root.dataset.chart], marks));
  let library = null;
  return {
    async update(view) {
      if (charts.length === 0) return;
      library ??= loadLibrary().catch(onError);
      await library;
      if (globalThis.uPlot) for (const chart of charts) chart.update(view);
    },
    recolour: () => charts.forEach((chart) => chart.draw()),
  };
}
