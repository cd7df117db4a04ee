/**
 * The picture of Learn's chapter on sharding: how a client finds an account, the clusters with their accounts and
 * transfers, and the figures.
 *
 * @typedef {object} Scene from consensus/sandbox/sharding/play.py
 * @property {"ranges" | "hash" | "ring" | "directory" | "hints"} placement
 * @property {{id: number, cluster: number, before: number, copy: number, hash: number, load: number}[]} accounts each was
 *   in the cluster `before` until the last move, and the client believes it to be in `copy`. Under hints, it also has
 *   its `epoch`, and the epoch of which the client has `heard`
 * @property {{id: number, load: number, isHot: boolean}[]} clusters
 * @property {[number, number][]} transfers those of the `traffic`
 * @property {{hash: number, cluster: number}[]} points those of the ring, in its order
 * @property {{account: number, cluster: number, hint: number | null} | null} lookup whom the client has asked. A cluster
 *   that refuses gives a `hint`
 * @property {{account: number, cluster: number, epoch: number, isTaken: boolean} | null} late a hint that has just arrived
 * @property {Record<string, number>} figures
 * @property {boolean} [isBare] an exercise allows only to move accounts, so a phone shows just the clusters and the figures
 */

import { pickerOf } from "../../stage/drawing.js";
import { box, classes, group, mark, round, widthOf, words } from "../../stage/marks.js";
import { PLACEMENTS, TRAFFIC, mapBeatsOf, menuOf, pointedOnMap } from "./mapchoices.js";
import { clustersOf } from "./dials.js";
import { lookupOf } from "./lookup.js";

const PHONE_WIDTH = 700;
/** In a lower room, all is drawn smaller. */
const HEIGHT_MIN = { wide: 380, phone: 440, bare: 250 };
const GAP = 12;

function roomsOf(width, height, { placement, isBare }, isPhone) {
  if (!isPhone) {
    const [y, lookup, figures] = [60, Math.max(250, 0.28 * width), Math.max(130, 0.13 * width)];
    const column = (x, its) => ({ x, y, width: its, height: height - y });
    return {
      lookup: column(0, lookup),
      map: column(lookup + 2 * GAP, width - lookup - figures - 4 * GAP),
      figures: column(width - figures, figures),
    };
  }
  const [y, lookup, figures] = [38, placement === "ring" ? 128 : 104, 42];
  const row = (top, its) => ({ x: 0, y: top, width, height: its });
  const top = isBare ? 0 : y + lookup + 6;
  return {
    isPhone,
    lookup: isBare ? undefined : row(y, lookup),
    map: row(top, height - top - figures - 2),
    figures: row(height - figures, figures),
  };
}

/** What is chosen, as two buttons that open menus. */
function choosersOf(scene, { isPhone }, pick) {
  const [size, height, y] = isPhone ? [13.5, 32, 0] : [17, 40, 8];
  let x = 0;
  return [
    ["placement", `Placement: ${PLACEMENTS[scene.placement].short}`],
    ["traffic", `Traffic: ${TRAFFIC[scene.traffic].short}`],
  ].map(([id, label]) => {
    const attributes = scene.isFixed ? {} : pick("choice", id, label);
    const width = widthOf(label, size) + (attributes.role ? 36 : 18);
    const chooser = group(
      id,
      { x, y },
      { class: "shard-chooser", ...attributes },
      box("body", 0, 0, width, height, 8, "body"),
      words("label", 10, height / 2 + 0.35 * size, label, "strong", size),
      attributes.role && mark("path", "sign", { d: `M${round(width - 21)} ${height / 2 - 2}l5 5l5 -5` }),
    );
    x += width + 8;
    return chooser;
  });
}

function figuresOf({ figures }, { figures: room, isPhone }) {
  const { across, transfers, busiest, accesses, moved, accounts } = figures;
  return [
    ["across", `${across} of ${transfers}`, "transfers cross"],
    ["busiest", `${busiest} of ${accesses}`, "highest load"],
    ["moved", moved === undefined ? "–" : `${moved} of ${accounts}`, "accounts moved"],
  ].map(([name, value, label], index) =>
    group(
      name,
      isPhone
        ? { x: (room.width * (index + 0.5)) / 3, y: room.y + 21 }
        : { x: room.x + room.width / 2, y: room.y + (room.height * (index + 0.5)) / 3 },
      { class: classes("shard-figure centred", { "is-zero": !figures[name] }), "data-figure": name },
      words("value", 0, 0, value, "value", isPhone ? 20 : 32),
      words("label", 0, isPhone ? 17 : 24, label, "note", isPhone ? 13 : 16),
    ),
  );
}

/** The client's request, from its line of the lookup to the place where it expects the account. */
function requestOf({ lookup: { account, cluster, hint }, accounts }, from, seatOf, { map, isPhone }) {
  const { epoch } = accounts[account - 1];
  const seat = seatOf(account, cluster);
  const bend = isPhone ? { x: from.x, y: (from.y + seat.y) / 2 } : { x: (from.x + seat.x) / 2, y: from.y };
  const angle = Math.atan2(seat.y - bend.y, seat.x - bend.x);
  const end = { x: seat.x - (seat.r + 4) * Math.cos(angle), y: seat.y - (seat.r + 4) * Math.sin(angle) };
  const [answer, size] = [`Not here. Ask cluster ${hint}${epoch ? ` (epoch ${epoch})` : ""}.`, isPhone ? 13 : 16];
  const width = widthOf(answer, size) + 12;
  const x = Math.max(map.x, Math.min(map.x + map.width - width, seat.x - width / 2));
  const y = seat.y + seat.r + 5;
  const part = (key, ...marks) => mark("g", `${key} ${account} ${cluster}`, { class: "shard-request" }, marks);
  const turned = `translate(${round(end.x)} ${round(end.y)}) rotate(${round((180 * angle) / Math.PI)})`;
  return {
    way: part(
      "way",
      mark("path", "line", { d: `M${round(from.x)} ${round(from.y)}Q${[bend.x, bend.y, end.x, end.y].map(round)}` }),
      mark("path", "head", { d: "M1 0l-12 -6v12z", class: "head", transform: turned }),
    ),
    answer:
      hint &&
      part(
        "answer",
        box("box", x, y, width, size + 10, 6),
        words("words", x + width / 2, y + size + 3, answer, "centred strong", size),
      ),
  };
}

export function smallMapOf(scene, width, height, { picks = new Set() } = {}) {
  const isPhone = width < PHONE_WIDTH;
  const scale = Math.min(1, height / HEIGHT_MIN[isPhone ? (scene.isBare ? "bare" : "phone") : "wide"]);
  const [rooms, pick] = [roomsOf(width / scale, height / scale, scene, isPhone), pickerOf(picks)];
  const lookup = rooms.lookup && lookupOf(scene, rooms.lookup, isPhone);
  const { below, dots, seatOf } = clustersOf(scene, rooms.map, pick);
  const { way, answer } = scene.lookup && lookup ? requestOf(scene, lookup.exit, seatOf, rooms) : {};
  return [
    group(
      "shards",
      { x: 0, y: 0, scale },
      { class: "shards" },
      lookup && choosersOf(scene, rooms, pick),
      lookup?.marks,
      below,
      way,
      dots,
      figuresOf(scene, rooms),
      answer,
    ),
  ];
}

/** For a card of Learn: the ring if there is one, and else the clusters. */
export function smallMapCardOf(scene, width, height) {
  const room = { x: 0, y: 0, width, height };
  const { below, dots } = clustersOf(scene, room, () => ({}));
  const marks = scene.placement === "ring" ? lookupOf(scene, room, true).marks : [...below, dots];
  return [mark("g", "shards", { class: "shards" }, marks)];
}

/** What the sandbox needs to play a small map, and to save it as slides. */
export const SMALL_MAP = {
  drawing: smallMapOf,
  beatsOf: mapBeatsOf,
  menuOf,
  pointed: pointedOnMap,
  subject: "The accounts, their clusters and their transfers",
  entry: "../sandbox/sharding/savedsmallmap.js",
  styles: ["smallmap"],
};
