/** The two panels of a node in memoryanddisk.js: what its memory holds, and what its disk does. */

import { count } from "../../base/format.js";
import { badge, box, classes, flag, group, mark, round, shortened, tintOf, widthOf, words } from "../marks.js";

export const FONT = 14;
const LINE = 25;
const HEADING = 27;
const PAD = 8;
const FOLD = 7;
const CHECKPOINT_WIDTH = 150;
/** Before and after the state at a record's end. */
const STATE_MARGINS = 20;

const signed = (change) => `${change < 0 ? "−" : "+"}${count(Math.abs(change))}`;
const balanceText = (balance) => count(balance).replace("-", "−");

// --- lines: `{key, draw(width), isMinor?}`, each drawn around y = 0 ---

const textLine = (key, text, look = "note") => ({
  key,
  draw: (width) => [words("text", 0, 5, shortened(text, width + 8, FONT), look, FONT)],
});

const changesText = (changes) => changes.map(([account, change]) => `${account}: ${signed(change)}`).join(", ");

function recordTitle({ tx, word, changes = [], isVoid }, state) {
  const holds = changes.map(([account, change]) => `account ${account} changes by ${signed(change)}`).join(", and ");
  return [`${tx && `${tx}’s `}${word}`, holds, isVoid && "without effect", state].filter(Boolean).join("; ");
}

/** A sheet as wide as its panel. `state` stands at its end if there is room, and gives it its look. */
function recordLine(record, state, isRoomy) {
  const { tx, word, slot, changes = [], isVoid } = record;
  const draw = (width) => {
    const [left, y] = [tx ? 24 : 8, LINE / 2 - 1.5];
    const name = isVoid ? `${word} fails` : word;
    const detailX = left + (isRoomy ? Math.max(62, widthOf(name, FONT)) + 8 : widthOf(name, FONT) + 2);
    const stateWidth = isRoomy && state ? widthOf(state, 13) + STATE_MARGINS : 0;
    const detail = changesText(changes).replaceAll(": ", isRoomy ? ": " : ":");
    const forms = isRoomy && changes.length === 1 ? [`account ${detail}`, detail] : [detail];
    // Digits are narrower than the estimate.
    const fitting = forms.find((form) => 0.92 * widthOf(form, 13) <= width - detailX - stateWidth);
    return [
      mark(
        "g",
        "record",
        {
          class: "record",
          "data-record": isVoid ? "void" : word,
          "data-fate": state || null,
          title: recordTitle(record, state),
        },
        mark("path", "sheet", { d: `M0 ${-y}H${round(width - FOLD)}l${FOLD} ${FOLD}V${y}H0z` }),
        tx && badge("tx", { x: 12, y: 0 }, tx, 8),
        words("word", left, 5, name, "strong", FONT),
        fitting && words("changes", detailX, 5, fitting, "", 13),
        isRoomy && words("state", width - 9, 5, state, "ended strong fate", 13),
      ),
    ];
  };
  return { key: `${slot} ${tx} ${word}`, draw };
}

const lockOf = (holder, x) =>
  group(
    "lock",
    { x, y: -3, scale: 0.72 },
    { class: "padlock" },
    mark("path", "bow", { d: "M-7.500 -3v-2a7.500 7.500 0 0 1 15 0v2" }),
    box("body", -13, -4, 26, 22, 4),
    words("holder", 0, 13.5, holder, "centred", 18),
  );

/** What else there is to say about an account: `{text, look}`. */
function notesOn({ undo = [], waiters = [], remark, tag }) {
  const queue = waiters.map(({ tx, does }) => ({
    text: `${tx} ${does}`,
    look: does === "waits" ? "is-doubt" : "is-bad",
  }));
  return [
    tag && { text: tag, look: "strong" },
    ...undo.map(({ change }) => ({ text: `undo record: ${signed(change)}`, look: "undo" })),
    ...queue,
    remark && remark.timer === undefined && { text: remark.text, look: remark.tone ? "is-bad" : "note" },
  ].filter(Boolean);
}

function accountTitle({ id, balance, text, holder, undo = [] }) {
  const undone = undo.map(({ tx, change }) => `If ${tx} aborts, its change of ${signed(change)} is taken back.`);
  return [`Account ${id}: ${text ?? balanceText(balance)}${holder ? `, locked by ${holder}` : ""}.`, ...undone].join(
    " ",
  );
}

/** If there is room, its first note stands beside it. The others get lines of their own. */
function accountLines(account, isRoomy, pick) {
  const { id, balance, text, locked, holder, tone, isAbsent } = account;
  const notes = notesOn(account);
  const beside = isRoomy && notes[0];
  const attributes = {
    class: classes("card", { "is-locked": locked, "is-bad": tone, "is-absent": isAbsent }),
    "data-account": id,
    "data-locked": flag(locked),
    "data-tint": tintOf(holder),
    ...pick(isAbsent ? "" : "account", id, accountTitle(account)),
  };
  const draw = (room) => {
    const width = isRoomy ? 170 : room;
    return [
      mark(
        "g",
        "card",
        attributes,
        box("box", 0, -LINE / 2 + 1.5, width, LINE - 3, 6),
        words("name", 7, 5, text ? `${id}:` : `account ${id}`, "note", FONT),
        words("amount", width - (text ? 7 : 32), 6, text ?? balanceText(balance), "amount ended", text ? FONT : 17),
        locked && lockOf(holder, width - 15),
      ),
      beside && words("note", width + 10, 5, beside.text, beside.look, FONT),
    ];
  };
  const below = notes
    .slice(beside ? 1 : 0)
    .map((note, index) => textLine(`${id} ${index}`, ` ↳ ${note.text}`, note.look));
  return [{ key: `account ${id}`, draw, isMinor: notes.length === 0 && !locked && !tone }, ...below];
}

/** It is drawn as a button, at the place of the record that the crash would take. */
const crashLine = (id, pick) => ({
  key: "crash",
  draw: (width) => [
    mark(
      "g",
      "button",
      { class: "crash-offer", ...pick("crash", id, `Crash n${id} now, before the write`) },
      box("box", 0, -LINE / 2 + 1, Math.min(width, 270), LINE - 2, 6),
      words(
        "text",
        Math.min(width, 270) / 2,
        5,
        `Crash n${id} now${width > 250 ? ", before the write" : ""}`,
        "centred strong",
        FONT,
      ),
    ),
  ],
});

/** "A, B committed; C aborted", with a label before it if that fits. */
function outcomesLine(outcomes) {
  const list = ["committed", "aborted"]
    .map((word) => [outcomes.filter((each) => each.word === word).map(({ tx }) => tx), word])
    .filter(([txs]) => txs.length > 0)
    .map(([txs, word]) => `${txs.join(", ")} ${word}`)
    .join("; ");
  const forms = [`outcomes for clients: ${list}`, `outcomes: ${list}`];
  const draw = (width) => textLine("", forms.find((form) => widthOf(form, FONT) <= width) ?? list).draw(width);
  return { key: "outcomes", isMinor: true, draw };
}

function memoryLines({ nodes: [{ id }], storage: { memory, lost } }, { scene, isRoomy, pick }) {
  const losses = lost.map((record) => recordLine(record, "lost in the crash", isRoomy));
  const lossNote = !isRoomy && lost.length > 0 ? [textLine("lost", "lost in the crash", "is-bad")] : [];
  if (!memory)
    return [
      textLine("empty", isRoomy ? "The crash has taken all of it." : "All of it is gone.", "is-bad"),
      ...losses,
      ...lossNote,
    ];
  const { accounts, unwritten, outcomes } = memory;
  const isEarly = scene.sentEarly?.includes(id) && pick("crash", id).role;
  return [
    ...accounts.flatMap((account) => accountLines(account, isRoomy, pick)),
    ...unwritten.map((record) => recordLine(record, "not on disk", isRoomy)),
    ...(!isRoomy && unwritten.length > 0 ? [textLine("unwritten", "not on disk", "is-doubt")] : []),
    ...(isEarly ? [crashLine(id, pick)] : []),
    ...losses,
    ...lossNote,
    ...(outcomes.length > 0 ? [outcomesLine(outcomes)] : []),
  ];
}

const fateOf = ({ isRedone, isCovered }) => (isRedone && "redone") || (isCovered && "in the checkpoint") || "";

function checkpointLines(checkpoint) {
  if (!checkpoint) return [textLine("none", "none yet")];
  return checkpoint.flatMap(({ id, balance, undo }) => [
    textLine(`saved ${id}`, `account ${id}: ${balanceText(balance)}`, "strong"),
    ...undo.map(({ change }) => textLine(`undo ${id}`, `undo record: ${signed(change)}`, "undo")),
  ]);
}

/** It stands in the log where it was written, as a rule across it. */
const checkpointRule = {
  key: "saved",
  draw: (width) => [
    words("text", 0, 5, "checkpoint", "strong", FONT),
    mark("path", "rule", {
      class: "checkpoint-rule",
      d: `M${round(widthOf("checkpoint", FONT) + 4)} 0H${round(width)}`,
    }),
  ],
};

/** A log keeps its last lines. */
function lastOf(lines, room) {
  if (lines.length <= room) return lines;
  return [textLine("earlier", `${lines.length - room + 1} earlier records`), ...lines.slice(lines.length - room + 1)];
}

/** Anything else loses its last minor lines first. */
function mostOf(lines, room) {
  const dropped = lines.length > room ? lines.filter(({ isMinor }) => isMinor).slice(room - lines.length) : [];
  return lines.filter((line) => !dropped.includes(line)).slice(0, room);
}

const roomFor = (height) => Math.max(1, Math.floor((height - HEADING - 3) / LINE));

const column = (key, x, width, lines, first = 0) =>
  group(
    key,
    { x, y: 0 },
    {},
    lines.map((line, row) => group(line.key, { x: 0, y: HEADING + (first + row + 0.5) * LINE }, {}, line.draw(width))),
  );

// --- panels ---

function panelOf(kind, place, [name, remark], attributes, ...children) {
  return group(
    kind,
    place,
    { class: `storage-${kind}`, ...attributes },
    box("box", 0, 0, place.width, place.height, 9),
    words("name", PAD, 19, name, "strong", 16),
    words("remark", PAD + widthOf(name, 16) + 4, 19, remark, "note", 13),
    ...children,
  );
}

export function memoryOf(cluster, place, context) {
  const lines = mostOf(memoryLines(cluster, context), roomFor(place.height));
  return panelOf(
    "memory",
    place,
    ["Memory", context.isRoomy ? "a crash takes it" : "volatile"],
    { "data-memory": cluster.nodes[0].id, "data-empty": flag(!cluster.storage.memory) },
    column("lines", PAD, place.width - 2 * PAD, lines),
  );
}

export function diskOf({ nodes: [{ id }], storage: { log, checkpoint } }, place, { scene, isRoomy }) {
  const room = roomFor(place.height);
  const records =
    log.length > 0
      ? log.map((record) => recordLine(record, fateOf(record), isRoomy))
      : [textLine("none", "no record yet")];
  const attributes = { "data-disk": id };
  const heading = ["Disk", "write-ahead log"];
  // Only two nodes on a wide screen lack the height for a checkpoint within the log.
  if (!isRoomy || scene.clusters.length === 1) {
    const saved = checkpoint ? [checkpointRule, ...checkpointLines(checkpoint)].slice(0, room - 1) : [];
    const redone = log.filter(({ isRedone }) => isRedone).map(({ tx, word }) => tx || word);
    const last =
      !isRoomy && redone.length > 0
        ? [textLine("redone", `redone: ${[...new Set(redone)].join(", ")}`, "strong fate")]
        : [];
    const kept = lastOf(records, Math.max(1, room - saved.length - last.length));
    const covered = Math.max(0, kept.length - log.filter(({ isCovered }) => !isCovered).length);
    const lines = [...kept.toSpliced(covered, 0, ...saved), ...last].slice(0, room);
    return panelOf("disk", place, heading, attributes, column("log", PAD, place.width - 2 * PAD, lines));
  }
  const x = place.width - CHECKPOINT_WIDTH;
  return panelOf(
    "disk",
    place,
    heading,
    attributes,
    column("log", PAD, x - 2 * PAD, lastOf(records, room)),
    mark("path", "wall", { class: "wall", d: `M${round(x)} 6V${round(place.height - 6)}` }),
    words("saved", x + PAD, 19, "checkpoint", "note", 13),
    column("checkpoint", x + PAD, CHECKPOINT_WIDTH - PAD, mostOf(checkpointLines(checkpoint), room)),
  );
}
