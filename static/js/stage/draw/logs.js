/** The logs of a cluster: a row for each node, and a column for each slot. */

import { count } from "../../base/format.js";
import { badge, box, classes, group, mark, nameOf, round, shortened, sizeFor, widthOf, words } from "../marks.js";
import { CELL_MEANINGS } from "../notation.js";

const BADGES_MAX = 2;

export function logOf(cluster, log, pick) {
  const { x, y, row, column, font, slots, isAtFoot } = log;
  const marked = slots.indexOf(cluster.slot);
  const markX = Math.min(x + (marked + 0.5) * column, x + slots.length * column - 110);
  return mark(
    "g",
    "log",
    { class: "log" },
    cluster.nodes.map((node, line) =>
      words(
        `n${node.id}`,
        x - 8,
        y + (line + 0.5) * row + font * 0.36,
        nameOf(node),
        `ended ${node.state === "up" ? "strong" : "note"}`,
        font,
      ),
    ),
    slots.map((_, index) => columnOf(cluster, log, index, pick)),
    marked >= 0 &&
      row > 40 &&
      !isAtFoot &&
      words("mark", markX, y + cluster.nodes.length * row + 26, cluster.mark, "centred strong is-bad", 16),
  );
}

/** A column may stand for a run of slots, which ends with `slot`. */
const firstSlotOf = ({ firstOf }, slot) => firstOf?.[slot] ?? slot;

/** The current slot also says how far it has come. */
function headingOf(cluster, first, slot, fits) {
  if (first < slot) return slot < 1e4 ? `${first}–${slot}` : `to ${slot}`;
  const has = (state) => slot === cluster.slot && cluster.nodes.some(({ cells }) => cells?.[slot]?.state === state);
  const progress = has("chosen") ? ": chosen" : has("accepted") && !has("conflict") ? ": open" : "";
  return [`slot ${slot}${progress}`, `${slot}${progress}`].find(fits) ?? slot;
}

function columnOf(cluster, { x, y, row, column, font, slots }, index, pick) {
  const slot = slots[index];
  const first = firstSlotOf(cluster, slot);
  const gap = row > 40 ? 8 : 4;
  const title = holdingsOf(cluster, slot);
  const isCurrent = slot === cluster.slot;
  const isOther = cluster.own?.includes(slot) === false && title !== "";
  const picks = title && pick("slot", `${cluster.id} ${slot}`, `Slot ${slot}: ${title}`);
  const frame = classes("slot-frame", {
    "is-marked": isCurrent && cluster.mark,
    "is-current": isCurrent && !cluster.mark,
  });
  const heading = headingOf(cluster, first, slot, (text) => widthOf(text, font) < column);
  const size = { width: column - gap, height: row - gap, font };
  return group(
    slot,
    { x: x + index * column, y },
    { class: classes("slot", { "is-other": isOther }), "data-slot": slot, ...picks },
    box("frame", -1, -font - 12, column + 2, cluster.nodes.length * row + font + 13 + gap / 2, 8, frame),
    words("number", column / 2, -7, heading, `centred ${isCurrent ? "strong" : "note"}`, font),
    first > slots[index - 1] + 1 && words("gap", 0, -7, "⋯", "centred note", font),
    cluster.nodes.map((node, line) => cellOf(node, node.cells?.[slot], { x: gap / 2, y: line * row + gap / 2 }, size)),
  );
}

/** What the nodes hold in a slot, with those together that hold the same; empty if none holds anything. */
function holdingsOf({ nodes }, slot) {
  const holders = new Map();
  for (const node of nodes.filter(({ cells }) => cells?.[slot])) {
    const what = titleOf(node.cells[slot]);
    holders.set(what, [...(holders.get(what) ?? []), nameOf(node)]);
  }
  return [...holders].map(([what, names]) => `at ${names.join(", ")} ${what}`).join("; ");
}

function cellOf(node, cell, place, size) {
  const { state = "empty", hue, isSkipped, isMinor, isUnwritten } = cell ?? {};
  const states = {
    "is-off": node.state !== "up",
    "is-skipped": isSkipped,
    "is-minor": isMinor,
    "is-unwritten": isUnwritten,
  };
  return group(
    node.id,
    place,
    { class: classes("cell", states), "data-cell": state, "data-hue": hue, title: cell && titleOf(cell) },
    (cell?.more > 0 || /^[\d,]+ [a-z]+$/.test(cell?.label)) &&
      box("behind", 3, -2.5, size.width - 6, size.height, 5, "behind"),
    box("box", 0, 0, size.width, size.height, 5),
    cell && contentOf(cell, size),
  );
}

function titleOf({ state, label, title, txs = [], more, replaced, isUnwritten }) {
  const what = title ?? ([...txs, label].join(" ") || "its value was not recorded");
  const meaning = !title && CELL_MEANINGS[label] ? ` (${CELL_MEANINGS[label]})` : "";
  const remarks = [
    more > 0 && !title && `and ${count(more)} more`,
    isUnwritten && "not on disk",
    replaced && `in place of ${replaced.text}`,
  ];
  return [`${state}: ${what}${meaning}`, ...remarks].filter(Boolean).join(", ");
}

const labelOf = ({ label }, isTall) => (isTall ? label?.replace(/, …$/, "") : label) || "…";

/** The second line of a tall cell: its ballot, and for a followed transaction its state. */
function secondLineOf({ state, txs, note, more, isUnwritten }, width) {
  if (isUnwritten) return "not on disk";
  if (more > 0 && !note) return `and ${count(more)} more`;
  const both = note ? `${state} ${note}` : state;
  return txs?.length > 0 && widthOf(both, 13) < width ? both : note;
}

/** The letters of its transactions, then what it does. What it has overwritten is below that, or else behind it. */
function contentOf(cell, { width, height, font }) {
  const { txs = [], replaced } = cell;
  const isTall = height > 44;
  const r = Math.min(font * 0.66, height / 2 - 1.5);
  const letters = txs.slice(0, BADGES_MAX);
  const left = letters.length > 0 ? 4 + letters.length * (2 * r + 2) : 0;
  const second = isTall && (replaced || secondLineOf(cell, width));
  const middle = height / 2 - (second ? 9 : 0);
  const right = width - (replaced && !isTall ? replacedWidth(replaced.short) + 2 : 0);
  const size = sizeFor(labelOf(cell, isTall), right - left - 3, font);
  const text = fitted(labelOf(cell, isTall), right - left - 2, size);
  const below = { x: width / 2, y: height / 2 + 13 };
  return [
    ...letters.map((tx, index) => badge(`tx ${index}`, { x: 4 + r + index * (2 * r + 2), y: middle }, tx, round(r))),
    words("label", (left + right) / 2, middle + size * 0.36, text, "centred", size),
    replaced
      ? replacedOf(...(isTall ? [replaced.text, below] : [replaced.short, { x: (right + width) / 2 - 1, y: middle }]))
      : words("note", below.x, below.y + 5, second && shortened(second, width, 13), "centred second", 13),
  ];
}

const briefly = (label) =>
  label
    .replace(/ transfers$/, " tx")
    .replace(/, \S+ fails$/, " fails")
    .replace(", ", " ");

const fitted = (label, width, font) => shortened(widthOf(label, font) > width ? briefly(label) : label, width, font);

const replacedWidth = (text) => widthOf(text, 13) + 10;

function replacedOf(text, place) {
  const width = replacedWidth(text);
  return group(
    "replaced",
    place,
    { class: "replaced" },
    box("box", -width / 2, -8, width, 16, 3),
    words("text", 0, 4.7, text, "centred", 13),
    mark("path", "strike", { d: `M${round(2 - width / 2)} 0h${round(width - 4)}` }),
  );
}
