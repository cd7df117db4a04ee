/**
 * Nets: the accounts of one transaction. A net of two is drawn as a line, and a larger one as a hull around its
 * accounts. It is red if it is cut, which is to say that its accounts are in several clusters.
 *
 * @typedef {{ends: number[], weight: number}} Net its dots, and how many transactions had exactly these
 */

import { count } from "../base/format.js";
import { dotNear, isCut } from "./dots.js";
import { polar } from "./territories.js";

/** A dot of this radius shows its number. */
export const NUMBERED_PX = 9;
/** So many nets can be told apart where they overlap. */
export const FEW_NETS = 12;

/** The site's nets, `{accounts, transactions}`, as `Net`s. Those with an account that has no dot are left out. */
export const netsIn = (picture, nets = []) =>
  nets
    .map(({ accounts, transactions }) => ({
      ends: accounts.map((account) => dotNear(picture, account)),
      weight: transactions,
      accounts,
    }))
    .filter(({ ends, accounts }) => ends.every((dot, index) => picture.dots[dot] === accounts[index]));

/** Transactions, each a list of dots, as `Net`s. */
export const weighed = (ties) =>
  [...Map.groupBy(ties, (ends) => String(ends.toSorted())).values()].map((same) => ({
    ends: same[0],
    weight: same.length,
  }));

export const dotsOf = (nets) => [...new Set(nets.flatMap(({ ends }) => ends))];

/** The dots of the lens's `nets` that are of its group, and the others, such as an account for fees. */
export function membersOf(nets, { groups }) {
  const [members, ...others] = [...Map.groupBy(dotsOf(nets), (dot) => groups[dot])]
    .sort(([a, some], [b, more]) => (a < 0) - (b < 0) || more.length - some.length)
    .map(([, dots]) => dots);
  return { members, outsiders: others.flat() };
}

/** Such as "92 nets, 61 cut". */
export function tallyOf(nets, owners) {
  const cut = nets.filter(({ ends }) => isCut(ends, owners)).length;
  return `${count(nets.length)} net${nets.length === 1 ? "" : "s"}, ${cut ? count(cut) : "none"} cut`;
}

/** The corners of the convex hull, clockwise on the screen. */
export function cornersOf(points) {
  const turnsRight = (a, b, c) => (b.x - a.x) * (c.y - a.y) > (b.y - a.y) * (c.x - a.x);
  const half = (sorted) => {
    const chain = [];
    for (const point of sorted) {
      while (chain.length > 1 && !turnsRight(chain.at(-2), chain.at(-1), point)) chain.pop();
      chain.push(point);
    }
    return chain.slice(0, -1);
  };
  const sorted = points.toSorted((a, b) => a.x - b.x || a.y - b.y);
  return [...half(sorted), ...half(sorted.toReversed())];
}

/** The net whose hull has the median area, and so is no sliver and hides little; undefined if there is none. */
export function typical(nets, placeOf) {
  const twiceArea = (sum, a, index, all) => sum + all.at(index - 1).x * a.y - a.x * all.at(index - 1).y;
  const areas = nets.map(({ ends }) => cornersOf(ends.map(placeOf)).reduce(twiceArea, 0));
  return nets[areas.indexOf(areas.toSorted((a, b) => a - b)[areas.length >> 1])];
}

export function centreOf(points) {
  const mean = (axis) => points.reduce((sum, point) => sum + point[axis], 0) / points.length;
  return { x: mean("x"), y: mean("y") };
}

/** A typical cut net, and a whole one far from it, so that each has room for its label. Either may be undefined. */
export function examplesOf(nets, owners, placeOf) {
  const { cut = [], whole = [] } = Object.groupBy(nets, ({ ends }) => (isCut(ends, owners) ? "cut" : "whole"));
  const first = typical(cut, placeOf);
  if (!first) return [first, typical(whole, placeOf)];
  const taken = [...first.ends.map(placeOf), centreOf(first.ends.map(placeOf))];
  const room = ({ ends }) =>
    Math.min(...ends.map(placeOf).flatMap((a) => taken.map((b) => Math.hypot(a.x - b.x, a.y - b.y))));
  const farthest = whole.toSorted((a, b) => room(b) - room(a)).slice(0, Math.ceil(whole.length / 3));
  return [first, typical(farthest, placeOf)];
}

/**
 * One rounded shape that reaches `rim` beyond the `points`. A cut net's outline is broken.
 * If it `standsOut`, it pales what lies below.
 */
export function drawHull({ air, colours }, points, { crosses, rim, alpha = 1, width = 1.5, standsOut = false }) {
  const corners = cornersOf(points);
  const outward = (a, b) => Math.atan2(b.y - a.y, b.x - a.x) - Math.PI / 2;
  air.beginPath();
  corners.forEach((corner, index) => {
    const [before, after] = [corners.at(index - 1), corners[(index + 1) % corners.length]];
    air.arc(corner.x, corner.y, rim, outward(before, corner), outward(corner, after));
  });
  air.closePath();
  if (standsOut) Object.assign(air, { fillStyle: colours.surface, globalAlpha: 0.6 * alpha }).fill();
  const colour = crosses ? colours.crosses : colours.muted;
  Object.assign(air, { fillStyle: colour, strokeStyle: colour, lineWidth: width, globalAlpha: 0.16 * alpha });
  air.fill();
  air.globalAlpha = alpha;
  air.setLineDash(crosses ? [4 * width, 2.5 * width] : []);
  air.stroke();
  air.setLineDash([]);
}

/** Those of `hulls` that pass within `rim` of the fewest other accounts of a ring. */
function clearest(hulls, places, rim) {
  const reaches = (a, b, at) =>
    Math.abs((b.x - a.x) * (at.y - a.y) - (b.y - a.y) * (at.x - a.x)) < rim * Math.hypot(b.x - a.x, b.y - a.y);
  const strangers = hulls.map(({ ends }) => {
    const corners = cornersOf(ends.map((dot) => places.get(dot)));
    const isReached = (at) => corners.some((a, index) => reaches(a, corners.at(index - 1), at));
    return [...places].filter(([dot, at]) => !ends.includes(dot) && isReached(at)).length;
  });
  return hulls.filter((_, index) => strangers[index] === Math.min(...strangers));
}

/**
 * The accounts of `nets` on a ring, where no hull encloses a stranger. One hull stands out, and its accounts are ringed.
 * The dots are sorted by the picture's owners, so they keep their places whatever `owners` are shown. Returns those places.
 */
export function drawRing(paint, circle, nets, { picture, owners }) {
  const dots = dotsOf(nets).sort((a, b) => picture.owners[a] - picture.owners[b] || a - b);
  const r = Math.min(0.16 * circle.r, (0.8 * Math.PI * circle.r) / (dots.length + Math.PI));
  const places = new Map(
    dots.map((dot, index) => [dot, { ...polar(circle, circle.r - 1.7 * r, (2 * Math.PI * index) / dots.length), r }]),
  );
  const strength = Math.min(1, 2.6 / Math.sqrt(nets.length));
  const hulls = nets.filter(({ ends }) => ends.length > 2);
  const first = typical(clearest(hulls, places, 1.35 * r), (dot) => places.get(dot));
  const hull = ({ ends }, style) =>
    drawHull(
      paint,
      ends.map((dot) => places.get(dot)),
      { crosses: isCut(ends, owners), ...style },
    );
  for (const net of hulls) if (net !== first) hull(net, { rim: 0.6 * r, alpha: strength, width: 1 });
  for (const { ends, weight } of nets.filter((net) => net.ends.length === 2)) {
    const [a, b] = ends.map((dot) => places.get(dot));
    const stroke = isCut(ends, owners) ? paint.colours.crosses : paint.colours.muted;
    paint.way(a, a, b, { stroke, alpha: 1.5 * strength, width: Math.min(4, weight * (0.5 + 1.5 * strength)) });
  }
  if (first) hull(first, { rim: 1.35 * r, width: 2.5, standsOut: nets.length > FEW_NETS });
  for (const [dot, place] of places) {
    paint.circle(paint.air, place, { fill: paint.hue(owners[dot]) });
    if (first?.ends.includes(dot) && nets.length > FEW_NETS)
      paint.circle(paint.air, place, { stroke: paint.colours.text, width: 2.5 });
    if (r >= NUMBERED_PX) paint.number(picture.dots[dot], place);
  }
  return places;
}
