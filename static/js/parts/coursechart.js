/**
 * A uPlot chart of how the cut and the imbalance change as the moves of a redistribution plan are made. The cut
 * measures cross-cluster traffic: a transaction that spans k clusters adds k − 1 to it.
 */

import { attribute, colour } from "../dom.js";
import { count } from "../format.js";
import { legendHooks } from "./legend.js";

const PLOT_HEIGHT = 200;
const percent = (value) => (value === null || value === undefined ? "–" : `${value.toFixed(1)} %`);
const initialCutOf = (samples) => Math.max(1, samples[0]?.[1] ?? 1);

/**
 * The chart's columns: moves made, the cut as a percentage of its initial value, load imbalance and account imbalance.
 * Values beyond `movesMade` are null, so the lines stop there while the axis covers the whole plan.
 * @param {number[][]} samples rows [moves, cut, load imbalance, account imbalance]
 */
export function columns(samples, movesMade) {
  const initialCut = initialCutOf(samples);
  const columnSoFar = (valueOf) => samples.map((row) => (row[0] <= movesMade ? valueOf(row) : null));
  return [
    samples.map(([moves]) => moves),
    columnSoFar(([, cut]) => (100 * cut) / initialCut),
    columnSoFar(([, , load]) => load),
    columnSoFar(([, , , accounts]) => accounts),
  ];
}

export class CourseChart {
  /** @param {number[][]} samples see {@link columns} */
  constructor(root, samples) {
    this.root = root;
    this.samples = samples;
    this.movesMade = 0;
    new ResizeObserver(() => this.plot?.setSize(this.#size())).observe(root);
    this.draw();
  }

  /** Show the state after the plan's first `movesMade` moves. */
  show(movesMade) {
    this.movesMade = movesMade;
    this.plot.setData(columns(this.samples, movesMade));
    this.#describe();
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
      hooks: legendHooks(() => this.samples.findLastIndex(([moves]) => moves <= this.movesMade)),
      scales: { x: { time: false }, y: { range: [0, 105] } },
      axes: [
        { ...axis, size: 30, space: 70, values: (_, ticks) => ticks.map(count) },
        { ...axis, size: 46, values: (_, ticks) => ticks.map((tick) => `${tick} %`) },
      ],
      series: [
        { label: "moves", value: (_, value) => (value === null ? "–" : count(value)) },
        makeSeries("across clusters, before = 100 %", "--c1"),
        makeSeries("load imbalance", "--c2", [6, 4]),
        makeSeries("account imbalance", "--c3", [2, 3]),
      ],
    }, columns(this.samples, this.movesMade), this.root);
    this.#describe();
  }

  #describe() {
    const [moves, cut, load, accounts] = this.samples.findLast(([moves]) => moves <= this.movesMade) ?? this.samples[0];
    attribute(this.root, "aria-label",
      `After ${count(moves)} moves ${percent((100 * cut) / initialCutOf(this.samples))} of the initial cut remains; `
      + `load imbalance is ${percent(load)}, account imbalance ${percent(accounts)}.`);
  }

  #size() {
    return { width: Math.max(160, this.root.clientWidth - 16), height: PLOT_HEIGHT };
  }
}
