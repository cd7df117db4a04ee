/** Where a net's weight is written: on its own line or inside its own hull, and if possible where no other net lies. */

import { distanceToLine } from "./seats.js";

/** The room that a weight wants around its middle: from accounts, weights and lines, and from another net's hull. */
const ROOM = { solid: 16, hull: 10 };
const WEIGHT_RADIUS = 14;
/** A weight in two hulls is as bad as one that is hidden to a third. */
const IN_ANOTHER_HULL = 30;
const PER_HIDDEN_UNIT = 4;
/** The places along a line or an edge, from its middle outwards. */
const SHARES = [0.5, 0.42, 0.58, 0.34, 0.66, 0.26, 0.74, 0.18, 0.82, 0.1, 0.9];
/** How far a place in a hull lies from the middle towards an edge. */
const DEPTHS = [0.35, 0.7, 1];

const between = (a, b, share) => ({ x: a.x + share * (b.x - a.x), y: a.y + share * (b.y - a.y) });
const edgesOf = (corners) => corners.map((corner, index) => [corner, corners.at(index - 1)]);

export const mean = (points) => ({
  x: points.reduce((sum, { x }) => sum + x, 0) / points.length,
  y: points.reduce((sum, { y }) => sum + y, 0) / points.length,
});

/** The corners of a hull in the order in which it is drawn. */
export function outlineOf(corners) {
  const centre = mean(corners);
  const angle = ({ x, y }) => Math.atan2(y - centre.y, x - centre.x);
  return corners.toSorted((a, b) => angle(a) - angle(b));
}

/** 0 inside the outline. */
function distanceToOutline(place, edges) {
  const isPassed = ([a, b]) =>
    a.y > place.y !== b.y > place.y && place.x < a.x + ((place.y - a.y) / (b.y - a.y)) * (b.x - a.x);
  if (edges.filter(isPassed).length % 2) return 0;
  return Math.min(...edges.map(([a, b]) => distanceToLine(place, a, b)));
}

/** A hull reaches `rim` beyond its outline, so its last places lie on either side of each edge. */
function placesOn(corners, rim) {
  if (corners.length === 2) return SHARES.map((share) => between(...corners, share));
  const [centre, edges] = [mean(corners), edgesOf(corners)];
  const onEdges = SHARES.flatMap((share) => edges.map(([a, b]) => ({ ...between(a, b, share), a, b })));
  const beside = ({ x, y, a, b }, side) => {
    const stretch = (side * (rim - ROOM.hull)) / (Math.hypot(b.x - a.x, b.y - a.y) || 1);
    return { x: x + stretch * (b.y - a.y), y: y - stretch * (b.x - a.x) };
  };
  return [
    centre,
    ...DEPTHS.flatMap((depth) => onEdges.map((place) => between(centre, place, depth))),
    ...onEdges.flatMap((place) => [beside(place, 1), beside(place, -1)]),
  ];
}

export class WeightPlaces {
  /**
   * @param {{x: number, y: number}[][]} outlines of all nets that are drawn
   * @param {number} rim how far a hull reaches beyond its outline
   * @param {{x: number, y: number, radius: number}[]} taken the discs that no weight may touch
   */
  constructor(outlines, rim, taken) {
    Object.assign(this, { outlines, rim, taken: [...taken], edges: outlines.map(edgesOf) });
  }

  /** The place for the weight of net number `net`. Later weights keep clear of it. */
  claim(net) {
    let best = { cost: Infinity };
    for (const place of placesOn(this.outlines[net], this.rim)) {
      const cost = this.#cost(net, place, best.cost);
      if (cost < best.cost) best = { place, cost };
      if (cost === 0) break;
    }
    this.taken.push({ ...best.place, radius: WEIGHT_RADIUS });
    return best.place;
  }

  /** The counting stops at `enough`. */
  #cost(net, place, enough) {
    const hidden = (gap) => PER_HIDDEN_UNIT * Math.max(0, ROOM.solid - gap);
    let cost = 0;
    for (const { x, y, radius } of this.taken) cost += hidden(Math.hypot(place.x - x, place.y - y) - radius);
    for (const [other, corners] of this.outlines.entries()) {
      if (cost >= enough) break;
      if (other !== net)
        cost += corners.length === 2 ? hidden(distanceToLine(place, ...corners)) : this.#costOfHull(other, place);
    }
    return cost;
  }

  #costOfHull(hull, place) {
    const gap = distanceToOutline(place, this.edges[hull]) - this.rim;
    return gap <= 0 ? IN_ANOTHER_HULL : Math.max(0, ROOM.hull - gap);
  }
}
