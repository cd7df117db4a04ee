/**
 * Where everything of a scene goes. Lengths are in units, which are pixels on a laptop, and grow or shrink with the
 * frame. A cluster is either open, with its nodes on a ring and its logs, or folded into a strip.
 */

import { hueOf } from "./marks.js";

const LAPTOP = { width: 1240, height: 540, window: 1280 };
const BESIDE_WORDS_WIDTH = 830;
/** A wide frame that is smaller than this shows the same picture, scaled down. */
const SMALLEST = { width: 940, height: 430 };
const PHONE_WIDTH = 700;
/** A phone's picture is scaled down towards this width, as far as its letters allow. */
const NARROWEST = { width: 440, scale: 0.85 };
/** A ring and its logs need this height on a phone. A lower picture is scaled down, at most this far. */
const LOWEST = { height: 500, scale: 0.58 };
const GAP = 14;
const OPEN_WIDTH_MIN = 228;
/** A narrower cluster has no room beside its first node to say which accounts it holds. */
const HOLDINGS_BESIDE_WIDTH = 340;
const STRIP = 64;
const STRIP_ON_PHONE = 46;
/** The room above the clusters, for requests and for two-phase commit. */
const BAND = 80;
const BAND_ON_PHONE = 66;
/** On a phone, the room above the open cluster in which messages to and from the folded ones rest. */
const LANE = 46;
/** The room below an account, for those who wait for it. */
export const QUEUE = 30;
export const CARD = { width: 132, height: 62 };
const REQUEST = { width: 226, least: 160, height: 56, gap: 10, adder: 56 };
const TWO_LINES_ROW = 52;
const BALLOT_WIDTH = 44;

const clamp = (low, value, high) => Math.max(low, Math.min(high, value));

/** A picture that shares a large window with a column of words grows with that window too. */
export function scaleOf(width, height, windowWidth = 0) {
  const isWide = width > 1.5 * height;
  const least = isWide
    ? Math.min(1, width / SMALLEST.width, height / SMALLEST.height)
    : clamp(NARROWEST.scale, width / NARROWEST.width, 1);
  const byWidth = Math.max(width / LAPTOP.width, Math.min(width / BESIDE_WORDS_WIDTH, windowWidth / LAPTOP.window));
  return Math.max(least, Math.min(byWidth, height / LAPTOP.height));
}

/** The `scale` of a picture of rings, lowered if a small phone has too little height for them. */
export const ringScaleOf = (scale, width, height) =>
  width / scale < PHONE_WIDTH ? Math.min(scale, Math.max(LOWEST.scale, height / LOWEST.height)) : scale;

/** A phone has no room for the clusters that take no part in what is followed. */
export function withinReach(scene, width) {
  const { clusters, open, arcs = [], messages = [] } = scene;
  if (width >= PHONE_WIDTH || !open || scene.isByHand) return scene;
  const ends = new Set([...arcs, ...messages].flatMap(({ from, to }) => [from, to]));
  return {
    ...scene,
    clusters: clusters
      .map((cluster, index) => ({ ...cluster, hue: hueOf(cluster, index) }))
      .filter(({ id, nodes }) => open.includes(id) || nodes.some((node) => ends.has(node.id))),
  };
}

/** @param {number | null} chosen the cluster that the viewer has opened */
export function layOut(scene, width, height, chosen = null) {
  // Two clusters of one node stay side by side on any screen.
  const isPair = scene.clusters.length === 2 && scene.clusters.every(({ nodes }) => nodes.length === 1);
  const showsAll = isPair || scene.isMiniature;
  const isPhone = width < PHONE_WIDTH && !showsAll;
  const open = openClusters(scene, chosen, showsAll ? Infinity : roomFor(scene.clusters.length, width));
  const isAllOpen = open.length === scene.clusters.length;
  const top = bandOf(scene, width);
  const lane = isPhone && !isAllOpen && scene.open?.length > 1 ? LANE : 0;
  const layout = {
    width,
    height,
    top,
    isPhone,
    isMiniature: scene.isMiniature,
    hasForm: scene.hasForm,
    isAllOpen,
    chosen,
    lane,
    panels: new Map(),
    nodes: new Map(),
  };
  placePanels(layout, scene, open);
  placeRequests(layout, scene);
  layout.apex = isPair ? top + 0.2 * (height - top) : Math.max(20, top - 2);
  layout.obstacles = obstaclesOf(layout);
  layout.avoids = scene.arcs?.length > 0;
  return layout;
}

function bandOf({ requests = [], arcs = [], hasBand, isMiniature }, width) {
  if (isMiniature || !(hasBand || requests.length + arcs.length > 0)) return 0;
  return width < PHONE_WIDTH ? BAND_ON_PHONE : BAND;
}

/** How many of the clusters can be open. */
function roomFor(clusters, width) {
  if (width < PHONE_WIDTH) return 1;
  let room = clusters;
  while (room > 1 && room * (OPEN_WIDTH_MIN + GAP) + (clusters - room) * (STRIP + GAP) - GAP > width) room -= 1;
  return room;
}

function openClusters({ clusters, open: preferred, active }, chosen, room) {
  const ids = clusters.map(({ id }) => id);
  const wanted = ids.includes(chosen) ? [chosen] : (preferred ?? ids);
  const open = wanted.slice(0, room);
  if (wanted.includes(active) && !open.includes(active)) open[open.length - 1] = active;
  return open;
}

function placePanels(layout, { clusters, open: followed, arcs = [] }, open) {
  const isAtRest = !followed && arcs.length === 0;
  const { width, height, top, lane, isPhone } = layout;
  const folded = clusters.length - open.length;
  const length = isPhone ? height - top - lane : width;
  const gap = Math.min(isPhone ? 6 : GAP, length / clusters.length / 8);
  const strip = isPhone ? Math.min(STRIP_ON_PHONE, (length * 0.3) / folded) : Math.min(STRIP, (length * 0.6) / folded);
  const share = (length - folded * strip - (clusters.length - 1) * gap) / open.length;
  let offset = 0;
  // In beats, a phone has the strips first, so that what passes between clusters does not cross the open one.
  for (const cluster of clusters.toSorted(
    (a, b) => Number(isPhone && !isAtRest) * (open.includes(a.id) - open.includes(b.id)),
  )) {
    const isOpen = open.includes(cluster.id);
    const size = isOpen ? share : strip;
    const box = isPhone
      ? { x: 0, y: top + offset + lane * isOpen, width, height: size }
      : { x: offset, y: top, width: size, height: height - top };
    offset += size + gap;
    const isLeft = box.x + box.width / 2 < width / 2 - 1;
    const parts = isOpen
      ? (layout.isMiniature ? miniaturePanel : openPanel)(cluster, box, isLeft)
      : foldedPanel(cluster, box, lane > 0);
    const panel = { ...box, isOpen, ...parts };
    layout.panels.set(cluster.id, panel);
    for (const [index, { id }] of cluster.nodes.entries())
      layout.nodes.set(id, { ...panel.places[index], panel, cluster });
  }
}

/** The cards of as many requests as fit, the open and the newest ones first, and after them the `adder` of a new one. */
function placeRequests(layout, { requests = [], canAdd }) {
  // The right of the band belongs to the page.
  const isNarrow = layout.width < PHONE_WIDTH;
  const room = layout.width * (isNarrow ? 1 : 0.68) - (canAdd ? REQUEST.adder : 0);
  const fitting = Math.max(1, Math.floor((room + REQUEST.gap) / (REQUEST.least - 12 * isNarrow + REQUEST.gap)));
  const kept = requests.toSorted((a, b) => !a.outcome - !b.outcome).slice(-fitting);
  const width = Math.min(REQUEST.width, room / kept.length - REQUEST.gap);
  const place = (index, its) => ({ x: index * (width + REQUEST.gap), y: 2, width: its, height: REQUEST.height });
  layout.requests = new Map(
    requests.filter((request) => kept.includes(request)).map(({ tx }, index) => [tx, place(index, width)]),
  );
  layout.adder = canAdd && place(kept.length, kept.length > 0 ? REQUEST.adder : REQUEST.width);
}

/** The boxes, each around its middle, that pills and arcs keep clear of: nodes, cards, logs and the names of clusters. */
function obstaclesOf({ nodes, panels, requests, adder, isMiniature }) {
  const open = [...panels.values()].filter(({ isOpen }) => isOpen && !isMiniature);
  const around = ({ x, y, width, height }) => ({ x: x + width / 2, y: y + height / 2, width, height });
  return [
    ...[...nodes.values()].map(({ x, y, r }) => ({ x, y, width: 2.2 * r, height: 2.2 * r })),
    ...open.map(({ x, y }) => around({ x: x + 10, y: y + 12, width: 96, height: 44 })),
    ...open
      .flatMap(({ cards }) => cards)
      .map(({ x, y, scale = 1 }) =>
        around({ x: x - 2, y: y - 8, width: CARD.width * scale + 12, height: CARD.height * scale + 16 }),
      ),
    ...open
      .filter(({ log }) => log.slots.length > 0)
      .map(({ log: { x, y, row, font, column, slots }, places }) =>
        around({
          x: x - 2.4 * font,
          y: y - font - 12,
          width: 2.4 * font + slots.length * column,
          height: font + 12 + places.length * row,
        }),
      ),
    ...[...requests.values(), adder].filter(Boolean).map(around),
  ];
}

/** The area of `others` that a box covers. All are given by their middles. */
export function overlap({ x, y, width, height }, others) {
  const shared = (a, b, distance) => clamp(0, (a + b) / 2 - Math.abs(distance), Math.min(a, b));
  return others.reduce(
    (sum, other) => sum + shared(width, other.width, x - other.x) * shared(height, other.height, y - other.y),
    0,
  );
}

/** With `hasAccount`, a row leaves room at its end for an account. */
function foldedPanel({ nodes }, { x, y, width: whole, height }, hasAccount) {
  const isRow = whole > height;
  const width = whole - (hasAccount ? 96 : 0);
  const step = Math.min(isRow ? 42 : 54, (isRow ? width - 130 : height - 70) / nodes.length);
  const r = Math.min(18, step / 2 - 2, Math.min(width, height) / 2 - 4);
  const places = nodes.map((_, index) =>
    isRow
      ? { x: x + width - 6 - (nodes.length - index - 0.5) * step, y: y + height / 2, r }
      : { x: x + width / 2, y: y + 60 + (index + 0.5) * step, r },
  );
  return { places, isRow };
}

/** Only the ring, and in its outer corner the lock or the tag of one account. */
function miniaturePanel({ nodes }, { x, y, width, height }, isLeft) {
  const r = width > 200 ? 25 : 21;
  const half = Math.min(width / 2 - r - 12, 108);
  const top = nodes.length === 1 ? 136 : width > 200 ? 40 : 66;
  const corners = nodes.map((_, index) =>
    index === 0
      ? { x: x + width / 2, y: y + top, r, isTop: true }
      : { x: x + width / 2 + (index === 1 ? -half : half), y: y + height - 38, r },
  );
  const places = nodes.length > 3 ? ringOf(nodes.length, { x, y: y - 14, width, height: height + 28 }) : corners;
  return {
    places,
    log: { slots: [] },
    cards: [{ x: isLeft ? x + 28 : x + width - 28, y: y + (nodes.length === 1 ? 112 : 44), scale: 1 }],
  };
}

function openPanel(cluster, box, isLeft) {
  const cardCount = Math.max(cluster.accounts?.length ?? 0, cluster.cardRoom ?? 0);
  const isWide = cluster.slots?.length > 0 && box.width > 780 && box.width > 1.45 * box.height;
  return isWide ? widePanel(cluster, box, cardCount) : uprightPanel(cluster, box, cardCount, isLeft);
}

/** The ring above the logs. Up to two cards fit the corners beside the first node; more get a row of their own. */
function uprightPanel(cluster, box, cardCount, isLeft) {
  const { length } = cluster.nodes;
  const row = clamp(21, (box.height * 0.235) / length, length === 1 ? 56 : 38);
  const logHeight = cluster.slots?.length > 0 ? 34 + length * row + 10 : 0;
  const hasCardRow = needsCardRow(cluster, box, cardCount);
  const { headHeight, isBelowHoldings } = headRoomOf(cluster, box);
  const ring = { x: box.x, y: box.y + headHeight, width: box.width };
  ring.height = box.y + box.height - logHeight - ring.y - (hasCardRow ? CARD.height + (length === 1 ? QUEUE : 10) : 0);
  const font = box.width > 480 && row > 28 ? 16 : 13;
  const log = logOf(
    cluster,
    { x: box.x + 10, y: box.y + box.height - logHeight + 34, width: box.width - 22 },
    row,
    font,
  );
  const hasCornerCard = cardCount > 0 && !hasCardRow;
  const cards = hasCardRow
    ? rowOfCards(cardCount, { ...ring, y: ring.y + ring.height + (length > 3 ? 3 : -4) }, 1)
    : cornerCards(box, isLeft, length, cardCount);
  const rMax = hasCornerCard && box.width < 420 ? 29 : Infinity;
  const slack = Math.max(0, ring.height - 1.2 * ring.width);
  const places = ringOf(length, { ...ring, y: ring.y + slack / 2, height: ring.height - slack }).map((place) => ({
    ...place,
    r: Math.min(place.r, rMax),
  }));
  return { places, log: { ...log, isAtFoot: true }, cards, hasCornerCard, isBelowHoldings };
}

/** In a narrow cluster, the ring begins below the name, and below the words on which accounts it holds. */
function headRoomOf({ holds }, { width }) {
  if (holds && width < HOLDINGS_BESIDE_WIDTH) return { headHeight: 66, isBelowHoldings: true };
  return { headHeight: width < 300 ? 44 : 8, isBelowHoldings: false };
}

function needsCardRow({ hasCardRow, nodes }, { width }, cardCount) {
  if (hasCardRow || cardCount > 2) return true;
  const widthNeeded = nodes.length > 3 ? [0, 440, Infinity] : [0, 356, 356];
  return width < widthNeeded[cardCount];
}

/** The outer corner first, because arcs leave towards the middle of the picture. The left one is below the name. */
function cornerCards({ x, y, width }, isLeft, nodeCount, cardCount) {
  const beginsLeft = isLeft || cardCount === 2;
  const [scale, margin] = width < 480 ? [0.86, 8] : [1, 16];
  const right = { x: x + width - CARD.width * scale - margin, y: y + (beginsLeft ? 58 : 16), scale };
  const left = { x: x + margin, y: y + 58, scale };
  return (beginsLeft && nodeCount <= 3 ? [left, right] : [{ ...right, y: y + 16 }, left]).slice(0, cardCount);
}

/** The ring at the left, and the cards above the logs at the right. */
function widePanel(cluster, box, cardCount) {
  const { length } = cluster.nodes;
  const ringWidth = Math.min(box.width * 0.48, box.height * 1.3);
  const [x, width] = [box.x + ringWidth + 12, box.width - ringWidth - 40];
  const cardsHeight = cardCount > 0 ? 100 + QUEUE : 0;
  const row = clamp(21, (box.height - cardsHeight - 96) / length, 62);
  const y = box.y + cardsHeight + (box.height - cardsHeight - length * row) / 2 + 6;
  const log = logOf(cluster, { x, y, width }, row, row > 40 ? 17 : 14);
  const cards = rowOfCards(cardCount, { x, y: y - cardsHeight - 34, width }, 1.1);
  return {
    places: ringOf(length, { x: box.x + 8, y: box.y + 14, width: ringWidth, height: box.height - 24 }),
    log,
    cards,
  };
}

/** The places of as many cards as fit, at most at the scale `largest`. */
function rowOfCards(wanted, { x, y, width }, largest) {
  const full = CARD.width + 18;
  const scale = clamp(0.8, width / wanted / full, largest);
  const length = Math.min(wanted, Math.max(1, Math.floor(width / (full * scale) + 0.01)));
  const left = x + (width - (length * full - 18) * scale) / 2;
  return Array.from({ length }, (_, index) => ({ x: left + index * full * scale, y, scale }));
}

/** The first node is at the top. The others follow anticlockwise. */
function ringOf(length, { x, y, width, height }) {
  const isCrowded = length > 3;
  const r = isCrowded
    ? clamp(15, Math.min(height / 9.5, width / 13, 260 / length), 35)
    : clamp(19, Math.min(height / 7.6, width / 9.5), 54);
  if (length === 1) return [{ x: x + width / 2, y: y + height * 0.68, r: Math.max(r, 28), isTop: false }];
  const margin = r * 1.3 + 21;
  const angles = Array.from(
    { length },
    (_, index) => (2 * Math.PI * index) / length + (length === 2 ? Math.PI / 2 : 0),
  );
  const depth = Math.max(...angles.map((angle) => 1 - Math.cos(angle)));
  const reach = Math.max(...angles.map((angle) => Math.abs(Math.sin(angle))));
  const half = isCrowded
    ? Math.min(width / 2 - r * 1.3 - (width > 440 ? 30 : 8), height * 0.8)
    : Math.min(width / 2 - Math.max(r * 1.3 + 12, width > 340 ? 64 : 0), Math.max(height * 0.66, 125, width * 0.3));
  return angles.map((angle, index) => ({
    x: x + width / 2 - (Math.sin(angle) / reach) * half,
    y:
      length === 2
        ? y + height - margin
        : y + margin + ((1 - Math.cos(angle)) / depth) ** (isCrowded ? 0.8 : 1) * (height - 2 * margin),
    r,
    isTop: index === 0 && length > 2,
    isHigh: isCrowded && Math.cos(angle) > 0,
  }));
}

/**
 * The columns end at `cluster.last`, unless `cluster.slot` would then be out of sight. If that `isLastFree`, a narrow log
 * has no column to spare for it.
 */
function logOf({ slots = [], last = slots.at(-1), isLastFree, slot, showsBallots }, { x, y, width }, row, font) {
  const names = font * 2.4;
  // A low cell has its ballot beside its label.
  const least = font * 7.6 + (showsBallots && row <= TWO_LINES_ROW ? BALLOT_WIDTH : 0);
  const fitting = clamp(width > 300 && showsBallots ? 2 : 1, Math.floor((width - names) / least), 6);
  const end = Math.max(fitting, slots.indexOf(last) + (isLastFree && fitting < 3 ? 0 : 1));
  const start = slots.includes(slot)
    ? clamp(slots.indexOf(slot) + 1 - fitting, end - fitting, slots.indexOf(slot))
    : end - fitting;
  return { x: x + names, y, row, font, column: (width - names) / fitting, slots: slots.slice(start, start + fitting) };
}
