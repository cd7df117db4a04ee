/** The logs alone, as long as the window allows. The log of a cluster that is opened goes on over several lines. */

import { box, group, hueOf, mark, words } from "../marks.js";
import { logOf } from "./logs.js";

const COLUMN = { narrow: 100, wide: 152 };
const ROW = { least: 22, most: 100 };
const GAP = 8;
/** The room above a line, for the numbers of its slots, and below it. */
const HEAD = 30;
const FOOT = 8;
const TWO_PHASE_VALUES = new Set(["prepare", "commit", "abort"]);
const UPKEEP_VALUES = new Set(["audit", "finish"]);

export function longLogOf(scene, { top, width, height, opened }, pick) {
  const isNarrow = width < 700;
  const left = isNarrow ? 44 : 140;
  const perLine = Math.max(
    1,
    Math.floor((width - left - 12) / (isNarrow && !scene.clusters[0]?.isAtEnd ? COLUMN.narrow : COLUMN.wide)),
  );
  const clusters = shownClusters(scene, opened, height - top);
  const share = (height - top + GAP) / clusters.length - GAP;
  const title = isNarrow ? 22 : 0;
  return clusters.map((cluster, index) => {
    const { nodes, id } = cluster;
    const lines = linesOf(cluster, perLine, Math.floor((share - title) / (nodes.length * 30 + HEAD + FOOT)));
    const pitch = (share - title) / lines.length;
    const row = Math.min(ROW.most, (pitch - HEAD - FOOT) / nodes.length);
    const y = top + index * (share + GAP);
    const isAlone = clusters.length < scene.clusters.length;
    const log = {
      x: left,
      row,
      column: (width - left - 12) / perLine,
      font: row < 27 ? 13 : row < 50 || isNarrow ? 14 : 17,
      isAtFoot: true,
      namesUpkeep: true,
    };
    return mark(
      "g",
      id,
      { "data-hue": hueOf(cluster, scene.clusters.indexOf(cluster)), class: scene.rates ? "is-running" : null },
      group(
        "ground",
        { x: 0, y },
        { class: "ground", ...pick("cluster", id, `Cluster ${id}: ${opened === id ? "back to all" : "open"}`) },
        box("box", 0, 0, width, share, 12),
        words("name", 14, 24, `Cluster ${id}`, "cluster-name", 17),
        isAlone && opened === id && words("back", isNarrow ? 110 : 14, isNarrow ? 24 : 44, "‹ all", "note", 14),
      ),
      lines.map((slots, line) =>
        mark("g", line, {}, logOf(cluster, { ...log, y: y + title + line * pitch + HEAD, slots }, pick)),
      ),
    );
  });
}

/**
 * A cluster at rest, without the slots whose values are not recorded. An idle bank chooses nothing but audits, so each
 * run of them that all nodes hold becomes one column.
 */
export function folded(cluster) {
  const allHold = (slot, value) =>
    cluster.nodes.every(({ cells }) => cells[slot]?.value === value && cells[slot].state === "chosen");
  const isAudit = (slot) => allHold(slot, "audit");
  const slots = cluster.slots.filter((slot) => !allHold(slot, "") && !(isAudit(slot) && isAudit(slot + 1)));
  const firstOf = {};
  for (const slot of slots.filter((last) => isAudit(last) && isAudit(last - 1))) {
    firstOf[slot] = cluster.slots.findLast((first) => first < slot && !isAudit(first - 1));
    for (const { cells } of cluster.nodes) cells[slot].label = `${slot - firstOf[slot] + 1} audits`;
  }
  return { ...cluster, slots, firstOf, isAtEnd: true };
}

/** A cluster of `folded` for a phone, where two columns fit: without its upkeep, unless it has nothing else. */
export function withoutUpkeep(cluster) {
  const isWork = (slot) => cluster.nodes.some(({ cells }) => cells[slot] && !UPKEEP_VALUES.has(cells[slot].value));
  return cluster.slots.some(isWork) ? { ...cluster, slots: cluster.slots.filter(isWork) } : cluster;
}

/** Write on the entries of two-phase commit whose transfer they are, and on a transfer that it fails, where `state` knows that. */
export function withTransfers(cluster, state) {
  for (const { s, tx } of state.paxos[cluster.id].slots) {
    const transfer = tx.length === 1 && state.tx.find(({ id, from }) => id === tx[0] && from);
    const cells = transfer ? cluster.nodes.map((node) => node.cells[s]) : [];
    for (const cell of cells.filter((one) => TWO_PHASE_VALUES.has(one?.value)))
      cell.label += ` ${transfer.from}→${transfer.to}`;
    if (transfer?.outcome !== "aborted") continue;
    for (const cell of cells.filter((one) => one?.value === `${transfer.from}→${transfer.to}`)) cell.label += " fails";
  }
  return cluster;
}

/** The opened cluster, or those that take part, as far as their rows have room. */
function shownClusters({ clusters, open }, opened, height) {
  const wanted = clusters.filter(({ id }) => (opened === null ? (open?.includes(id) ?? true) : id === opened));
  const least = Math.max(...wanted.map(({ nodes }) => nodes.length)) * ROW.least + HEAD + FOOT + GAP;
  return wanted.slice(0, Math.max(1, Math.floor(height / least)));
}

/** If the log `isAtEnd`, free slots fill its last line. */
function linesOf({ slots, last, isAtEnd }, perLine, linesMax) {
  const shown = slots.filter((slot) => slot <= last).slice(-perLine * Math.max(1, linesMax));
  while (isAtEnd && shown.length % perLine > 0) shown.push(shown.at(-1) + 1);
  return Array.from({ length: Math.ceil(shown.length / perLine) }, (_, line) =>
    shown.slice(line * perLine, (line + 1) * perLine),
  );
}
