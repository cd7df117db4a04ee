/**
 * Chains of causes, from an effect back to its origin. Pure functions of the displayed state and of events that are
 * remembered; each link is an event (of the trace, or put together from the state) that the narrator has a sentence for.
 *
 * A chain is `{title, links: [{event} | {words, ts}]}`; it ends where nothing more is remembered.
 */

import { ballot, count, timeOfDay } from "./format.js";
import { compareBallots } from "./fold/ballots.js";
import { hasMajority, silentBefore } from "./select.js";
import { explain } from "./words.js";

/** A command counts as the cause of an event that follows within this time. */
const BEFORE_US = 15_000_000;
/** Reasons that a lost majority can cause, and how far before a transaction to look for the outage. */
const UNDECIDED = new Set(["coordinator_timeout", "participant_unavailable", "unavailable", "no_majority"]);
const OUTAGE_US = 60_000_000;
const GONE = { "node.fail": "failed", "node.down": "down", "node.pause": "paused" };
const BACK = new Set(["node.up", "node.recover"]);
const ORDERS = {
  "node.fail": ["fail"], "node.down": ["kill", "restart"], "node.pause": ["pause"], "node.recover": ["recover", "heal"],
  "node.up": ["restart", "resume", "heal"],
};

const last = (feed, fits) => feed.findLast(fits) ?? null;

/** Why a node is leader, follower, candidate or down. */
export function whyNode(view, id) {
  const node = view.nodes[id];
  if (!node) return null;
  if (node.up !== "up" && node.up !== "unknown") {
    return { title: `Why is n${id} ${node.up}?`, links: whyGone(view, id, view.ts) };
  }
  if (!hasMajority(view, node.cluster)) return whyNoMajority(view, node.cluster);
  const cluster = view.clusters[node.cluster];
  const leads = cluster.leader === id;
  if (leads) return { title: `Why does n${id} lead cluster ${node.cluster}?`, links: whyLeads(view, node.cluster) };
  const links = [];
  if (cluster.leader) {
    links.push(words(node.ts, `n${id} follows n${cluster.leader}: a cluster has one leader at a time`));
    links.push(...whyLeads(view, node.cluster));
  } else {
    links.push(words(node.ts, `n${id} follows no node: there is no leader in cluster ${node.cluster}`));
    if (cluster.election) links.push(...whyStood(view, node.cluster, cluster.election.b));
  }
  const back = last(view.feed, (event) => event.n === id && BACK.has(event.k));
  if (back) links.push({ event: back }, ...commandOf(view, back));
  return { title: `Why does n${id} not lead?`, links };
}

/** Why a cluster decides nothing: which of its nodes are down, and why. */
function whyNoMajority(view, cluster) {
  const members = Object.values(view.nodes).filter((node) => node.cluster === cluster);
  const most = Math.floor(members.length / 2) + 1;
  const gone = members.filter(({ up }) => up !== "up" && up !== "unknown");
  return {
    title: `Why does cluster ${cluster} decide nothing?`,
    links: [
      words(view.ts, `Each decision needs a majority, ${most} of its ${members.length} nodes, and fewer are up and reach each other`),
      ...gone.flatMap(({ id }) => whyGone(view, id, view.ts)),
    ],
  };
}

/** How the leader of a cluster came to lead: its election, then why there was one. */
export function whyLeads(view, cluster) {
  const known = view.clusters[cluster];
  const found = viewOf(view, cluster, known.ballot);
  if (!found) {
    const { leader, ballot: b } = known;
    return [
      { event: { k: "paxos.leader", n: leader, cl: Number(cluster), b, leader, w: 0, ts: view.ts } },
      words(view.ts, "its election is older than what is remembered here"),
    ];
  }
  const led = {
    k: "paxos.leader", n: found.n, cl: Number(cluster), b: found.b, leader: found.n, w: found.w, ts: found.led,
    quorum: found.quorum, again: found.again,
  };
  return [...(found.led ? [{ event: led }] : []), ...whyStood(view, cluster, found.b)];
}

/** Why a node stood for election: which leader was silent, and why. */
export function whyStood(view, cluster, b) {
  const found = viewOf(view, cluster, b);
  if (!found) return [];
  const stood = { k: "paxos.ballot", n: found.n, b: found.b, ts: found.ts, q: found.q };
  const silent = silentBefore(view.paxos[cluster].views, found);
  for (const name of ["why", ...(silent ? ["since_ms", "silent"] : [])]) if (found[name]) stood[name] = found[name];
  const links = [{ event: stood }];
  if (silent) {
    const causes = whyGone(view, silent, found.ts);
    links.push(...(causes.length ? causes : [words(found.ts, `n${silent} was running, as far as is remembered here, and yet silent: its machine was busy, or its connection slow`)]));
  }
  return links;
}

const viewOf = (view, cluster, b) =>
  view.paxos?.[cluster]?.views.find((one) => compareBallots(one.b, b) === 0) ?? null;

/** Why a node was silent at a time: it was down, or a link was cut; and the command that did it. */
function whyGone(view, id, ts) {
  const gone = last(view.feed, (event) => event.n === id && event.ts <= ts && (event.k in GONE || BACK.has(event.k)));
  if (gone && gone.k in GONE) return [{ event: gone }, ...commandOf(view, gone)];
  const cut = last(view.feed, (event) => event.k === "link.cut" && event.a === id && event.ts <= ts && ts - event.ts < BEFORE_US);
  if (cut) return [{ event: cut }, ...commandOf(view, cut)];
  // A dead process reports nothing: the event follows when its connection closes, a little after the election began.
  const after = view.feed.find((event) => event.n === id && event.k in GONE && event.ts > ts && event.ts - ts < 2_000_000);
  return after ? [{ event: after }, ...commandOf(view, after)] : [];
}

/** The user command that caused `effect`, if any. */
function commandOf(view, effect) {
  const asked = last(view.feed, (event) => {
    if (event.k !== "ctl" || event.ts > effect.ts + 2_000_000 || effect.ts - event.ts > BEFORE_US) return false;
    if (effect.k === "link.cut") return event.cmd === "link";
    return ORDERS[effect.k]?.includes(event.cmd) && (event.args?.node === effect.n || event.cmd === "heal");
  });
  return asked ? [{ event: asked }] : [];
}

/** Why a slot has its value, and which stage it has reached. */
export function whySlot(view, cluster, number) {
  const slot = view.paxos?.[cluster]?.slots.find(({ s }) => s === number);
  const title = `Why is slot ${count(number)} of cluster ${cluster} as it is?`;
  if (!slot) return { title, links: [words(view.ts, "What is remembered here does not reach back to it")] };
  const members = view.clusters[cluster].nodes;
  const at = (name) => members.filter((node) => slot.at[node]?.[name]);
  const names = (nodes) => nodes.map((node) => `n${node}`).join(", ");
  const links = [];
  const applied = at("applied");
  if (applied.length) links.push(words(slot.ts, `${names(applied)} applied it, after all slots before it`));
  const accepted = at("accepted");
  const most = Math.floor(members.length / 2) + 1;
  if (accepted.length >= most) {
    links.push(words(slot.ts, `Chosen in ballot ${ballot(slot.b)}: ${names(accepted)} accepted it, ${count(accepted.length)} of ${count(members.length)} and so a majority`));
  } else if (at("chosen").length) {
    links.push(words(slot.ts, `Chosen: ${names(at("chosen"))} know it from the leader`));
  } else {
    links.push(words(slot.ts, `Not chosen yet: ${accepted.length ? names(accepted) : "nobody"} accepted it, ${count(most)} are needed`));
  }
  const group = view.paxos[cluster];
  const again = group.views.findLast((one) => one.again.includes(number));
  links.push(words(slot.ts, again
    ? `n${again.n} proposed it again in ballot ${ballot(again.b)}, because a promise carried it: it may have been chosen before`
    : `n${slot.b[1]} proposed it: it led with ballot ${ballot(slot.b)}`));
  const found = viewOf(view, cluster, slot.b);
  if (found) links.push(...whyStood(view, cluster, slot.b));
  return { title, links };
}

/**
 * Why a transaction ended as it did: its last steps that are remembered, latest first.
 * @param {object[]} recent events, oldest first
 */
export function whyTransaction(view, id, recent) {
  const entry = view.tx.find((one) => one.id === id);
  const steps = recent.filter((event) => event.tx === id && !event.k.startsWith("msg."));
  const seen = new Set();
  const links = [];
  for (const event of steps.toReversed()) {
    // Each replica applies and locks; one of them is enough here.
    const key = ["tx.apply", "tx.lock"].includes(event.k) ? `${event.k} ${event.cl}` : `${event.k} ${event.n}`;
    if (seen.has(key)) continue;
    seen.add(key);
    links.push({ event });
  }
  if (!links.length && entry) links.push({ event: { ...entry, k: "tx.reply", tx: id } });
  if (!links.length) links.push(words(view.ts, "What is remembered here does not reach back to it"));
  else links.splice(1, 0, ...whyEnded(view, entry, steps));
  const how = entry?.outcome === "aborted" ? "abort" : entry?.outcome === "committed" ? "commit" : "go on";
  return { title: entry?.outcome ? `Why did the transaction ${how}?` : "Where is the transaction?", links };
}

/** What the reason of an abort or a refusal means, and which nodes were missing if that was the cause. */
function whyEnded(view, entry, steps) {
  // A transaction that its client gave up is closed without a reply: each replica applies the abort.
  const reply = steps.findLast(({ outcome, why }) => outcome && why) ?? entry;
  if (!reply || !["aborted", "refused"].includes(reply.outcome)) return [];
  const said = explain(reply.why) || explain(reply.outcome);
  const links = said ? [words(reply.ts, said)] : [];
  if (!UNDECIDED.has(reply.why)) return links;
  const since = Math.min(reply.ts, ...steps.map(({ ts }) => ts)) - OUTAGE_US;
  return [...links, ...outages(view, since, reply.ts)];
}

/** The last time that each cluster had no majority, if it ended after `since`: when, and which nodes were missing. */
function outages(view, since, until) {
  return Object.entries(view.clusters).flatMap(([cluster, { nodes }]) => {
    const gone = new Map();
    let found = null;
    for (const event of view.feed) {
      if (event.ts > until || !nodes.includes(event.n) || !(event.k in GONE || BACK.has(event.k))) continue;
      const lacked = 2 * gone.size >= nodes.length;
      if (event.k in GONE) gone.set(event.n, event);
      else gone.delete(event.n);
      const lacks = 2 * gone.size >= nodes.length;
      if (lacks) found = { missing: [...gone.values()], end: null };
      else if (lacked) found.end = event.ts;
    }
    if (!found || (found.end ?? until) < since) return [];
    const when = found.end === null ? "had no majority" : `had no majority until ${timeOfDay(found.end)}`;
    return [
      words(found.end ?? until, `Cluster ${cluster} ${when}`),
      ...found.missing.flatMap((event) => [{ event }, ...commandOf(view, event)]),
    ];
  });
}

/**
 * Why accounts of a node are locked, from its REST document.
 * @param {{locks: {account: number, tx: string, coordinator: number}[]}} told
 */
export function lockWords(view, told) {
  return told.locks.map((lock) => {
    const { leader } = view.clusters[lock.coordinator] ?? {};
    const who = leader ? `, which n${leader} leads` : ", which has no leader: until it has one, there is no decision";
    return {
      tx: lock.tx,
      words: `Account ${lock.account} is locked: its transaction is prepared here, and the decision of cluster ${lock.coordinator}${who}, has not come`,
    };
  });
}

const words = (ts, said) => ({ ts, words: said });
