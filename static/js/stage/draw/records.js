/**
 * Two-phase commit without replication, in a space-time diagram (diagram.js): each record stands where it is written,
 * and beside each lane is what its disk holds. A record is a sheet with a folded corner, like nothing in Paxos.
 */

import { badge, box, group, mark, shortened, widthOf, words } from "../marks.js";

export const DISK_WIDTH = 262;
export const RECORD_HEIGHT = 24;
const FONT = 14;
const FOLD = 7;
const GAP = 3;

const textOf = ({ word, isVoid }) => (isVoid ? `${word} fails` : word);
const titleOf = ({ tx, word, isVoid }) => `${tx}’s ${word} record${isVoid ? ", without effect" : ""}`;
export const recordWidth = (record) => widthOf(textOf(record), FONT) + 32;

function recordOf(record, key, place) {
  const [x, y] = [Math.round(recordWidth(record) / 2), RECORD_HEIGHT / 2];
  return group(
    key,
    place,
    { class: "record", "data-record": record.isVoid ? "void" : record.word, title: titleOf(record) },
    mark("path", "sheet", { d: `M${-x} ${-y}H${x - FOLD}l${FOLD} ${FOLD}V${y}H${-x}zM${x - FOLD} ${-y}v${FOLD}H${x}` }),
    badge("tx", { x: 11 - x, y: 0 }, record.tx, 8),
    words("word", 7, 5, textOf(record), "centred strong", FONT),
  );
}

/** The records of one instant, above each other. */
export const recordsOf = (records) =>
  records.map((record, row) => recordOf(record, row, { x: 0, y: (row - (records.length - 1) / 2) * RECORD_HEIGHT }));

const accountText = ({ id, balance, was, locked }) =>
  `account ${id}: ${locked ? `${was} → ${balance}, locked` : balance}`;

/** The last records that fit, and below them one of the accounts. On a phone it is a line below the lane. */
export function diskOf({ node: { id, records }, accounts, y, pitch }, { right, width }, pick) {
  const attributes = {
    class: "disk",
    "data-disk": id,
    title: `On the disk of n${id}: ${records.map(titleOf).join("; ") || "no record"}`,
  };
  if (width - right < DISK_WIDTH) {
    const line = `on disk: ${records.length > 3 ? "… " : ""}${
      records
        .slice(-3)
        .map((each) => `${textOf(each)} ${each.tx}`)
        .join(", ") || "–"
    }`;
    return mark("g", `disk ${id}`, attributes, words("line", right, y + pitch / 2 - 14, line, "ended note halo", FONT));
  }
  const lengthOf = (some) => some.reduce((sum, each) => sum + recordWidth(each) + GAP, 0);
  const shown = records.filter((_, index) => lengthOf(records.slice(index)) <= DISK_WIDTH - (index > 0 ? 24 : 4));
  const start = shown.length < records.length ? 22 : 4;
  const account = accounts.find(({ locked }) => locked) ?? accounts.find(({ isAbsent }) => !isAbsent);
  return group(
    `disk ${id}`,
    { x: right + 8, y: y - 19 },
    attributes,
    box("box", 0, -17, DISK_WIDTH, 54, 8),
    words("rest", 6, 5, shown.length < records.length ? "…" : records.length === 0 && "no record", "note", FONT),
    shown.map((each, index) =>
      recordOf(each, index, { x: start + lengthOf(shown.slice(0, index)) + recordWidth(each) / 2, y: 0 }),
    ),
    account &&
      mark(
        "g",
        "account",
        pick("account", account.id, accountText(account)),
        words("text", 6, 30, shortened(accountText(account), DISK_WIDTH, FONT), "", FONT),
      ),
  );
}
