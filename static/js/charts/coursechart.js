/**
 * A uPlot chart of how the cut and the imbalance change as the moves of a redistribution plan are made. The cut
 * measures cross-cluster traffic: a transaction that spans k clusters adds k − 1 to it.
 */

import { attribute, colour } from "../base/dom.js";
import { count } from "../base/format.js";
import { legendHooks } from "./legend.js";

const PLOT_HEIGHT = 200;
const percent = (value) => (value === null || value === undefined ? "–" : `${value.toFixed(1)} %`);
const initialCutOf = (samples) => Math.max(1, samples[0]?.[1] ?? 1);

/**
 * The chart's columns: moves made, the cut as a percentage of its initial value, load imbalance and account imbalance.
 * @param {number[][]} samples rows [moves, cut, load imbalance, account imbalance]
 */
export function columns(samples) {
  const initialCut = initialCutOf(samples);
  return [
    samples.map(([moves]) => moves),
    samples.map(([, cut]) => (100 * cut) / initialCut),
    samples.map(([, , load]) => load),
    samples.map(([, , , accounts]) => accounts),
  ];
}

export class CourseChart {
  /** @param {number[][]} samples see {@link columns} */
  constructor(root, samples) {
    this.root = root;
    this.samples = samples;
    new ResizeObserver(() => this.plot?.setSize(this.#size())).observe(root);
    this.draw();
  }

  /** Rebuild the plot with the current theme's colours. */
  draw() {
    this.plot?.destroy();
    const axis = {
      stroke: colour("--muted"), font: "11px Inter Variable, sans-serif",
      grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false },
    };
    const makeSeries = (label, colourName, dash) => ({
      label, stroke: colour(colourName), width: dash ? 1.4 : 2, dash, points: { show: false },
      value: (_, value) => percent(value),
    });
    this.plot = new globalThis.uPlot({
      ...this.#size(),
      padding: [8, 22, 0, 0],
      cursor: { points: { size: 6 }, drag: { x: false, y: false } },
      hooks: legendHooks(() => this.samples.length - 1),
      scales: { x: { time: false }, y: { range: [0, 105] } },
      axes: [
        { ...axis, size: 30, space: 70, values: (_, ticks) => ticks.map(count) },
        { ...axis, size: 46, values: (_, ticks) => ticks.map((tick) => `${tick} %`) },
      ],
      series: [
        { label: "moves", value: (_, value) => (value === null ? "–" : count(value)) },
        makeSeries("across clusters, before = 100 %", "--bad"),
        makeSeries("load imbalance", "--c2", [6, 4]),
        makeSeries("account imbalance", "--c3", [2, 3]),
      ],
    }, columns(this.samples), this.root);
    this.#describe();
  }

  #describe() {
    const [moves, cut, load, accounts] = this.samples.at(-1);
    attribute(this.root, "aria-label",
      `After ${count(moves)} moves ${percent((100 * cut) / initialCutOf(this.samples))} of the initial cut remains; `
      + `load imbalance is ${percent(load)}, account imbalance ${percent(accounts)}.`);
  }

  #size() {
    return { width: Math.max(160, this.root.clientWidth - 16), height: PLOT_HEIGHT };
  }
}
