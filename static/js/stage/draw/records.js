/**
 * Two-phase commit and migration without replication, in a space-time diagram (diagram.js): each record stands where it
 * is written, and beside each lane is what its disk holds. A record is a sheet with a folded corner, like nothing in Paxos.
 */

import { badge, box, classes, group, mark, shortened, widthOf, words } from "../marks.js";
import { historyOf as clientLaneOf } from "./histories.js";
import { laneOf } from "./lane.js";

const DISK_WIDTH = 262;
const RECORD_HEIGHT = 24;
const FONT = 14;
const LINE = 20;
const FOLD = 7;
const GAP = 3;
const STEP_MIN = 62;
const PHONE_WIDTH = 700;
/** How far from its receiver's lane an arrow runs. */
const BEND = 34;

const textOf = ({ word, isVoid }) => (isVoid ? `${word} fails` : word);
const titleOf = ({ tx, word, isVoid }) => `${tx && `${tx}’s `}${word} record${isVoid ? ", without effect" : ""}`;
const recordWidth = (record) => widthOf(textOf(record), FONT) + (record.tx ? 32 : 20);

function recordOf(record, key, place) {
  const [x, y] = [Math.round(recordWidth(record) / 2), RECORD_HEIGHT / 2];
  return group(
    key,
    place,
    { class: "record", "data-record": record.isVoid ? "void" : record.word, title: titleOf(record) },
    mark("path", "sheet", { d: `M${-x} ${-y}H${x - FOLD}l${FOLD} ${FOLD}V${y}H${-x}zM${x - FOLD} ${-y}v${FOLD}H${x}` }),
    record.tx && badge("tx", { x: 11 - x, y: 0 }, record.tx, 8),
    words("word", record.tx ? 7 : -1, 5, textOf(record), "centred strong", FONT),
  );
}

/** The records of one instant, above each other. */
const recordsOf = (records) =>
  records.map((record, row) => recordOf(record, row, { x: 0, y: (row - (records.length - 1) / 2) * RECORD_HEIGHT }));

function accountText({ id, balance, was, locked, tag, text }) {
  if (tag === "copy") return `copy of account ${id}: ${balance}`;
  if (text) return `account ${id}: given ${text}`;
  return `account ${id}: ${locked ? `${was} → ${balance}, locked` : balance}${tag ? `, ${tag}` : ""}`;
}

/** Two at most: those that move, and then one of the others. */
function accountsOn({ accounts, moving }) {
  const moved = accounts.filter(({ id }) => moving.includes(id));
  const staying = accounts.filter(({ id }) => !moving.includes(id));
  const other = staying.find(({ locked }) => locked) ?? staying.find(({ isAbsent }) => !isAbsent);
  return [...moved, other].filter(Boolean).slice(0, 2);
}

const accountOf = (account, row, pick) =>
  mark(
    "g",
    `account ${account.id}`,
    account.isAbsent ? {} : pick("account", account.id, accountText(account)),
    words(
      "text",
      6,
      30 + row * LINE,
      shortened(accountText(account), DISK_WIDTH, FONT),
      classes("", { note: account.isAbsent && !account.tone, "is-bad": account.tone }),
      FONT,
    ),
  );

/** The last records that fit, and below them some accounts. On a phone it is a line below the lane. */
function diskOf({ node, y, pitch }, { right, width }, pick) {
  const { id, records, outcomes, moving, isFirst } = node;
  const attributes = {
    class: "disk",
    "data-disk": id,
    title: `On the disk of n${id}: ${records.map(titleOf).join("; ") || "no record"}`,
  };
  if (width < PHONE_WIDTH) {
    const line = `on disk: ${records.length > 3 ? "… " : ""}${
      records
        .slice(-3)
        .map((each) => `${textOf(each)} ${each.tx}`.trim())
        .join(", ") || "–"
    }`;
    return mark("g", `disk ${id}`, attributes, words("line", right, y + pitch / 2 - 14, line, "ended note halo", FONT));
  }
  const lengthOf = (some) => some.reduce((sum, each) => sum + recordWidth(each) + GAP, 0);
  const shown = records.filter((_, index) => lengthOf(records.slice(index)) <= DISK_WIDTH - (index > 0 ? 24 : 4));
  const start = shown.length < records.length ? 22 : 4;
  const more = moving.length > 0 ? 2 * LINE : 0;
  return group(
    `disk ${id}`,
    { x: right + 8, y: y - 19 - more / 2 },
    attributes,
    isFirst && words("heading", 6, (more - pitch) / 2 - 7, "records on disk", "strong", 16),
    box("box", 0, -17, DISK_WIDTH, 54 + more, 8),
    words("rest", 6, 5, shown.length < records.length ? "…" : records.length === 0 && "no record", "note", FONT),
    shown.map((each, index) =>
      recordOf(each, index, { x: start + lengthOf(shown.slice(0, index)) + recordWidth(each) / 2, y: 0 }),
    ),
    accountsOn(node).map((account, row) => accountOf(account, row, pick)),
    more > 0 &&
      outcomes.length > 0 &&
      words("outcomes", 6, 30 + more, shortened(`outcomes: ${outcomes.join(", ")}`, DISK_WIDTH - 8, FONT), "", FONT),
  );
}

const nodeAt = (column, id) => column?.clusters.flatMap(({ nodes }) => nodes).find((node) => node.id === id);

/** The word for how a node has come to stand, if that is news. */
function remarkOf({ state, doubt, hasRestarted, written, was, isFirst }) {
  if (state !== was.state && state !== "up") return { text: state, x: 0, y: -12, look: "centred is-bad" };
  // Most messages come from the first lane, and one that is lost ends above its receiver's.
  const away = written.length > 0 ? 22 : 14;
  if (hasRestarted) return { text: "restarts", x: 0, y: 5 + (isFirst ? -away : away), look: "centred strong" };
  if (!doubt || doubt === was.doubt || was.doubt === "blocked") return null;
  const x = Math.max(0, ...written.map(recordWidth)) / 2 + 4;
  return { text: doubt, x, y: 18, look: doubt === "blocked" ? "is-bad" : "is-doubt" };
}

/** The least room after a column, in which the records and words on each lane stay clear of the next column's. */
export function leastStepAfter(columns, index) {
  const half = (node) => Math.max(0, ...(node?.written ?? []).map(recordWidth)) / 2;
  const needs = columns[index].clusters.map(({ nodes: [node] }) => {
    const remark = remarkOf(node);
    const word = remark ? remark.x + widthOf(remark.text, FONT) / (remark.x ? 1 : 2) : 0;
    return Math.max(half(node), word) + half(nodeAt(columns[index + 1], node.id)) + 2 * GAP;
  });
  return Math.max(STEP_MIN, ...needs);
}

/** A node in each column that is shown. */
const instantsOf = (id, { columns, first, x }) =>
  columns
    .map((column, key) => ({ key, x: x(key), ...nodeAt(column, id), remark: remarkOf(nodeAt(column, id)) }))
    .slice(first);

function historyOf(lane, grid, pick) {
  const { id, node, hue, y, pitch } = lane;
  if (!node) return clientLaneOf(lane, grid, pick);
  const { left, right, width } = grid;
  const instants = instantsOf(id, grid);
  const stretches = instants.map(({ key, x, state, doubt }, index) => ({
    key,
    from: index === 0 ? left - 50 : x,
    to: instants[index + 1]?.x ?? right,
    state,
    role: doubt,
  }));
  const changes = instants.map(({ key, x, written, remark }) =>
    group(
      key,
      { x, y },
      {},
      recordsOf(written),
      remark && words("word", remark.x, remark.y, remark.text, `${remark.look} halo`, FONT),
    ),
  );
  const picks = { "data-node": id, ...pick("node", id, [`n${id}`, node.note, node.doubt].filter(Boolean).join(", ")) };
  const [roleX, roleY] = width < PHONE_WIDTH ? [width - 100, 10] : [14, 22];
  return mark(
    "g",
    `records ${id}`,
    { "data-hue": hue },
    words("role", roleX, y - pitch / 2 + roleY, node.role, "strong", 15),
    laneOf(
      { id, y, hue, r: Math.min(21, pitch / 2 - 2), nodeX: left - 72, node, stretches, picks },
      mark("g", "changes", {}, changes),
    ),
    diskOf(lane, grid, pick),
  );
}

/** The boxes of the records and the words, each around its middle, for pills to keep clear of. */
const remarksOf = (grid) =>
  [...grid.lanes.values()]
    .filter(({ node }) => node)
    .flatMap(({ id, y }) =>
      instantsOf(id, grid).flatMap(({ x, written, remark }) => {
        const sheets = written.map((each) => ({
          x,
          y,
          width: recordWidth(each),
          height: written.length * RECORD_HEIGHT,
        }));
        if (!remark) return sheets;
        const width = widthOf(remark.text, FONT);
        return [...sheets, { x: x + (remark.x && remark.x + width / 2), y: y + remark.y - 4, width, height: FONT - 4 }];
      }),
    );

/** An arrow leaves a record at its edge, and crosses other lanes before the next column, where they have records. */
function wayOf({ from, to, start, end }, { lanes, left, x, columns }) {
  const down = Math.sign(lanes.get(to).y - lanes.get(from).y);
  const rimAt = (id, column) => ((nodeAt(columns[column], id)?.written.length ?? 0) * RECORD_HEIGHT) / 2;
  const a = { x: Math.max(left - 24, x(start)), y: lanes.get(from).y + down * rimAt(from, start) };
  const b = { x: x(end) - 2, y: lanes.get(to).y - down * (rimAt(to, end) + 2) };
  const y = b.y - down * Math.min(BEND, Math.abs(b.y - a.y) / 2);
  return [a, { x: a.x + 20, y }, { x: Math.min(b.x - 40, a.x + 60), y }, b];
}

/** The `manner` of an exchange. */
export const RECORDS = {
  historyOf,
  remarksOf,
  wayOf,
  pitch: 60,
  marginsAt: (width) => (width < PHONE_WIDTH ? [98, 14] : [200, 14 + DISK_WIDTH]),
};

/** A disk then lists one more account, and the stored outcomes. */
export const RECORDS_OF_MOVES = { ...RECORDS, pitch: RECORDS.pitch + 2 * LINE };

/** That manner in lanes so high that two pills fit above each other, and therefore narrower by up to a `share` of 1. */
export const stacking = (manner, share) => ({
  ...manner,
  pitch: Math.max(manner.pitch, 104),
  between: 1 - 0.35 * share,
  marginsAt: () => [168, 14 + DISK_WIDTH],
});
