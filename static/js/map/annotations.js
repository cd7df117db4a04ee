/** What is written on a map: a lens on one group, what a plan moves, and the names of hubs. */

import { count } from "../base/format.js";
import { shortName } from "./dots.js";
import { drawRing, tallyOf } from "./nets.js";
import { along } from "./paint.js";
import { polar } from "./territories.js";

/** An arrow begins and ends at this share of a territory's radius. */
const RIM = 0.75;
/** Opposite arrows keep to the right by this share of it. */
const LANE = 0.16;
const SHARES = Array.from({ length: 101 }, (_, index) => index / 100);
/** Beside a line of territories, each arch stands at most so many units above the next shorter one. */
const STOREY = 2.2;
/** Each named hub needs so many squares of the labels' size. */
const ROOM_PER_NAME = 270;

const reaches = (a, b) => a.left < b.left + b.width && a.top < b.top + b.height;
const overlap = (a, b) => reaches(a, b) && reaches(b, a);
const curve = (a, via, b) => ({ a, via, b, at: (share) => ({ x: along(a.x, via.x, b.x, share), y: along(a.y, via.y, b.y, share) }) });

/** From rim to rim on the open side of a line of territories. A longer arch is higher, and its feet stand further out. */
function archOf(lands, [from, to], hasOpposite, unit) {
  const line = [...lands.values()];
  const steps = line.indexOf(to) - line.indexOf(from);
  const storey = Math.abs(steps) - (hasOpposite && steps < 0 ? 0.35 : 1);
  const { x, y, depth } = from.open;
  const lean = (Math.sign(steps) * (x ? 0.8 : 0.9)) / (1 + 0.9 * storey);
  const [a, b] = [polar(from, from.r, Math.atan2(y, x) + lean), polar(to, to.r + 0.7 * unit, Math.atan2(y, x) - lean)];
  const rim = Math.max(...line.map(({ r }) => r));
  const height = rim + (x ? 1.6 : 0.4) * unit + storey * Math.min(STOREY * unit, (depth - 1.6 * unit * (1 + x)) / (line.length - 2));
  const top = { x: (from.x + to.x) / 2 + x * height, y: (from.y + to.y) / 2 + y * height };
  return { ...curve(a, { x: 2 * top.x - (a.x + b.x) / 2, y: 2 * top.y - (a.y + b.y) / 2 }, b), start: 0, end: 1, labelAt: 0.5 };
}

export function wayOf({ lands, bend, flows }, flow, unit) {
  const [from, to] = [lands.get(flow.from), lands.get(flow.to)];
  const hasOpposite = flows.some((other) => other.from === flow.to && other.to === flow.from);
  if (from.open) return archOf(lands, [from, to], hasOpposite, unit);
  const side = (hasOpposite * LANE * from.r) / Math.hypot(to.x - from.x, to.y - from.y);
  const shifted = ({ x, y }) => ({ x: x - side * (to.y - from.y), y: y + side * (to.x - from.x) });
  const turn = bend(flow.from, flow.to, from, to);
  // Around a third territory there is less room for two lanes.
  const isDetour = Math.hypot(from.x + to.x - 2 * turn.x, from.y + to.y - 2 * turn.y) > 1;
  const { a, via, b, at } = curve(shifted(from), isDetour ? turn : shifted(turn), shifted(to));
  const isOutside = (land) => (share) => Math.hypot(at(share).x - land.x, at(share).y - land.y) > RIM * land.r;
  return { a, via, b, at, start: SHARES.find(isOutside(from)), end: SHARES.findLast(isOutside(to)) };
}

/** One group with its nets, tied to the `disc` where it stands on the map. */
export function drawLens(paint, { disc, nets, members, outsiders, ...lens }, scene, { unit }) {
  const { air, colours } = paint;
  if (disc) {
    const rim = polar(disc, disc.r, Math.atan2(lens.y - disc.y, lens.x - disc.x));
    paint.way(rim, rim, lens, { stroke: colours.text, alpha: 0.45, width: 1 });
    paint.circle(air, disc, { stroke: colours.text, width: 2 });
  }
  paint.circle(air, lens, { fill: colours.surface, stroke: colours.text, width: 2 });
  const places = drawRing(paint, lens, nets, scene);
  const clusters = new Set(members.map((dot) => scene.owners[dot])).size;
  const guests = outsiders.length ? `with ${outsiders.length} outsider${outsiders.length === 1 ? "" : "s"}: ` : "";
  const lines = [`one group, in ${clusters} cluster${clusters === 1 ? "" : "s"}`, guests + tallyOf(nets, scene.owners)];
  lines.forEach((line, index) => paint.label(line, paint.labelBox(line, { ...lens, r: lens.r + 1.6 * unit * index }, 1.05 * unit)));
  return places;
}

/** The accounts that FM is about to move, or has just moved, each with the way that it has come. */
export function drawMovers(paint, { seatBefore, bend }, { ringed, ownersBefore }, marks) {
  for (const dot of ringed) {
    const [from, mark] = [seatBefore(dot), marks[dot]];
    const way = { stroke: paint.hue(ownersBefore[dot]), alpha: 0.9, width: 2, end: mark.trip?.t ?? 1 };
    if (ownersBefore[dot] !== mark.owner) paint.way(from, bend(ownersBefore[dot], mark.owner, from, mark.seat), mark.seat, way);
  }
  for (const mark of ringed.map((dot) => marks[dot])) paint.circle(paint.air, mark, { fill: paint.hue(mark.owner), stroke: paint.colours.text, width: 2 });
}

/** Where the dots are a sample, their number is not that of the accounts, and is left out. */
export function drawFlows(paint, layout, picture, { unit, width: room }) {
  const { air } = paint;
  const ways = layout.flows.map((flow) => ({ ...flow, ...wayOf(layout, flow, unit) }));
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
  for (const { at, start, end, labelAt, count: moved, isUnderWay } of picture.dots.length === picture.accounts ? ways : []) {
    const isShort = Math.hypot(at(end).x - at(start).x, at(end).y - at(start).y) < 11 * unit;
    const noun = isUnderWay ? " to go" : isShort ? "" : ` account${moved === 1 ? "" : "s"}`;
    const label = count(moved) + (room < 600 ? "" : noun);
    // Short of the middle, where the label of the opposite arrow may be.
    const { x, y } = at(labelAt ?? start + (isShort ? 0.4 : 0.3) * (end - start));
    paint.label(label, paint.labelBox(label, { x, y: y - unit, r: 0 }, unit));
  }
}

/** The busiest of `hubs`, which are circles with a `name`, first, as far as there is room. */
export function drawHubNames(paint, hubs, { width, height, unit }) {
  const most = (width * height) / (ROOM_PER_NAME * unit ** 2);
  const taken = [];
  for (const hub of hubs) {
    const place = paint.labelBox(shortName(hub.name), hub, 0.85 * unit);
    const withDot = { ...place, top: hub.y - hub.r, height: place.top + place.height - hub.y + hub.r };
    if (taken.some((other) => overlap(withDot, other))) continue;
    paint.label(shortName(hub.name), place);
    if (taken.push(withDot) >= most) return;
  }
}
