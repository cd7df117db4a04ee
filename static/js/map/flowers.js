/**
 * Where the dots of a replay stand: each hub in a flower of its followers, and the other accounts around the flowers.
 * An epoch's seating grows out of the one before, so that little moves but the accounts that really do. Pure.
 *
 * Lengths are in pitches (territories.js), from the centre of a cluster's territory.
 */

import { packEnclose } from "../../vendor/d3-hierarchy/d3-hierarchy.min.js";
import { GOLDEN_ANGLE, landsOf, pitchMaxOf, polar, radiusAt } from "./territories.js";

const ORIGIN = { x: 0, y: 0 };
const GAP = 1.5;
/** Accounts outside the flowers stand so many pitches apart. */
const LOOSE = 1.35;
/** Where they are small, they are also pale, so that the flowers stand out. */
const PALE = 0.55;
const PALE_MAX_PX = 2.6;
/** "33 % of the work", which stands beside the name of a territory, is as wide as so many figures. */
const WORK_LETTERS = 13;
/** The territories leave room for the arrows between them. */
const LAND = 0.88;
const RELAXING_STEPS = 160;
/** The first epochs are drawn at most so many times as large as the last is likely to be. */
const MAGNIFIED_MAX = 1.7;
const OPENING_MS = 700;
export const FLIGHT_MS = 1_300;

const distance = (a, b) => Math.sqrt((a.x - b.x) ** 2 + (a.y - b.y) ** 2);

/** `members` keep their places in the list `before`. Its last ones, and then the newcomers, fill the holes. */
function keepOrder(before, members) {
  const [wanted, had] = [new Set(members), new Set(before)];
  const last = before.slice(members.length).filter((dot) => wanted.has(dot));
  const spare = [...last, ...members.filter((dot) => !had.has(dot))];
  let next = 0;
  return members.map((_, place) => (wanted.has(before[place]) ? before[place] : spare[next++]));
}

/** Push overlapping flowers apart while all sink to the centre. Small ones give way. */
function relax(flowers) {
  for (let step = 0; step < RELAXING_STEPS; step += 1) {
    const sinking = step < 0.75 * RELAXING_STEPS ? 0.97 : 1;
    flowers.forEach((a, index) => {
      Object.assign(a, { x: a.x * sinking, y: a.y * sinking });
      for (const b of flowers.slice(0, index)) {
        const apart = distance(a, b);
        const push = Math.max(0, a.r + b.r + GAP - apart) / (apart || 1);
        const [x, y, share] = [push * (a.x - b.x), push * (a.y - b.y), b.r ** 2 / (a.r ** 2 + b.r ** 2)];
        Object.assign(a, { x: a.x + share * x, y: a.y + share * y });
        Object.assign(b, { x: b.x - (1 - share) * x, y: b.y - (1 - share) * y });
      }
    });
  }
  const { x, y } = packEnclose(flowers) ?? ORIGIN;
  for (const flower of flowers) Object.assign(flower, { x: flower.x - x, y: flower.y - y });
}

/** The innermost `count` places of a sunflower that no flower covers, by their index in it. */
function freePlaces(count, flowers) {
  const places = new Map();
  for (let index = 0; places.size < count; index += 1) {
    const place = polar(ORIGIN, LOOSE * Math.sqrt(index + 0.5), index * GOLDEN_ANGLE);
    if (flowers.every((flower) => distance(flower, place) > flower.r + GAP)) places.set(index, place);
  }
  return places;
}

function nearestOf(places, point) {
  let [nearest, least] = [-1, Infinity];
  for (const [index, place] of places) {
    const apart = distance(place, point);
    if (apart < least) [nearest, least] = [index, apart];
  }
  return nearest;
}

/** The seating of one epoch. `spots` has `{x, y, core?, place?}` for each dot that has an owner. */
export class Seating {
  /** @param {Seating} [before] that of the epoch before */
  constructor(cast, frame, before) {
    Object.assign(this, { cast, owners: frame.owners, spots: [], reach: 1 });
    const followers = new Map(cast.hubs.map((hub) => [hub, []]));
    const loose = frame.sizes.map(() => []);
    frame.owners.forEach((owner, dot) => {
      if (!owner || followers.has(dot)) return;
      (frame.owners[cast.follows[dot]] === owner ? followers.get(cast.follows[dot]) : loose[owner - 1]).push(dot);
    });
    const most = Math.max(...frame.hub_loads);
    const largest = 1.2 + Math.sqrt(frame.owners.filter(Boolean).length) / 15;
    /** One for each hub, also before it has opened. */
    this.flowers = cast.hubs.map((hub, rank) => {
      const core = 1.6 + largest * Math.sqrt(frame.hub_loads[rank] / most);
      const earlier = before?.flowers[rank];
      const members = keepOrder(earlier?.members ?? [], followers.get(hub));
      const r = Math.sqrt(core ** 2 + members.length) + 0.4;
      const start = earlier?.cluster === frame.owners[hub] ? earlier : polar(ORIGIN, 1 + rank, rank * GOLDEN_ANGLE);
      return { x: start.x, y: start.y, r, hub, core, members, cluster: frame.owners[hub] };
    });
    loose.forEach((dots, index) => this.#seatCluster(index + 1, dots, before));
  }

  #seatCluster(cluster, loose, before) {
    const flowers = this.flowers.filter((flower) => flower.cluster === cluster);
    relax(flowers);
    for (const flower of flowers) {
      this.spots[flower.hub] = { x: flower.x, y: flower.y, core: flower.core };
      flower.members.forEach((dot, index) => {
        this.spots[dot] = polar(flower, Math.sqrt(flower.core ** 2 + index + 0.5), index * GOLDEN_ANGLE);
      });
      this.reach = Math.max(this.reach, distance(flower, ORIGIN) + flower.r);
    }
    const places = freePlaces(loose.length, flowers);
    const take = (dot, place) => {
      this.spots[dot] = { ...places.get(place), place };
      this.reach = Math.max(this.reach, distance(this.spots[dot], ORIGIN) + 1);
      places.delete(place);
    };
    const earlier = (dot) => (before?.owners[dot] === cluster ? before.spots[dot] : undefined);
    for (const dot of loose) if (places.has(earlier(dot)?.place)) take(dot, earlier(dot).place);
    for (const dot of loose) {
      const partner = this.cast.first_partners[dot];
      const near = earlier(dot) ?? (this.owners[partner] === cluster && this.spots[partner]);
      if (!this.spots[dot]) take(dot, near ? nearestOf(places, near) : places.keys().next().value);
    }
  }

  /**
   * The `Layout` (territories.js) of this epoch.
   * All moves begin within `departuresMs`. After `leadMs`, all newcomers open within `spanMs`.
   */
  layout(picture, box, { departuresMs = 0, leadMs = 0, spanMs }) {
    const { cast, spots, owners } = this;
    const { lands, bend, radius } = landsOf(picture, { ...box, top: 1.6 * box.unit, letters: WORK_LETTERS });
    for (const land of lands.values()) land.r *= LAND;
    const likelyReach = 1.2 * Math.sqrt(cast.dots.length / lands.size);
    const pitch = Math.min(pitchMaxOf(box), (0.98 * LAND * radius) / Math.max(this.reach, likelyReach / MAGNIFIED_MAX));
    const inLand = ({ x, y }, owner) => ({ x: lands.get(owner).x + pitch * x, y: lands.get(owner).y + pitch * y });
    const seat = (dot, owner) => {
      if (!owner) return { x: 0, y: 0, r: 0 };
      const { core, place } = spots[dot];
      const r = core ? pitch * (core - 0.7) : radiusAt(pitch);
      const alpha = place === undefined || r > PALE_MAX_PX ? 1 : PALE;
      return { ...inLand(spots[dot], owner), r, alpha };
    };
    const discs = this.flowers.map((flower) => {
      const { hub, members, core, cluster } = flower;
      const r = cluster && members.length && pitch * (Math.sqrt(core ** 2 + members.length) + 0.7);
      return { ...inLand(flower, cluster || 1), r, cluster, dots: [hub, ...members] };
    });
    const tripOf = (dot, mark, to) => {
      if (!owners[dot]) return { from: to };
      if (mark.owner === owners[dot]) return {};
      if (mark.owner) {
        const delay = departuresMs * (((dot * 37) % 101) / 101);
        return { via: bend(mark.owner, owners[dot], mark, to), delay, ms: FLIGHT_MS, flies: true };
      }
      const partner = cast.first_partners[dot];
      const start = owners[partner] === owners[dot] && !spots[dot].core ? seat(partner, owners[dot]) : to;
      return { from: { ...start, r: 0 }, delay: leadMs + spanMs * cast.opened[dot], ms: OPENING_MS };
    };
    return { lands, bend, discs, seat, tripOf };
  }
}
