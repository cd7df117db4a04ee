/**
 * What is written on ballots, messages and cells, for a real bank and a simulated one alike. The words themselves are
 * declared in consensus/protocol/vocabulary.py.
 */

import { count } from "../base/format.js";
import { ENTRIES, HOUSEKEEPING, MESSAGES } from "../base/vocabulary.js";

export const ballotText = ([round, node]) => `(${round}, n${node})`;

/** For where the whole number has no room. The slots in one picture differ in their last digits. */
export const shortSlot = (slot) => (slot < 10_000 ? `${slot}` : `…${String(slot).slice(-3)}`);

export const isBetweenClusters = (type) => /^(tx\.|move\.|map\.|resolve)/.test(type);

const either = (fact, yes, no, unknown) => ({ true: yes, false: no })[fact] ?? unknown;
const withSlots = ({ s, upTo }, label) => `${label} ${upTo > s ? `slots ${s}–${upTo}` : `slot ${s}`}`;
const chosenText = ({ w }) => (w ? `${MESSAGES.commit.label} up to ${w}` : MESSAGES.heartbeat.label);

/** The labels that depend on what the message says. */
const LABELS = {
  accept: withSlots,
  accepted: withSlots,
  commit: chosenText,
  heartbeat: chosenText,
  catchup: ({ checkpoint }, label) => (checkpoint ? "Truncated" : label),
  "move.reply": ({ step }, label) => (step === "dropped" ? "copy dropped" : (step ?? label)),
};
const ALWAYS_WITH_BALLOT = new Set(["prepare", "promise", "nack"]);
const WITH_BALLOT = new Set([...ALWAYS_WITH_BALLOT, "accept", "accepted"]);

/** A recording of another program has types of its own, which stand as they are. */
function wordsOf({ type, granted, done, w }) {
  const isAnswer = granted !== undefined || done !== undefined || (type === "catchup" && w !== undefined);
  return (isAnswer && MESSAGES[`${type} answer`]) || MESSAGES[type] || { label: type };
}

/**
 * @param {object} facts a message's `type`, and what it has of the trace's fields; `upTo` is the last of several slots,
 *   `yes` a vote, and `commits` a decision; a heartbeat that `deposes` a leader shows its ballot
 * @param {boolean} showsBallots whether several ballots are about, so that an Accept must say which is its own
 * @returns {{label: string, short: string, look: string, meaning?: string}} `short` is for a crowded ring
 */
export function writeMessage(facts, showsBallots = false) {
  const { type, b, granted, yes, commits } = facts;
  const { label: name, meaning, verdicts = [], isReply } = wordsOf(facts);
  if (facts.deposes) {
    const label = `${type === "newview" ? name : MESSAGES.heartbeat.label} ${ballotText(b)}`;
    return { label, short: label, look: "ask", meaning };
  }
  const plain = LABELS[type]?.(facts, name) ?? either(granted ?? yes ?? commits, verdicts[0], verdicts[1], name);
  const hasBallot = b && (showsBallots ? WITH_BALLOT : ALWAYS_WITH_BALLOT).has(type);
  const short = either(granted, "yes", "no", plain.replace(WITH_BALLOT.has(type) ? /\W.*/ : / up to.*/, ""));
  return { label: hasBallot ? `${plain} ${ballotText(b)}` : plain, short, look: lookOf(type, isReply), meaning };
}

const lookOf = (type, isReply) => (isBetweenClusters(type) ? "twopc" : isReply ? "reply" : "ask");

const signed = (amount) => `${amount < 0 ? "−" : "+"}${count(Math.abs(amount))}`;

export const isHousekeeping = (word) => HOUSEKEEPING.has(word);

/** What an entry does: `{word, amount?}`, with the trace's `word` or "transfer". */
export function deedText({ word, amount }) {
  if (word === "prepare") return amount ? `${ENTRIES.prepare.label}, ${signed(amount)}` : ENTRIES.prepare.label;
  if (word === "transfer") return amount ? `pay ${count(amount)}` : "transfer";
  return ENTRIES[word]?.label ?? word;
}

/** A slot's `value` in the trace, such as "prepare +3", as a label and the number of further entries. */
export function writeValue(value) {
  const [, word, more = "0"] = /^(.*?)(?: \+([\d,]+))?$/.exec(value);
  return { label: deedText({ word }), more: Number(more.replaceAll(",", "")) };
}

/** By a cell's label. The last four are not entries. */
export const CELL_MEANINGS = {
  ...Object.fromEntries(Object.values(ENTRIES).map(({ label, meaning }) => [label, meaning])),
  setup: "the accounts get their balances for this re-enactment",
  truncated: "a checkpoint has replaced the value",
  snapshot: "this node never gets the value, only the state after it",
  "?": "what this node holds here is not recorded",
};

/** Fill in a template of base/vocabulary.js. */
export const filled = (template, fields) => template.replace(/\{(\w+)\}/g, (_, name) => fields[name]);
