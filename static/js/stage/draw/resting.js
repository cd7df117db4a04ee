/**
 * Where messages rest on their ways: halfway if there is room, and one above the other if they share a link. A message
 * that is quiet, or a copy for which there is no room, is only a dot.
 */

import { CARD, QUEUE, overlap } from "../layout.js";
import { widthOf } from "../marks.js";
import { pointOn, wayOf } from "../ways.js";
import { linkNoteOf, pairsOf } from "./links.js";
import { noteOf } from "./nodes.js";

export const PILL_HEIGHT = 27;
export const CARGO_HEIGHT = 25;
export const BADGE_WIDTH = 22;
const DOT = 15;
const QUIET_DOT = 10;
const STACK_MAX = 4;
const LEAD = 40;
/** The area of other things that a pill may cover. */
const COVERED_MAX = 90;
const SHARES = [0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8];
/** If every place on its way is taken, a pill stands beside it: this far away, in one of eight directions. */
const SIDESTEPS = [16, 32, 48, 72, 96, 128];
/** A step of one unit is as bad as covering this area. */
const SIDESTEP_COST = 24;
const DIRECTIONS = Array.from({ length: 8 }, (_, index) => (index * Math.PI) / 4);

const linkOf = ({ from, to, tx, look }) => [...[from, to].sort(), look === "client" ? tx : ""].join();
const heightOf = ({ cargo }) => PILL_HEIGHT + 3 + cargo.length * (CARGO_HEIGHT + 5);
const total = (stack) => stack.reduce((sum, message) => sum + heightOf(message), 0);
export const cargoWidth = ({ text, tx }, font) => widthOf(text, font) + 18 + (tx ? BADGE_WIDTH : 0);

/** The messages of a scene, each with its `way`, its `share` of that way, its `place` and its size. */
export function restingMessages(scene, layout) {
  const messages = (scene.messages ?? [])
    .filter((message) => isInSight(message, layout))
    .map((message) => sized(message, scene, layout));
  const taken = [
    ...obstaclesOf(scene, layout),
    ...messages.filter(({ isDot }) => !isDot).map(({ way }) => ({ ...pointOn(way, 0.97), width: 18, height: 18 })),
  ];
  const rankOf = ({ way, cargo, look, to }) =>
    lengthOf(way) + (cargo.length > 0 || (look === "twopc" && layout.nodes.get(to).isTop) ? 1e4 : 0);
  const written = new Set();
  // Of several copies between clusters, the one that will arrive gets the words.
  for (const message of messages.toSorted(
    (a, b) => (a.look === "twopc" ? a.lost - b.lost : 0) || rankOf(b) - rankOf(a),
  )) {
    if (message.place || message.isDot) continue;
    const stack = messages.filter((other) => linkOf(other) === linkOf(message) && !other.isDot);
    for (const surplus of stack.splice(0, stack.length - STACK_MAX)) surplus.isDot = true;
    placeStack(stack, { taken, written, layout, isByHand: scene.isByHand });
  }
  for (const message of messages.filter(({ isDot }) => isDot)) placeDot(message, { taken, layout });
  return messages;
}

function isInSight({ from, to, look, tx }, { nodes, requests }) {
  if (look === "client") return requests.has(tx);
  return look === "twopc" || nodes.get(from).panel.isOpen || nodes.get(to).panel.isOpen;
}

function obstaclesOf(scene, layout) {
  const open = scene.clusters.filter(({ id }) => layout.panels.get(id).isOpen);
  return [
    ...layout.obstacles,
    ...open.flatMap((cluster) => belowCards(cluster, layout.panels.get(cluster.id))),
    ...open.flatMap(({ nodes }) => nodes.map((node) => noteOf(node, layout))),
    ...open.flatMap(({ nodes }) => pairsOf(nodes).map(([a, b]) => linkNoteOf(a, b, scene, layout))),
  ].filter(Boolean);
}

const belowCards = ({ accounts = [] }, { cards }) =>
  cards
    .filter((_, index) => accounts[index]?.remark || accounts[index]?.waiters?.length > 0)
    .map(({ x, y, scale }) => ({
      x: x + (CARD.width * scale) / 2,
      y: y + (CARD.height + QUEUE / 2) * scale,
      width: CARD.width * scale,
      height: QUEUE * scale,
    }));

const lengthOf = (way) => Math.hypot(way[3].x - way[0].x, way[3].y - way[0].y);

/** Inside a cluster, a message that would hide its link keeps its ballot, and leaves the slot to the log's frame. */
function localLabelOf({ label, short }, { panel, cluster }, way, font) {
  if (short && panel.width < (cluster.nodes.length > 3 ? 700 : 480)) return short;
  // Two slanting links share the width of a level one.
  const room = Math.abs(way[3].x - way[0].x) * (Math.abs(way[3].y - way[0].y) > 20 ? 2 : 1);
  return widthOf(label, font) + 50 > room ? label.replace(/ slots? \S+(?= \()/, "") : label;
}

function sized(message, scene, layout) {
  const { from, to, look = "ask", cargo = [], tx } = message;
  const home = layout.nodes.get(from === "client" ? to : from);
  const way = wayOf(layout, from, to, tx);
  const isLocal = look !== "twopc" && look !== "client";
  const isCrowded = isLocal && home.cluster.nodes.length > 3;
  const font = home.r > 40 || look === "twopc" ? 16 : 14;
  const label = isLocal ? localLabelOf(message, home, way, font) : message.label;
  const hasBadge = Boolean(tx) && look !== "client";
  const width = widthOf(label, font) + 22 + (hasBadge ? BADGE_WIDTH - 3 : 0);
  const resting = { ...message, look, cargo, home, way, isLocal, isCrowded, label, font, width, hasBadge };
  return {
    ...resting,
    lost: Boolean(message.lost),
    isDot: isDot(resting, scene, layout),
    heading: headingOf(look, way, layout),
  };
}

/** 1 if a message between clusters goes to the right, and -1 if to the left. */
const headingOf = (look, way, { isPhone }) => (look === "twopc" && !isPhone ? Math.sign(way[3].x - way[0].x) : 0);

function isDot({ isQuiet, isOld, isHeld, isCrowded, isLocal, home, to }, { isByHand }, layout) {
  if (isQuiet || isHeld) return !isHeld;
  if (isOld) return isByHand ? isCrowded && home.panel.width < 700 : !isLocal || isCrowded || home.panel.width < 440;
  return isCrowded && layout.nodes.get(to).cluster.nodes.some(({ id, state }) => id === to && state === "down");
}

/** Where a way crosses the lane above a phone's open cluster; otherwise its middle. */
function shareInLane(way, { lane, panels }) {
  if (!lane) return 0.5;
  const y = [...panels.values()].find(({ isOpen }) => isOpen).y - lane / 2 - 3;
  const distance = (share) => Math.abs(pointOn(way, share).y - y);
  return Array.from({ length: 49 }, (_, index) => (index + 1) / 50).reduce((best, share) =>
    distance(share) < distance(best) ? share : best,
  );
}

/**
 * The place near the share `wanted` of a way at which a box of this size covers no pill, and the least of what else is
 * `taken`. Returns its `share`, `x` and `y`, how much it has `covered`, and whether it `isBeside` the way.
 */
function freePlace(way, wanted, size, { taken, layout }) {
  const pills = taken.filter(({ isPill }) => isPill);
  const inside = (value, length, room) => Math.max(length / 2, Math.min(room - length / 2, value));
  const points = [wanted, ...SHARES].map((share) => ({ share, ...pointOn(way, share) }));
  const placesAt = (distance, angle) =>
    points.map(({ share, x, y }) => {
      const area = {
        x: inside(x + distance * Math.cos(angle), size.width, layout.width),
        y: inside(y + distance * Math.sin(angle), size.height, layout.height),
        width: size.width,
        height: size.height,
      };
      const isFree = overlap(area, pills) === 0;
      const covered = isFree ? overlap(area, taken) : Infinity;
      const cost = covered + 300 * Math.abs(share - wanted) + SIDESTEP_COST * distance;
      return { x: area.x, y: area.y, share, covered, cost, isFree, isBeside: distance > 0 };
    });
  const cheaper = (a, b) => (b.cost < a.cost ? b : a);
  let best = placesAt(0, 0).reduce(cheaper);
  for (const distance of SIDESTEPS) {
    if (best.cost <= SIDESTEP_COST * distance) break;
    best = DIRECTIONS.flatMap((angle) => placesAt(distance, angle)).reduce(cheaper, best);
  }
  return best;
}

/** Whether a message can do without its words, since a copy of it, or its request's card, says the same. */
function isSpare({ look, isCrowded }, isCopy, isInTheWay, { isPhone }) {
  if (look === "client") return isPhone && isInTheWay;
  return isCopy && (look === "twopc" || (isCrowded && isInTheWay));
}

const hasLeftEarlier = (stack, isByHand) => !isByHand && stack.every(({ isOld, isLocal }) => isOld && isLocal);

function placeStack(stack, { taken, written, layout, isByHand }) {
  const [first] = stack;
  const widths = stack.flatMap(({ width, cargo, font }) => [width, ...cargo.map((value) => cargoWidth(value, font))]);
  // Between clusters, one that has left earlier is ahead.
  const leads = stack.map(({ isOld, heading }) => (stack.length > 1 && isOld ? heading * LEAD : 0));
  const size = { width: Math.max(...widths) + 6 + 2 * Math.max(...leads.map(Math.abs)), height: total(stack) };
  // What hangs on a single pill is above the link, and so is a stack on an arc.
  const rise = stack.length === 1 || first.heading ? (size.height - PILL_HEIGHT - 3) / 2 : 0;
  const raised = first.way.map(({ x, y }) => ({ x, y: y - rise }));
  const wanted = first.isLocal ? 0.5 : shareInLane(first.way, layout);
  const { x, y: middle, share, covered, isBeside, isFree } = freePlace(raised, wanted, size, { taken, layout });
  // Each cluster that is asked gets the words once.
  const wordsOf = ({ home, to, label, cargo, tx, lost, isLocal }) =>
    JSON.stringify([home.cluster.id, layout.nodes.get(to)?.cluster.id, label, cargo, tx, isLocal && lost]);
  const isCopy = stack.every((message) => written.has(wordsOf(message)) && !message.isHeld);
  const isInTheWay = covered > COVERED_MAX || isBeside;
  if (!isFree || isSpare(first, isCopy, isInTheWay, layout) || (isInTheWay && hasLeftEarlier(stack, isByHand))) {
    for (const message of stack) message.isDot = true;
    return;
  }
  for (const [index, message] of stack.entries()) {
    message.share = message.from === first.from ? share : 1 - share;
    const y = middle - size.height / 2 + total(stack.slice(0, index + 1)) - (PILL_HEIGHT + 3) / 2;
    message.place = { x: x + leads[index], y };
    written.add(wordsOf(message));
  }
  taken.push({ x, y: middle, ...size, isPill: true });
}

function placeDot(message, { taken, layout }) {
  const width = message.isQuiet ? QUIET_DOT : DOT;
  const size = { width: width + 4, height: width + 4 };
  const { share, x, y } = freePlace(message.way, message.isOld ? 0.7 : 0.5, size, { taken, layout });
  Object.assign(message, { share, place: { x, y }, cargo: [], width });
  taken.push({ x, y, width, height: width, isPill: true });
}
