/** The picture of the partitioner by hand: two territories with accounts and nets, the gain buckets, and the cut's curve. */

import { attribute, find } from "../base/dom.js";
import { Asking } from "../stage/asking.js";
import { box, group, mark, words } from "../stage/marks.js";
import { Picture } from "../stage/picture.js";
import { BeatPlayer } from "../stage/player.js";
import { followPresentingKeys } from "../stage/presenting.js";
import { cutSum, gainSum, netList, padlock } from "./cutsum.js";
import { isCut, nameOf, namesOf, partOfGain, signed } from "./passes.js";
import { Seating } from "./seats.js";
import { Sheet } from "./sheet.js";
import { mean, outlineOf, WeightPlaces } from "./weights.js";

const GAP = 14;
/** Of a wide picture. css/hand.css puts the table beside it. */
const BOARD_SHARE = 0.67;
/** Whoever works out gains must be able to read the weights, also in a low window. */
const SCALE_MIN = 0.7;
const through = (points) => `M${points.map(({ x, y }) => `${x.toFixed(1)} ${y.toFixed(1)}`).join("L")}`;
const hueOf = ({ clusters }, side) => ((clusters[side] - 1) % 6) + 1;
/** Two clusters that are six apart would look alike. */
const hue = (scene, side) => (side === undefined ? null : side && hueOf(scene, 0) === hueOf(scene, 1) ? (hueOf(scene, 0) % 6) + 1 : hueOf(scene, side));
const worth = (gain) => `${gain < 0 ? "loss" : "gain"} ${Math.abs(gain)}`;
const tone = (gain) => (gain > 0 ? "is-gain" : "");

/** While a move is chosen, whatever shares no net with it recedes. Not after a wrong pick, since the next try needs it all. */
const hasFocus = ({ chosen, isPractice }) => Number.isInteger(chosen) && !isPractice;
const aside = (scene, vertex) => (
  hasFocus(scene) && !scene.nets.some(({ pins }) => pins.includes(scene.chosen) && pins.includes(vertex)) && vertex !== scene.chosen ? "is-remote" : ""
);

function layOut({ names, table }, width, height) {
  const isNarrow = width < 1.15 * height;
  const board = { x: 0, y: 0, width: isNarrow ? width : width * BOARD_SHARE, height: isNarrow ? height * (table ? 0.58 : 0.66) : height };
  const half = (board.width - GAP) / 2;
  const territories = [0, 1].map((side) => ({ x: side * (half + GAP), y: 0, width: half, height: board.height }));
  const rest = isNarrow ? { y: board.height + GAP, width: half, height: height - board.height - GAP } : { x: board.width + 2.4 * GAP, width: width - board.width - 2.4 * GAP };
  const inner = isNarrow ? rest.height : height;
  const panels = isNarrow ? territories.map(({ x }) => ({ ...rest, x, height: inner })) : [{ ...rest, y: 0, height: inner * 0.61 }, { ...rest, y: inner * 0.64, height: inner * 0.36 }];
  const spacing = Math.sqrt(board.width * board.height / names.length);
  return { board, territories, panels, spacing, isNarrow, radius: Math.max(12, Math.min(24, spacing * 0.145)) };
}

/** The radius of the ring on which the members of a fused vertex sit, and that of the whole. */
function radiiOf(members, radius) {
  const ring = members.length > 1 ? 0.86 * radius / Math.sin(Math.PI / members.length) : 0;
  return { ring, outer: ring ? ring + 0.82 * radius + 6 : radius };
}

export class HandPicture extends Picture {
  constructor(root, onPick = {}) {
    super(root, onPick);
    attribute(this.svg, "aria-label", "Accounts in two clusters, and the nets between them. The arrow keys go from one account to the next.");
    this.svg.classList.add("hand");
    /** The vertex that is being dragged, and where it is. */
    this.dragged = null;
    this.sheet = new Sheet(root);
  }

  show(scene) {
    if (scene !== this.scene) this.sheet.show(scene, scene.isPractice ? this.onPick.prefix : undefined);
    super.show(scene);
  }

  describe(fullWidth, fullHeight) {
    const { scene, size } = this;
    const [width, height] = scene.isPractice ? [Math.min(fullWidth, size.width / SCALE_MIN), Math.min(fullHeight, size.height / SCALE_MIN)] : [fullWidth, fullHeight];
    const layout = layOut(scene, width, height);
    this.sheet.fit(layout.isNarrow);
    const seats = this.#seats(layout).map((seat, vertex) => (vertex === this.dragged?.vertex ? this.dragged : seat));
    const context = { scene, layout, seats, canPick: "account" in this.onPick, hueOf: (side) => hue(scene, side) };
    const [hulls, lines, weights] = nets(context);
    return {
      width,
      height,
      marks: [
        territories(context), hulls, lines, groups(context), accounts(context), weights, gains(context), cutSign(context), cutMeaning(context),
        ...panelsOf(context),
      ].filter(Boolean),
    };
  }

  /**
   * The same position always has the same seats, so winding back retraces the moves. They are kept as shares of their
   * rooms, so they also stay when the window changes its size.
   */
  #seats(layout) {
    const { radius, spacing, isNarrow } = layout;
    const { scene } = this;
    const graph = JSON.stringify([scene.names.length, scene.accounts, scene.subject]);
    if (graph !== this.graph) Object.assign(this, { graph, known: new Map(), lastByShape: new Map() });
    const rooms = roomsOf(scene, layout);
    const key = JSON.stringify([isNarrow, scene.members, scene.sides, scene.depth]);
    if (!this.known.has(key)) {
      const seating = new Seating(scene.nets, scene.members.map((members) => radiiOf(members, radius).outer), rooms, spacing);
      const last = this.lastByShape.get(isNarrow);
      const before = last && scene.members.map((members) => mean(members.map((account) => last.places[account])));
      const isSameLevel = last?.scene.depth === scene.depth && last?.scene.sides && scene.sides;
      const movers = [...scene.members.keys()].filter((vertex) => !isSameLevel || last.scene.sides[vertex] !== scene.sides[vertex]);
      const found = last && (scene.sides || scene.depth) ? seating.reseat(before, movers) : seating.fresh();
      this.known.set(key, found.map((seat, vertex) => shareOf(rooms[vertex], seat)));
    }
    const seats = this.known.get(key).map((share, vertex) => placeIn(rooms[vertex], share));
    this.lastByShape.set(isNarrow, { scene, places: placesOf(scene, seats, radius) });
    return seats;
  }
}

function roomsOf(scene, { board, territories: sides, isNarrow }) {
  const [inset, top, bottom] = isNarrow ? [14, 62, 18] : [34, 74, 28];
  return scene.members.map((_, vertex) => sides[scene.sides?.[vertex]] ?? board)
    .map(({ x, width, height }) => ({ x: x + inset, y: top, width: width - 2 * inset, height: height - top - bottom }));
}

/** The marks of a story's card. */
export function cardOf(graph, width, height) {
  const scene = { ...graph, names: namesOf(graph.sides.length), members: graph.sides.map((_, vertex) => [vertex]), accounts: [], clusters: [1, 2] };
  const layout = layOut(scene, width / BOARD_SHARE, height);
  const seats = new Seating(scene.nets, scene.sides.map(() => layout.radius), roomsOf(scene, layout), layout.spacing).fresh();
  const context = { scene, layout, seats };
  return [territories(context), ...nets(context), accounts(context)];
}

const shareOf = (room, { x, y }) => ({ x: (x - room.x) / room.width, y: (y - room.y) / room.height });
const placeIn = (room, { x, y }) => ({ x: room.x + x * room.width, y: room.y + y * room.height });

/** Where it is narrow, there is room for one panel only. */
function panelsOf(context) {
  const { scene, layout: { panels: [upper, lower], isNarrow } } = context;
  const whole = { ...upper, width: lower.x + lower.width - upper.x, height: lower.y + lower.height - upper.y };
  const cut = scene.curve ? curve : records;
  const isChosen = Number.isInteger(scene.chosen);
  if (scene.table) return isChosen ? [gainSum(context, isNarrow ? whole : { ...whole, y: whole.height / 2, height: whole.height / 2 })] : [];
  if (scene.isExplained) return [gainSum(context, whole)];
  if (scene.listsNets) return [netList(context, whole)];
  if (scene.hasKey) return [cutSum(context, whole)];
  if (!scene.buckets) return scene.ladder ? [ladder(context, upper), cut(context, lower)] : [cut(context, whole)];
  if (isChosen && scene.locked.length > 0) return isNarrow ? [gainSum(context, whole)] : [gainSum(context, upper), cut(context, lower)];
  if (!isNarrow) return [buckets(context, upper), (isChosen ? gainSum : cut)(context, lower)];
  return [(scene.buckets.flat().some((vertex) => !scene.blocked.includes(vertex)) ? buckets : cut)(context, whole)];
}

/** The place of each account. */
function placesOf({ members }, seats, radius) {
  const places = [];
  for (const [vertex, all] of members.entries()) {
    const { ring } = radiiOf(all, radius);
    for (const [index, account] of all.entries()) {
      const angle = Math.PI * (1 + 2 * index / all.length);
      places[account] = { x: seats[vertex].x + ring * Math.cos(angle), y: seats[vertex].y + ring * Math.sin(angle), scale: ring ? 0.82 : 1, vertex };
    }
  }
  return places;
}

function territories({ scene, layout }) {
  return mark("g", "territories", { class: scene.sides ? null : "is-forgotten" }, layout.territories.map(({ x, width, height }, side) => {
    const held = scene.members.filter((_, vertex) => scene.sides?.[vertex] === side).flat().length;
    const [edge, anchor] = side ? [x + width - 16, "ended"] : [x + 16, ""];
    return mark("g", side, { class: "ground", "data-hue": hue(scene, side) },
      box("ground", x, 0, width, height, 16),
      words("name", edge, 28, `Cluster ${scene.clusters[side]}`, `cluster-name ${anchor}`, layout.isNarrow ? 16 : 19),
      scene.sides && words("held", edge, 47, `holds ${held}${held >= scene.limit ? ": full" : `, at most ${scene.limit}`}`, `${anchor} ${held >= scene.limit ? "strong" : "note"}`, 14));
  }));
}

function cutSign({ scene, layout: { board, isNarrow } }) {
  const size = isNarrow ? 16 : 23;
  const figure = Number.isInteger(scene.chosen) ? `${scene.cut} → ${scene.cut - scene.gains[scene.chosen]}` : String(scene.cut);
  const said = scene.hasTerms ? `cut ${figure}` : `${figure} ${isNarrow ? "" : `transfer${figure === "1" ? "" : "s"} `}cross${figure === "1" ? "es" : ""}`;
  const width = size * (1.4 + 0.53 * said.length);
  return scene.cut !== undefined && group("cut", { x: board.width / 2, y: 10 }, { class: "cut-sign", title: "The cut: the weight of the nets that cross clusters." },
    box("box", -width / 2, 0, width, size * 1.55, size * 0.78), words("cut", 0, size * 1.12, said, "centred", size));
}

function cutMeaning({ scene, layout: { board, isNarrow } }) {
  return scene.cut !== undefined && !scene.hasTerms && words("meaning", board.width / 2, isNarrow ? 50 : 63, "the cut", "centred cut-meaning", isNarrow ? 13 : 15);
}

/** Hulls below lines, and the weights on top. */
function nets({ scene, layout: { board, radius }, seats }) {
  const heaviest = Math.max(3, ...scene.nets.map(({ weight }) => weight));
  const taken = seats.flatMap((seat, vertex) => [{ ...seat, radius: radiiOf(scene.members[vertex], radius).outer }, { x: seat.x + radius, y: seat.y - radius, radius: 14 }]);
  // The head of the move's arrow.
  if (Number.isInteger(scene.chosen)) taken.push({ x: board.width / 2 + (scene.sides[scene.chosen] ? -2 : 2) * radius, y: seats[scene.chosen].y, radius: 14 });
  const outlines = scene.nets.map(({ pins }) => (pins.length > 2 ? outlineOf(pins.map((pin) => seats[pin])) : pins.map((pin) => seats[pin])));
  const rim = radius + 8;
  const places = new WeightPlaces(outlines, rim, taken);
  const drawn = scene.nets.map((net, number) => {
    const corners = outlines[number];
    const [isHull, crossing] = [corners.length > 2, Boolean(scene.sides) && isCut(net, scene.sides)];
    const key = net.pins.map((pin) => scene.members[pin][0]).join();
    const state = `${crossing ? "is-cut" : ""} ${net.pins.includes(scene.chosen) ? "is-touched" : ""}`;
    const counts = Number.isInteger(scene.chosen) ? partOfGain(net, scene) !== 0 : crossing || net.weight > 1 || isHull;
    const isNamed = scene.hasTerms ? !hasFocus(scene) || net.pins.includes(scene.chosen) : scene.hasKey ? crossing : counts;
    return {
      isHull,
      shape: mark("path", key, {
        class: `net ${isHull ? "is-hull" : ""} ${state}`,
        d: isHull ? `${through(corners)}Z` : through(corners),
        "stroke-width": isHull ? 2 * rim : 1 + 4.5 * net.weight / heaviest,
        title: `Net of ${net.pins.map((pin) => nameOf(scene, pin)).join(", ")}, weight ${net.weight}${crossing ? ", cut" : ""}`,
      }),
      label: isNamed && group(
        key, places.claim(number),
        { class: `weight ${state}${isHull ? " is-hull" : ""}` }, !isHull && mark("circle", "disc", { r: 13 }),
        words("weight", 0, 5, `${net.weight}×`, "centred", 16),
      ),
    };
  });
  const look = { class: hasFocus(scene) ? "is-choosing" : null };
  return [
    mark("g", "hulls", look, drawn.filter(({ isHull }) => isHull).map(({ shape }) => shape)),
    mark("g", "lines", scene.stressesBands ? { class: "is-choosing" } : look, drawn.filter(({ isHull }) => !isHull).map(({ shape }) => shape)),
    mark("g", "weights", {}, drawn.map(({ label }) => label)),
  ];
}

function groups({ scene, layout: { radius }, seats }) {
  return mark("g", "groups", {}, scene.members.map((members, vertex) => members.length > 1 && group(members[0], seats[vertex], {
    class: `fused ${vertex === scene.chosen ? "is-chosen" : ""}`, "data-hue": hue(scene, scene.sides?.[vertex]),
  }, mark("circle", "ring", { r: radiiOf(members, radius).outer }))));
}

function accounts({ scene, layout: { radius, board }, seats, canPick }) {
  return mark("g", "accounts", {}, placesOf(scene, seats, radius).map((place, account) => {
    const { vertex, scale } = place;
    const side = scene.sides?.[vertex];
    const facts = [
      scene.accounts[account] && `account ${scene.accounts[account]}`, side !== undefined && `cluster ${scene.clusters[side]}`,
      scene.locked?.includes(vertex) ? "locked" : scene.gains && !scene.hidesGains && `gain ${signed(scene.gains[vertex])}`,
    ];
    return group(account, place, {
      class: `account ${vertex === scene.chosen && scale === 1 ? "is-chosen" : ""} ${aside(scene, vertex)}`, "data-hue": hue(scene, side), "data-account": scene.names[account],
      ...(canPick ? { "data-pick": "account", "data-id": account, role: "button" } : { role: "img" }),
      title: [scene.names[account], ...facts.filter(Boolean)].join(", "),
    },
    mark("circle", "focus", { class: "focus", r: radius + 6 }), mark("circle", "body", { class: "body", r: radius }),
    vertex === scene.chosen && scale === 1 && mark("path", "arrow", { class: "arrow", d: `M${radius + 12} 0H${Math.abs(board.width / 2 - place.x) + 2 * radius}m-11-10l11 10-11 10`, transform: side ? "scale(-1 1)" : null }),
    words("name", 0, radius * 0.31, scene.names[account], "centred", Math.max(16, radius * 0.86)),
    scale === 1 && words("number", 0, radius + 15, scene.accounts[account], "centred number", 13));
  }));
}

function gains({ scene, layout: { radius }, seats }) {
  return mark("g", "gains", { "aria-hidden": "true" }, scene.members.map((_, vertex) => {
    const gain = scene.gains?.[vertex];
    const { outer } = radiiOf(scene.members[vertex], radius);
    const place = { x: seats[vertex].x + outer * 0.75 + 7, y: seats[vertex].y - outer * 0.75 - 5 };
    const key = scene.members[vertex][0];
    if (scene.locked?.includes(vertex)) {
      return group(key, place, { class: `gain is-locked ${aside(scene, vertex)}` }, padlock());
    }
    if (gain === undefined || scene.hidesGains) return null;
    const label = signed(gain);
    const width = 14 + 8.5 * label.length;
    const changed = scene.gainsBefore && scene.gainsBefore[vertex] !== gain;
    return group(key, place, { class: `gain ${tone(gain)} ${changed ? "is-changed" : ""} ${Number.isInteger(scene.chosen) ? "is-remote" : ""}` }, box("badge", -width / 2, -12, width, 24, 12), words("gain", 0, 5.5, label, "centred", 15));
  }));
}

const heading = (content, isNarrow) => words("heading", 0, isNarrow ? 13 : 20, content, "strong", isNarrow ? 15 : 19);

/** What stands at the end of a bucket's row. */
function remarkOn(bucket, scene) {
  const { chosen, gains, blocked, sides, clusters } = scene;
  if (bucket.includes(chosen)) return gains[chosen] ? `${Math.abs(gains[chosen])} ${gains[chosen] > 0 ? "fewer" : "more"} will cross` : "as many will cross";
  const stuck = bucket.filter((vertex) => blocked.includes(vertex)).map((vertex) => nameOf(scene, vertex));
  if (stuck.length < bucket.length) return stuck.length > 0 ? `no room for ${stuck.join(", ")}` : "";
  const goals = new Set(bucket.map((vertex) => clusters[1 - sides[vertex]]));
  return goals.size === 1 ? `no room in cluster ${[...goals][0]}` : "no room";
}

function bucketChip(scene, vertex, place, width, height) {
  const isBlocked = scene.blocked.includes(vertex) && !scene.locked.includes(vertex);
  return group(scene.members[vertex][0], place, {
    class: `chip-of-bucket ${vertex === scene.chosen ? "is-chosen" : ""} ${isBlocked ? "is-blocked" : ""}`, "data-hue": hue(scene, scene.sides[vertex]),
    title: isBlocked && "The other cluster has no room for it.",
  }, box("chip", -width / 2, -height / 2, width, height, height / 2), words("name", 0, 5.6, nameOf(scene, vertex), "centred", 16));
}

/** A row for each gain, and a last one into which the vertices drop that have moved. */
function buckets({ scene, layout: { isNarrow } }, panel) {
  const [top, pitch] = isNarrow ? [26, 38] : [34, 44];
  const rowCount = Math.max(2, Math.floor((panel.height - top) / pitch) - 1);
  const all = scene.buckets;
  const isShortened = all.length > rowCount;
  // The bucket of the next move stays in sight.
  const first = isShortened ? Math.max(0, all.findIndex((bucket) => bucket.includes(scene.chosen)) - rowCount + 2) : 0;
  const shown = all.slice(first, first + rowCount - isShortened);
  const hidden = isShortened ? scene.members.length - scene.locked.length - shown.flat().length : 0;
  const left = 12 + 9 * Math.max(6, ...shown.map(([vertex]) => worth(scene.gains[vertex]).length));
  const rows = shown.map((bucket, row) => ({ bucket, row, gain: scene.gains[bucket[0]], remark: remarkOn(bucket, scene) }));
  if (scene.locked.length > 0) rows.push({ bucket: scene.locked, row: rowCount, remark: "have moved already" });
  const size = pitch * 0.73;
  const drawn = rows.map(({ bucket, row, gain, remark }) => {
    const widths = bucket.map((vertex) => size + 12 * (scene.members[vertex].length - 1));
    const [room, needed] = [panel.width - left - 14, widths.reduce((sum, width) => sum + width + 6, 0)];
    const y = top + row * pitch + (pitch - 4) / 2;
    let x = left + 7;
    const chips = bucket.map((vertex, index) => {
      const place = { x: x + widths[index] / 2, y };
      x += (widths[index] + 6) * Math.min(1, room / needed);
      return bucketChip(scene, vertex, place, widths[index], size);
    });
    const ground = group(row, { x: 0, y }, { class: `bucket ${tone(gain)}` },
      box("row", left, 2 - pitch / 2, panel.width - left, pitch - 4, 8),
      gain === undefined ? group("lock", { x: left - 20, y: 0 }, { class: "gain is-locked" }, padlock()) : words("gain", left - 8, 6, worth(gain), "ended strong", 17),
      needed + 8 * remark.length < room && words("remark", panel.width - 10, 5.5, remark, "ended remark", 16));
    return { chips, ground };
  });
  return group("buckets", panel, { class: "buckets", title: "The gain buckets: the accounts that are not locked, by gain." },
    heading("Whose move gains most?", isNarrow),
    mark("g", "rows", {}, drawn.map(({ ground }) => ground)),
    hidden > 0 && words("more", left + 7, top + (shown.length + 0.5) * pitch, `and ${hidden} more`, "note", 16),
    mark("g", "chips", {}, drawn.flatMap(({ chips }) => chips).sort((a, b) => a.key - b.key)));
}

/** The levels as a tree: each vertex sits above the middle of what is fused in it. */
function ladder({ scene, layout: { isNarrow } }, panel) {
  const levels = scene.ladder;
  const order = levels.reduceRight((accountsInOrder, level) => [...new Set(accountsInOrder.map((account) => level.find((members) => members.includes(account))))].flat(), levels.at(-1).flat());
  const top = isNarrow ? 22 : 38;
  const pitch = panel.width / order.length;
  const rowHeight = Math.min(76, (panel.height - top) / levels.length);
  const height = Math.max(4, Math.min(30, rowHeight - 24));
  const sideOf = (members) => {
    const sides = new Set(members.map((account) => scene.sides?.[scene.members.findIndex((own) => own.includes(account))]));
    return sides.size === 1 ? [...sides][0] : undefined;
  };
  const gap = Math.min(8, pitch / 4);
  return group("ladder", panel, { class: "ladder", title: "Each row is a level. A bar is one of its vertices." }, heading("Groups, level by level", isNarrow),
    levels.map((level, depth) => (scene.sides || depth <= scene.depth) && group(depth, { x: 0, y: top + 20 + depth * rowHeight }, { class: depth === scene.depth ? "level is-current" : "level" },
      words("count", 0, -6, `${level.length} ${depth ? "groups" : "accounts"}`, "", isNarrow ? 14 : 16),
      level.map((members) => mark("g", members[0], { "data-hue": hue(scene, sideOf(members)) },
        box("bar", pitch * Math.min(...members.map((account) => order.indexOf(account))), 0, pitch * members.length - gap, height, Math.min(6, pitch / 4)),
        Math.min(pitch, height) > 13 && members.map((account) => words(account, pitch * (order.indexOf(account) + 0.5) - gap / 2, height / 2 + 5, scene.names[account], "centred", 14)))))));
}

function curve({ scene, layout: { isNarrow } }, panel) {
  const { kept } = scene.curve;
  // The move that is about to be made is the curve's last step, dashed.
  const isAhead = Number.isInteger(scene.chosen);
  const cuts = scene.curve.cuts.concat(isAhead ? scene.cut - scene.gains[scene.chosen] : []);
  const names = scene.curve.names.concat(isAhead ? nameOf(scene, scene.chosen) : []);
  const [left, top, bottom] = [14 + 9 * String(cuts[0]).length, isNarrow ? 40 : 62, panel.height - 22];
  const pitch = (panel.width - left - 26) / Math.max(4, names.length);
  const isRoomy = pitch > 60;
  const highest = Math.max(1, scene.highest, ...cuts);
  const yOf = (cut) => bottom - (bottom - top) * cut / highest;
  const points = cuts.map((cut, index) => ({ x: left + index * pitch, y: yOf(cut) }));
  const best = isAhead ? names.length : kept ?? cuts.indexOf(Math.min(...cuts));
  const rise = isAhead && cuts.findIndex((cut, index) => cut > cuts[index - 1]);
  const isUndone = kept < names.length;
  const marked = Map.groupBy(scene.records ?? [], ({ cut }) => cut);
  return group("curve", panel, { class: "curve", role: "img", title: `The cut after each move: ${cuts.join(", ")}.` },
    heading("Transfers that cross, move by move", isNarrow),
    isUndone && box("undone", points[kept].x, top - 8, panel.width - points[kept].x, bottom - top + 8, 0, "undone"),
    isUndone && panel.width - points[kept].x > 70 && words("word", panel.width - 6, bottom - 7, "undone", "ended note", 14),
    mark("path", "axis", { class: "axis", d: `M${left} ${bottom}H${panel.width}` }),
    [...marked].map(([cut, same], index) => group(`record ${cut}`, { x: left, y: yOf(cut) }, { class: "record" },
      mark("path", "line", { d: `M0 0H${panel.width - left}` }),
      words("name", index ? 0 : panel.width - left - 6, -5, `${same.map(({ name }) => name).join(", ")}: ${cut}`, index ? "" : "ended", 13))),
    mark("g", "steps", {}, points.map((point, index) => mark("g", index, { class: index > kept ? "is-undone" : isAhead && index === best ? "is-ahead" : null },
      index > 0 && mark("path", "line", { class: "step", d: through([points[index - 1], point]) }),
      mark("circle", "dot", { cx: point.x, cy: point.y, r: index === best && index > 0 ? 7 : 3.5 }),
      pitch >= 10 * (names[index - 1]?.length ?? 1) + 2 && words("name", point.x, bottom + 18, isRoomy ? (index ? `after ${names[index - 1]}` : "start") : names[index - 1], "centred note", isRoomy ? 15 : 13),
      pitch > 30 && index > 0 && index !== best && words("cut", point.x, point.y - 10, String(cuts[index]), "centred value", 15)))),
    isRoomy && rise > 0 && rise !== best && words("rise", points[rise].x, points[rise].y - 28, "least bad move", "centred value", 14),
    words("start", left - 8, points[0].y + 5, String(cuts[0]), "ended value", 15),
    best > 0 && words("best", points[best].x, points[best].y + (points[best].y > bottom - 26 ? -12 : 23), `${isAhead ? "next" : "best"}: ${cuts[best]}`, "centred value", 15));
}

function records({ scene, layout: { isNarrow } }, panel) {
  if (!scene.records) return curve({ scene: { ...scene, curve: { cuts: [scene.cut], names: [] } }, layout: { isNarrow } }, panel);
  const all = scene.sides && scene.records.length === 1 ? [...scene.records, { name: "groups first", cut: scene.cut }] : scene.records;
  const longest = Math.max(1, scene.highest, ...all.map(({ cut }) => cut));
  const [top, size] = isNarrow ? [26, 14] : [40, 18];
  const pitch = Math.min(130, (panel.height - top) / Math.max(2, all.length));
  const height = 0.7 * pitch - size;
  return group("records", panel, { class: "records" }, heading(scene.hasTerms ? "The cut" : "Transfers that cross", isNarrow), all.map(({ name, term, cut }, index) => {
    const figure = Math.max(size, 0.5 * height);
    const length = (panel.width - 10 - 0.7 * figure * String(longest).length) * cut / longest;
    return group(name, { x: 0, y: top + size + index * pitch }, { class: index < all.length - 1 ? "is-earlier" : null },
      words("name", 0, 0, term && panel.width > 20 * size ? `${name} (${term})` : name, "", size),
      box("bar", 0, 8, Math.max(2, length), height, 6), words("cut", length + 8, 8 + height / 2 + 0.36 * figure, String(cut), "value", figure));
  }));
}

/** Play beats on the stage `root`. A saved file starts here. */
export function start(root, beats, onPick, onAnswer) {
  const picture = new HandPicture(find("[data-picture]", root), onPick);
  const player = new BeatPlayer(root, ({ scene }) => picture.show(scene));
  new Asking(player, onAnswer);
  if (beats.length > 0) {
    followPresentingKeys();
    player.open(beats);
  }
  return { picture, player };
}
