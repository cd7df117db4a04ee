/** Throughput and latency over the last minutes, drawn with uPlot once a second. */

import { attribute, colour, find, findAll, loadScript, text } from "../base/dom.js";
import { count, millis, rate } from "../base/format.js";
import { MARK_WORDS } from "../feed/landmarks.js";
import { chartSeries, lagOf } from "../feed/select.js";

export const CHART_SECONDS = 180;
const CHART_SECONDS_MIN = 20;
const GAP_SECONDS_MAX = 10;
const QUIET_SECONDS_MAX = 3;
const FEW_MAX = 20;
/** In slots. Upkeep goes on in a quiet bank, and its followers learn of it a moment later. */
const LAG_MAX = 2;
/** The y axis reaches at least this value, so that a quiet bank does not look busy. */
const Y_AXIS_MIN = 4;
const ANNOTATED = ["epoch", "fault", "election"];

const CHARTS = {
  throughput: {
    label: "Throughput", unit: "per second", format: rate,
    lines: [
      { key: "committed", label: "committed", colour: "--good", fill: "--good-soft" },
      { key: "aborted", label: "aborted", colour: "--bad", fill: "--bad-soft", dash: [5, 4] },
    ],
  },
  latency: {
    label: "Latency", unit: "ms", format: millis,
    lines: [
      { key: "p50", label: "median", colour: "--accent" },
      { key: "p99", label: "p99", colour: "--muted", dash: [5, 4] },
    ],
  },
};

const compactNumber = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** Nodes measure only while a page is open. The charts begin after the last long gap, just before the first transfer. */
export function lastStretch(series) {
  const measured = series.time.filter((_, index) => series.committed[index] !== null);
  const start = measured.findLast((second, index) => !(second - measured[index - 1] <= GAP_SECONDS_MAX));
  const opened = series.time.indexOf(start);
  const busy = series.time.findIndex((_, index) => index >= opened && (series.committed[index] || series.aborted[index]));
  const first = Math.max(opened, busy - QUIET_SECONDS_MAX);
  return Object.fromEntries(Object.entries(series).map(([name, values]) => [name, values.slice(first)]));
}

const sum = (values) => Math.round(values.reduce((total, value) => total + value, 0));

/** The figure above the throughput, and its words. */
export function headline({ committed }) {
  const [now, peak] = [committed.at(-1), Math.max(...committed)];
  if (now > 0) return [rate(now), `now, ${rate(peak)} at the peak`];
  return peak > 0 ? [count(peak), "at the peak, none now"] : ["0", "now"];
}

/** What the charts of a quiet bank come to; "" for a busy one, whose sentence would change each second. */
export function quietCaption({ committed, aborted }, isLagging) {
  const [paid, failed] = [sum(committed), sum(aborted)];
  if (paid + failed > FEW_MAX || sum([...committed.slice(-QUIET_SECONDS_MAX), ...aborted.slice(-QUIET_SECONDS_MAX)]) > 0) return "";
  const past = paid + failed ? `${paid} committed and ${failed || "none"} aborted. Now the` : "The";
  return `${past} bank is quiet, ${isLagging ? "but a node lags" : "and every node keeps up"}.`;
}

/** Where a line begins or ends. A lone value has no line, and would not show otherwise. */
export function lineEnds({ data }, line) {
  const isMeasured = (index) => (data[line][index] ?? null) !== null;
  return [...data[line].keys()].filter((index) => isMeasured(index) && !(isMeasured(index - 1) && isMeasured(index + 1)));
}

class Chart {
  constructor(root, spec, marks) {
    this.root = root;
    this.marks = marks;
    this.spec = spec;
    this.shownSecond = 0;
    root.setAttribute("role", "img");
    new ResizeObserver(() => this.draw()).observe(root);
  }

  update(view) {
    const second = Math.floor(view.ts / 1_000_000);
    if (second === this.shownSecond || second === 0) return;
    this.shownSecond = second;
    this.series = lastStretch(chartSeries(view, CHART_SECONDS));
    // The last step lasts until its second ends.
    const { time } = this.series;
    this.data = [[...time, time.at(-1) + 1], ...this.spec.lines.map(({ key, fill }) => [...this.series[key], fill ? this.series[key].at(-1) : null])];
    if (this.plot) this.plot.setData(this.data);
    else this.draw();
    this.#describe();
    const [{ key }] = this.spec.lines;
    const values = this.series[key];
    // A second without transfers has a rate, but no latency.
    const [figure, words] = key === "p50" ? [millis(values.findLast((value) => value !== null) ?? null)] : headline(this.series);
    text(find(`[data-kpi=${key}]`), figure);
    if (words) text(find("[data-kpi-words]"), words);
    attribute(this.root, "data-idle", this.data.slice(1).flat().some(Boolean) ? null : "");
  }

  /** Rebuild the plot with the current theme's colours. */
  draw() {
    if (!this.data) return;
    this.plot?.destroy();
    const em = parseFloat(getComputedStyle(this.root).fontSize);
    this.em = em;
    const axis = {
      stroke: colour("--muted"), font: `${0.9 * em}px Inter Variable, sans-serif`,
      grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false },
    };
    const { format } = this.spec;
    this.plot = new globalThis.uPlot({
      ...this.#size(),
      padding: [1.3 * em, 2.2 * em, 0, 0],
      cursor: { points: { size: 6 }, drag: { x: false, y: false } },
      legend: { live: true, markers: { dash: (_, index) => (this.spec.lines[index - 1]?.dash ? "dashed" : "solid") } },
      hooks: { draw: [(plot) => this.#annotate(plot)] },
      scales: { x: { range: (_, from, to) => [from, Math.max(to, from + CHART_SECONDS_MIN)] }, y: { range: (_, low, high) => [0, Math.max(Y_AXIS_MIN, high ?? 0) * 1.1] } },
      axes: [
        { ...axis, space: 6 * em, values: "{HH}:{mm}:{ss}", size: 2 * em, gap: 9 },
        { ...axis, size: 3.2 * em, space: 1.5 * em, values: (_, ticks) => ticks.map((tick) => compactNumber.format(tick)) },
      ],
      series: [
        { label: "time", value: "{HH}:{mm}:{ss}" },
        ...this.spec.lines.map((line) => ({
          label: line.label, stroke: colour(line.colour), width: 2.2, dash: line.dash, spanGaps: false,
          ...(line.fill && { fill: colour(line.fill), paths: globalThis.uPlot.paths.stepped({ align: 1 }) }),
          points: { show: false, filter: line.fill ? null : lineEnds, size: line.dash ? 5 : 9, fill: colour(line.colour) }, value: (_, value) => (value === null ? "–" : format(value)),
        })),
      ],
    }, this.data, this.root);
  }

  /** Name the time bar's marks above the plot. Those that are close together share a label. */
  #annotate(plot) {
    const { ctx, bbox } = plot;
    const { time } = this.series;
    const xOf = (second) => plot.valToPos(second, "x", true);
    const font = 0.9 * this.em * devicePixelRatio;
    ctx.save();
    Object.assign(ctx, { font: `${font}px Inter Variable, sans-serif`, fillStyle: colour("--text"), textAlign: "center", textBaseline: "middle" });
    const marks = this.marks.between(time[0] * 1e6, time.at(-1) * 1e6, CHART_SECONDS);
    const labels = [];
    for (const [kind, { ts }] of marks.filter(([its]) => ANNOTATED.includes(its))) {
      const x = xOf(ts / 1e6);
      if (!(x - labels.at(-1)?.x < 11 * font)) labels.push({ x, words: new Set() });
      labels.at(-1).words.add(MARK_WORDS[kind]);
    }
    for (const { x, words } of labels) {
      const label = [...words].join(", ");
      const half = ctx.measureText(label).width / 2;
      ctx.fillRect(x, bbox.top, 1, bbox.height);
      ctx.fillText(label, Math.max(half, Math.min(ctx.canvas.width - half, x)), bbox.top - 0.6 * font);
    }
    ctx.restore();
  }

  #size() {
    const legendHeight = 26;
    return { width: Math.max(160, this.root.clientWidth), height: Math.max(90, this.root.clientHeight - legendHeight - 4) };
  }

  /** Describe the chart in words. */
  #describe() {
    const { label, unit, format, lines } = this.spec;
    const latestValues = lines.map((line) => `${line.label} ${format(this.series[line.key].at(-1) ?? null)}`);
    attribute(this.root, "aria-label", `${label}, ${unit}, last second: ${latestValues.join(", ")}`);
  }
}

/** uPlot is loaded at the first `update`. */
export function startCharts(marks, onError) {
  const charts = findAll("[data-chart]").map((root) => new Chart(root, CHARTS[root.dataset.chart], marks));
  let library = null;
  return {
    async update(view) {
      if (charts.length === 0) return;
      library ??= loadScript(new URL("../../vendor/uplot/uPlot.iife.min.js", import.meta.url), "their script").catch(onError);
      await library;
      if (globalThis.uPlot) for (const chart of charts) chart.update(view);
    },
    caption: (view) => (charts[0]?.series ? quietCaption(charts[0].series, Object.values(view.nodes).some((node) => lagOf(view, node) > LAG_MAX)) : ""),
    recolour: () => charts.forEach((chart) => chart.draw()),
  };
}
