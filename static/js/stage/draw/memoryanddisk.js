/**
 * A bank of one or two single nodes: each node's memory beside its disk, so that one sees what a crash takes.
 * consensus/sandbox/memory_and_disk.py has a cluster's `storage`, and css/storage.css the styles.
 */

import { box, flag, group, hueOf, mark, shortened, tintOf, widthOf, words } from "../marks.js";
import { pointOn } from "../ways.js";
import { adderOf, requestOf } from "./cards.js";
import { pillOf, trailOf } from "./messages.js";
import { BADGE_WIDTH } from "./resting.js";
import { FONT, diskOf, memoryOf } from "./storagepanels.js";

const BAND = 66;
const CARD = { width: 210, least: 150, height: 54 };
/** The story's title takes the rest of the band. */
const CARDS_SHARE = 0.64;
const PHONE_WIDTH = 700;
/** On a phone, a node stands above its panels, and messages rest in a lane between the nodes. */
const HEAD = 36;
const LANE = 36;
/**
 * By the number of nodes: the `gutter` left of the panels, for the nodes and their messages, and the least `width` that
 * has room for it. The picture grows once it has more than that width and a `row` for each node.
 */
const WIDE = { 1: { gutter: 195, width: 900, row: 210 }, 2: { gutter: 290, width: 1040, row: 196 } };
const ROW_MAX = 300;
/** Three lines in each panel. */
const ROW_MIN = 124;

function nodeOf(node, { x, y, r }, pick) {
  const { id, state, tone, note } = node;
  const attributes = { class: "node", "data-node": id, "data-state": state, "data-tone": tone };
  return group(
    "node",
    { x, y },
    { ...attributes, ...pick("node", id, `n${id}, ${note}`) },
    mark("circle", "halo", { class: "focus", r: r + 4 }),
    mark("circle", "body", { class: "body", r }),
    words("name", 0, 5, `n${id}`, "node-name centred", r > 20 ? 17 : FONT),
  );
}

/** That a cluster's only node leads it goes without saying. */
const troubleOf = ({ note }) => note.replace(/^leader(, )?/, "");

function rowOf(cluster, row, context) {
  const { scene, isRoomy, gutter, pick, width } = context;
  const [node] = cluster.nodes;
  const { y, height, disc } = row;
  const [left, top] = isRoomy ? [gutter, y + 5] : [4, y + HEAD];
  const [inner, panelHeight] = [width - left - (isRoomy ? 13 : 9), y + height - top - 5];
  const memory = { x: left, y: top, width: inner * 0.46, height: panelHeight };
  const disk = { ...memory, x: left + memory.width + (isRoomy ? 8 : 5), width: inner - memory.width };
  const [name, trouble] = [`Cluster ${cluster.id}`, troubleOf(node)];
  const isBelow = isRoomy && scene.clusters.length === 1;
  const [x, nameY] = isBelow ? [gutter - 92, disc.y + disc.r + 22] : [disc.x + disc.r + 8, disc.y + 5];
  const troubleAt = isRoomy ? [x, nameY + 18] : [x + widthOf(name, 15) + 2, nameY];
  return mark(
    "g",
    cluster.id,
    { "data-hue": hueOf(cluster, scene.clusters.indexOf(cluster)), "data-cluster": cluster.id },
    mark("g", "ground", { class: "ground" }, box("box", 0, y, width, height, 12)),
    words("name", x, nameY, name, "cluster-name", 15),
    words("trouble", ...troubleAt, shortened(trouble, 110, FONT), "is-bad", FONT),
    nodeOf(node, disc, pick),
    memoryOf(cluster, memory, context),
    diskOf(cluster, disk, context),
  );
}

// --- messages ---

const pillWidth = ({ label, tx }) => widthOf(label, FONT) + 20 + (tx ? BADGE_WIDTH : 0);
const line = (a, b, bulge = 0) =>
  [0, 1, 2, 3].map((third) => ({
    x: a.x + ((b.x - a.x) * third) / 3 + (third % 3 ? bulge : 0),
    y: a.y + ((b.y - a.y) * third) / 3,
  }));

/** In the gutter: the client's come from the left, and those between the nodes keep to the left on their way down. */
function inTheGutter(message, index, alike, discs) {
  const { from, to, look } = message;
  if (look === "client") {
    const { x, y, r } = discs.get(from === "client" ? to : from);
    const way = line({ x: 8, y }, { x: x - r - 4, y });
    const place = { x: 6 + pillWidth(message) / 2, y: y - 22 - 29 * index };
    return { way: from === "client" ? way : way.reverse(), share: 0.5, place };
  }
  const [a, b] = [discs.get(from), discs.get(to)];
  const down = Math.sign(b.y - a.y);
  const way = line(
    { x: a.x - down * 12, y: a.y + down * a.r },
    { x: b.x - down * 12, y: b.y - down * (b.r + 2) },
    -down * 76,
  );
  const pitch = Math.min(30, (Math.abs(b.y - a.y) - 96) / Math.max(1, alike - 1));
  const middle = pointOn(way, 0.5);
  return { way, share: 0.5, place: { x: middle.x, y: middle.y + (index - (alike - 1) / 2) * pitch } };
}

/** On a phone there are no arrows, so a label says where its message goes. */
function onAPhone(message, index, alike, discs, { width, lane }) {
  const { from, to, look } = message;
  const isOfClient = look === "client";
  const [a, b] = [from, to].map((id) => discs.get(id) ?? { x: width, y: discs.get(id === from ? to : from).y });
  const arrow = isOfClient ? (from === "client" ? "←" : "→") : b.y > a.y ? "↓" : "↑";
  const label = `${arrow} ${message.label}${message.lost ? " ✗" : ""}`;
  const own = pillWidth({ ...message, label });
  const place = isOfClient
    ? { x: width - 6 - own / 2 - 30 * index, y: a.y }
    : { x: (width * (index + 0.5)) / alike, y: lane };
  const isDot = !isOfClient && own > width / alike + 24;
  return { label, way: line(a, b), share: 0.5, place, ...(isDot && { isDot, width: 15 }) };
}

function messagesOf(discs, context) {
  const { scene, isRoomy, pick } = context;
  const placeKey = ({ from, to, look }) => {
    if (look === "client") return `client ${from === "client" ? to : from}`;
    return isRoomy ? `${from}>${to}` : "lane";
  };
  const trails = new Map();
  const pills = scene.messages.map((message) => {
    const { from, to, look, tx, lost, isOld, isQuiet } = message;
    const alike = scene.messages.filter((other) => placeKey(other) === placeKey(message));
    const rest = (isRoomy ? inTheGutter : onAPhone)(message, alike.indexOf(message), alike.length, discs, context);
    const pill = { ...message, cargo: [], font: FONT, hasBadge: Boolean(tx), ...rest };
    const { hue } = discs.get(from) ?? discs.get(to);
    const attributes = {
      "data-hue": hue,
      "data-tint": tintOf(tx),
      "data-look": look,
      "data-lost": flag(lost),
      "data-old": flag(isOld || isQuiet),
    };
    const key = `trail ${from}>${to}`;
    if (isRoomy && (!isOld || !trails.has(key))) trails.set(key, trailOf(key, pill, attributes));
    return pillOf({ width: pillWidth(pill), ...pill }, attributes, pick);
  });
  return [...trails.values(), ...pills];
}

// --- the whole picture ---

/** Wait-die compares these. */
function ageOf(tx, byAge) {
  const rank = byAge.indexOf(tx);
  if (rank < 0 || byAge.length < 2) return "";
  if (byAge.length === 2) return ["older", "younger"][rank];
  return rank === 0 ? "oldest" : `younger than ${byAge[rank - 1]}`;
}

function cardsOf({ requests = [], canAdd, byAge }, width, pick) {
  const room = (width < PHONE_WIDTH ? width : width * CARDS_SHARE) - (canAdd ? CARD.height : 0);
  const shown = requests.slice(-Math.max(1, Math.floor(room / (CARD.least + 6))));
  const pitch = Math.min(CARD.width + 6, room / Math.max(1, shown.length));
  const placeOf = (index) => ({ x: index * pitch, y: 1, width: pitch - 6, height: CARD.height });
  const tags = shown.map(({ tx }, index) => {
    const age = ageOf(tx, byAge);
    const tagWidth = widthOf(age, FONT) + 14;
    return (
      age &&
      group(
        `age ${tx}`,
        { x: (index + 1) * pitch - tagWidth - 14, y: CARD.height - 4 },
        {
          class: "age",
          "data-tint": tintOf(tx),
          "data-age": tx,
          title: "A transfer’s age counts from its arrival at its coordinator.",
        },
        box("box", 0, 0, tagWidth, 19, 5),
        words("text", tagWidth / 2, 14, age, "centred strong", FONT),
      )
    );
  });
  const adder = { ...placeOf(shown.length), width: shown.length > 0 ? CARD.height : CARD.width };
  return [
    ...shown.map((request, index) => requestOf(request, placeOf(index))),
    ...tags,
    canAdd && adderOf(adder, pick),
  ];
}

function bodyOf(scene, width, height, pick) {
  const { gutter, width: least } = WIDE[scene.clusters.length];
  const isRoomy = Math.round(width) >= least;
  const gap = isRoomy ? 8 : LANE;
  const rowHeight = Math.min(ROW_MAX, (height - (scene.clusters.length - 1) * gap) / scene.clusters.length);
  const rows = scene.clusters.map((_, index) => {
    const y = index * (rowHeight + gap);
    const disc = isRoomy ? { x: 150, y: y + rowHeight / 2, r: 24 } : { x: 22, y: y + HEAD / 2, r: 14 };
    return { y, height: rowHeight, disc };
  });
  const discs = new Map(
    scene.clusters.map((cluster, index) => [cluster.nodes[0].id, { ...rows[index].disc, hue: hueOf(cluster, index) }]),
  );
  const context = { scene, width, isRoomy, gutter, pick, lane: rowHeight + gap / 2 };
  const fault = scene.arcs?.[0]?.fault;
  const faultAt = isRoomy ? [150, 22] : [width - 8, rows.at(-1).disc.y + 5];
  return [
    ...scene.clusters.map((cluster, index) => rowOf(cluster, rows[index], context)),
    fault && words("fault", ...faultAt, `link ${fault}`, `is-bad ${isRoomy ? "centred" : "ended"}`, FONT),
    mark("g", "messages", {}, messagesOf(discs, context)),
  ];
}

/** A low window shortens the panels before it shrinks their words. */
export function storageScaleOf({ clusters: { length } }, scale, width, height) {
  return Math.max(scale, Math.min(1, width / WIDE[length].width, height / (BAND + 4 + length * ROW_MIN)));
}

/** A miniature has no requests. */
export function storageDrawing(scene, width, height, pick) {
  const top = scene.isMiniature ? 0 : BAND + 4;
  const wide = WIDE[scene.clusters.length];
  const scale = Math.max(1, Math.min(width / wide.width, (height - top) / (scene.clusters.length * wide.row)));
  return [
    group(
      "storage",
      { x: 0, y: top, scale },
      { class: "storage" },
      bodyOf(scene, width / scale, (height - top) / scale, pick),
    ),
    mark("g", "cards", {}, scene.isMiniature ? [] : cardsOf(scene, width, pick)),
  ];
}
