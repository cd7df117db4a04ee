/**
 * The ways of the traffic between clusters, in a bank at rest. They run along the clusters' upper edge, and come down to
 * a node where no words are.
 */

import { round } from "../marks.js";
import { headWidthOf } from "./clusters.js";
import { noteOf } from "./nodes.js";

/** A way keeps this far from words, and from the side of a cluster. */
const CLEARANCE = 5;
const CORNER = 44;

/** The height at which the ways run. Above it is their name, and then the page's form. */
export const levelOf = ({ top }) => Math.max(top - 4, CLEARANCE);

/** A wide cluster has its logs to the right of its ring. */
const ringEdgeOf = ({ x, width, log }) => (log && !log.isAtFoot ? log.x - 2.4 * log.font : x + width);

/** Where a way leaves that level: beside a node in the middle of its ring, or else at the ring's side. */
function descentOf(id, towards, layout) {
  const { x, r, panel, cluster } = layout.nodes.get(id);
  const [left, right] = [panel.x + CLEARANCE / 2, ringEdgeOf(panel) - CLEARANCE / 2];
  if (!panel.isOpen) return towards < x ? left : right;
  const middle = panel.places.reduce((sum, place) => sum + place.x, 0) / panel.places.length;
  if (Math.abs(x - middle) > 1) return x < middle ? left : right;
  const node = cluster.nodes.find((one) => one.id === id);
  const aside = Math.max(0.8 * r, (noteOf(node, layout)?.width ?? 0) / 2 + CLEARANCE);
  const head = panel.x + headWidthOf(cluster, panel, layout) + CLEARANCE / 2;
  return towards < x && x - aside > head ? x - aside : Math.max(x + aside, head);
}

/** The corners from a node's rim up to the level. */
function ascentOf(id, towards, layout) {
  const node = layout.nodes.get(id);
  const x = descentOf(id, towards, layout);
  const [rim, aside] = [1.2 * node.r + 2, x - node.x];
  const upper = { x, y: levelOf(layout) };
  if (Math.abs(aside) < rim) return [{ x, y: node.y - Math.sqrt(rim ** 2 - aside ** 2) }, upper];
  return [{ x: node.x + Math.sign(aside) * rim, y: node.y }, { x, y: node.y }, upper];
}

const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);

/** The way from one node to another, as quadratic curves that round its corners. Straight lines join them. */
export function trafficWayOf(layout, from, to) {
  const corners = [
    ...ascentOf(from, layout.nodes.get(to).x, layout),
    ...ascentOf(to, layout.nodes.get(from).x, layout).reverse(),
  ];
  return corners.map((corner, index) => {
    const [before = corner, after = corner] = [corners[index - 1], corners[index + 1]];
    // A wide curve at the side of a cluster would cut its name.
    const isAtSide = [...layout.panels.values()].some(({ x }) => Math.abs(corner.x - x) <= CLEARANCE);
    const radius = Math.min(isAtSide ? CORNER / 2 : CORNER, distance(corner, before) / 2, distance(corner, after) / 2);
    const along = (other) => {
      const share = radius / (distance(corner, other) || 1);
      return { x: corner.x + share * (other.x - corner.x), y: corner.y + share * (other.y - corner.y) };
    };
    return [along(before), corner, along(after)];
  });
}

const pair = ({ x, y }) => `${round(x)} ${round(y)}`;

export const pathOf = (curves) =>
  curves.map(([a, corner, b], index) => `${index ? "L" : "M"}${pair(a)}Q${pair(corner)} ${pair(b)}`).join("");
