/** The ways that messages take in a layout (layout.js). A way is a cubic curve from rim to rim. */

import { overlap } from "./layout.js";

/** A way from a request keeps this far from a cluster's left edge, where its name and an account are. */
const CORNER_WIDTH = 170;
const NAME_WIDTH = 118;
const DETOUR = 70;
/** An arc over an open cluster is this much higher than one between neighbours, unless the page's form is there. */
const OVERPASS = 40;

const between = (a, b, share) => ({ x: a.x + (b.x - a.x) * share, y: a.y + (b.y - a.y) * share });
const straight = (a, b) => [a, between(a, b, 1 / 3), between(a, b, 2 / 3), b];
const rim = (node, toward) =>
  between(node, toward, (node.r * 1.3 + 2) / (Math.hypot(toward.x - node.x, toward.y - node.y) || 1));

export function pointOn(way, share) {
  return way.length === 1
    ? way[0]
    : pointOn(
        way.slice(1).map((point, index) => between(way[index], point, share)),
        share,
      );
}

/** From one node to another. "client" stands for the card of the request `tx`. */
export function wayOf(layout, from, to, tx = undefined) {
  if (to === "client" || (from !== "client" && from > to)) return wayOf(layout, to, from, tx).reverse();
  const end = layout.nodes.get(to);
  if (from === "client") return wayFromCard(layout.requests.get(tx), end, layout);
  const start = layout.nodes.get(from);
  if (start.panel !== end.panel && !layout.isPhone) return arcOf(start, end, layout);
  return start.panel !== end.panel && panelsBetween(start, end, layout, "y").length > 0
    ? detourOf(start, end)
    : straight(rim(start, end), rim(end, start));
}

const panelsBetween = ({ panel: a }, { panel: b }, { panels }, axis) =>
  [...panels.values()].filter((panel) => (panel[axis] - a[axis]) * (panel[axis] - b[axis]) < 0);

/** On a phone, a way passes the nodes of a folded cluster at their left. */
function detourOf(start, end) {
  const x = Math.min(start.x, end.x) - DETOUR;
  const [first, second] = [start, end].map(({ y, panel }) => ({ x, y: panel.isOpen ? y - DETOUR : y }));
  return [rim(start, first), first, second, rim(end, second)];
}

/** Where a way from the card at `x` would best enter the cluster. It passes the words above the top node at a side. */
function entryOf(x, end) {
  const { panel, cluster, isTop, r } = end;
  const isLow = !isTop && cluster.nodes.length > 1;
  const side = isTop && x + 24 > end.x - 1.8 * r ? 1 : -1;
  const corner = panel.hasCornerCard ? CORNER_WIDTH : NAME_WIDTH;
  return Math.max(panel.x + Math.min(corner, panel.width / 3), end.x + side * (isLow ? 0.5 : 2.6) * r);
}

function wayFromCard({ x, y, width, height }, end, { top, isPhone }) {
  const wanted = entryOf(x, end);
  const start = { x: Math.max(x + 24, Math.min(x + width - 24, wanted)), y: y + height };
  if ((isPhone && end.isTop) || Math.abs(start.x - wanted) < 80) {
    const bend = { x: start.x, y: end.isTop ? end.y : end.y - 2.5 * end.r };
    return [start, between(start, bend, 0.7), between(end, bend, 0.7), rim(end, bend)];
  }
  // Along the upper edge of the clusters, and then down.
  const bend = { x: end.x + Math.sign(start.x - end.x) * (end.isTop ? 3 : 0.3) * end.r, y: top - 14 };
  return [start, { x: end.isTop ? start.x : between(start, end, 0.85).x, y: top + 10 }, bend, rim(end, bend)];
}

function arcOf(start, end, layout) {
  const arc = (apex, shares) => {
    const [first, second] = shares.map((share) => ({
      x: between(start, end, share).x,
      y: (apex - (start.y + end.y) / 8) / 0.75,
    }));
    return [rim(start, first), first, second, rim(end, second)];
  };
  const isOverpass =
    layout.top > 0 && !layout.hasForm && panelsBetween(start, end, layout, "x").some(({ isOpen }) => isOpen);
  const high = isOverpass ? arc(layout.apex - OVERPASS, [0.14, 0.9]) : arc(layout.apex, [0.22, 0.78]);
  if (!layout.avoids || (start.isTop && end.isTop)) return high;
  // From a node that is lower in its ring, a flatter or steeper arc may be the one that passes the cards and the other nodes.
  const flatter = [0.3, 0.5, 0.65, 0.8, 1, 1.2].map((share) =>
    arc(layout.apex + share * ((start.y + end.y) / 2 - layout.apex), [0.3, 0.7]),
  );
  const steeper = [!start.isTop && [-0.04, 0.6], !end.isTop && [0.4, 1.04]]
    .filter(Boolean)
    .map((shares) => arc(layout.apex, shares));
  const cost = (way) =>
    Array.from({ length: 29 }, (_, index) =>
      overlap({ ...pointOn(way, (index + 1) / 30), width: index === 14 ? 90 : 14, height: 20 }, layout.obstacles),
    ).reduce((a, b) => a + b);
  return [high, ...flatter, ...steeper]
    .map((way) => [way, cost(way)])
    .reduce((best, other) => (other[1] < best[1] ? other : best))[0];
}
