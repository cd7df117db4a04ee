/** The share across clusters. Epoch by epoch, the bank's is a line that grows, and the baselines are dashed. */

import { attribute, svg } from "../base/dom.js";
import { percent } from "./story.js";

const DASHES = ["2 4", "7 4", "10 4 2 4"];
const OURS = "with moves";
const TITLE = "Transfers that cross clusters";
/** The height of a line of text, in em. */
const LINE = 1.15;

/** Move `labels` apart, as little as possible, until they are `gap` apart and between `top` and `bottom`. */
function spread(labels, gap, top, bottom) {
  labels.sort((a, b) => a.y - b.y);
  labels.reduce((least, label) => (label.y = Math.max(label.y, least)) + gap, top);
  labels.reduceRight((most, label) => (label.y = Math.min(label.y, most)) - gap, bottom);
}

/** Where it is narrow, the names of the lines stand in a legend above them, and not to their right. */
function scalesOf(drawing, { epoch_count: total, epochs, baselines }) {
  const { clientWidth: width, clientHeight: height } = drawing;
  const unit = parseFloat(getComputedStyle(drawing).fontSize);
  const isNarrow = width < 45 * unit;
  const shares = [...baselines, ...epochs].flatMap((one) => one.cross_shard_pct);
  const most = Math.min(100, Math.ceil(Math.max(10, ...shares) / 10 + 0.2) * 10);
  const letters = Math.max(OURS.length, ...baselines.map(({ name }) => name.length));
  const [left, right] = [3.4 * unit, width - (isNarrow ? 0.8 : 4.4 + 0.5 * letters) * unit];
  const [top, bottom] = [(isNarrow ? 1 + LINE * (baselines.length + 2) : 2.2) * unit, height - 1.7 * unit];
  const x = (epoch) => left + ((right - left) * (epoch - 1)) / Math.max(1, total - 1);
  const y = (share) => bottom - ((bottom - top) * Math.min(share, most)) / most;
  const path = (line, first = 1) => `M${line.map((share, index) => `${x(first + index)} ${y(share)}`).join("L")}`;
  return { total, unit, isNarrow, most, left, right, bottom, x, y, path };
}

function axes({ total, x, y, most, left, right, bottom, unit }, current) {
  const step = most > 30 ? 20 : 10;
  const shares = Array.from({ length: Math.floor(most / step) + 1 }, (_, index) => index * step);
  const every = Math.ceil((2.2 * unit * total) / (right - left));
  const epochs = Array.from({ length: Math.ceil(total / every) }, (_, index) => 1 + index * every);
  return [
    ...shares.flatMap((share) => [
      svg("line", { class: "curve-grid", x1: left, x2: share ? x(current) : right, y1: y(share), y2: y(share) }),
      svg("text", { x: left - 0.7 * unit, y: y(share), "text-anchor": "end" }, `${share} %`),
    ]),
    ...epochs.map((epoch) => svg("text", {
      x: x(epoch) - (epoch === 1 ? 1.5 * unit : 0), y: bottom + 1.15 * unit,
      "text-anchor": "middle", class: epoch === current ? "is-now" : "",
    }, epoch === 1 ? "epoch 1" : String(epoch))),
  ];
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

/** @param {{name: string, share: number, look: object}[]} ends of the lines, with the bank's last */
function namesOf({ x, y, unit, bottom }, ends, epoch, grows) {
  const labels = ends.map(({ name, share }) => ({ name, y: y(share) }));
  labels.at(-1).class = `curve-name${grows ? " is-growing" : ""}`;
  spread(labels, LINE * unit, 2.2 * unit, bottom);
  return labels.map(({ name, ...label }) => svg("text", { x: x(epoch) + unit, ...label }, name));
}

const legendOf = ({ unit, left }, ends) => ends.flatMap(({ name, look }, index) => {
  const y = (0.5 + LINE * (index + 1)) * unit;
  return [svg("path", { ...look, d: `M${left} ${y}h${1.8 * unit}` }), svg("text", { x: left + 2.3 * unit, y }, name)];
});

/** The lines end at `epoch`. */
export function drawCurve(drawing, replay, epoch, grows) {
  if (drawing.clientWidth === 0) return;
  const scales = scalesOf(drawing, replay);
  const shares = replay.epochs.slice(0, epoch).map((one) => one.cross_shard_pct);
  const endOf = (name, line, look) => ({ name: `${name}: ${percent(line.at(-1))}`, share: line.at(-1), line, look });
  const others = replay.baselines.toReversed().map((one, index) => endOf(one.name, one.cross_shard_pct.slice(0, epoch), baselineLook(index)));
  const own = endOf(OURS, shares, { class: "curve-line" });
  drawing.replaceChildren(
    svg("text", { class: "is-now", x: scales.left, y: (scales.isNarrow ? 0.5 : 1.2) * scales.unit }, TITLE),
    ...axes(scales, epoch),
    ...others.map(({ line, look }) => svg("path", { ...look, d: scales.path(line) })),
    ...lineOf(scales, shares, grows),
    ...(scales.isNarrow ? legendOf : namesOf)(scales, [...others, own], epoch, grows),
  );
  const told = shares.map((share, index) => `epoch ${index + 1}: ${percent(share)}`).join(", ");
  attribute(drawing, "aria-label", `Transfers across clusters in ${told}; ${[...others, own].map(({ name }) => name).join("; ")}`);
}
