/** The share across clusters. Epoch by epoch, the bank's is a line that grows, and the baselines are dashed. In sum, each is a bar. */

import { attribute, make, show, svg } from "../base/dom.js";
import { percent } from "./story.js";

const DASHES = ["6 5", "2 4", "10 4 2 4"];
const OURS = "this bank";
const TITLE = "The share that crosses, epoch by epoch";
/** The height of a line of text, in em. */
const LINE = 1.15;

/** Move `labels` apart, as little as possible, until they are `gap` apart and between `top` and `bottom`. */
function spread(labels, gap, top, bottom) {
  labels.sort((a, b) => a.y - b.y);
  labels.reduce((least, label) => (label.y = Math.max(label.y, least)) + gap, top);
  labels.reduceRight((most, label) => (label.y = Math.min(label.y, most)) - gap, bottom);
}

/** Where it is narrow, the names of the lines stand in a legend above them, and not to their right. */
function scalesOf(drawing, { epoch_count: total, epochs, baselines }, shownCount) {
  const { clientWidth: width, clientHeight: height } = drawing;
  const unit = parseFloat(getComputedStyle(drawing).fontSize);
  const isNarrow = width < 45 * unit;
  const shares = [...baselines, ...epochs].flatMap((one) => one.cross_shard_pct);
  const most = Math.min(100, Math.ceil(Math.max(10, ...shares) / 10 + 0.2) * 10);
  const letters = Math.max(OURS.length, ...baselines.map(({ name }) => name.length));
  const [left, right] = [3.4 * unit, width - (isNarrow ? 0.8 : 1.5 + 0.52 * letters) * unit];
  const [top, bottom] = [(isNarrow ? 1 + LINE * (shownCount + 2) : 2.7) * unit, height - 1.7 * unit];
  const x = (epoch) => left + ((right - left) * (epoch - 1)) / Math.max(1, total - 1);
  const y = (share) => bottom - ((bottom - top) * Math.min(share, most)) / most;
  const path = (line, first = 1) => `M${line.map((share, index) => `${x(first + index)} ${y(share)}`).join("L")}`;
  return { total, unit, isNarrow, most, left, right, bottom, x, y, path };
}

function axes({ total, x, y, most, left, right, bottom, unit }, current) {
  const step = most > 60 ? 30 : most > 30 ? 20 : 10;
  const shares = Array.from({ length: Math.floor(most / step) + 1 }, (_, index) => index * step);
  const every = Math.ceil((2.2 * unit * total) / (right - left));
  const epochs = Array.from({ length: Math.ceil(total / every) }, (_, index) => 1 + index * every);
  return [
    ...shares.flatMap((share) => [
      svg("line", { class: "curve-grid", x1: left, x2: right, y1: y(share), y2: y(share) }),
      svg("text", { x: left - 0.7 * unit, y: y(share), "text-anchor": "end" }, `${share} %`),
    ]),
    ...epochs.map((epoch) => svg("text", {
      x: x(epoch) - (epoch === 1 ? 1.5 * unit : 0), y: bottom + 1.15 * unit,
      "text-anchor": "middle", class: epoch === current ? "is-now" : "",
    }, epoch === 1 ? "epoch 1" : String(epoch))),
  ];
}

const rangeOf = ({ x, y }, { epoch, predicted_low_pct: low, predicted_high_pct: high }) => svg(
  "path",
  { class: "curve-range", d: `M${x(epoch)} ${y(low)}m-6 0h12m-6 0V${y(high)}m-6 0h12` },
  svg("title", {}, `predicted: ${percent(low)} to ${percent(high)}`),
);

function forecastOf({ predicted_low_pct: low, predicted_high_pct: high, cross_shard_pct: share }, kind) {
  if (kind === "move") return `forecast: ${Math.round(low)} to ${percent(high)}`;
  return `${share < low ? "below" : share > high ? "above" : "within"} the forecast`;
}

const baselineLook = (index) => ({ class: "curve-baseline", "stroke-dasharray": DASHES[index % DASHES.length] });

function lineOf({ x, y, unit, path }, shares, grows) {
  const settled = grows && shares.length > 1 ? shares.slice(0, -1) : shares;
  const newest = path(shares.slice(settled.length - 1), settled.length);
  const end = { cx: x(shares.length), cy: y(shares.at(-1)), r: 0.38 * unit };
  return [
    svg("path", { class: "curve-line", d: path(settled) }),
    svg("path", { class: "curve-line is-growing", d: newest, pathLength: 1 }),
    svg("circle", { class: `curve-end${grows ? " is-growing" : ""}`, ...end }),
  ];
}

/** @param {{name: string, epoch: number, share: number, first?: number}} head the newest thing on the bank's line */
function namesOf({ x, y, unit, right, bottom }, baselines, head, grows) {
  const labels = baselines.map(({ name, cross_shard_pct: line }) => ({ name, y: y(line.at(-1)) }));
  const own = { name: head.name, y: y(head.share), class: `curve-name${grows ? " is-growing" : ""}` };
  const hasRoom = x(head.epoch) + 10 * unit < right;
  if (!hasRoom) labels.push(own);
  spread(labels, LINE * unit, 1.6 * unit, bottom);
  if (hasRoom) labels.push({ ...own, x: x(head.epoch) + 0.8 * unit });
  // Where the prediction has taken the place of its name, the line is named at its start.
  if (head.name !== OURS) labels.push({ name: OURS, class: "curve-name", x: x(1) + 0.3 * unit, y: y(head.first) - unit });
  return labels.map(({ name, ...label }) => svg("text", { x: right + unit, ...label }, name));
}

function legendOf({ unit, left }, baselines, forecast) {
  const entry = (row, name, look, x = left) => [
    svg("path", { ...look, d: `M${x} ${(0.5 + LINE * row) * unit}h${1.8 * unit}` }),
    svg("text", { x: x + 2.3 * unit, y: (0.5 + LINE * row) * unit }, name),
  ];
  return [
    ...baselines.flatMap(({ name }, index) => entry(index + 1, name, baselineLook(index))),
    ...entry(baselines.length + 1, OURS, { class: "curve-line" }),
    ...(forecast ? entry(baselines.length + 1, forecast, { class: "curve-range" }, left + 7.6 * unit) : []),
  ];
}

/** @param {{name?: string, share: number}[]} bars the bank's has no name */
export function drawBars(list, bars) {
  show(list, bars.length > 0);
  const most = Math.max(1, ...bars.map(({ share }) => share));
  list.replaceChildren(...bars.map(({ name, share }) => make(
    "li",
    name ? {} : { class: "is-ours" },
    make("span", {}, name ?? OURS),
    svg("svg", { "aria-hidden": "true" }, svg("rect", { width: `${(100 * share) / most}%`, height: "100%", rx: 4 })),
    make("strong", {}, percent(share)),
  )));
}

/** @param {{kind: string, epoch: number}} beat during its moves, an epoch has only its prediction */
export function drawCurve(drawing, whole, { kind, epoch }, grows) {
  // While the epochs play, one baseline is enough.
  const replay = kind === "result" ? whole : { ...whole, baselines: whole.baselines.slice(0, 1) };
  if (drawing.clientWidth === 0) return;
  const scales = scalesOf(drawing, whole, replay.baselines.length);
  const current = kind === "result" ? 0 : epoch;
  const shares = replay.epochs.slice(0, kind === "move" ? epoch - 1 : epoch).map((one) => one.cross_shard_pct);
  const ranges = replay.epochs.filter((one) => one.epoch === current && Number.isFinite(one.predicted_low_pct));
  const head = ranges.length > 0
    ? { name: forecastOf(ranges[0], kind), epoch, share: ranges.at(-1).predicted_pct, first: Math.max(...shares.slice(0, 2)) }
    : { name: OURS, epoch: shares.length, share: shares.at(-1) };
  drawing.replaceChildren(
    svg("text", { class: "is-now", x: scales.left, y: (scales.isNarrow ? 0.5 : 1.8) * scales.unit }, TITLE),
    ...axes(scales, current),
    ...ranges.map((one) => rangeOf(scales, one)),
    ...replay.baselines.map((line, index) => svg("path", { ...baselineLook(index), d: scales.path(line.cross_shard_pct) })),
    ...lineOf(scales, shares, grows),
    ...(scales.isNarrow
      ? legendOf(scales, replay.baselines, ranges.length > 0 && head.name)
      : namesOf(scales, replay.baselines, head, grows)),
  );
  const told = shares.map((share, index) => `epoch ${index + 1}: ${percent(share)}`).join(", ");
  attribute(drawing, "aria-label", `Transfers across clusters in ${told}${head.name === OURS ? "" : `; ${head.name}`}`);
}
