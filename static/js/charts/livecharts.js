/** Throughput and latency over the last minutes, drawn with uPlot once a second. */

import { attribute, colour, find, findAll, loadScript, text } from "../base/dom.js";
import { count, millis, rate } from "../base/format.js";
import { MARK_WORDS } from "../feed/landmarks.js";
import { chartSeries, lagOf } from "../feed/select.js";

export const CHART_SECONDS = 180;
const CHART_SECONDS_MIN = 10;
const GAP_SECONDS_MAX = 10;
const QUIET_SECONDS_MAX = 3;
const FEW_MAX = 20;
/** Of the peak: a bar of about a pixel. */
const UNSEEN_SHARE = 0.004;
/** In slots. Upkeep goes on in a quiet bank, and its followers learn of it a moment later. */
const LAG_MAX = 2;
/** The y axis reaches at least this value, so that a quiet bank does not look busy. */
const Y_AXIS_MIN = 2;
const ANNOTATED = ["epoch", "fault", "election"];

/** The second bar stands in front of the first. */
const CHARTS = {
  throughput: {
    label: "Throughput", unit: "per second", format: rate,
    bars: [{ key: "aborted", label: "aborted", colour: "--bad", upon: "committed" }, { key: "committed", label: "committed", colour: "--good" }],
  },
  latency: {
    label: "Latency", unit: "ms", format: millis,
    bars: [{ key: "p99", label: "p99", colour: "--line-strong" }, { key: "p50", label: "median", colour: "--accent" }],
  },
};

const compactNumber = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** Nodes measure only while a page is open. The charts begin after the last long gap, just before the first bar that can be seen. */
export function lastStretch(series) {
  const measured = series.time.filter((_, index) => series.committed[index] !== null);
  const start = measured.findLast((second, index) => !(second - measured[index - 1] <= GAP_SECONDS_MAX));
  const opened = series.time.indexOf(start);
  const totals = series.committed.map((paid, index) => (index < opened ? 0 : paid + series.aborted[index]));
  const least = UNSEEN_SHARE * Math.max(...totals);
  const busy = totals.findIndex((total) => total > least);
  const first = Math.max(opened, busy - 1);
  return Object.fromEntries(Object.entries(series).map(([name, values]) => [name, values.slice(first)]));
}

const sum = (values) => Math.round(values.reduce((total, value) => total + value, 0));

/** The figure above the throughput, and its words. */
export function headline({ committed }) {
  const [now, peak] = [committed.at(-1), Math.max(...committed)];
  if (now > 0) return [rate(now), `now, ${rate(peak)} at the peak`];
  return peak > 0 ? [count(peak), "commits at the peak"] : ["0", "now"];
}

/** What the charts of a quiet bank come to; "" for a busy one, whose sentence would change each second. */
export function quietCaption({ committed, aborted }, isLagging) {
  const [paid, failed] = [sum(committed), sum(aborted)];
  if (paid + failed > FEW_MAX || sum([...committed.slice(-QUIET_SECONDS_MAX), ...aborted.slice(-QUIET_SECONDS_MAX)]) > 0) return "";
  const past = paid + failed ? `${paid} committed and ${failed || "none"} aborted. Now the` : "The";
  return `${past} bank is quiet, ${isLagging ? "but a node lags" : "and every node keeps up"}.`;
}

/** The seconds to show. The silence after a few transfers is left out, but not that after a load, which may be a stall. */
export function shownSeconds(series) {
  const { time, committed, aborted } = series;
  const last = quietCaption(series) && time.findLast((_, index) => committed[index] || aborted[index]);
  return [time[0], Math.max((last || time.at(-1)) + 1, time[0] + CHART_SECONDS_MIN)];
}

/** What the charts of a load come to, in figures that seldom change. */
export function loadCaption({ committed, aborted }) {
  const [peak, failed] = [Math.max(0, ...committed), sum(aborted)];
  const share = Math.round((100 * failed) / (failed + sum(committed)));
  return `The bank committed up to ${count(peak)} transfer${peak === 1 ? "" : "s"} a second, and aborted ${failed ? `${share || "under 1"} %` : "none"}.`;
}

export const heights = (series, { key, upon }) => series[key].map((value, index) => (value ? value + (series[upon]?.[index] ?? 0) : null));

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
    this.data = [this.series.time, ...this.spec.bars.map((bar) => heights(this.series, bar))];
    if (this.plot) this.plot.setData(this.data);
    else this.draw();
    this.#describe();
    const [, { key }] = this.spec.bars;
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
      hooks: { draw: [(plot) => this.#annotate(plot)] },
      scales: { x: { range: () => shownSeconds(this.series) }, y: { range: (_, low, high) => [0, Math.max(Y_AXIS_MIN, high ?? 0) * 1.1] } },
      axes: [
        { ...axis, grid: { show: false }, space: 6 * em, values: "{HH}:{mm}:{ss}", size: 2 * em, gap: 9 },
        { ...axis, size: 3.2 * em, space: 1.8 * em, values: (_, ticks) => ticks.map((tick) => (tick % 1 ? "" : compactNumber.format(tick))) },
      ],
      series: [
        { label: "time", value: "{HH}:{mm}:{ss}" },
        ...this.spec.bars.map((bar) => ({
          label: bar.label, width: 0, fill: colour(bar.colour), points: { show: false },
          paths: globalThis.uPlot.paths.bars({ align: 1, size: [0.9] }),
          value: (_, height, __, index) => (height ? format(this.series[bar.key][index]) : "–"),
        })),
      ],
    }, this.data, this.root);
  }

  /** Name the time bar's marks above the plot. Those that are close together share a label. */
  #annotate(plot) {
    const { ctx, bbox } = plot;
    const { min, max } = plot.scales.x;
    const xOf = (second) => plot.valToPos(second, "x", true);
    const font = 0.9 * this.em * devicePixelRatio;
    ctx.save();
    Object.assign(ctx, { font: `${font}px Inter Variable, sans-serif`, fillStyle: colour("--text"), textAlign: "center", textBaseline: "middle" });
    const marks = this.marks.between(min * 1e6, max * 1e6, CHART_SECONDS);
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
    const { time, committed, aborted } = this.series;
    const idle = xOf(time.findLast((_, index) => committed[index] || aborted[index]) + 1);
    const end = xOf(Math.min(max, time.at(-1)));
    if (end - idle > 7 * font) ctx.fillText("no transfers", (idle + end) / 2, bbox.top + bbox.height - font);
    ctx.restore();
  }

  #size() {
    const legendHeight = 26;
    return { width: Math.max(160, this.root.clientWidth), height: Math.max(90, this.root.clientHeight - legendHeight - 4) };
  }

  /** Describe the chart in words. */
  #describe() {
    const { label, unit, format, bars } = this.spec;
    const latestValues = bars.toReversed().map((bar) => `${bar.label} ${format(this.series[bar.key].at(-1) ?? null)}`);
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
    caption(view) {
      const series = charts[0]?.series;
      return series && (quietCaption(series, Object.values(view.nodes).some((node) => lagOf(view, node) > LAG_MAX)) || loadCaption(series));
    },
    recolour: () => charts.forEach((chart) => chart.draw()),
  };
}
