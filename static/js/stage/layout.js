/**
 * Where everything of a scene goes. Lengths are in units, which are pixels on a laptop and grow on a larger screen.
 * A cluster is either open, with its nodes on a ring and its logs, or folded into a strip.
 */

/** A picture of this size or less is drawn at one pixel per unit. */
const LAPTOP = { width: 1240, height: 540 };
const PHONE_WIDTH = 700;
const GAP = 14;
const OPEN_WIDTH_MIN = 228;
const STRIP = 64;
const STRIP_ON_PHONE = 46;
/** The room above the clusters, for the client and for two-phase commit. */
const BAND = 84;
const BAND_ON_PHONE = 72;
/** On a phone, the room above the open cluster in which messages to and from the folded ones rest. */
const LANE = 46;
/** The room for a cluster's name and role, at its top left. */
const NAME_WIDTH = 122;
export const CARD = { width: 132, height: 62 };
export const CLIENT = { width: 236, height: 62 };

const clamp = (low, value, high) => Math.max(low, Math.min(high, value));

export const scaleOf = (width, height) => Math.max(1, Math.min(width / LAPTOP.width, height / LAPTOP.height));

/** A phone has no room for the clusters that take no part in what is followed. */
export function withinReach(scene, width) {
  const { clusters, open, arcs = [], messages = [] } = scene;
  if (width >= PHONE_WIDTH || !open || scene.waits) return scene;
  const isNeeded = ({ id, nodes }) => open.includes(id) || nodes.some((node) => [...arcs, ...messages].some(({ from, to }) => node.id === from || node.id === to));
  return { ...scene, clusters: clusters.filter(isNeeded) };
}

/** @param {number | null} chosen the cluster that the viewer has opened */
export function layOut(scene, width, height, chosen = null) {
  // The two nodes of a board stay side by side on any screen.
  const isPair = Boolean(scene.waits) && scene.clusters.flatMap(({ nodes }) => nodes).length === 2;
  const isPhone = width < PHONE_WIDTH && !isPair;
  const ids = scene.clusters.map(({ id }) => id);
  const wanted = ids.includes(chosen) ? [chosen] : scene.open ?? ids;
  let room = isPhone ? 1 : wanted.length;
  while (room > 1 && !isPair && room * (OPEN_WIDTH_MIN + GAP) + (ids.length - room) * (STRIP + GAP) - GAP > width) room -= 1;
  const open = wanted.slice(0, room);
  if (wanted.includes(scene.active) && !open.includes(scene.active)) open[room - 1] = scene.active;
  const top = scene.client || scene.hasBand || scene.arcs?.length > 0 ? (isPhone ? BAND_ON_PHONE : BAND) : 0;
  const foldedCount = ids.length - open.length;
  const lane = isPhone && foldedCount > 0 && scene.open?.length > 1 ? LANE : 0;
  const length = isPhone ? height - top - lane : width;
  const gap = Math.min(isPhone ? 6 : GAP, length / ids.length / 8);
  const strip = Math.min(isPhone ? STRIP_ON_PHONE : STRIP, (length * (isPhone ? 0.3 : 0.6)) / Math.max(1, foldedCount));
  const share = (length - foldedCount * strip - (ids.length - 1) * gap) / open.length;
  const layout = { width, height, top, isPhone, chosen, lane, panels: new Map(), nodes: new Map(), isAllOpen: foldedCount === 0 };
  layout.apex = isPair && width < PHONE_WIDTH ? top + 100 : Math.max(30, top - 34);
  // Where two clusters take turns on a phone, the open one's card stands beside the client.
  const bandCard = lane > 0 && scene.client ? { x: width - CARD.width - 6, y: 2 } : null;
  let offset = 0;
  // On a phone the strips come first, so that what passes between clusters does not cross the open one.
  for (const cluster of scene.clusters.toSorted((a, b) => Number(isPhone) * (open.includes(a.id) - open.includes(b.id)))) {
    const isOpen = open.includes(cluster.id);
    const size = isOpen ? share : strip;
    const box = isPhone ? { x: 0, y: top + offset + (isOpen ? lane : 0), width, height: size } : { x: offset, y: top, width: size, height: height - top };
    offset += size + gap;
    const panel = { ...box, isOpen, ...(isOpen ? openPanel(cluster, box, scene.waits, bandCard) : foldedPanel(cluster, box, lane > 0)) };
    layout.panels.set(cluster.id, panel);
    for (const [index, { id }] of cluster.nodes.entries()) layout.nodes.set(id, { ...panel.places[index], panel, cluster });
  }
  const home = layout.panels.get(scene.open?.[0]) ?? { x: 0, width: 0 };
  const isRight = !isPhone && scene.open?.some((id) => layout.panels.get(id).x < home.x);
  layout.client = { x: isRight ? home.x + home.width - CLIENT.width : home.x, y: 2, ...CLIENT, ...(bandCard && { width: Math.min(CLIENT.width, bandCard.x - 6) }) };
  layout.obstacles = obstaclesOf(layout);
  layout.avoids = scene.arcs?.length > 0;
  return layout;
}

/** The boxes, each around its middle, that pills and arcs keep clear of: nodes, cards and the names of clusters. */
function obstaclesOf({ nodes, panels }) {
  const open = [...panels.values()].filter(({ isOpen }) => isOpen);
  return [
    ...[...nodes.values()].map(({ x, y, r }) => ({ x, y, width: 2.2 * r, height: 2.2 * r })),
    ...open.map(({ x, y }) => ({ x: x + 58, y: y + 34, width: 96, height: 44 })),
    ...open.flatMap(({ cards }) => cards).map(({ x, y, scale = 1 }) => ({
      x: x + (CARD.width * scale) / 2 + 4, y: y + (CARD.height * scale) / 2, width: CARD.width * scale + 12, height: CARD.height * scale + 16,
    })),
  ];
}

/** The area of `others` that a box covers. All are given by their middles. */
export const overlap = ({ x, y, width, height }, others) => others.reduce((sum, other) => sum
  + clamp(0, (width + other.width) / 2 - Math.abs(x - other.x), Math.min(width, other.width))
  * clamp(0, (height + other.height) / 2 - Math.abs(y - other.y), Math.min(height, other.height)), 0);

/** With `hasAccount`, a row leaves room at its end for an account. */
function foldedPanel({ nodes }, { x, y, width: whole, height }, hasAccount) {
  const isRow = whole > height;
  const width = whole - (hasAccount ? 96 : 0);
  const step = Math.min(isRow ? 42 : 54, ((isRow ? width - 130 : height - 70)) / nodes.length);
  const r = Math.min(18, step / 2 - 2, Math.min(width, height) / 2 - 4);
  const places = nodes.map((_, index) => (isRow
    ? { x: x + width - 6 - (nodes.length - index - 0.5) * step, y: y + height / 2, r }
    : { x: x + width / 2, y: y + 60 + (index + 0.5) * step, r }));
  return { places, isRow };
}

/** Where messages wait (`waits`), the links get all the room that can be spared. */
function openPanel(cluster, box, waits, bandCard) {
  const { length } = cluster.nodes;
  const isWide = cluster.slots?.length > 0 && !(waits && length === 1) && box.width > 780 && box.width > 1.45 * box.height;
  const wanted = Math.max(cluster.accounts?.length ?? 0, cluster.hasCard ? 1 : 0);
  const isInBand = bandCard && wanted === 1 && !cluster.hasCardRow;
  const cardCount = isInBand ? 0 : wanted;
  if (!isWide) {
    const row = clamp(21, (box.height * 0.235) / length, waits && length === 1 ? 56 : waits && box.width < 440 ? 28 : 38);
    const logHeight = cluster.slots?.length > 0 ? 34 + length * row + 10 : 0;
    // One card fits the corner beside the first node. Otherwise the cards get a row above the logs.
    const hasCorners = waits && cardCount > 1;
    const hasCardRow = !hasCorners && (cluster.hasCardRow || cardCount > 1 || (cardCount > 0 && box.width < (waits || length > 3 ? 440 : 356)));
    const ring = { x: box.x, y: box.y + (box.width < 300 ? 44 : 8), width: box.width };
    ring.height = box.y + box.height - logHeight - ring.y - (hasCardRow ? CARD.height + 10 : 0);
    const log = logOf(cluster, { x: box.x + 10, y: box.y + box.height - logHeight + 34, width: box.width - 22 }, row, box.width > 480 && row > 28 ? 16 : 13);
    const cards = hasCardRow
      ? rowOfCards(cardCount, { x: box.x, y: ring.y + ring.height, width: box.width }, 1)
      : [{ x: box.x + box.width - CARD.width - (box.width < 440 ? 8 : 14), y: box.y + 14 }];
    if (hasCorners) cards.splice(0, 1, ...[6, box.width - CARD.width - 6].map((x) => ({ x: box.x + x, y: box.y + 42 })));
    const places = ringOf(length, ring, waits).map((place) => (cardCount > 0 && !hasCardRow && !waits && box.width < 440 ? { ...place, r: Math.min(place.r, 29) } : place));
    return { places, log: { ...log, isAtFoot: true }, cards: isInBand ? [bandCard] : cards.slice(0, cardCount), hasCornerCard: cardCount > 0 && !hasCardRow };
  }
  const ringWidth = Math.min(box.width * 0.48, box.height * 1.3);
  const [x, width] = [box.x + ringWidth + 12, box.width - ringWidth - 40];
  const cardsHeight = cardCount > 0 ? 124 : 0;
  const row = clamp(21, (box.height - cardsHeight - 110) / length, 62);
  const spare = box.height - cardsHeight - length * row;
  const y = box.y + cardsHeight + (waits && cardCount > 0 ? Math.max(spare / 2, spare * 0.8 - 8) : spare / 2);
  const log = logOf(cluster, { x, y, width }, row, row > 40 ? 17 : 14);
  const cards = rowOfCards(cardCount, { x: log.x, y: y - cardsHeight - 14, width: x + width - log.x }, 1.25);
  return { places: ringOf(length, { x: box.x + 8, y: box.y + 14, width: ringWidth, height: box.height - 24 }), log, cards };
}

/** The places of as many cards as fit. */
function rowOfCards(wanted, { x, y, width }, scale) {
  const step = (CARD.width + 18) * scale;
  const length = Math.min(wanted, Math.max(1, Math.floor(width / step)));
  return Array.from({ length }, (_, index) => ({ x: x + (width - length * step + 18 * scale) / 2 + index * step, y, scale }));
}

/** The first node is at the top. The others follow anticlockwise. */
function ringOf(length, { x, y, width, height }, isSpread = false) {
  const across = width / (isSpread ? (length === 1 ? 5 : 13) : 9.5);
  const r = length > 3 ? clamp(15, Math.min(height / 9.5, width / 13, 260 / length), 42) : clamp(19, Math.min(height / (isSpread && length === 1 ? 5 : 7.6), across), 54);
  const margin = r * 1.3 + 21;
  if (length === 1) return [{ x: x + width / 2, y: y + height / 2, r, isTop: false }];
  const angles = Array.from({ length }, (_, index) => (2 * Math.PI * index) / length + (length === 2 ? Math.PI / 2 : 0));
  const depth = Math.max(...angles.map((angle) => 1 - Math.cos(angle)));
  const reach = Math.max(...angles.map((angle) => Math.abs(Math.sin(angle))));
  const half = length > 3 ? Math.min(width / 2 - r * 1.3 - (width > 440 ? 30 : 8), height * 0.8)
    : Math.min(width / 2 - Math.max(r * 1.3 + 12, width > 340 && !isSpread ? 64 : 0), Math.max(height * 0.62, 125));
  return angles.map((angle, index) => ({
    x: x + width / 2 - (Math.sin(angle) / reach) * half,
    y: length === 2 ? y + height / 2 : y + margin + ((1 - Math.cos(angle)) / depth) ** (length > 3 ? 0.8 : 1) * (height - 2 * margin),
    r,
    isTop: index === 0 && length > 2,
    isHigh: length > 3 && Math.cos(angle) > 0,
  }));
}

/** The columns end at `cluster.last`, unless `cluster.slot` would then be out of sight. */
function logOf({ slots = [], last = slots.at(-1), slot }, { x, y, width }, row, font) {
  const names = font * 2.4;
  const fitting = clamp(1, Math.floor((width - names) / (font * 6.3)), 6);
  const end = Math.max(fitting, slots.indexOf(last) + 1);
  const start = slots.includes(slot) ? clamp(slots.indexOf(slot) + 1 - fitting, end - fitting, slots.indexOf(slot)) : end - fitting;
  return { x: x + names, y, row, font, column: (width - names) / fitting, slots: slots.slice(start, start + fitting) };
}

/** The way from one node, or "client", to another: a cubic curve from rim to rim. */
export function wayOf(layout, from, to) {
  if (to === "client" || (from !== "client" && from > to)) return wayOf(layout, to, from).reverse();
  const end = layout.nodes.get(to);
  if (from === "client") {
    const { x, y, width, height } = layout.client;
    const isBelow = !end.isTop && end.x > end.panel.x + 115 && end.x > x + 20 && end.x < x + width - 20;
    if (isBelow && !layout.isPhone) return straight({ x: end.x, y: y + height }, rim(end, { x: end.x, y }));
    if (!layout.isPhone && (end.panel.x > x + width || end.panel.x + end.panel.width < x)) {
      const bend = { x: end.x - Math.sign(end.x - x) * 30, y: y + height / 2 };
      const side = { x: end.x > x ? x + width : x, y: y + height - 10 };
      return [side, between(side, bend, 0.8), between(end, bend, 0.8), rim(end, bend)];
    }
    if (layout.isPhone && !layout.lane && !end.panel.hasCornerCard) {
      const bend = { x: end.isTop ? x + width + 110 : x + width + 70, y: end.isTop ? end.y : y + height };
      return [{ x: x + width, y: y + height / 2 }, { x: x + width + 110, y: y + height / 2 }, bend, rim(end, bend)];
    }
    const pastName = end.panel.x + NAME_WIDTH;
    if (!layout.isPhone && end.panel.isOpen && end.x < pastName && pastName > x && pastName < x + width) {
      const turn = (end.panel.y + 56 + end.y) / 2;
      return [{ x: pastName, y: y + height }, { x: pastName, y: turn + 20 }, { x: end.x, y: turn - 20 }, rim(end, { x: end.x, y })];
    }
    const beside = Math.max(pastName, end.x + (end.x > x + width / 2 ? -110 : 110));
    const start = { x: layout.isPhone ? 116 : clamp(x + 40, beside, x + width - 40), y: y + height };
    const bend = { x: start.x, y: end.y };
    return [start, between(start, bend, 0.7), between(end, bend, 0.7), rim(end, bend)];
  }
  const start = layout.nodes.get(from);
  if (start.panel === end.panel || layout.isPhone) return straight(rim(start, end), rim(end, start));
  const arc = (apex, shares) => {
    const [first, second] = shares.map((share) => ({ x: between(start, end, share).x, y: (apex - (start.y + end.y) / 8) / 0.75 }));
    return [rim(start, first), first, second, rim(end, second)];
  };
  const high = arc(layout.apex, [0.22, 0.78]);
  if (!layout.avoids || (start.isTop && end.isTop)) return high;
  // From a node that is lower in its ring, a flatter or steeper arc may be the one that passes the cards and the other nodes.
  const flatter = [0.3, 0.5, 0.65, 0.8, 1, 1.2].map((share) => arc(layout.apex + share * ((start.y + end.y) / 2 - layout.apex), [0.3, 0.7]));
  const cost = (way) => Array.from({ length: 29 }, (_, index) => overlap({ ...pointOn(way, (index + 1) / 30), width: index === 14 ? 90 : 14, height: 20 }, layout.obstacles))
    .reduce((a, b) => a + b);
  const steeper = [!start.isTop && [-0.04, 0.6], !end.isTop && [0.4, 1.04]].filter(Boolean).map((shares) => arc(layout.apex, shares));
  return [high, ...flatter, ...steeper].map((way) => [way, cost(way)]).reduce((best, other) => (other[1] < best[1] ? other : best))[0];
}

const between = (a, b, share) => ({ x: a.x + (b.x - a.x) * share, y: a.y + (b.y - a.y) * share });
const straight = (a, b) => [a, between(a, b, 1 / 3), between(a, b, 2 / 3), b];
const rim = (node, toward) => between(node, toward, (node.r * 1.3 + 2) / (Math.hypot(toward.x - node.x, toward.y - node.y) || 1));

export function pointOn(way, share) {
  return way.length === 1 ? way[0] : pointOn(way.slice(1).map((point, index) => between(way[index], point, share)), share);
}
