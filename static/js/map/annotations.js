/** What is written on a map: a lens on one group, and what a plan moves. */

import { count } from "../base/format.js";
import { along } from "./paint.js";
import { polar } from "./territories.js";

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

export function drawLens(paint, { disc, ...lens }, marks, { unit, width, height }) {
  const { air, colours } = paint;
  const scale = lens.r / disc.r;
  const rim = polar(disc, disc.r, Math.atan2(lens.y - disc.y, lens.x - disc.x));
  Object.assign(air, { globalAlpha: 0.15, fillStyle: colours.bg }).fillRect(0, 0, width, height);
  paint.way(rim, rim, lens, { stroke: colours.text, alpha: 1, width: 2 });
  paint.circle(air, disc, { stroke: colours.text, width: 2 });
  paint.circle(air, lens, { fill: colours.surface, stroke: colours.text, width: 2 });
  for (const { seat, owner } of disc.dots.map((dot) => marks[dot])) {
    const at = { x: lens.x + scale * (seat.x - disc.x), y: lens.y + scale * (seat.y - disc.y), r: 0.9 * scale * seat.r };
    paint.circle(air, at, { fill: paint.hue(owner) });
  }
  const clusters = new Set(disc.dots.map((dot) => marks[dot].owner)).size;
  const label = `one group, spread over ${clusters} cluster${clusters === 1 ? "" : "s"}`;
  paint.label(label, paint.labelBox(label, lens, 1.1 * unit));
}

/** Where the dots are a sample, their number is not that of the accounts, and is left out. */
export function drawFlows(paint, layout, picture, { unit, width: room }) {
  const { air } = paint;
  const ways = layout.flows.map((flow) => ({ ...flow, ...wayOf(layout, flow) }));
  for (const { a, via, b, at, start, end, from, count: moved, most } of ways) {
    const width = unit * (0.15 + 0.6 * Math.sqrt(moved / most));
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
  for (const { at, start, end, count: moved, isUnderWay } of picture.dots.length === picture.accounts ? ways : []) {
    const isShort = Math.hypot(at(end).x - at(start).x, at(end).y - at(start).y) < 11 * unit;
    const noun = isUnderWay ? " to go" : isShort ? "" : ` account${moved === 1 ? "" : "s"}`;
    const label = count(moved) + (room < 600 ? "" : noun);
    // Short of the middle, where the label of the opposite arrow may be.
    const { x, y } = at(start + (isShort ? 0.4 : 0.3) * (end - start));
    paint.label(label, paint.labelBox(label, { x, y: y - unit, r: 0 }, unit));
  }
}
