/**
 * Charts how a redistribution plan's cost and balance change as its moves are made, with uPlot. The cost is the cut
 * (`km1`): a transaction that spans k clusters adds k − 1 to it. `course` is the series of these measurements.
 */

import { attribute, colour } from "../dom.js";
import { count } from "../format.js";
import { legendHooks } from "./legend.js";

const PLOT_HEIGHT = 200;
const percent = (value) => (value === null || value === undefined ? "–" : `${value.toFixed(1)} %`);

/**
 * The chart's columns: moves made, the cut as a percentage of its initial value, load imbalance and account imbalance.
 * Values beyond `movesMade` are null, so the lines stop there while the axis covers the whole plan.
 * @param {number[][]} course rows [moves, km1, load imbalance, account imbalance]
 */
export function columns(course, movesMade) {
  const initialCut = Math.max(1, course[0]?.[1] ?? 1);
  const columnSoFar = (valueOf) => course.map((row) => (row[0] <= movesMade ? valueOf(row) : null));
  return [
    course.map(([moves]) => moves),
    columnSoFar(([, km1]) => (100 * km1) / initialCut),
    columnSoFar(([, , load]) => load),
    columnSoFar(([, , , accounts]) => accounts),
  ];
}

export class CourseChart {
  /** @param {number[][]} course see {@link columns} */
  constructor(root, course) {
    this.root = root;
    this.course = course;
    this.movesMade = 0;
    new ResizeObserver(() => this.plot?.setSize(this.#size())).observe(root);
    this.draw();
  }

  /** Show the state after the plan's first `movesMade` moves. */
  show(movesMade) {
    this.movesMade = movesMade;
    this.plot.setData(columns(this.course, movesMade));
    this.#describe();
  }

  /** Rebuild the plot with the current theme's colours. */
  draw() {
    this.plot?.destroy();
    const axis = {
      stroke: colour("--muted"), font: "11px Inter Variable, sans-serif",
      grid: { stroke: colour("--line"), width: 1 }, ticks: { show: false },
    };
    const line = (label, colourName, dash) => ({
      label, stroke: colour(colourName), width: dash ? 1.4 : 2, dash, points: { show: false },
      value: (_, value) => percent(value),
    });
    this.plot = new globalThis.uPlot({
      ...this.#size(),
      padding: [8, 22, 0, 0],
      cursor: { points: { size: 6 }, drag: { x: false, y: false } },
      hooks: legendHooks(() => this.course.findLastIndex(([moves]) => moves <= this.movesMade)),
      scales: { x: { time: false }, y: { range: [0, 105] } },
      axes: [
        { ...axis, size: 30, space: 70, values: (_, ticks) => ticks.map(count) },
        { ...axis, size: 46, values: (_, ticks) => ticks.map((tick) => `${tick} %`) },
      ],
      series: [
        { label: "moves", value: (_, value) => (value === null ? "–" : count(value)) },
        line("across clusters, before = 100 %", "--c1"), line("load imbalance", "--c2", [6, 4]), line("account imbalance", "--c3", [2, 3]),
      ],
    }, columns(this.course, this.movesMade), this.root);
    this.#describe();
  }

  #describe() {
    const [moves, km1, load, accounts] = this.course.findLast(([moves]) => moves <= this.movesMade) ?? this.course[0];
    attribute(this.root, "aria-label",
      `After ${count(moves)} moves ${percent((100 * km1) / Math.max(1, this.course[0][1]))} of the initial cut remains; `
      + `load imbalance is ${percent(load)}, account imbalance ${percent(accounts)}.`);
  }

  #size() {
    return { width: Math.max(160, this.root.clientWidth - 16), height: PLOT_HEIGHT };
  }
}
