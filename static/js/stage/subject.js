/**
 * Selects the events that belong to a subject, which is one of:
 *
 * - `{tx}`: a transaction;
 * - `{cluster, slot}`: one round of Paxos;
 * - `{cluster, ballot}`: an election, from the fault that caused it;
 * - `{node, since}`: a node's first fault or return from the time `since` on, and what follows from it;
 * - `{cluster, cut}`: the first link that gets a fault from the time `cut` on, and the election if it cuts off the leader;
 * - `{cluster, healed}`: links that work again from the time `healed` on, and the node that catches up;
 * - `{move}`: a batch of a migration, as "<source>.<number>", and one transfer that meets it. It may be `called` by
 *   its number in the plan;
 * - `{read}`: a read.
 *
 * Faults and elections that happen meanwhile in the subject's clusters belong to it too.
 */

import { AFTERMATH_US, move, read, slot, transaction } from "./operations.js";
import { rivalsOf } from "./rivals.js";
import { cut, election, faultOrReturn, heal } from "./upheavals.js";
import { FAULTS, RETURNS, advance, reporterOf, worldOf } from "./world.js";

const ELECTION_MESSAGES = new Set(["prevote", "prepare", "promise", "newview", "nack"]);

const UPHEAVALS = new Set([
  ...Object.keys(FAULTS),
  ...RETURNS,
  "timer.fire",
  "paxos.ballot",
  "paxos.leader",
  "link.cut",
  "link.heal",
]);
const FINDERS = { tx: transaction, slot, ballot: election, node: faultOrReturn, cut, healed: heal, move, read };

/** Of a snapshot's many chunks, the first request and the last answer stand for all. */
const isStepOfCatchingUp = (event) => "first" in event || "checkpoint" in event || (event.done ?? event.chunk === 0);

/**
 * @param {object[]} events those after `state`, from `inCausalOrder`
 * @returns {object | null} null if the subject is not in the events. `shown` is the set of its events, `led` that of
 *   all events which happen at a leader, `slots` has its slots by cluster, `isWhole` and `isOver` say whether its start
 *   and end are there, `mayGoOn` that it is over only because its time is up, and `entries` has what is known of the
 *   value that each slot ends up with.
 */
export function select(state, events, subject) {
  const led = new Set();
  const world = worldOf(state);
  for (const event of events) {
    if (event.isImplied || world.nodes[reporterOf(event)]?.role === "leader") led.add(event);
    advance(world, event);
  }
  const clusterAt = (event) => state.nodes[reporterOf(event) || event.a]?.cluster;
  const finder = FINDERS[Object.keys(FINDERS).find((name) => name in subject)];
  const found = finder({ state, events, led, clusterAt }, subject);
  if (!found) return null;
  const story = {
    slots: {},
    roles: {},
    accounts: [],
    returning: 0,
    isWhole: true,
    ...found,
    own: new Set(found.own),
    entries: {},
    subject,
    led,
  };
  const near = events.filter(
    (event) =>
      story.clusters.includes(clusterAt(event)) && event.ts >= story.from && event.ts <= story.to + AFTERMATH_US,
  );
  for (const event of events)
    if (event.value && event.ts < story.from) noteEntry(story, `${clusterAt(event)} ${event.s}`, event);
  for (const event of near.filter(({ value }) => value)) noteEntry(story, `${clusterAt(event)} ${event.s}`, event);
  for (const id of story.clusters) {
    const recovered = near.filter((event) => clusterAt(event) === id && event.ts <= story.to).flatMap(slotsOfNewView);
    story.slots[id] = [...new Set([...(story.slots[id] ?? []), ...recovered])].sort((a, b) => a - b);
  }
  story.shown = new Set(near.filter(shows(state, story, clusterAt)));
  return Object.assign(story, rivalsOf(events, story));
}

function slotsOfNewView({ k, m, s, w, again = [], last, value }) {
  // The slots that no promise has reported, below one that was, get no-ops.
  if (k === "paxos.leader") return Array.from({ length: (again.at(-1) ?? w) - w }, (_, index) => w + 1 + index);
  if (m === "newview") return [last + 1]; // the NEW-VIEW entry follows the slots that are proposed again
  return k === "paxos.accepted" && value === "NEW-VIEW" ? [s] : [];
}

/** `word` is what the slot does for the subject, and `others` counts the entries that share the slot. */
function noteEntry({ entries, wordOf }, key, event) {
  if (entries[key]?.isChosen) return;
  const others = Object.values(event.holds ?? {}).reduce((sum, number) => sum + number, -1);
  entries[key] = {
    value: event.value,
    txs: event.txs,
    holds: event.holds,
    word: wordOf?.(event) || "",
    others,
    isChosen: event.k === "paxos.applied",
  };
}

function shows(state, story, clusterAt) {
  const watermarks = new Map();
  /** Whether `watermark` is the first that tells `whom` of one of the slots. */
  const isNews = (whom, slots, watermark = 0) => {
    const old = watermarks.get(whom) ?? 0;
    watermarks.set(whom, Math.max(old, watermark));
    return slots.some((number) => old < number && number <= watermark);
  };
  const showsMessage = (event, slots, isInTime) => {
    const { k, m, n, to } = event;
    if (state.nodes[n]?.cluster !== state.nodes[to]?.cluster) return false;
    if (m === "catchup" || m === "snapshot")
      return isInTime && isStepOfCatchingUp(event) && [n, to].includes(story.returning);
    if (ELECTION_MESSAGES.has(m)) return isInTime;
    const reportsChosen = isNews(`${k} ${n}>${to}`, slots, event.w);
    return m === "accept" || m === "accepted" ? slots.includes(event.s) : reportsChosen && !story.returning;
  };
  const showsStep = ({ k, n, s, watermark }, slots, isInTime) => {
    if (k === "paxos.chosen" || (k === "status" && n === story.returning)) return isNews(n, slots, s ?? watermark);
    return k === "paxos.accepted" || k === "paxos.applied" ? slots.includes(s) : isInTime && UPHEAVALS.has(k);
  };
  return (event) => {
    const isInTime = event.ts <= story.to;
    if (story.returning && isRoundWithout(story.returning, event)) return false;
    if (story.own.has(event)) return isInTime || (event.k !== "tx.submit" && event.k !== "tx.reply");
    if (typeof event.tx === "string") return false;
    return (event.k.startsWith("msg.") ? showsMessage : showsStep)(event, story.slots[clusterAt(event)], isInTime);
  };
}

/** What the others do with the slots that a returning node has missed is not its story. */
const isRoundWithout = (returning, { k, m, n }) =>
  k === "paxos.accepted" ||
  ["accept", "accepted"].includes(m) ||
  (["paxos.chosen", "paxos.applied"].includes(k) && n !== returning);
