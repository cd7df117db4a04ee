/**
 * Charts the effect of a redistribution, which moves accounts between clusters. uPlot draws the share of cross-shard
 * transactions and the throughput over time, each with the plan's prediction.
 */

import { attribute, colour, find, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { legendHooks } from "./legend.js";

const PLOT_HEIGHT = 250;
const EMPTY_SERIES = [[0], [1]];
const percent = (value) => (value === null || value === undefined ? "–" : `${value.toFixed(1)} %`);
const rate = (value) => (value === null || value === undefined ? "–" : `${count(Math.round(value))} /s`);

/**
 * The chart's columns, in order:
 * - seconds since the moves began (relative to now, if they have not begun);
 * - the cross-shard share: measured, before the moves, and predicted;
 * - the throughput: measured and predicted.
 *
 * The predictions are drawn from the start of the moves.
 * @param {object} redistribution from the REST API. A row of its `series` is [second, share, accounts moved, tps, …].
 */
export function columns(redistribution) {
  const rows = redistribution.series.length ? redistribution.series : EMPTY_SERIES;
  const hasBegun = rows.some(([second]) => second >= 0);
  const predictionColumn = (value) => rows.map(([second]) => (second >= 0 || !hasBegun ? (value ?? null) : null));
  return [
    rows.map(([second]) => second),
    rows.map(([, share]) => share ?? null),
    rows.map(() => redistribution.before?.cross_shard_pct ?? null),
    predictionColumn(redistribution.predicted?.cross_shard_pct),
    rows.map(([, , , tps]) => tps ?? null),
    predictionColumn(redistribution.predicted?.throughput_tps),
  ];
}

/** What the chart shows, in words. */
export function describeChart(redistribution) {
  const { series, before, predicted, observed, started, ended } = redistribution;
  // The last second of a finished redistribution is not its result, and is not now.
  const latestRow = ended
    ? observed && [null, observed.cross_shard_pct, null, observed.throughput_tps]
    : series.findLast(([, share]) => share !== null && share !== undefined);
  if (!latestRow) return ended ? "Nothing was measured after the moves." : "Nothing measured yet.";
  const [, share, , tps] = latestRow;
  const comparison = [
    before ? `Before ${percent(before.cross_shard_pct)}` : "",
    predicted ? `predicted ${percent(predicted.cross_shard_pct)}` : "",
  ].filter(Boolean).join(", ");
  const shareText = `${ended ? "After the moves" : "Now"} ${percent(share)} across clusters.${comparison ? ` ${comparison}.` : ""}`;
  if (!tps) return shareText;
  const speedup = before?.throughput_tps && started
    ? `, ${(tps / before.throughput_tps).toFixed(1)} times as many as before` : "";
  const expectation = predicted?.throughput_tps ? `; expected ${rate(predicted.throughput_tps)}` : "";
  return `${shareText} ${rate(tps)} committed${speedup}${expectation}.`;
}

export class ShareChart {
  constructor(root) {
    this.root = root;
    new ResizeObserver(() => this.plot?.setSize(this.#size())).observe(root);
  }

  /** @param {object} redistribution from the REST API */
  update(redistribution) {
    this.data = columns(redistribution);
    if (this.plot) this.plot.setData(this.data);
    else this.draw();
    const description = describeChart(redistribution);
    text(find("[data-share-text]"), description);
    attribute(this.root, "aria-label", `Share across clusters and throughput. ${description}`);
  }

  /** Rebuild the plot with the current theme's colours. */
  draw() {
    if (!this.data) return;
    this.plot?.destroy();
    const axis = {
      stroke: colour("--muted"), font: "11px Inter Variable, sans-serif",
      grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false },
    };
    const line = (label, colourName, scale, dash) => ({
      label, scale, stroke: colour(colourName), width: dash ? 1.4 : 2, dash, spanGaps: true, points: { show: false },
      value: (_, value) => (scale === "tps" ? rate(value) : percent(value)),
    });
    const rangeFromZero = (minTop) => (_, low, high) => [0, Math.max(minTop, high ?? 0) * 1.1];
    this.plot = new globalThis.uPlot({
      ...this.#size(),
      padding: [8, 8, 0, 0],
      cursor: { points: { size: 6 }, drag: { x: false, y: false } },
      // By default, the legend shows the last row with a measured share.
      hooks: legendHooks(() => this.data[1].findLastIndex((share) => share !== null)),
      scales: { x: { time: false }, y: { range: rangeFromZero(10) }, tps: { range: rangeFromZero(10) } },
      axes: [
        { ...axis, size: 30, values: (_, ticks) => ticks.map((tick) => `${tick} s`) },
        { ...axis, size: 46, values: (_, ticks) => ticks.map((tick) => `${tick} %`) },
        { ...axis, side: 1, scale: "tps", size: 58, grid: { show: false }, values: (_, ticks) => ticks.map((tick) => `${count(tick)}/s`) },
      ],
      series: [
        { label: "since the moves began", value: (_, value) => (value === null ? "–" : `${value} s`) },
        line("across", "--bad", "y"), line("before", "--muted", "y", [2, 4]), line("predicted", "--bad", "y", [6, 4]),
        line("throughput", "--accent", "tps"), line("expected", "--accent", "tps", [6, 4]),
      ],
    }, this.data, this.root);
  }

  #size() {
    return { width: Math.max(160, this.root.clientWidth - 16), height: PLOT_HEIGHT };
  }
}
