/**
 * Answers the "Why?" buttons with a chain of causes, from an effect back to its origin. parts/why.js shows the chain.
 *
 * A chain is `{title, links}`. Each link is either `{event}`, a trace event for narrate.js to describe, or `{words,
 * ts}`, a finished sentence with its time. Some events are reconstructed from the state. The chain stops where the page
 * has no older events.
 *
 * The functions are pure. The parameter `view` is the displayed state, while `views` are a cluster's ballots.
 */

import { ballot, count, timeOfDay } from "./format.js";
import { compareBallots } from "./fold/ballots.js";
import { hasMajority, silentBefore } from "./select.js";
import { explain } from "./words.js";

/** A command counts as the cause of an event that follows within this time. */
const CAUSE_WINDOW_US = 15_000_000;
/** The reasons for an abort or refusal that a missing majority can cause. */
const NO_MAJORITY_REASONS = new Set(["coordinator_timeout", "participant_unavailable", "unavailable", "no_majority"]);
/** How far before a transaction to look for a period without a majority. */
const OUTAGE_US = 60_000_000;
/** The kinds of event that take a node out of service, and those that bring it back. */
const GONE = { "node.fail": "failed", "node.down": "down", "node.pause": "paused" };
const BACK = new Set(["node.up", "node.recover"]);
/** The operator commands that can cause each kind of event. */
const COMMANDS = {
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
  const majority = Math.floor(members.length / 2) + 1;
  const gone = members.filter(({ up }) => up !== "up" && up !== "unknown");
  return {
    title: `Why does cluster ${cluster} decide nothing?`,
    links: [
      words(view.ts, `Each decision needs a majority, ${majority} of its ${members.length} nodes, but fewer are up and connected`),
      ...gone.flatMap(({ id }) => whyGone(view, id, view.ts)),
    ],
  };
}

/** How the leader of a cluster came to lead: its election, then why there was one. */
export function whyLeads(view, cluster) {
  const known = view.clusters[cluster];
  const found = ballotEntry(view, cluster, known.ballot);
  if (!found) {
    const { leader, ballot: b } = known;
    return [
      { event: { k: "paxos.leader", n: leader, cl: Number(cluster), b, leader, w: 0, ts: view.ts } },
      words(view.ts, "this page no longer has the events of its election"),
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
  const found = ballotEntry(view, cluster, b);
  if (!found) return [];
  const stood = { k: "paxos.ballot", n: found.n, b: found.b, ts: found.ts, q: found.q };
  const silent = silentBefore(view.paxos[cluster].views, found);
  for (const name of ["why", ...(silent ? ["since_ms", "silent"] : [])]) if (found[name]) stood[name] = found[name];
  const links = [{ event: stood }];
  if (silent) {
    const causes = whyGone(view, silent, found.ts);
    links.push(...(causes.length ? causes : [words(found.ts, `n${silent} was silent, although this page knows of no fault: its machine was busy, or its connection slow`)]));
  }
  return links;
}

const ballotEntry = (view, cluster, b) =>
  view.paxos?.[cluster]?.views.find((one) => compareBallots(one.b, b) === 0) ?? null;

/** Why a node was silent at the time `ts`: the event that took it down or cut its link, and the command behind that. */
function whyGone(view, id, ts) {
  const gone = last(view.feed, (event) => event.n === id && event.ts <= ts && (event.k in GONE || BACK.has(event.k)));
  if (gone && gone.k in GONE) return [{ event: gone }, ...commandOf(view, gone)];
  const cut = last(view.feed, (event) => event.k === "link.cut" && event.a === id && event.ts <= ts && ts - event.ts < CAUSE_WINDOW_US);
  if (cut) return [{ event: cut }, ...commandOf(view, cut)];
  // A dead process cannot report its death. The event is written when its connection closes, which may be just after
  // the election began.
  const after = view.feed.find((event) => event.n === id && event.k in GONE && event.ts > ts && event.ts - ts < 2_000_000);
  return after ? [{ event: after }, ...commandOf(view, after)] : [];
}

/** The user command that caused `effect`, if any. */
function commandOf(view, effect) {
  const command = last(view.feed, (event) => {
    if (event.k !== "ctl" || event.ts > effect.ts + 2_000_000 || effect.ts - event.ts > CAUSE_WINDOW_US) return false;
    if (effect.k === "link.cut") return event.cmd === "link";
    return COMMANDS[effect.k]?.includes(event.cmd) && (event.args?.node === effect.n || event.cmd === "heal");
  });
  return command ? [{ event: command }] : [];
}

/** Why a slot has its value, and which stage it has reached. */
export function whySlot(view, cluster, number) {
  const slot = view.paxos?.[cluster]?.slots.find(({ s }) => s === number);
  const title = `Why is slot ${count(number)} of cluster ${cluster} as it is?`;
  if (!slot) return { title, links: [words(view.ts, "The history on this page does not reach back that far")] };
  const members = view.clusters[cluster].nodes;
  const at = (name) => members.filter((node) => slot.at[node]?.[name]);
  const names = (nodes) => nodes.map((node) => `n${node}`).join(", ");
  const links = [];
  const applied = at("applied");
  if (applied.length) links.push(words(slot.ts, `${names(applied)} applied it, after all slots before it`));
  const accepted = at("accepted");
  const majority = Math.floor(members.length / 2) + 1;
  if (accepted.length >= majority) {
    links.push(words(slot.ts, `Chosen in ballot ${ballot(slot.b)}: ${names(accepted)} accepted it, ${count(accepted.length)} of ${count(members.length)} and so a majority`));
  } else if (at("chosen").length) {
    links.push(words(slot.ts, `Chosen: ${names(at("chosen"))} learned this from the leader`));
  } else {
    links.push(words(slot.ts, `Not chosen yet: ${accepted.length ? names(accepted) : "nobody"} accepted it, ${count(majority)} are needed`));
  }
  const group = view.paxos[cluster];
  const again = group.views.findLast((one) => one.again.includes(number));
  links.push(words(slot.ts, again
    ? `n${again.n} proposed it again in ballot ${ballot(again.b)}, because a promise reported it: it may have been chosen before`
    : `n${slot.b[1]} proposed it: it led with ballot ${ballot(slot.b)}`));
  const found = ballotEntry(view, cluster, slot.b);
  if (found) links.push(...whyStood(view, cluster, slot.b));
  return { title, links };
}

/**
 * Why a transaction committed or aborted: those of its steps that the page still has, newest first.
 * @param {object[]} recent events, oldest first
 */
export function whyTransaction(view, id, recent) {
  const entry = view.tx.find((one) => one.id === id);
  const steps = recent.filter((event) => event.tx === id && !event.k.startsWith("msg."));
  const seen = new Set();
  const links = [];
  for (const event of steps.toReversed()) {
    // Every replica reports locking and applying, so show only one report per cluster.
    const key = ["tx.apply", "tx.lock"].includes(event.k) ? `${event.k} ${event.cl}` : `${event.k} ${event.n}`;
    if (seen.has(key)) continue;
    seen.add(key);
    links.push({ event });
  }
  if (!links.length && entry) links.push({ event: { ...entry, k: "tx.reply", tx: id } });
  if (!links.length) links.push(words(view.ts, "The history on this page does not reach back that far"));
  else links.splice(1, 0, ...whyEnded(view, entry, steps));
  const how = entry?.outcome === "aborted" ? "abort" : entry?.outcome === "committed" ? "commit" : "go on";
  return { title: entry?.outcome ? `Why did the transaction ${how}?` : "Where is the transaction?", links };
}

/** What the reason of an abort or a refusal means, and which nodes were missing if that was the cause. */
function whyEnded(view, entry, steps) {
  // A transaction that its client has given up on gets no reply. Its outcome is then in the replicas' `tx.apply`
  // events.
  const reply = steps.findLast(({ outcome, why }) => outcome && why) ?? entry;
  if (!reply || !["aborted", "refused"].includes(reply.outcome)) return [];
  const said = explain(reply.why) || explain(reply.outcome);
  const links = said ? [words(reply.ts, said)] : [];
  if (!NO_MAJORITY_REASONS.has(reply.why)) return links;
  const since = Math.min(reply.ts, ...steps.map(({ ts }) => ts)) - OUTAGE_US;
  return [...links, ...outages(view, since, reply.ts)];
}

/**
 * For each cluster, links that describe its last period without a majority before `until`: when it ended and which
 * nodes were missing. Periods that ended before `since` are left out.
 */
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
 * A sentence for each lock that a node holds, from the REST response that lists its locks.
 * @param {{locks: {account: number, tx: string, coordinator: number}[]}} response
 */
export function lockWords(view, response) {
  return response.locks.map((lock) => {
    const { leader } = view.clusters[lock.coordinator] ?? {};
    const who = leader ? `, which n${leader} leads` : ", which has no leader: until it has one, there is no decision";
    return {
      tx: lock.tx,
      words: `Account ${lock.account} is locked: its transaction is prepared here, and the decision of cluster ${lock.coordinator}${who}, has not come`,
    };
  });
}

/** A link that holds a finished sentence. */
const words = (ts, said) => ({ ts, words: said });
