/** The present: a table of what each node has promised, has accepted and knows, and what is or may still be chosen. */

import { box, classes, group, mark, shortened, widthOf, words } from "../../stage/marks.js";
import { ballotText } from "../../stage/notation.js";
import { NARROW, WIDE, discOf, promiseOf, voteOf, voteText } from "./shapes.js";

export const PHONE_WIDTH = 600;
export const TABLE = { width: 256, narrow: 142, height: 132, columnsMax: 5 };
/** Without Prepare nobody promises, but a node still refuses ballots below its highest. */
const headingsOf = ({ prepares, isHasty }) => [
  prepares ? "promised" : "ballot",
  "accepted",
  isHasty ? "decided" : "knows",
];

export function stateText({ id, state, promised, vote, knows, decided, accepts }) {
  const parts = [
    state === "down" && "is down",
    !accepts && "is a proposer",
    accepts && `has promised ${promised ? ballotText(promised) : "nothing"}`,
    accepts && `has accepted ${vote ? voteText(vote) : "nothing"}`,
    decided && `has decided ${decided}`,
    knows && `knows that ${knows} is chosen`,
  ];
  return `n${id} ${parts.filter(Boolean).join(", ")}`;
}

function entriesOf(node, form, placeOf) {
  const { id, state, promised, vote, knows, decided, accepts } = node;
  const cells = [
    promised && promiseOf(promised, form),
    vote && voteOf(vote, knows === vote[1], form),
    (decided || knows) && discOf("value", { x: 0, y: 0 }, decided || knows),
  ];
  const noneOf = (index) => (accepts || index === cells.length - 1) && words("none", 0, 5, "–", "centred note", 15);
  return mark(
    "g",
    id,
    { class: classes("one-row", { "is-down": state === "down" }), "data-row": id, title: stateText(node) },
    cells.map((cell, index) => group(index, placeOf(index), {}, cell || noneOf(index))),
  );
}

/** Each row continues its node's lane. A narrow table has smaller shapes, so that it also fits a low picture. */
export function tableBeside({ nodes, ...rules }, { x, top, bottom, isNarrow }, y) {
  const xs = (isNarrow ? [28, 80, 122] : [48, 146, 226]).map((offset) => x + offset);
  const [width, form, scale, font] = isNarrow ? [TABLE.narrow, NARROW, 0.84, 10.5] : [TABLE.width, WIDE, 1, 14];
  const fit = Math.min(scale, (y(2) - y(1)) / (form.voteHeight + 2));
  return [
    box("sheet", x, top, width, bottom - top, 9, "one-sheet"),
    ...headingsOf(rules).map((heading, index) => words(heading, xs[index], top + 18, heading, "centred note", font)),
    ...nodes.map((node) => entriesOf(node, form, (index) => ({ x: xs[index], y: y(node.id), scale: fit }))),
  ];
}

/** On a phone, each node has a column below the lanes. */
export function tableBelow({ nodes, ...rules }, { top, width }) {
  const ys = [top + 39, top + 78, top + 115];
  const x = (column) => 76 + ((width - 80) * (column + 0.5)) / nodes.length;
  return [
    box("sheet", 0, top, width, TABLE.height, 9, "one-sheet"),
    ...headingsOf(rules).map((heading, index) => words(heading, 8, ys[index] + 5, heading, "note", 14)),
    ...nodes.flatMap((node, column) => [
      words(`name ${node.id}`, x(column), top + 18, `n${node.id}`, "centred strong", 15),
      entriesOf(node, NARROW, (index) => ({ x: x(column), y: ys[index] })),
    ]),
  ];
}

function rulesOf(off, { x, y }, width, isPhone) {
  const several = off.length > 1 && `${off.length} rules are off.`;
  if (isPhone) return words("rule", 0, y + 30, shortened(several || off[0].without, width * 1.15, 14), "is-bad", 14);
  const titles = `Switched off: ${off.map(({ title }) => title).join("; ")}`;
  const instead = `Instead, ${off[0].without.replace(/^./, (first) => first.toLowerCase())}`;
  return [
    words("off", x, y - 6, shortened(titles, width / 2, 14), "is-bad", 14),
    words("rule", x, y + 14, several || instead, "strong", 17),
  ];
}

/** With a rule off, nothing is promised about what may still be chosen, so the rule stands there. */
export function verdictOf({ chosen, possible, off, isBroken }, width) {
  const isPhone = width < PHONE_WIDTH;
  const [font, r, y] = isPhone ? [17, 12, 17] : [22, 15, 27];
  const listed = (key, x, label, values, look) => {
    const start = x + widthOf(label, font) * 0.9 + r + 12;
    return [
      words(key, x, y + font * 0.35, values.length > 0 ? label : `${label} nothing`, look, font),
      ...values.map((value, index) => discOf(`${key} ${value}`, { x: start + index * (2 * r + 5), y }, value, r)),
    ];
  };
  const second = isPhone ? 168 : 216;
  return mark(
    "g",
    "verdict",
    { class: classes("one-verdict", { "is-broken": isBroken }) },
    listed("chosen", 2, "chosen:", chosen, isBroken ? "is-bad" : "strong"),
    possible && chosen.length === 0 && listed("possible", second, "may still be:", possible, "note"),
    off.length > 0 && rulesOf(off, { x: second, y }, width, isPhone),
  );
}
