/**
 * Answers the "Why?" buttons with a chain of causes, from an effect back to its origin. shell/why.js shows the chain.
 *
 * A chain is `{title, links}`. A link is either `{event}`, a trace event for narrate.js to describe, or
 * `{words, ts}`, a finished sentence with its time. Some events are reconstructed from the state. The chain stops where
 * the page has no older events.
 *
 * The functions are pure. They take the displayed state, whose `feed` lists recent events. A cluster's `views`
 * are its ballots (feed/fold/paxos.js).
 */

import { ACTIONS, FAULTS, RETURNS } from "../base/declared.js";
import { ballot, count, timeOfDay } from "../base/format.js";
import { compareBallots } from "./fold/ballots.js";
import { hasMajority, silentLeaderId } from "./select.js";
import { explain } from "../base/words.js";

/** A command counts as the cause of an event that follows within this time. */
const CAUSE_WINDOW_US = 15_000_000;
/** A cause may be recorded up to this long after its effect. */
export const LATE_REPORT_US = 2_000_000;
/** The reasons for an abort or refusal that a missing majority can cause. */
const NO_MAJORITY_REASONS = new Set(["coordinator_timeout", "participant_unavailable", "unavailable", "no_majority"]);
/** How far before a transaction to look for a period without a majority. */
const OUTAGE_LOOKBACK_US = 60_000_000;

/** Whether a command can cause an event of a node. A restart first stops the process, and "heal" ends every fault. */
const canCause = (command, { k }) => ACTIONS[command]?.event === k
  || (command === "restart" && k === "node.down") || (command === "heal" && RETURNS.has(k));

/** Why a node is leader, follower, candidate or down. */
export function whyNode(state, id) {
  const node = state.nodes[id];
  if (!node) return null;
  if (node.up !== "up" && node.up !== "unknown") {
    return { title: `Why is n${id} ${node.up}?`, links: whySilent(state, id, state.ts) };
  }
  if (!hasMajority(state, node.cluster)) return whyNoMajority(state, node.cluster);
  const cluster = state.clusters[node.cluster];
  if (cluster.leader === id) {
    return { title: `Why does n${id} lead cluster ${node.cluster}?`, links: whyLeads(state, node.cluster) };
  }
  const links = [];
  if (cluster.leader) {
    links.push(sentenceLink(node.ts, `n${id} follows n${cluster.leader}: a cluster has one leader at a time`));
    links.push(...whyLeads(state, node.cluster));
  } else {
    links.push(sentenceLink(node.ts, `n${id} follows no node: there is no leader in cluster ${node.cluster}`));
    if (cluster.election) links.push(...whyCandidate(state, node.cluster, cluster.election.b));
  }
  const comeback = state.feed.findLast((event) => event.n === id && RETURNS.has(event.k));
  if (comeback) links.push({ event: comeback }, ...commandLinks(state, comeback));
  return { title: `Why does n${id} not lead?`, links };
}

/** Why a cluster decides nothing: which of its nodes are down, and why. */
function whyNoMajority(state, cluster) {
  const members = Object.values(state.nodes).filter((node) => node.cluster === cluster);
  const majority = Math.floor(members.length / 2) + 1;
  const downNodes = members.filter(({ up }) => up !== "up" && up !== "unknown");
  return {
    title: `Why does cluster ${cluster} decide nothing?`,
    links: [
      sentenceLink(state.ts, `Each decision needs a majority, ${majority} of its ${members.length} nodes, but fewer are up and connected`),
      ...downNodes.flatMap(({ id }) => whySilent(state, id, state.ts)),
    ],
  };
}

/** How the leader of a cluster came to lead: its election, then why there was one. */
export function whyLeads(state, cluster) {
  const clusterState = state.clusters[cluster];
  const election = ballotEntry(state, cluster, clusterState.ballot);
  if (!election) {
    const { leader, ballot: b } = clusterState;
    return [
      { event: { k: "paxos.leader", n: leader, cl: Number(cluster), b, leader, w: 0, ts: state.ts } },
      sentenceLink(state.ts, "this page no longer has the events of its election"),
    ];
  }
  const leaderEvent = {
    k: "paxos.leader", n: election.n, cl: Number(cluster), b: election.b, leader: election.n, w: election.w, ts: election.led,
    quorum: election.quorum, again: election.again,
  };
  return [...(election.led ? [{ event: leaderEvent }] : []), ...whyCandidate(state, cluster, election.b)];
}

/** Why a node stood for election: which leader was silent, and why. */
export function whyCandidate(state, cluster, b) {
  const election = ballotEntry(state, cluster, b);
  if (!election) return [];
  const candidacy = { k: "paxos.ballot", n: election.n, b: election.b, ts: election.ts, q: election.q };
  const silentLeader = silentLeaderId(state.paxos[cluster].views, election);
  const causeFields = silentLeader ? ["why", "since_ms", "silent"] : ["why"];
  for (const name of causeFields) if (election[name]) candidacy[name] = election[name];
  const links = [{ event: candidacy }];
  if (silentLeader) {
    const causes = whySilent(state, silentLeader, election.ts);
    const guess = `n${silentLeader} was silent, although this page knows of no fault: its machine was busy, or its connection slow`;
    links.push(...(causes.length ? causes : [sentenceLink(election.ts, guess)]));
  }
  return links;
}

const ballotEntry = (state, cluster, b) =>
  state.paxos?.[cluster]?.views.find((view) => compareBallots(view.b, b) === 0) ?? null;

/** Why a node was silent at the time `ts`: the event that took it down or cut its link, and the command behind that. */
function whySilent(state, id, ts) {
  const lastChange = state.feed.findLast((event) =>
    event.n === id && event.ts <= ts && (event.k in FAULTS || RETURNS.has(event.k)));
  if (lastChange && lastChange.k in FAULTS) return [{ event: lastChange }, ...commandLinks(state, lastChange)];
  const linkCut = state.feed.findLast((event) =>
    event.k === "link.cut" && event.a === id && event.ts <= ts && ts - event.ts < CAUSE_WINDOW_US);
  if (linkCut) return [{ event: linkCut }, ...commandLinks(state, linkCut)];
  // A dead process cannot report its death. The event is written when its connection closes, which a busy site notices
  // long after the election. Had the node lived through that, it would have reported the new ballot first.
  const lateReport = state.feed
    .filter((event) => event.n === id && event.ts > ts)
    .find((event, index) => event.k in FAULTS && (index === 0 || event.ts - ts < LATE_REPORT_US));
  return lateReport ? [{ event: lateReport }, ...commandLinks(state, lateReport)] : [];
}

/** The link for the operator command (`ctl`) that caused `effect`, if any. */
function commandLinks(state, effect) {
  const command = state.feed.findLast((event) => {
    if (event.k !== "ctl" || event.ts > effect.ts + LATE_REPORT_US || effect.ts - event.ts > CAUSE_WINDOW_US) return false;
    if (effect.k === "link.cut") return event.cmd === "link";
    return canCause(event.cmd, effect) && (event.args?.node === effect.n || event.cmd === "heal");
  });
  return command ? [{ event: command }] : [];
}

/** Why a slot has its value, and which stage it has reached. */
export function whySlot(state, cluster, slotNumber) {
  const slot = state.paxos?.[cluster]?.slots.find(({ s }) => s === slotNumber);
  const title = `Why is slot ${count(slotNumber)} of cluster ${cluster} as it is?`;
  if (!slot) return { title, links: [sentenceLink(state.ts, "The history on this page does not reach back that far")] };
  const members = state.clusters[cluster].nodes;
  const nodesThatHave = (name) => members.filter((node) => slot.at[node]?.[name]);
  const listNodes = (nodes) => nodes.map((node) => `n${node}`).join(", ");
  const links = [];
  const appliedBy = nodesThatHave("applied");
  if (appliedBy.length) links.push(sentenceLink(slot.ts, `${listNodes(appliedBy)} applied it, after all slots before it`));
  // Only acceptances of one ballot add up.
  const inBallot = (b) => nodesThatHave("accepted").filter((node) => `${slot.at[node].b}` === `${b}`);
  const majority = Math.floor(members.length / 2) + 1;
  const b = nodesThatHave("accepted").map((node) => slot.at[node].b).find((its) => inBallot(its).length >= majority) ?? slot.b;
  const acceptedBy = inBallot(b);
  if (acceptedBy.length >= majority) {
    links.push(sentenceLink(slot.ts, `Chosen in ballot ${ballot(b)}: ${listNodes(acceptedBy)} accepted it, `
      + `${count(acceptedBy.length)} of ${count(members.length)} and so a majority`));
  } else if (nodesThatHave("chosen").length) {
    links.push(sentenceLink(slot.ts, `Chosen: ${listNodes(nodesThatHave("chosen"))} learned this from the leader`));
  } else {
    links.push(sentenceLink(slot.ts, `Not known as chosen: ${acceptedBy.length ? listNodes(acceptedBy) : "nobody"} accepted it in ballot ${ballot(b)}, `
      + `and ${count(majority)} are needed in one ballot`));
  }
  const reproposal = state.paxos[cluster].views.findLast((view) => view.again.includes(slotNumber));
  links.push(sentenceLink(slot.ts, reproposal
    ? `n${reproposal.n} proposed it again in ballot ${ballot(reproposal.b)}, because a promise reported it: it may have been chosen before`
    : `n${slot.b[1]} proposed it: it led with ballot ${ballot(slot.b)}`));
  const election = ballotEntry(state, cluster, slot.b);
  if (election) links.push(...whyCandidate(state, cluster, slot.b));
  return { title, links };
}

/**
 * Why a transaction committed or aborted: those of its steps that the page still has, newest first.
 * @param {object[]} recent events, oldest first
 */
export function whyTransaction(state, id, recent) {
  const entry = state.tx.find((tx) => tx.id === id);
  const steps = recent.filter((event) => event.tx === id && !event.k.startsWith("msg."));
  const linkedKeys = new Set();
  const links = [];
  for (const event of steps.toReversed()) {
    // Every replica reports locking and applying, so show only one report per cluster.
    const key = ["tx.apply", "tx.lock"].includes(event.k) ? `${event.k} ${event.cl}` : `${event.k} ${event.n}`;
    if (linkedKeys.has(key)) continue;
    linkedKeys.add(key);
    links.push({ event });
  }
  if (!links.length && entry) links.push({ event: { ...entry, k: "tx.reply", tx: id } });
  if (!links.length) links.push(sentenceLink(state.ts, "The history on this page does not reach back that far"));
  else links.splice(1, 0, ...whyRejected(state, entry, steps));
  const verb = { aborted: "abort", committed: "commit" }[entry?.outcome] ?? "go on";
  return { title: entry?.outcome ? `Why did the transaction ${verb}?` : "Where is the transaction?", links };
}

/** Explain the reason for an abort or a refusal. If a lost majority can cause it, add which nodes were down. */
function whyRejected(state, entry, steps) {
  // If the client has given up, there is no reply, and the outcome comes from the replicas' `tx.apply` events.
  // A refusal explains neither a commit nor an abort, and `in_doubt` only says that there is no outcome yet.
  const isDecided = ["committed", "aborted"].includes(entry?.outcome);
  const explains = ({ outcome, why }) => outcome && why && !(outcome === "refused" && (isDecided || why === "in_doubt"));
  const result = steps.findLast(explains) ?? entry;
  if (!result || !["aborted", "refused"].includes(result.outcome)) return [];
  const sentence = explain(result.why) || explain(result.outcome);
  const links = sentence ? [sentenceLink(result.ts, sentence)] : [];
  if (!NO_MAJORITY_REASONS.has(result.why)) return links;
  const since = Math.min(result.ts, ...steps.map(({ ts }) => ts)) - OUTAGE_LOOKBACK_US;
  return [...links, ...outageLinks(state, since, result.ts)];
}

/**
 * For each cluster, links that describe its last period without a majority before `until`: when it ended and which
 * nodes were missing. Periods that ended before `since` are left out.
 */
function outageLinks(state, since, until) {
  return Object.entries(state.clusters).flatMap(([cluster, { nodes }]) => {
    const downEvents = new Map();
    let outage = null;
    for (const event of state.feed) {
      if (event.ts > until || !nodes.includes(event.n) || !(event.k in FAULTS || RETURNS.has(event.k))) continue;
      const lackedMajority = 2 * downEvents.size >= nodes.length;
      if (event.k in FAULTS) downEvents.set(event.n, event);
      else downEvents.delete(event.n);
      const lacksMajority = 2 * downEvents.size >= nodes.length;
      if (lacksMajority) outage = { missing: [...downEvents.values()], end: null };
      else if (lackedMajority) outage.end = event.ts;
    }
    if (!outage || (outage.end ?? until) < since) return [];
    const when = outage.end === null ? "had no majority" : `had no majority until ${timeOfDay(outage.end)}`;
    return [
      sentenceLink(outage.end ?? until, `Cluster ${cluster} ${when}`),
      ...outage.missing.flatMap((event) => [{ event }, ...commandLinks(state, event)]),
    ];
  });
}

/**
 * A sentence for each lock that a node holds, from the REST response that lists its locks.
 * @param {{locks: {account: number, tx: string, coordinator: number}[]}} response
 */
export function lockWords(state, response) {
  return response.locks.map((lock) => {
    const { leader } = state.clusters[lock.coordinator] ?? {};
    const leaderNote = leader ? `, which n${leader} leads` : ", which has no leader: until it has one, there is no decision";
    return {
      tx: lock.tx,
      words: `Account ${lock.account} is locked: its transaction is prepared here, `
        + `and the decision of cluster ${lock.coordinator}${leaderNote}, has not come`,
    };
  });
}

/** A link that holds a finished sentence. */
const sentenceLink = (ts, sentence) => ({ ts, words: sentence });
