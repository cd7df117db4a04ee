/**
 * A pass of FM as textbooks print it: a row for each move, with the gains that the free vertices had, and the cut after it.
 *
 * @typedef {object} Table
 * @property {{gains?: number[], blocked: number[], cut?: number}[]} positions at the start, and after each move
 * @property {number[]} moved
 * @property {number} [kept] the length of the prefix that is kept
 * @property {number} [refused] that of a prefix that was picked wrongly
 * @property {boolean} [hidesGains] those of the next move
 */

import { make } from "../base/dom.js";
import { signed } from "./passes.js";

const heading = (words, scope = "col") => make("th", { scope }, words);
const unseen = (words) => make("span", { class: "unseen" }, words);

function gainCell({ positions, moved, hidesGains }, count, vertex) {
  if (moved.slice(0, count).includes(vertex)) return make("td", { class: "is-locked" }, unseen("locked"));
  const { gains, blocked } = positions[count];
  const gain = gains && !(hidesGains && count === moved.length) ? signed(gains[vertex]) : "?";
  if (blocked.includes(vertex)) return make("td", { class: "is-blocked" }, `(${gain})`, unseen(" no room"));
  return make("td", {}, vertex === moved[count] ? make("b", {}, gain) : gain);
}

function verdictOn(row, { kept, refused }) {
  if (row === refused) return "refused";
  if (row === kept) return "kept";
  return row > kept ? "undone" : "";
}

/** Row 0 is the start. With `onKeep`, the rows' headings are buttons. */
function rowOf(table, names, row, onKeep) {
  const { positions, moved } = table;
  const label = row ? `${row}. ${names[moved[row - 1]] ?? "?"}` : "start";
  const keeps = row ? `Keep the moves up to ${label}` : "Keep no move: start";
  const button = onKeep && make("button", { type: "button", "data-keep": row, "aria-label": keeps }, label);
  button?.addEventListener("click", () => onKeep(row));
  const verdict = verdictOn(row, table);
  return make(
    "tr",
    { "data-row": verdict },
    heading(button ?? label, "row"),
    ...names.map((_, vertex) => (row ? gainCell(table, row - 1, vertex) : make("td"))),
    make("td", { class: "cut" }, String(positions[row]?.cut ?? "?"), unseen(verdict && ` ${verdict}`)),
  );
}

export const canGoOn = ({ positions, moved }, names) =>
  names.some((_, vertex) => ![...moved, ...positions.at(-1).blocked].includes(vertex));

/** @param {Table} table */
export function tableOf(table, names, title, onKeep = undefined) {
  const { positions } = table;
  const goesOn = canGoOn(table, names);
  const rows = Array.from({ length: positions.length + goesOn }, (_, row) =>
    rowOf(table, names, row, goesOn ? undefined : onKeep),
  );
  const legend = make(
    "span",
    {},
    " The gains before each move, and the cut after it. In brackets: the other cluster is full.",
  );
  const element = make(
    "table",
    { class: "pass-table" },
    make("caption", {}, title, legend),
    make("thead", {}, make("tr", {}, ...["Move", ...names, "Cut"].map((words) => heading(words)))),
    make("tbody", {}, ...rows),
  );
  element.style.setProperty("--vertices", names.length);
  return element;
}

/** The first `count` moves of a pass that the planner has made. */
export const plannersTable = ({ positions }, count = positions.length - 1) => ({
  positions: positions.slice(0, count + 1),
  moved: positions.slice(0, count).map(({ chosen }) => chosen),
});

export const netsInWords = ({ nets, names }) =>
  `Nets: ${nets.map(({ pins, weight }) => `${pins.map((pin) => names[pin]).join("\u2060–\u2060")}\u00a0(${weight})`).join(", ")}`;
