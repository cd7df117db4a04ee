/**
 * Where the dots of a picture (dots.js) stand. Pure: the same picture and size give the same layout.
 *
 * @typedef {{x: number, y: number, r: number}} Circle
 * @typedef {Circle & {alpha?: number}} Seat
 * @typedef {Circle & {open?: {x: number, y: number, depth: number}}} Land in a line, `open` is the direction of the free
 *   side, and the room there
 * @typedef {object} Layout
 * @property {Map<number, Land>} lands the territory of each cluster; none in the layout "groups"
 * @property {(Circle & {dots: number[], cluster?: number})[]} discs one around each group, or its part in one cluster
 * @property {Circle} [lens] where the picture's `lens`, one group with its nets, is shown magnified
 * @property {(dot: number, owner: number) => Seat} seat
 * @property {(from: number, to: number, a: Circle, b: Circle) => {x: number, y: number}} bend the control point of a way
 *   from `a` in one cluster to `b` in another
 * @property {(dot: number, mark: object, seat: Seat) => object} [tripOf] how a dot gets to its seat, if not as usual
 */

import { packSiblings } from "../../vendor/d3-hierarchy/d3-hierarchy.min.js";
import { count as written } from "../base/format.js";
import { hubsOf } from "./dots.js";
import { untangle } from "./untangle.js";

export const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));
/** In a sunflower each dot has the area of a circle of radius 1, its "pitch". A dot fills this much of that radius. */
const FILL = 0.66;
/** Dots below this radius would look grey, so they fill more. */
const SMALL_PX = 1.7;
/** The distance between the centres of territories, in radii. */
const APART = 2.36;
/** So many territories stand in one line, with their names on one side and the arrows on the other. */
const IN_LINE = { least: 4, most: 6 };
/** The room for the arrows beside a line, in units for each territory. */
const ARCH_ROOM = 1.35;
/** The radius of a drained cluster, as a share of the others'. */
const SMALL_LAND = 0.22;
/** The width of a territory's name without its figures, and that of a figure, in units (css/map.css). */
const NAME_WIDTH = 5.9;
const LETTER_WIDTH = 0.62;
/** The page's link and button in the lower corners, in units. */
const LINK = { width: 8.5, height: 1.6 };
/** The room around a group's dots, and between groups, in pitches. */
const MARGIN = 0.6;
const GAP = 0.5;
/** A sunflower of so few dots is lopsided. */
const RING_MAX = 6;
/** A dot that waits at the rim has this share of the usual area. */
const RIM_ROOM = 0.7;
/** The opacity of accounts without traffic, and of a crowd whose ties are all that there is to see. */
const IDLE = 0.16;
const CROWD = 0.4;

/** A fixed number from 0 to 1 for each integer, in no order. */
export function scatter(number) {
  const mixed = Math.imul(number ^ (number >>> 15), 0x2c1b3c6d);
  const twice = Math.imul(mixed ^ (mixed >>> 12), 0x297a2d39);
  return ((twice ^ (twice >>> 15)) >>> 0) / 2 ** 32;
}

export const polar = ({ x, y }, distance, angle) => ({ x: x + distance * Math.cos(angle), y: y + distance * Math.sin(angle) });
const middle = (a, b) => ({ x: (a.x + b.x) / 2, y: (a.y + b.y) / 2 });
export const radiusAt = (pitch) => Math.max(FILL * pitch, Math.min(0.84 * pitch, SMALL_PX));

/** `count` seats that fill a circle evenly, or the ring outside `inner`, from the centre outwards. */
function sunflower(centre, count, outer, inner = 0, pitchMax = Infinity) {
  const pitch = Math.sqrt((outer ** 2 - inner ** 2) / count);
  return Array.from({ length: count }, (_, index) => ({
    ...polar(centre, count === 1 && !inner ? 0 : Math.sqrt(inner ** 2 + pitch ** 2 * (index + 0.5)), index * GOLDEN_ANGLE),
    r: radiusAt(Math.min(pitch, pitchMax)),
  }));
}

/** Whether the name below each of the circles at `centres` is clear of the other circles and names. */
function areNamesClear(centres, r, name) {
  return centres.every(([x, y], index) => centres.every(([otherX, otherY], other) => {
    const [across, down] = [Math.abs(otherX - x), otherY - y];
    const toName = Math.hypot(Math.max(0, across - name.width / 2), Math.max(0, r - down, down - r - name.height));
    return other === index || (toName >= r && (across >= name.width || Math.abs(down) >= name.height));
  }));
}

/**
 * `count` equal circles, as large as the box allows: in a row or column, in a zigzag, or in a grid. Below each is room
 * for its name, and for `letters` more beside that. In a line that is open to the right, the names are on the left.
 */
export function territories(count, { width, height, unit, top = (width > height ? 5 : 4.6) * unit, letters = 0 }) {
  const name = { width: (NAME_WIDTH + LETTER_WIDTH * (letters + String(count).length)) * unit, height: 2 * unit };
  const aboveLink = height - LINK.height * unit;
  if (count >= IN_LINE.least && count <= IN_LINE.most) {
    const line = (width > height ? inRow : inColumn)(count, { width, height: aboveLink, unit, top }, name);
    if (line?.[0].r >= 1.7 * unit) return line;
  }
  const isOnLink = ({ x, y, r }) => Math.max(x, width - x) + name.width / 2 > width - LINK.width * unit && y + r + name.height > aboveLink;
  const circles = arranged(count, { width, height, unit, top }, name);
  return circles.some(isOnLink) ? arranged(count, { width, height: aboveLink, unit, top }, name) : circles;
}

/** Null if the names do not fit. */
function inRow(count, { width, height, unit, top }, name) {
  const bottom = height - name.height;
  const r = Math.min((width - 8) / (2 + (count - 1) * APART), (bottom - top - ARCH_ROOM * count * unit) / 2);
  const step = Math.min(Math.max(3.2 * r, name.width), (width - Math.max(2 * r + 8, name.width)) / (count - 1));
  if (step < name.width) return null;
  const y = Math.min(bottom - r, (top + bottom + ARCH_ROOM * count * unit) / 2);
  const open = { x: 0, y: -1, depth: y - r - top };
  return Array.from({ length: count }, (_, index) => ({ x: width / 2 + (index - (count - 1) / 2) * step, y, r, open }));
}

function inColumn(count, { width, height, unit, top }, name) {
  const step = (height - top) / count;
  const r = Math.min(step / 2 - 4, (width - name.width - ARCH_ROOM * (count + 1) * unit) / 2);
  const x = Math.max(width / 2, name.width + r);
  const open = { x: 1, y: 0, depth: width - x - r };
  return Array.from({ length: count }, (_, index) => ({ x, y: top + (index + 0.5) * step, r, open }));
}

function arranged(count, { width, height, unit, top }, name) {
  const label = name.height;
  const room = [width - 8, height - top - label];
  const spanOf = (r) => room[0] - Math.max(2 * r, name.width - 8);
  const candidates = [];
  for (let rows = 1; rows <= count; rows += 1) {
    const columns = Math.ceil(count / rows);
    const r = Math.min(room[0] / (2 + (columns - 1) * APART), (room[1] - (rows - 1) * label) / (2 * rows));
    const step = [Math.min(Math.max(3.2 * r, name.width), spanOf(r) / (columns - 1 || 1)), 2 * r + label];
    const countInRow = (index) => Math.min(columns, count - (index - (index % columns)));
    const at = (index) => [((index % columns) - (countInRow(index) - 1) / 2) * step[0], (Math.floor(index / columns) - (Math.ceil(count / columns) - 1) / 2) * step[1]];
    const isClear = columns === 1 || step[0] >= Math.max(name.width, 2.1 * r);
    candidates.push({ r, at, isClear, worth: r * (rows === 1 ? 1.12 : 1) });
  }
  const [long, short] = width > height ? [0, 1] : [1, 0];
  for (let r = Math.min(...room) / 2; count > 1 && r > 4; r -= 1) {
    const spans = [spanOf(r), room[1] - 2 * r];
    const [step, swing] = [spans[long] / (count - 1), spans[short]];
    if (Math.hypot(step, swing) < (APART - 0.16) * r || 2 * step < 2 * r + label) continue;
    const at = (index) => Object.assign([], { [long]: (index - (count - 1) / 2) * step, [short]: (index % 2 ? -0.5 : 0.5) * swing * (long ? -1 : 1) });
    if (!areNamesClear(Array.from({ length: count }, (_, index) => at(index)), r, name)) continue;
    candidates.push({ r, at, isClear: true, worth: r });
    break;
  }
  // If the box is too small for all the names, the circles come first.
  const clear = candidates.filter(({ r, isClear }) => isClear && r >= unit);
  const { r, at } = (clear.length ? clear : candidates).reduce((best, other) => (other.worth > best.worth ? other : best));
  return Array.from({ length: count }, (_, index) => ({ x: width / 2 + at(index)[0], y: top + room[1] / 2 + at(index)[1], r: Math.max(4, r) }));
}

/** The point that the ways between two territories pass: halfway, or beside a territory that lies between them. */
function passOf(from, to, lands, spread) {
  const half = middle(from, to);
  const length = Math.hypot(to.x - from.x, to.y - from.y);
  const along = { x: (to.x - from.x) / length, y: (to.y - from.y) / length };
  const isBetween = (land) => {
    const [x, y] = [land.x - half.x, land.y - half.y];
    return land !== from && land !== to && Math.abs(x * along.x + y * along.y) < length / 2 && Math.abs(x * along.y - y * along.x) < 0.8 * land.r;
  };
  if (!lands.some(isBetween)) return { ...half, spread };
  const r = Math.max(...lands.map((land) => land.r));
  const clearance = r * (1.24 + (from.open ? 0.25 * (lands.filter(isBetween).length - 1) : 0));
  const side = Math.sign(along.x || along.y) * Math.min(clearance, along.x ? half.y - 0.2 * r : Infinity);
  return { x: half.x + side * along.y, y: half.y - side * along.x, spread: 0.24 };
}

export function landsOf({ accounts, clusters, verdict }, box) {
  const circles = territories(clusters.length, { letters: written(accounts).length, ...box });
  const lands = new Map(clusters.map((cluster, index) => [cluster, { ...circles[index], r: circles[index].r * (box.small?.includes(cluster) ? SMALL_LAND : 1) }]));
  const passes = new Map(clusters.map((from) => [from, new Map(clusters.map((to) => [to, passOf(lands.get(from), lands.get(to), [...lands.values()], verdict === "few" ? 1 : 0.5)]))]));
  const bend = (from, to, a, b) => {
    const half = middle(a, b);
    if (from === to) return half;
    const pass = passes.get(from).get(to);
    const centre = middle(lands.get(from), lands.get(to));
    return { x: 2 * (pass.x + pass.spread * (half.x - centre.x)) - half.x, y: 2 * (pass.y + pass.spread * (half.y - centre.y)) - half.y };
  };
  return { lands, bend, radius: circles[0].r, heading: (from, to) => Math.atan2(passes.get(from).get(to).y - lands.get(from).y, passes.get(from).get(to).x - lands.get(from).x) };
}

/** A seat for a dot that is in a cluster where the layout did not expect it. */
const guestSeat = (account, land, seat, inner = 0) => ({
  ...seat, ...polar(land, Math.sqrt(inner ** 2 + scatter(account + 1e7) * ((0.96 * land.r) ** 2 - inner ** 2)), 2 * Math.PI * scatter(account + 2e7)),
});

const shuffled = (picture, dots) => dots.map((dot) => [scatter(picture.dots[dot]), dot]).sort(([a], [b]) => a - b).map(([, dot]) => dot);

/** At this pitch a dot has room for its number, and grows no more. Groups spread further, so that their ties show. */
export const pitchMaxOf = ({ unit }) => Math.max(26, 2 * unit);
const SPREAD_MAX = 1.7;

/** Hubs are drawn large, so those among `dots` swap seats until they stand apart, the busiest in the middle. */
function spreadHubs(hubs, dots, circle, seats) {
  hubs.filter((hub) => dots.includes(hub)).forEach((hub, rank, { length }) => {
    const { x, y } = polar(circle, 0.8 * circle.r * Math.sqrt(rank / length), rank * GOLDEN_ANGLE);
    const distance = (dot) => Math.hypot(seats[dot].x - x, seats[dot].y - y);
    const nearest = dots.reduce((best, dot) => (distance(dot) < distance(best) ? dot : best));
    [seats[hub], seats[nearest]] = [seats[nearest], seats[hub]];
  });
}

/** Each cluster's dots, spread evenly over its territory. Where most accounts are idle, those lie behind the others. */
function trafficLayout(picture, box, hubs, owners) {
  const { lands, bend, radius } = landsOf(picture, box);
  const seats = [];
  const isBehind = (dot) => (picture.verdict === "few" || (picture.transactions > 0 && picture.per_idle_dot > picture.per_dot)) && picture.loads[dot] === 0;
  const byOwner = Map.groupBy(shuffled(picture, [...picture.dots.keys()]), (dot) => owners[dot]);
  const most = Math.max(...[...byOwner.values()].map((dots) => dots.length));
  for (const [cluster, all] of byOwner) {
    for (const [pale, dots] of Map.groupBy(all, isBehind)) {
      const isInFront = !pale && dots.length < all.length;
      const outer = radius * (isInFront ? 0.86 : 0.97 * Math.sqrt(all.length / most));
      sunflower(lands.get(cluster), dots.length, outer, 0, pitchMaxOf(box)).forEach((seat, index) => {
        seats[dots[index]] = { ...seat, alpha: pale ? IDLE : 1 };
      });
      spreadHubs(hubs, dots, { ...lands.get(cluster), r: outer }, seats);
    }
  }
  const placesIn = (cluster) => sunflower(lands.get(cluster), 80, 0.86 * radius);
  if (picture.verdict === "few") untangle(seats, { ties: picture.ties, owners, bend, placesIn });
  const seat = (dot, owner) => (owner === owners[dot] ? seats[dot] : guestSeat(picture.dots[dot], lands.get(owner), seats[dot]));
  return { lands, bend, discs: [], seat };
}

/** Discs for the lists of dots in `byGroup`, largest first, in pitches. Dots that are in no group share one without an outline. */
function discsOf(byGroup) {
  const loose = [...byGroup].flatMap(([group, dots]) => (group < 0 || dots.length < 2 ? dots : []));
  const lists = [...byGroup].filter(([group, dots]) => group >= 0 && dots.length > 1).map(([, dots]) => ({ dots }));
  if (loose.length) lists.push({ dots: loose, isLoose: true });
  return lists.map((disc) => ({ ...disc, r: Math.sqrt(disc.dots.length) + MARGIN + GAP })).sort((a, b) => b.dots.length - a.dots.length);
}

/** Scale `discs` from pitches to pixels around `centre`, and seat their dots. */
function seatInDiscs(discs, centre, pitch, { seats, hubs, box }) {
  return discs.flatMap(({ x, y, r, dots, isLoose }) => {
    const disc = { x: centre.x + pitch * x, y: centre.y + pitch * y, r: pitch * (r - GAP), dots };
    const isRing = dots.length > 1 && dots.length <= RING_MAX;
    const onRing = (index) => polar(disc, disc.r - 1.05 * pitch, (2 * Math.PI * index) / dots.length - Math.PI / 2);
    sunflower(disc, dots.length, pitch * Math.sqrt(dots.length), 0, pitchMaxOf(box)).forEach((seat, index) => {
      seats[dots[index]] = isRing ? { ...seat, ...onRing(index) } : seat;
    });
    spreadHubs(hubs, dots, disc, seats);
    return isLoose ? [] : [disc];
  });
}

const reachOf = (discs) => Math.max(0, ...discs.map(({ x, y, r }) => Math.hypot(x, y) + r));

/** packSiblings leaves a ragged edge, so the discs that stick out move to the innermost gaps. */
function packRound(discs) {
  packSiblings(discs);
  if (discs.length < 20) return discs;
  const distance = ({ x, y }) => Math.hypot(x, y);
  for (let moved = 0; moved < 30; moved += 1) {
    const outermost = discs.reduce((a, b) => (distance(b) + b.r > distance(a) + a.r ? b : a));
    const rim = discs.filter((disc) => disc !== outermost && distance(disc) + disc.r > distance(outermost) - 4 * outermost.r);
    const isFree = (point) => rim.every((disc) => (disc.x - point.x) ** 2 + (disc.y - point.y) ** 2 >= (disc.r + outermost.r - GAP) ** 2);
    const gap = sunflower({ x: 0, y: 0 }, 2_000, distance(outermost) - 0.5, Math.max(0, distance(outermost) - 2 * outermost.r)).find(isFree);
    if (!gap) break;
    Object.assign(outermost, { x: gap.x, y: gap.y });
  }
  return discs;
}

/** Like d3's packSiblings, but into an ellipse: each disc takes the first point of a spiral at which it is free. */
function packWide(discs, aspect) {
  const area = discs.reduce((sum, { r }) => sum + r * r, 0);
  const reach = Math.max(Math.sqrt(2.2 * area), (3.2 * discs[0].r) / Math.sqrt(Math.max(aspect, 1 / aspect)));
  const points = sunflower({ x: 0, y: 0 }, Math.min(40_000, 6_000 + 60 * discs.length), reach)
    .map(({ x, y }) => ({ x: x * Math.sqrt(aspect), y: y / Math.sqrt(aspect), room: Infinity }));
  let open = points;
  const smallest = discs.at(-1).r;
  for (const [index, disc] of discs.entries()) {
    const { x, y } = open.find(({ room }) => room >= disc.r) ?? points.at(-1);
    Object.assign(disc, { x, y });
    for (const point of open) {
      if (Math.abs(point.x - x) < 2 * disc.r) point.room = Math.min(point.room, Math.sqrt((point.x - x) ** 2 + (point.y - y) ** 2) - disc.r);
    }
    if (index % 16 === 0) open = open.filter(({ room }) => room >= smallest);
  }
}

/** The lens takes the right side of a wide `box`, or the bottom of a narrow one. Returns it, and the box that is left. */
export function besideLens(box) {
  const { width, height, unit } = box;
  const isWide = width > height;
  const r = isWide ? Math.min((height - 7 * unit) / 2, 0.14 * width) : Math.min(0.17 * height, 0.3 * width);
  const lens = { x: width - Math.max(r + 0.5 * unit, 7 * unit), y: height - r - 3.6 * unit, r };
  return { lens, rest: isWide ? { ...box, width: lens.x - r - unit } : { ...box, height: lens.y - r - 0.5 * unit } };
}

/** The nets of a few transfers are plain to see without a lens. */
export const hasLens = ({ lens, verdict }) => lens?.length > 0 && verdict !== "few";

/** Dots stand with those that they trade with, whoever owns them. Accounts without traffic fade away. */
function groupsLayout(picture, box, hubs) {
  const { width, height, unit } = box;
  const trading = shuffled(picture, [...picture.dots.keys()].filter((dot) => picture.loads[dot] > 0));
  const discs = discsOf(Map.groupBy(trading, (dot) => picture.groups[dot]));
  const top = (width > height ? 3 : 6.5) * unit;
  const room = { x: width / 2, y: (height - top) / 2 };
  const seats = [];
  const behind = trafficLayout(picture, box, hubs, picture.owners);
  const seat = (dot, owner) => seats[dot] ?? { ...behind.seat(dot, owner), r: 0 };
  const layout = { lands: new Map(), discs: [], seat, bend: (from, to, a, b) => middle(a, b) };
  if (discs.length === 0) return layout;
  packWide(discs, room.x / room.y);
  const span = (axis) => [Math.min(...discs.map((disc) => disc[axis] - disc.r)), Math.max(...discs.map((disc) => disc[axis] + disc.r))];
  const [[left, right], [upper, lower]] = [span("x"), span("y")];
  const pitch = Math.min(SPREAD_MAX * pitchMaxOf(box), (2 * room.x) / (right - left), (2 * room.y) / (lower - upper));
  const centre = { x: room.x - (pitch * (left + right)) / 2, y: top + room.y - (pitch * (upper + lower)) / 2 };
  layout.discs = seatInDiscs(discs, centre, pitch, { seats, hubs, box });
  if (layout.discs.length > 0) return layout;
  // Without groups there is one crowd, which fills the picture.
  const stretch = { x: room.x / (pitch * discs[0].r), y: room.y / (pitch * discs[0].r) };
  for (const dot of trading) {
    const { x, y, r } = seats[dot];
    seats[dot] = { x: room.x + 0.94 * (x - room.x) * stretch.x, y: top + room.y + 0.94 * (y - top - room.y) * stretch.y, r, alpha: hubs.includes(dot) ? 1 : CROWD };
  }
  return layout;
}

/** The dots that leave a cluster queue along its rim, on the side of their target, in the plan's order. */
function seatAtRim(leaving, ring, { targets }, heading, seats) {
  const byTarget = [...Map.groupBy(leaving, (dot) => targets[dot])].sort(([a], [b]) => heading(a) - heading(b));
  const start = heading(byTarget[0][0]) - (Math.PI * byTarget[0][1].length) / leaving.length;
  const turn = ({ x, y }) => (Math.atan2(y - ring.y, x - ring.x) - start + 4 * Math.PI) % (2 * Math.PI);
  const queue = byTarget.flatMap(([, dots]) => dots);
  const isOneRow = queue.length * 2 * ring.pitch < 2 * Math.PI * ring.inner;
  const places = isOneRow
    ? queue.map((_, index) => ({ ...polar(ring, ring.outer - ring.pitch, heading(byTarget[0][0]) + ((index - (queue.length - 1) / 2) * 2 * ring.pitch) / ring.inner), r: radiusAt(ring.pitch) }))
    : sunflower(ring, queue.length, ring.outer, ring.inner, ring.pitch).map((seat) => [turn(seat), seat]).sort(([a], [b]) => a - b).map(([, seat]) => seat);
  places.forEach((seat, index) => {
    seats[queue[index]] = seat;
  });
}

/** Each group has a disc in the cluster that the plan gives it. Without `hasRim`, the discs fill the territory. */
function homesLayout(picture, box, hubs, hasRim) {
  const { owners, targets, loads, groups, clusters } = picture;
  const { lands, bend, radius, heading } = landsOf(picture, box);
  const all = shuffled(picture, [...picture.dots.keys()]);
  const staying = all.filter((dot) => owners[dot] === targets[dot]);
  const leaving = picture.order ?? all.filter((dot) => owners[dot] !== targets[dot]).sort((a, b) => groups[a] - groups[b]);
  const leavingFrom = Map.groupBy(leaving, (dot) => owners[dot]);
  const idleIn = Map.groupBy(staying.filter((dot) => loads[dot] === 0), (dot) => owners[dot]);
  const settling = Map.groupBy([...staying.filter((dot) => loads[dot] > 0), ...leaving], (dot) => targets[dot]);
  const packs = clusters.map((cluster) => {
    const discs = packRound(discsOf(Map.groupBy(settling.get(cluster) ?? [], (dot) => groups[dot])));
    const inner = reachOf(discs);
    const waiting = hasRim ? leavingFrom.get(cluster)?.length ?? 0 : 0;
    return { cluster, discs, inner, waiting, outer: waiting ? Math.max(inner + 1.5, Math.sqrt((inner + 1) ** 2 + RIM_ROOM * waiting)) : inner };
  });
  const outer = 0.97 * radius;
  const pitch = Math.min(SPREAD_MAX * pitchMaxOf(box), outer / Math.max(...packs.map((pack) => pack.outer)));
  const [homes, waits] = [[], []];
  const discs = packs.flatMap(({ cluster, discs: packed, inner, waiting }) => {
    const land = lands.get(cluster);
    const idle = idleIn.get(cluster) ?? [];
    // Accounts without traffic lie behind the discs.
    const isCovered = (seat) => packed.some(({ x, y, r }) => Math.hypot(land.x + pitch * x - seat.x, land.y + pitch * y - seat.y) < pitch * (r - GAP));
    const behind = picture.verdict === "few" ? 0 : Math.min(inner * pitch, 0.92 * outer);
    sunflower(land, idle.length, outer, behind, pitch).forEach((seat, index) => {
      homes[idle[index]] = { ...seat, alpha: IDLE, r: !behind && isCovered(seat) ? 0 : seat.r };
    });
    const ring = { ...land, pitch: Math.min(pitch, pitchMaxOf(box)), outer, inner: Math.sqrt(Math.max(0, Math.min((outer - 2 * pitch) ** 2, outer ** 2 - RIM_ROOM * waiting * pitch ** 2))) };
    if (waiting) seatAtRim(leavingFrom.get(cluster), ring, picture, (to) => heading(cluster, to), waits);
    return seatInDiscs(packed, land, pitch, { seats: homes, hubs, box }).map((disc) => ({ ...disc, cluster }));
  });
  const seat = (dot, owner) => {
    if (owner === targets[dot]) return homes[dot];
    return (owner === owners[dot] && waits[dot]) || guestSeat(picture.dots[dot], lands.get(owner), homes[dot], 0.9 * radius);
  };
  return { lands, bend, discs, seat };
}

/**
 * @param {"traffic" | "homes" | "groups" | "plan" | "result"} name
 * @param {{width: number, height: number, unit: number, small?: number[]}} box `unit` is the size of the labels, and `small` lists clusters
 * @param {number[]} owners those that the layouts "traffic" and "homes" are made for
 * @returns {Layout}
 */
export function layoutOf(name, picture, box, owners = picture.owners) {
  const hubs = hubsOf(picture);
  if (name === "traffic") return trafficLayout(picture, box, hubs, owners);
  if (name === "homes") return homesLayout({ ...picture, owners, targets: owners, order: [] }, box, hubs, false);
  if (name !== "groups") return homesLayout(picture, box, hubs, name === "plan");
  const { lens, rest = box } = hasLens(picture) ? besideLens(box) : {};
  return { ...groupsLayout(picture, rest, hubs), lens };
}
