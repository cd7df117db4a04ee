/**
 * The cards in a beat of a real bank: the request that is followed, its rivals for a lock, and their accounts. The one
 * that is followed is A.
 */

import { count } from "../base/format.js";
import { inWords } from "../base/words.js";
import { isConvoy } from "../feed/fold/tx.js";

export const SUBJECT = "A";
/** How a batch's card looks in each state: the word on it, and whether the cluster owns the accounts. */
const BATCH_LOOKS = {
  frozen: ["frozen", true],
  "rolled back": ["kept", true],
  flipped: ["given up", false],
  reserved: ["reserved", false],
  copied: ["copy", false],
  active: ["owner", true],
  dropped: ["dropped", false],
};

export const accountsText = ({ accounts }) =>
  accounts.length > 3
    ? `${accounts.length} accounts`
    : `account${accounts.length === 1 ? "" : "s"} ${accounts.join(", ")}`.trim();

/** Undefined for a stranger. */
export function letterOf({ request, rivals }, tx) {
  if (tx && tx === request?.tx) return SUBJECT;
  const index = rivals.findIndex((rival) => rival.tx === tx);
  return index < 0 ? undefined : String.fromCharCode(SUBJECT.charCodeAt(0) + 1 + index);
}

function requestText(request) {
  const { from, to, amt, legs, bulk, read } = request;
  if (bulk) return `${count(bulk)} transfer${bulk > 1 ? "s" : ""}`;
  if (read) return accountsText(request);
  return legs?.length > 4 ? `${count(amt)} among ${legs.length / 2} accounts` : `${from} pays ${count(amt)} to ${to}`;
}

/** A bulk that has run may hold transfers that aborted. */
const outcomeOf = (event, { request }) =>
  request.bulk && event?.outcome === "committed" ? "answered" : event?.outcome;

/** The client has asked for the outcome, and there is none yet. */
const isUndecided = (event) => event?.k === "tx.reply" && event.why === "in_doubt";
const replyLabel = (reply, story) => (isUndecided(reply) ? "undecided" : outcomeOf(reply, story));

/** What the client has really been answered. A replay takes a thousand times as long to get there. */
function endingOf(story) {
  const reply = [...story.own].find(({ k, outcome }) => k === "tx.reply" && outcome !== "refused");
  const outcome = outcomeOf(reply, story);
  const verb = { committed: "commit", aborted: "abort", answered: "be answered" }[outcome];
  if (!verb) return undefined;
  const ms = (reply.ts - story.request.ts) / 1_000;
  const time = ms < 1_000 ? `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms` : `${(ms / 1_000).toFixed(1)} s`;
  return { outcome, text: `will ${verb} after ${time}`, brief: `will ${verb}` };
}

export function requestsOf(past, { story, world, done }) {
  const { request, rivals, batch } = story;
  const latest = past.findLast(({ k }) => /^(tx|read)\.(submit|ask|reply)$/.test(k));
  if (!request || (batch && !latest)) return [];
  const outcome = isUndecided(latest) ? undefined : outcomeOf(latest, story);
  const why = outcome && latest.why ? `: ${inWords(latest.why)}` : "";
  const state = outcome ? outcome + why : request.read ? `${request.level} read` : "no answer yet";
  const own = {
    tx: SUBJECT,
    text: requestText(request),
    state,
    brief: why && `${outcome}: ${latest.why.replaceAll("_", " ")}`,
    outcome,
    ending: outcome ? undefined : endingOf(story),
    node: world.nodes[latest?.n]?.up === "up" ? latest.n : undefined,
  };
  return [own, ...rivals.filter(({ events }) => done.has(events[0])).map((rival) => rivalCard(rival, story, done))];
}

function rivalCard({ tx, events }, story, done) {
  const request = events.find(({ k }) => k === "tx.submit");
  const outcome = events.findLast((event) => event.k === "tx.apply" && done.has(event))?.outcome;
  return {
    tx: letterOf(story, tx),
    text: request ? requestText(request) : isConvoy(tx) ? "a convoy" : "another transfer",
    state: outcome,
    outcome,
  };
}

export function clientMessages({ kind, head, story }) {
  const trip = { id: `m${head.q}`, type: kind, look: "client", tx: SUBJECT };
  if (kind === "request")
    return [{ ...trip, from: "client", to: head.n, label: head === story.request ? "request" : "again" }];
  return kind === "reply"
    ? [{ ...trip, from: head.n, to: "client", label: head.balances?.map(count).join(", ") ?? replyLabel(head, story) }]
    : [];
}

/** @param {object[]} past the events of the subject that have happened in this cluster */
export function accountsOf(cluster, past, moment) {
  const { story, kind, head } = moment;
  if (story.batch) return batchCards(cluster, moment);
  if (story.request?.bulk) return bulkCards(past, story);
  const isApplying = cluster.id === moment.cluster && kind === "applied";
  return story.accounts
    .filter((account) => account.cluster === cluster.id)
    .map((account) => accountOf(account, cluster, moment))
    .map((card) => (moment.state.src === "steps" ? { ...card, text: changeText(card.id, past, story) } : card))
    .map((card) => ({ ...card, ...lockOf(card, cluster, moment), isNew: isApplying && card.slot >= head.s }));
}

/** Stands for the balance, which stored steps do not have. */
function changeText(id, past, { request: { legs, from, amt } }) {
  const change = legs?.find((_, index) => index % 2 === 1 && legs[index - 1] === id) ?? (id === from ? -amt : amt);
  const outcome = past.findLast(({ k }) => k === "tx.apply")?.outcome;
  if (outcome === "aborted") return "unchanged";
  const [debit, credit] = outcome ? ["has paid", "has got"] : ["is to pay", "is to get"];
  return change < 0 ? `${debit} ${count(-change)}` : `${credit} ${count(change)}`;
}

/** What the replica that is furthest ahead has under `id` in its `accounts` or `batches`. */
const newestOf = (cluster, world, things, id) =>
  cluster.nodes
    .map((node) => ({ at: node.id, ...world.nodes[node.id][things][id] }))
    .filter(({ slot }) => slot)
    .sort((a, b) => a.slot - b.slot)
    .at(-1);

function batchCards(cluster, { world, story }) {
  const { at, slot, state } = newestOf(cluster, world, "batches", story.batch.id) ?? {};
  if (!state && (story.roles[cluster.id] !== "source" || !story.isWhole)) return [];
  const [tag, isOwned] = BATCH_LOOKS[state] ?? ["owner", true];
  const { number, accounts } = story.batch;
  const name = `batch ${number}`;
  const listed = accounts.join(", ");
  const noun = accounts.length === 1 ? "account" : "accounts";
  const text = listed && listed.length < 7 ? `${noun} ${listed}` : `${accounts.length || "its"} ${noun}`;
  return [{ id: "batch", name, text, tag, isAbsent: !isOwned, locked: state === "frozen", at, slot, state }];
}

/** A bulk has too many accounts for cards. One card says what the cluster's leader has done with it. */
function bulkCards(events, { led }) {
  const last = events.findLast((event) => led.has(event) && (event.k === "tx.lock" || event.k === "tx.apply"));
  if (!last) return [];
  const card = { id: "bulk", name: "the bulk" };
  if (last.k === "tx.lock") return [{ ...card, text: "locked", locked: true, holder: SUBJECT }];
  if (last.outcome !== "committed") return [{ ...card, text: "not run" }];
  return [{ ...card, text: "bulk" in last ? `${count(last.bulk)} paid` : "credited" }];
}

/** An account at the replica that is furthest ahead. Before the first slot that names it, it has the balance before that slot. */
function accountOf({ id, balance }, cluster, { world, story, done }) {
  const happened = [...story.own].filter((event) => done.has(event));
  if (story.subject.read)
    return {
      id,
      balance: happened.find(({ k }) => k === "read.reply")?.balances?.[story.request.accounts.indexOf(id)],
    };
  const newest = newestOf(cluster, world, "accounts", id);
  if (!newest) return { id, balance };
  const { at, slot, locked, was } = newest;
  const isOurs = story.slots[cluster.id].includes(slot) && was !== newest.balance;
  const card = { id, ...newest, was: isOurs || locked ? was : undefined };
  if (id === story.request?.from && happened.some(({ why }) => why === "insufficient_funds"))
    return { ...card, tone: "bad", name: `${id} has too little` };
  const isUndone =
    isOurs &&
    !locked &&
    happened.some(({ k, n, s, outcome }) => k === "tx.apply" && n === at && s === slot && outcome === "aborted");
  return isUndone ? { ...card, tone: "bad", name: `${id} is undone` } : card;
}

/**
 * Who holds an account's lock, and who waits. A leader's queues are not recorded. But whoever has reached it, and gets
 * neither a slot nor a vote while another holds the lock, is waiting.
 */
function lockOf({ id, locked, slot, at }, cluster, { story, world, done, events }) {
  if (!locked || !story.request) return {};
  const isHere = (event) => world.nodes[event.k === "msg.recv" ? event.to : event.n]?.cluster === cluster.id;
  const parties = [{ tx: story.request.tx, events: story.events }, ...story.rivals].map((party) => ({
    ...party,
    events: party.events.filter(isHere),
  }));
  const holder = parties.find((party) =>
    party.events.some(({ k, n, s, accounts }) => k === "tx.lock" && n === at && s === slot && accounts.includes(id)),
  );
  const waiters = parties
    .filter((party) => party !== holder)
    .flatMap(({ tx, events: its }) => {
      if (its.some((event) => event.why === "lock_conflict" && event.k === "tx.vote" && events.includes(event)))
        return [{ tx: letterOf(story, tx), does: "gives way", why: "it is younger" }];
      const hasArrived = its.some(
        (event) => done.has(event) && (event.k === "tx.submit" || (event.k === "msg.recv" && event.m === "tx.prepare")),
      );
      const next = its.find(({ k }) => k === "paxos.accepted" || k === "tx.vote");
      return hasArrived && next && !done.has(next) ? [{ tx: letterOf(story, tx), does: "waits" }] : [];
    });
  return { holder: holder && letterOf(story, holder.tx), waiters };
}
