/** How a client finds an account on a small map: a table with a line for each account, or the ring. */

import { box, classes, group, mark, round, sizeFor, widthOf, words } from "../../stage/marks.js";
import { beginsRange, runFrom, spanOf } from "./mapchoices.js";

const HASHES = 2 ** 32;
/** The straight pieces of a whole turn round the ring. */
const STEPS = 240;

const distance = (one, other) => Math.hypot(one.x - other.x, one.y - other.y);

const chipOf = (key, { x, y }, { width, height, size }, label, cluster, isOld = false) =>
  group(
    key,
    { x, y },
    { class: classes("shard-chip", { "is-old": isOld }), "data-hue": cluster },
    box("box", -width / 2, -height / 2, width, height, 5),
    words("label", 0, 0.36 * size, label, "centred strong", size),
  );

/** The fields of the table. A `text` is computed from the number, and a `cluster` is an answer. */
function fieldsOf({ placement, clusters }, isPhone) {
  const account = { name: "account", text: ({ id }) => id };
  const owner = { name: "cluster", cluster: ({ cluster }) => cluster };
  return {
    ranges: [account, { ...owner, isMerged: true }],
    hash: [
      account,
      ...(isPhone ? [] : [{ name: "hash", text: ({ hash }) => hash, weight: 1.7 }]),
      { name: `mod ${clusters.length}`, text: ({ hash }) => String(hash % clusters.length) },
      owner,
    ],
    directory: [
      account,
      { ...owner, name: isPhone ? "directory" : "stored directory", weight: isPhone ? 1 : 1.5 },
      { name: isPhone ? "copy" : "client’s copy", cluster: ({ copy }) => copy, weight: isPhone ? 1 : 1.3 },
    ],
    hints: [
      account,
      { name: "hint", cluster: ({ copy }) => copy },
      { name: "its epoch", text: ({ heard }) => String(heard) },
    ],
  }[placement];
}

/** The accounts run down the table, or across it on a phone. */
function tableOf(scene, room, isPhone) {
  const [{ accounts, lookup, late }, fields] = [scene, fieldsOf(scene, isPhone)];
  const [length, breadth, head] = isPhone ? [room.width, room.height, 66] : [room.height, room.width, 26];
  const pitch = (length - head) / accounts.length;
  const weights = fields.map(({ weight = 1 }) => weight);
  const sum = (numbers) => numbers.reduce((total, each) => total + each, 0);
  const unit = breadth / sum(weights);
  const size = round(Math.min(isPhone ? 13 : 16, 0.66 * pitch));
  const pointOf = (along, across) =>
    isPhone ? { x: room.x + along, y: room.y + across } : { x: room.x + across, y: room.y + along };
  const areaOf = (along, across) => (isPhone ? { width: along, height: across } : { width: across, height: along });
  const alongOf = (id) => head + (id - 0.5) * pitch;
  const cellsOf = (field, index) => {
    const across = unit * (sum(weights.slice(0, index)) + weights[index] / 2);
    const textAt = (key, { x, y }, text, look) => words(key, x, y + 0.36 * size, text, look, size);
    const cells = accounts.map((each) => {
      if (field.text) return textAt(each.id, pointOf(alongOf(each.id), across), field.text(each), "centred");
      const cluster = field.cluster(each);
      if (field.isMerged && !beginsRange(accounts, each.id)) return null;
      const run = field.isMerged ? runFrom(accounts, each.id) : [each];
      const area = { ...areaOf(run.length * pitch - 3, Math.min(unit - 4, field.isMerged ? 110 : 40)), size };
      const range = `${spanOf(run)} → ${cluster}`;
      const label = field.isMerged && widthOf(range, size) < area.width ? range : cluster;
      const place = pointOf(alongOf((run[0].id + run.at(-1).id) / 2), across);
      return chipOf(each.id, place, area, label, cluster, cluster !== each.cluster);
    });
    const name = textAt("name", pointOf(isPhone ? 0 : 10, across), field.name, isPhone ? "note" : "centred note");
    return mark("g", `${scene.placement} ${index}`, {}, name, cells);
  };
  const corner = (lookup ?? late) && pointOf(alongOf((lookup ?? late).account) - pitch / 2, 0);
  const line = areaOf(pitch, breadth);
  return {
    marks: [
      corner && box("asked", corner.x, corner.y, line.width, line.height, 6, "shard-asked"),
      ...fields.map(cellsOf),
    ],
    exit: lookup && pointOf(alongOf(lookup.account), breadth),
  };
}

/** The place of a share of the way round, clockwise from the top, and so far outside. A low room stretches the ring. */
function trackIn({ x, y, width, height }, margin) {
  const r = Math.min(width, height) / 2 - margin;
  const half = Math.max(0, width - height) / 2;
  const turn = Math.PI * r;
  return (share, outside = 0) => {
    const way = (share % 1) * (4 * half + 2 * turn);
    const past = (start, length) => Math.max(0, Math.min(length, way - start));
    const angle = (past(half, turn) + past(3 * half + turn, turn)) / r;
    const shift = past(0, half) - past(half + turn, 2 * half) + past(3 * half + 2 * turn, half);
    return {
      x: x + width / 2 + shift + (r + outside) * Math.sin(angle),
      y: y + height / 2 - (r + outside) * Math.cos(angle),
    };
  };
}

/** The points stand outside the ring, each at the end of its arc. The accounts stand inside. */
function ringOf({ accounts, points, lookup }, room, isPhone) {
  const r = isPhone ? 8.5 : 10.5;
  const at = trackIn(room, 2 * r + 6);
  const arcOf = (key, from, to, attributes) => {
    const length = ((to - from + HASHES) % HASHES) / HASHES;
    const count = Math.ceil(length * STEPS);
    const corners = Array.from({ length: count + 1 }, (_, step) => at(from / HASHES + (length * step) / count));
    return mark("path", key, {
      ...attributes,
      d: `M${corners.map(({ x, y }) => `${round(x)} ${round(y)}`).join("L")}`,
    });
  };
  const asked = lookup && accounts[lookup.account - 1];
  const next = asked && (points.find(({ hash }) => hash >= asked.hash) ?? points[0]);
  const arcs = points.map(({ hash, cluster }, index) =>
    arcOf(`arc ${hash}`, points.at(index - 1).hash, hash, { class: "shard-arc", "data-hue": cluster }),
  );
  const flags = points.map(({ hash, cluster }) =>
    chipOf(
      `point ${hash}`,
      at(hash / HASHES, r + 4),
      { width: 2.7 * r, height: 1.9 * r, size: 1.3 * r },
      `C${cluster}`,
      cluster,
    ),
  );
  const inner = (hash) => at(hash / HASHES, -r - 4);
  const isCrowded = (hash) =>
    accounts.some((other) => other.hash < hash && distance(inner(other.hash), inner(hash)) < 2 * r);
  const dots = accounts.map(({ id, hash, cluster, before }) =>
    group(
      `account ${id}`,
      isCrowded(hash) ? at(hash / HASHES, -3 * r - 2) : inner(hash),
      { class: classes("shard-dot", { "is-moved": before !== cluster }), "data-hue": cluster },
      mark("circle", "hit", { class: "hit", r: r + 2 }),
      mark("circle", "body", { class: "body", r }),
      words("number", 0, 0.42 * r, id, "centred", 1.2 * r),
    ),
  );
  const middle = { x: room.x + room.width / 2, y: room.y + room.height / 2 };
  return {
    marks: [
      arcs,
      asked && arcOf("way", asked.hash, next.hash, { class: "shard-arc is-way" }),
      flags,
      dots,
      !isPhone &&
        words(
          "rule",
          middle.x,
          middle.y + 5,
          asked ? `account ${asked.id} → cluster ${next.cluster}` : "hashes grow clockwise",
          "centred note",
          13,
        ),
    ].flat(),
    exit: { x: isPhone ? middle.x : room.x + room.width, y: room.y + room.height - (isPhone ? 0 : 2 * r) },
  };
}

const TITLES = {
  ranges: "The client looks up the range",
  hash: "The client computes a remainder",
  ring: "The client finds the ring’s next point",
  directory: "The client has a copy of the directory",
  hints: "No directory: the client has hints",
};

/** A screen reader would read the table field by field. */
function inWords({ placement, accounts, clusters }) {
  const lineOf = ({ id, hash, cluster, copy, heard }) => {
    if (placement === "hints")
      return `Account ${id}: cluster ${copy} in epoch ${heard}${copy === cluster ? "" : ", which is old"}.`;
    const remainder = placement === "hash" ? `remainder ${hash % clusters.length}, ` : "";
    return `Account ${id}: ${remainder}cluster ${cluster}${copy === cluster ? "" : `, but the old copy says ${copy}`}.`;
  };
  return `${TITLES[placement]}. ${accounts.map(lineOf).join(" ")}`;
}

const titleOf = ({ placement, late }) =>
  late ? `${late.isTaken ? "Taken" : "Ignored"}: cluster ${late.cluster} in epoch ${late.epoch}` : TITLES[placement];

/** `exit` is where the client's request leaves. */
export function lookupOf(scene, room, isPhone) {
  const [head, side, size] = isPhone ? [22, 6, 13] : [38, 10, 16];
  const inner = {
    x: room.x + side,
    y: room.y + head,
    width: room.width - 2 * side,
    height: room.height - head - side / 2,
  };
  const { marks, exit } = (scene.placement === "ring" ? ringOf : tableOf)(scene, inner, isPhone);
  const sheet = box("sheet", room.x, room.y, room.width, room.height, 12, "shard-sheet");
  const title = words(
    "title",
    inner.x + 2,
    room.y + 0.7 * head,
    titleOf(scene),
    "strong",
    sizeFor(titleOf(scene), inner.width, size),
  );
  return {
    marks: [
      mark("g", "lookup", { class: "shard-lookup", role: "img", "aria-label": inWords(scene) }, sheet, title, marks),
    ],
    exit,
  };
}
