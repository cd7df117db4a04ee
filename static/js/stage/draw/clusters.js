/** A cluster's ground, with its name and its logs. */

import { count } from "../../base/format.js";
import { box, classes, group, widthOf, words } from "../marks.js";
import { logOf } from "./logs.js";

/** A folded row needs this much room before its first node to name its accounts. */
const ROW_WORDS_WIDTH = 220;

const titleOf = ({ id, name }) => name ?? `Cluster ${id}`;

export function panelOf(cluster, panel, context) {
  const { layout, pick } = context;
  const name = titleOf(cluster);
  const opens = openerOf(cluster.id, name, panel, context);
  return [
    group(
      "ground",
      panel,
      { ...opens, class: classes("ground", { "is-active": isActive(cluster, panel, context) }) },
      box("box", 0, 0, panel.width, panel.height, panel.isOpen ? 16 : 12),
      !layout.isMiniature && (panel.isOpen ? headOf(name, cluster, layout) : foldedName(name, cluster, panel)),
      cluster.holds && holdingsOf(cluster, panel, layout),
    ),
    panel.isRow && layout.lane > 0 && accountLine(cluster.accounts ?? [], panel),
    panel.isOpen && panel.log.slots.length > 0 && logOf(cluster, panel.log, pick),
  ];
}

/** In the sandbox, a click beside a node must not change the picture, unless clusters are folded. */
function openerOf(id, name, { isOpen }, { scene, layout, pick }) {
  if (scene.clusters.length === 1 || (scene.isByHand && layout.isAllOpen)) return {};
  return pick("cluster", id, `${name}: ${isOpen && !layout.isAllOpen ? "back to all" : "open"}`);
}

const isActive = ({ id }, { isOpen }, { scene, layout }) =>
  isOpen && scene.open?.length > 1 && scene.active === id && !layout.isPhone;

const headOf = (name, { id, note, tone }, { chosen }) => [
  words("name", 16, 30, name, "cluster-name", 19),
  words("note", 16, 49, note || (chosen === id && "‹ all clusters"), classes("note", { "is-bad": tone }), 14),
];

function linesOf(holds, width, isOneLine) {
  if (widthOf(holds, 14) < width) return [holds];
  return isOneLine ? [holds.split(", ")[0]] : holds.split(holds.includes(", ") ? ", " : /(?<=^\w+) /);
}

/** Which accounts it holds: below its name and clear of the first node, or beside the name in a folded row. */
function holdingsOf({ id, holds, note }, panel, { chosen }) {
  const {
    x,
    width,
    height,
    isOpen,
    isRow,
    isBelowHoldings,
    places: [first],
  } = panel;
  if (!isOpen && (!isRow || first.x < ROW_WORDS_WIDTH)) return null;
  const left = isOpen ? 16 : 104;
  const lines = linesOf(holds, (isBelowHoldings ? width - 8 : first.x - first.r - x) - left, isBelowHoldings);
  const top = isOpen ? (note || chosen === id ? 66 : 49) : height / 2 + 13 - 8 * lines.length;
  return lines.map((line, row) => words(`holds ${row}`, left, top + 16 * row, line, "note", 14));
}

/** How far the words in an open cluster's upper left corner reach. */
export const headWidthOf = (cluster, panel, layout) =>
  Math.max(
    ...[...headOf(titleOf(cluster), cluster, layout), ...((cluster.holds && holdingsOf(cluster, panel, layout)) || [])]
      .filter(Boolean)
      .map(({ attributes, children: [text] }) => attributes.x + widthOf(text, attributes["font-size"])),
  );

const foldedName = (name, { id }, { isRow, width, height }) =>
  isRow
    ? words("name", 16, height / 2 + 6, name, "cluster-name", 16)
    : words("name", width / 2, 32, id, "cluster-name centred", 19);

/** A folded cluster's busiest account, in two lines at the end of its row. */
function accountLine(accounts, { x, y, width, height }) {
  const account = accounts.find(({ locked, tag }) => locked || tag) ?? accounts[0];
  if (!account) return null;
  const { id, name, tag, text, balance, locked, tone } = account;
  const amount = tag ?? text ?? `${balance === undefined ? "?" : count(balance)}${locked ? ", locked" : ""}`;
  return group(
    "account",
    { x: x + width - 8, y: y + height / 2 },
    {},
    words("name", 0, -4, (!tone && name?.split(":")[0]) || `account ${id}`, "ended note", 13),
    words("amount", 0, 14, amount, classes("ended strong", { "arc-label": locked, "is-bad": tone }), 15),
  );
}
