/** The logs of a cluster: a row for each node, and a column for each slot. */

import { count } from "../../base/format.js";
import { badge, box, classes, group, mark, nameOf, round, shortened, widthOf, words } from "../marks.js";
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

function columnOf(cluster, { x, y, row, column, font, slots }, index, pick) {
  const slot = slots[index];
  const gap = row > 40 ? 8 : 4;
  const held = cluster.nodes
    .filter(({ cells }) => cells?.[slot])
    .map((node) => `${nameOf(node)} ${node.cells[slot].state} ${node.cells[slot].label}`);
  const isCurrent = slot === cluster.slot;
  const isOther = cluster.own?.includes(slot) === false && held.length > 0;
  const picks = held.length > 0 && pick("slot", `${cluster.id} ${slot}`, `Slot ${slot}: ${held.join(", ")}`);
  const frame = classes("slot-frame", {
    "is-marked": isCurrent && cluster.mark,
    "is-current": isCurrent && !cluster.mark,
  });
  const size = { width: column - gap, height: row - gap, font };
  return group(
    slot,
    { x: x + index * column, y },
    { class: classes("slot", { "is-other": isOther }), "data-slot": slot, ...picks },
    box("frame", -1, -font - 12, column + 2, cluster.nodes.length * row + font + 13 + gap / 2, 8, frame),
    words(
      "number",
      column / 2,
      -7,
      index === 0 && slot < 1e5 ? `slot ${slot}` : slot,
      `centred ${isCurrent ? "strong" : "note"}`,
      font,
    ),
    slot > slots[index - 1] + 1 && words("gap", 0, -7, "⋯", "centred note", font),
    cluster.nodes.map((node, line) => cellOf(node, node.cells?.[slot], { x: gap / 2, y: line * row + gap / 2 }, size)),
  );
}

function cellOf(node, cell, place, size) {
  const { state = "empty", hue, isSkipped, isMinor, isUnwritten, isVoid } = cell ?? {};
  const states = {
    "is-off": node.state !== "up",
    "is-skipped": isSkipped,
    "is-minor": isMinor,
    "is-unwritten": isUnwritten,
    "is-void": isVoid,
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

function titleOf({ state, label, title, txs = [], more, replaced, isUnwritten, isVoid }) {
  const what = title ?? CELL_MEANINGS[label] ?? ([...txs, label].join(" ") || "its value was not recorded");
  const remarks = [
    more > 0 && !title && `and ${count(more)} more`,
    isVoid && "without effect",
    isUnwritten && "not on disk",
    replaced && `in place of ${replaced}`,
  ];
  return [`${state}: ${what}`, ...remarks].filter(Boolean).join(", ");
}

/** The letters of its transactions, then what it does. A tall cell has a second line, for its ballot. */
function contentOf({ label, txs = [], note, more, replaced, isUnwritten, isVoid }, { width, height, font }) {
  const r = Math.min(font * 0.66, height / 2 - 1.5);
  const letters = txs.slice(0, BADGES_MAX);
  const left = letters.length > 0 ? 4 + letters.length * (2 * r + 2) : 0;
  const second = height > 44 && (isUnwritten ? "not on disk" : note || (more > 0 && `and ${count(more)} more`));
  const middle = height / 2 - (second ? 8 : 0);
  const text = fitted(label || "…", width - left - 3, font);
  const [x, half] = [(left + width) / 2, widthOf(text, font) / 2 + 2];
  return [
    ...letters.map((tx, index) => badge(`tx ${index}`, { x: 4 + r + index * (2 * r + 2), y: middle }, tx, round(r))),
    words("label", x, middle + font * 0.36, text, "centred", font),
    isVoid && mark("path", "void", { class: "strike", d: `M${round(x - half)} ${round(middle)}h${round(2 * half)}` }),
    words("note", width / 2, height / 2 + 19, second, "centred second", 13),
    replaced && replacedOf(replaced, width),
  ];
}

const fitted = (label, width, font) =>
  shortened(widthOf(label, font) > width ? label.replace(/ transfers$/, " tx").replace(", ", " ") : label, width, font);

/** What was here before it was overwritten, struck out on the cell's corner. */
function replacedOf(text, width) {
  const its = widthOf(text, 13) + 12;
  return group(
    "replaced",
    { x: width - its + 6, y: -9 },
    { class: "replaced" },
    box("box", 0, 0, its, 19, 9.5),
    words("text", its / 2, 14, text, "centred", 13),
    mark("path", "strike", { d: `M2 14L${round(its - 2)} 5` }),
  );
}
