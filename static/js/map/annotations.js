/** What is written on a map: labels on the flowers of a replay, and arrows for the accounts that a plan moves. */

import { count } from "../base/format.js";
import { shortName } from "./dots.js";
import { along } from "./paint.js";

/** An arrow begins and ends at this share of a territory's radius. */
const RIM = 0.75;
/** Opposite arrows keep to the right by this share of it. */
const LANE = 0.16;
const SHARES = Array.from({ length: 101 }, (_, index) => index / 100);

function wayOf({ lands, bend, flows }, flow) {
  const [from, to] = [lands.get(flow.from), lands.get(flow.to)];
  const hasOpposite = flows.some((other) => other.from === flow.to && other.to === flow.from);
  const side = (hasOpposite * LANE * from.r) / Math.hypot(to.x - from.x, to.y - from.y);
  const shifted = ({ x, y }) => ({ x: x - side * (to.y - from.y), y: y + side * (to.x - from.x) });
  const turn = bend(flow.from, flow.to, from, to);
  // Around a third territory there is less room for two lanes.
  const isDetour = Math.hypot(from.x + to.x - 2 * turn.x, from.y + to.y - 2 * turn.y) > 1;
  const [a, via, b] = [shifted(from), isDetour ? turn : shifted(turn), shifted(to)];
  const at = (share) => ({ x: along(a.x, via.x, b.x, share), y: along(a.y, via.y, b.y, share) });
  const isOutside = (land) => (share) => Math.hypot(at(share).x - land.x, at(share).y - land.y) > RIM * land.r;
  return { a, via, b, at, start: SHARES.find(isOutside(from)), end: SHARES.findLast(isOutside(to)) };
}

/** The flower with most lit dots says what a flower is. With `showsNames`, the largest of each cluster is named. */
function labelFlowers(paint, { discs }, { dots, names, showsNames }, { unit, width }) {
  const bySize = discs.filter(({ r }) => r > 2 * unit).sort((a, b) => b.lit - a.lit || b.r - a.r);
  const isWide = width >= 600;
  const isNamed = isWide && showsNames;
  const labelled = bySize.filter((disc) => disc === bySize.find(({ cluster }) => !isNamed || cluster === disc.cluster));
  for (const disc of labelled.slice(0, width / (20 * unit) + 1)) {
    const hub = isNamed ? `busy account ${shortName(names[dots[disc.dots[0]]])}` : "a busy account, and its partners";
    const label = isWide ? hub : "a busy account";
    paint.label(label, paint.labelBox(label, { ...disc, r: 1.4 * unit }, 0.85 * unit));
  }
}

export function annotate(paint, layout, picture, box) {
  labelFlowers(paint, layout, picture, box);
  drawFlows(paint, layout, picture, box);
}

/** Where the dots are a sample, their number is not that of the accounts, and is left out. */
export function drawFlows(paint, layout, picture, { unit, width: room }) {
  const { air } = paint;
  const ways = layout.flows.map((flow) => ({ ...flow, ...wayOf(layout, flow) }));
  for (const { a, via, b, at, start, end, from, count: moved } of ways) {
    const width = unit * (0.15 + 0.6 * Math.sqrt(moved / ways[0].count));
    paint.way(a, via, b, { stroke: paint.hue(from), alpha: 1, width, start, end });
    const [neck, behind] = [at(end), at(end - 0.01)];
    const heading = Math.atan2(neck.y - behind.y, neck.x - behind.x);
    air.fillStyle = paint.hue(from);
    air.beginPath();
    for (const turn of [0, 1.65, -1.65]) {
      const reach = (turn ? 0.7 : 1.1) * (width + 0.6 * unit);
      air.lineTo(neck.x + reach * Math.cos(heading + turn), neck.y + reach * Math.sin(heading + turn));
    }
    air.fill();
  }
  for (const { at, start, end, count: moved } of picture.dots.length === picture.accounts ? ways : []) {
    const isShort = Math.hypot(at(end).x - at(start).x, at(end).y - at(start).y) < 11 * unit;
    const label = room < 600 || isShort ? count(moved) : `${count(moved)} account${moved === 1 ? "" : "s"}`;
    // Short of the middle, where the label of the opposite arrow may be.
    const { x, y } = at(start + (isShort ? 0.4 : 0.3) * (end - start));
    paint.label(label, paint.labelBox(label, { x, y: y - unit, r: 0 }, unit));
  }
}
