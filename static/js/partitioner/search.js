/**
 * How the partitioner found a plan. Above: its levels, from the accounts down to the coarsest graph and back, each as
 * a circle with the area of its vertices. Below: the cut after each pass of FM, under the level that it was made on.
 */

import { svg } from "../base/dom.js";
import { count } from "../base/format.js";
import { percent } from "../map/idioms.js";

/**
 * The search with the lowest cut among those that coarsened from scratch, or else among all. The compiled planner does
 * that only in its trial, and refines the trial's result. Null if no search is stored.
 */
export function bestSearch({ search = [] }) {
  const prefer = (all, test) => (all.some(test) ? all.filter(test) : all);
  const levelled = prefer(search.filter(({ cuts }) => cuts.length > 0), ({ levels, method }) => levels.length > 1 && method !== "v-cycle");
  return prefer(levelled, ({ trial }) => !trial).toSorted((a, b) => a.cuts.at(-1)[1] - b.cuts.at(-1)[1])[0] ?? null;
}

/** The columns of the drawing: each level on the way down, then each on the way up with the cuts of its passes. */
export function columnsOf({ levels, cuts }) {
  const down = levels.slice(0, -1).map((level) => ({ ...level, cuts: [] }));
  return [...down, ...levels.toReversed().map((level) => ({ ...level, isUp: true, cuts: cuts.filter(([at]) => at === level.level).map(([, cut]) => cut) }))];
}

/** @param {number} before the share across clusters without the plan */
export function drawSearch(root, search, before) {
  const { clientWidth: width, clientHeight: height } = root;
  const unit = parseFloat(getComputedStyle(root).fontSize);
  const columns = columnsOf(search.levels.length ? search : { ...search, levels: [{ level: 0, vertices: 0 }] });
  const step = width / columns.length;
  const centre = (index) => (index + 0.5) * step;
  const words = (content, x, y, kind = "") => svg("text", { x, y, class: kind }, content);
  const largest = Math.min(0.44 * step, 0.14 * height);
  const deepest = Math.max(1, ...columns.map(({ level }) => level));
  const circles = columns.map(({ level, vertices }, index) => ({
    x: centre(index), y: 1.6 * unit + largest + (0.2 * height * level) / deepest, r: Math.max(2, largest * Math.sqrt(vertices / (columns[0].vertices || 1))),
  }));
  const [top, bottom] = [0.58 * height, height - 0.4 * unit];
  const highest = Math.max(before, ...search.cuts.map(([, cut]) => cut));
  const y = (cut) => bottom - ((bottom - top) * cut) / highest;
  const points = columns.flatMap(({ cuts }, index) => cuts.map((cut, pass) => ({ cut, x: (index + (pass + 1) / (cuts.length + 1)) * step, isLast: pass === cuts.length - 1 })));
  const turn = columns.findIndex(({ isUp }) => isUp);
  const line = [[0, y(before)], [turn * step, y(before)], ...points.map(({ x, cut }) => [x, y(cut)])];
  const isRoomy = step > 3.2 * unit;
  root.replaceChildren(
    ...columns.flatMap(({ isUp }, index) => (isUp ? [svg("rect", { class: "search-band", x: index * step + 1, y: 0, width: step - 2, height, rx: 6 })] : [])),
    svg("polyline", { class: "search-way", points: circles.map(({ x, y: at }) => `${x},${at}`).join(" ") }),
    ...circles.map(({ x, y: at, r }, index) => svg("circle", { class: columns[index].isUp ? "search-level is-up" : "search-level", cx: x, cy: at, r })),
    ...circles.flatMap(({ x, y: at, r }, index) => (columns[index].vertices && (isRoomy || index % turn === 0) ? [words(count(columns[index].vertices), x, at + r + 1.2 * unit, "centred strong")] : [])),
    ...(turn > 0 ? [words(isRoomy ? "Accounts that trade fuse" : "Fuse", (turn * step) / 2, 1.1 * unit, "centred note")] : []),
    words(isRoomy ? "Divide, then unfold and improve" : "Divide and unfold", (turn * step + width) / 2, 1.1 * unit, "centred note"),
    svg("polygon", { class: "search-area", points: [[0, bottom], ...line, [line.at(-1)[0], bottom]].join(" ") }),
    svg("polyline", { class: "search-cut", points: line.join(" ") }),
    ...points.map(({ x, cut }) => svg("circle", { class: "search-pass", cx: x, cy: y(cut), r: 3 })),
    words(`${percent(before)} cut`, 0, y(before) - 0.5 * unit, "search-figure"),
    ...points.filter(({ isLast }, index) => (isRoomy ? isLast : index === points.length - 1)).map(({ x, cut }) => words(`${cut.toFixed(1)} %`, x, y(cut) - 0.7 * unit, "search-figure ended")),
  );
  const sizes = search.levels.map(({ vertices }) => count(vertices)).join(", ");
  root.setAttribute("aria-label", `The search (${search.method}) had levels of ${sizes} vertices. Its cut fell from ${percent(before)} to ${percent(search.cuts.at(-1)[1])}.`);
}
