/**
 * What is written on ballots, messages and cells, for a real bank and a simulated one alike. Paxos's words begin with a
 * capital. Two-phase commit's do not, and its prepare is named after what it does: it asks "can commit?", and locks.
 */

import { count } from "../base/format.js";

export const ballotText = ([round, node]) => `(${round}, n${node})`;

export const isBetweenClusters = (type) => /^(tx\.|move\.|map\.|resolve)/.test(type);

const NAMES = {
  accept: "Accept",
  accepted: "Accepted",
  prepare: "Prepare",
  promise: "Promise",
  newview: "NEW-VIEW",
  nack: "Nack",
  "heartbeat.ack": "Alive",
  "learner.query": "Your promise?",
  "learner.reply": "My promise",
  "read.confirm": "Still leader?",
  "read.ack": "Yes",
  "read.query": "Read index?",
  "read.index": "Read index",
  "tx.prepare": "can commit?",
  "tx.ack": "ack",
  resolve: "decided?",
  "tx.pending": "not yet",
  "move.reserve": "reserve",
  "move.install": "copy",
  "move.flip": "flipped!",
  "move.activate": "active",
  "move.rollback": "rolled back!",
  "move.resolve": "decided?",
  "map.news": "new owner",
};

const either = (fact, yes, no, unknown) => ({ true: yes, false: no })[fact] ?? unknown;
const slotsText = ({ s, upTo }) => (upTo > s ? `slots ${s}–${upTo}` : `slot ${s}`);
// Named after what it says, because "commit" is a word of two-phase commit.
const chosenText = ({ w }) => (w ? `Chosen up to ${w}` : "Heartbeat");

const LABELS = {
  accept: (facts) => `Accept ${slotsText(facts)}`,
  accepted: (facts) => `Accepted ${slotsText(facts)}`,
  nack: () => "Nack: promised",
  commit: chosenText,
  heartbeat: chosenText,
  prevote: ({ granted }) => either(granted, "Pre-vote: yes", "Pre-vote: no", "Pre-vote"),
  catchup: ({ checkpoint, w }) => (checkpoint ? "Truncated" : w === undefined ? "Fetch" : "Values"),
  snapshot: ({ done }) => (done === undefined ? "Snapshot?" : "Snapshot"),
  "move.reply": ({ step = "unknown" }) => (step === "dropped" ? "copy dropped" : step),
  "tx.vote": ({ yes }) => either(yes, "vote: yes", "vote: no", "vote"),
  "tx.decision": ({ commits }) => either(commits, "commit!", "abort!", "decision"),
};
const ALWAYS_WITH_BALLOT = new Set(["prepare", "promise", "nack"]);
const WITH_BALLOT = new Set([...ALWAYS_WITH_BALLOT, "accept", "accepted"]);
const REPLIES = new Set([
  "accepted",
  "promise",
  "nack",
  "commit",
  "heartbeat",
  "heartbeat.ack",
  "read.ack",
  "read.index",
  "learner.reply",
]);

/**
 * @param {object} facts a message's `type`, and what it has of the trace's fields; `upTo` is the last of several slots,
 *   `yes` a vote, and `commits` a decision; a heartbeat that `deposes` a leader shows its ballot
 * @param {boolean} showsBallots whether several ballots are about, so that an Accept must say which is its own
 * @returns {{label: string, short: string, look: string}} `short` is for a crowded ring
 */
export function writeMessage(facts, showsBallots = false) {
  const { type, b } = facts;
  const plain = LABELS[type]?.(facts) ?? NAMES[type] ?? type;
  if (facts.deposes) {
    const label = `${type === "newview" ? plain : "Heartbeat"} ${ballotText(b)}`;
    return { label, short: label, look: "ask" };
  }
  const hasBallot = b && (showsBallots ? WITH_BALLOT : ALWAYS_WITH_BALLOT).has(type);
  const short = either(facts.granted, "yes", "no", WITH_BALLOT.has(type) ? NAMES[type] : plain.replace(/ up to.*/, ""));
  return { label: hasBallot ? `${plain} ${ballotText(b)}` : plain, short, look: lookOf(facts) };
}

function lookOf({ type, granted, done, w }) {
  if (isBetweenClusters(type)) return "twopc";
  const isAnswer = granted !== undefined || done !== undefined || (type === "catchup" && w !== undefined);
  return REPLIES.has(type) || isAnswer ? "reply" : "ask";
}

const HOUSEKEEPING = new Set(["session", "finish", "reserve", "audit", "no-op"]);
const signed = (amount) => `${amount < 0 ? "−" : "+"}${count(Math.abs(amount))}`;

export const isHousekeeping = (word) => HOUSEKEEPING.has(word);

/** What an entry does: `{word, amount?}`, with the trace's `word` or "transfer". */
export function deedText({ word, amount }) {
  if (word === "prepare") return amount ? `lock, ${signed(amount)}` : "lock";
  if (word === "transfer") return amount ? `pay ${count(amount)}` : "transfer";
  return word.replace(/^([\d,]+) prepares$/, "$1 locks");
}

/** A slot's `value` in the trace, such as "prepare +3", as a label and the number of further entries. */
export function writeValue(value) {
  const [, word, more = "0"] = /^(.*?)(?: \+([\d,]+))?$/.exec(value);
  return { label: deedText({ word }), more: Number(more.replaceAll(",", "")) };
}

export const MESSAGE_MEANINGS = {
  accept: "Accept: the leader asks a node to store a value in a slot.",
  accepted: "Accepted: the value is on this node's disk.",
  commit: "Commit: the leader says up to which slot the log is chosen.",
  heartbeat: "Heartbeat: the leader is alive, and says up to which slot the log is chosen.",
  "heartbeat.ack": "The answer to a heartbeat. A leader that gets none from a majority steps down.",
  prevote: "Pre-vote: would you promise? It keeps a node that is only cut off from deposing the leader.",
  prepare: "Prepare: a candidate asks for a promise to ignore lower ballots.",
  promise: "Promise: no lower ballot is accepted from now on. It carries the values that may be chosen.",
  newview: "NEW-VIEW: the new leader announces its ballot and the slots that it proposes again.",
  nack: "Nack: this node has promised a higher ballot.",
  catchup: "Catching up: a node fetches chosen values that it has missed.",
  snapshot: "State transfer: a node that is behind the start of every log gets the whole state.",
  "tx.prepare": "Two-phase commit: lock your account, and say whether you can commit.",
  "tx.vote": "Two-phase commit: a yes is a pledge to commit if told to.",
  "tx.decision": "Two-phase commit: the coordinator's decision, which is already chosen in its log.",
  "tx.ack": "Two-phase commit: the participant has logged the decision.",
  resolve: "Two-phase commit: a participant that has voted yes can only ask for the decision.",
  "move.install": "Migration: the frozen accounts, and the stored outcomes of their transactions.",
  "move.reply": "Migration: how far the batch has come in the destination's log.",
  "move.flip": "Migration: the source has given the accounts up, and that is chosen in its log.",
  "move.rollback": "Migration: the source keeps the accounts, and that is chosen in its log.",
  "move.activate": "Migration: the destination serves the accounts.",
  "read.confirm":
    "A heartbeat that a read waits for. A majority of answers proves that no newer leader has chosen anything.",
  "read.ack": "This node has promised no higher ballot.",
};

export const CELL_MEANINGS = {
  audit: "the sum of all balances is taken",
  session: "a client's session opens or ends; it lets the cluster run each request only once",
  setup: "the accounts get their balances for this re-enactment",
  finish: "a finished two-phase commit or migration is forgotten",
  freeze: "the accounts that are to move take no more transfers",
  copy: "the destination stores the accounts, but does not serve them yet",
  flip: "the source gives the accounts up; this is the commit point of a move",
  activate: "the destination serves the accounts from now on",
  rollback: "the source keeps the accounts",
  drop: "the destination forgets its copy",
  "NEW-VIEW": "a new leader's first entry",
  truncated: "a checkpoint has replaced the value",
  snapshot: "this node never gets the value, only the state after it",
  "?": "what this node holds here is not recorded",
};
