/**
 * Pure functions that derive what pages display from a state of reducer.js.
 *
 * A node's `up` field is "up", "unknown" or a fault such as "failed". A watermark is the slot up to which the log is
 * chosen. A state whose `src` is "judged" shows a test of an external program.
 */

import { ACTIONS_BY_STATE, OUT_STATES } from "../base/declared.js";
import { ballot, count } from "../base/format.js";
import { OWNERS_MAX } from "./fold/moves.js";

/** Bucket `i` of a latency histogram stands for HIST_BASE_US * 2 ** (i / HIST_STEPS) microseconds. */
const HIST_BASE_US = 100;
const HIST_STEPS = 4;
const SECOND_US = 1_000_000;
/** A link counts as idle if its last message counts are older than this. */
const IDLE_LINK_US = 1_500_000;
/** How long a candidacy counts as an election in progress. */
const CANDIDACY_US = 3 * SECOND_US;
/** A planned restart that takes longer than this counts as a fault. */
const RESTART_US = 20 * SECOND_US;
/** Seconds that the current metrics are averaged over. */
const AVERAGE_SECONDS = 5;

/** The class of each message type. A type not listed here is "twopc" if it starts with "tx.", and otherwise "repair". */
const CLASS_OF = {
  accept: "accept", accepted: "accepted", heartbeat: "heartbeat",
  prepare: "election", promise: "election", prevote: "election", newview: "election", nack: "election",
};
export const CLASSES = ["accept", "accepted", "repair", "election", "twopc", "heartbeat"];

export const classOf = (name) => CLASS_OF[name] ?? (name.startsWith("tx.") ? "twopc" : "repair");

/** The id of a cluster's leader if it is up, votes, and can reach a majority. Otherwise 0. */
export function leaderOf(state, clusterId) {
  const leader = state.nodes[state.clusters[clusterId]?.leader ?? 0];
  return leader?.up === "up" && leader.role !== "learner" && reachesMajority(state, leader) ? leader.id : 0;
}

/** One word for a node's current state. */
export function stateWord(state, node) {
  if (node.up !== "up") return node.up;
  if (node.id === leaderOf(state, node.cluster)) return "leader";
  // A deposed leader may still report the role "leader", so that role is ignored here.
  if (node.role !== "leader" && node.role !== "") return node.role;
  return state.src === "judged" ? "up" : "follower";
}

/**
 * How many chosen slots a node has not applied. The node may not know the cluster's watermark yet. That watermark is
 * used anyway, so that the lag matches the other numbers on the page.
 */
export function lagOf(state, node) {
  return Math.max(node.lag, (state.clusters[node.cluster]?.watermark ?? 0) - node.applied);
}

/** Whether a node is up and, judging by the known faults, can reach a majority of its cluster (itself included). */
export function reachesMajority(state, node) {
  const members = Object.values(state.nodes).filter(({ cluster }) => cluster === node.cluster);
  const isCut = ({ id }) => [faultOf(state, node.id, id), faultOf(state, id, node.id)].includes("cut");
  const reachable = members.filter((other) => !OUT_STATES.has(other.up) && !isCut(other));
  return !OUT_STATES.has(node.up) && 2 * reachable.length > members.length;
}

/** Whether any node of a cluster can reach a majority. If none can, the cluster decides nothing. */
export function hasMajority(state, clusterId) {
  return Object.values(state.nodes).some((node) => node.cluster === clusterId && reachesMajority(state, node));
}

/** The sentence under a cluster's name. */
export function leaderSentence(state, cluster) {
  if (!hasMajority(state, cluster.id)) return "no majority: it decides nothing";
  if (state.src === "judged") return "has a majority";
  const leader = leaderOf(state, cluster.id);
  if (isElecting(state, cluster)) {
    return `n${cluster.election.n} stands for election with ballot ${ballot(cluster.election.b)}`;
  }
  if (leader) return `n${leader} leads, ballot ${ballot(cluster.ballot)}`;
  if (!cluster.leader) return "no node is known to lead";
  const { up, role } = state.nodes[cluster.leader];
  const fate = up !== "up" ? "is gone" : role === "learner" ? "does not vote now" : "is cut off";
  return `n${cluster.leader} led and ${fate}; no new leader yet`;
}

/** Whether a cluster is electing a leader. An unsuccessful candidacy expires. */
export function isElecting(state, cluster) {
  return cluster.election !== null && state.ts - cluster.election.ts < CANDIDACY_US;
}

/** Whether a node is down only for its turn to restart, as while a cluster is added, and nobody has acted on it since. */
export function isRestarting(state, { id, up }) {
  const last = up === "down" && state.feed.findLast(({ k, n, args }) => (k === "node.down" ? n : k === "ctl" && args?.node) === id);
  return Boolean(last?.planned) && state.ts - last.ts < RESTART_US;
}

/** Sentences for the active faults. */
export function activeFaults(state) {
  const nodes = Object.values(state.nodes)
    .filter((node) => OUT_STATES.has(node.up) && !isRestarting(state, node))
    .map((node) => `n${node.id} ${node.up}`);
  const links = Object.values(state.cuts).map(({ a, b }) => `n${a} → n${b} ${faultOf(state, a, b)}`);
  return [...nodes, ...links];
}

/** The fault on the link from node `a` to node `b`, such as "cut" or "delayed by 200 ms". Returns "" if it has none. */
export function faultOf(state, a, b) {
  const fault = state.cuts[`${a}>${b}`];
  if (!fault) return "";
  if (fault.what) return fault.what;
  if (fault.loss >= 1 || (!fault.delay && !fault.loss)) return "cut";
  const parts = fault.delay ? [`delayed by ${fault.delay} ms`] : [];
  if (fault.loss) parts.push(`loses ${Number((fault.loss * 100).toFixed(1))} %`);
  return parts.join(", ");
}

/** The actions that the site offers for a node in its current state. */
export const actionsFor = (node) => ACTIONS_BY_STATE[node.up] ?? [];

/** Messages per second by link and class: {"1>2": {accept: 12, …}}. Idle links are left out. */
export function linkRates(state) {
  const rates = {};
  for (const [key, link] of Object.entries(state.links)) {
    if (state.ts - link.ts > IDLE_LINK_US) continue;
    const row = Object.fromEntries(CLASSES.map((name) => [name, 0]));
    for (const [type, messageCount] of Object.entries(link.m)) {
      row[classOf(type)] += (messageCount * 1000) / link.window; // `window` is in ms
    }
    rates[key] = row;
  }
  return rates;
}

/** A latency percentile in ms, with `share` from 0 to 1. Returns null for an empty histogram. */
export function percentile(hist, share) {
  const buckets = Object.entries(hist).map(([key, samples]) => [Number(key), samples]);
  buckets.sort((a, b) => a[0] - b[0]);
  const total = buckets.reduce((sum, [, samples]) => sum + samples, 0);
  let remaining = share * total;
  for (const [index, samples] of buckets) {
    remaining -= samples;
    if (remaining <= 1e-9) return (HIST_BASE_US * 2 ** (index / HIST_STEPS)) / 1000;
  }
  return null;
}

/** Committed transactions plus reads. It is clamped because earlier releases recorded negative counts after a reset. */
const committedIn = (bucket) => Math.max(0, bucket.committed + bucket.reads);

/**
 * Chart data for each second up to the last complete one. An idle second is zero. Nothing is measured while no page is
 * open; such a second is null, which leaves a gap in the line.
 */
export function chartSeries(state, seconds) {
  const end = Math.floor(state.ts / SECOND_US) - 1;
  const bucketsBySecond = new Map(state.series.map((bucket) => [bucket.ts / SECOND_US, bucket]));
  const rows = { time: [], committed: [], aborted: [], p50: [], p99: [] };
  for (let second = end - seconds + 1; second <= end; second += 1) {
    const bucket = bucketsBySecond.get(second);
    rows.time.push(second);
    rows.committed.push(bucket ? committedIn(bucket) : null);
    rows.aborted.push(bucket ? Math.max(0, bucket.aborted) : null);
    rows.p50.push(bucket ? percentile(bucket.hist, 0.5) : null);
    rows.p99.push(bucket ? percentile(bucket.hist, 0.99) : null);
  }
  return rows;
}

/** The current metrics. Transaction rates and latencies cover the last `AVERAGE_SECONDS`, and are null without data. */
export function figures(state) {
  const end = Math.floor(state.ts / SECOND_US) * SECOND_US;
  const recent = state.series.filter((bucket) => bucket.ts < end && bucket.ts >= end - AVERAGE_SECONDS * SECOND_US);
  const hist = {};
  let committed = 0;
  let aborted = 0;
  for (const bucket of recent) {
    committed += committedIn(bucket);
    aborted += Math.max(0, bucket.aborted);
    for (const [key, value] of Object.entries(bucket.hist)) hist[key] = (hist[key] ?? 0) + value;
  }
  const messages = Object.values(linkRates(state))
    .reduce((sum, row) => sum + CLASSES.reduce((part, name) => part + row[name], 0), 0);
  return {
    committed: recent.length ? committed / recent.length : null,
    aborted: recent.length ? aborted / recent.length : null,
    p50: percentile(hist, 0.5),
    p99: percentile(hist, 0.99),
    messages,
    elections: Object.values(state.clusters).reduce((sum, cluster) => sum + cluster.elections, 0),
  };
}

/** Where accounts began, as `{id, first, last}`: each cluster's initial range, then those of its retired ones and the opened ones. */
export function homeRanges({ clusters, births = [] }) {
  // `births` is a flat list of pairs: last account, cluster. The first pair only ends the initial accounts.
  const opened = [];
  for (let at = 2; at < births.length; at += 2)
    opened.push({ id: births[at + 1], first: births[at - 2] + 1, last: births[at] });
  const retired = Object.values(clusters).flatMap(({ id, inherited = [] }) => inherited.map((each) => ({ ...each, heir: id })));
  const atHeir = (range) => ({ ...range, id: retired.find(({ id }) => id === range.id)?.heir ?? range.id });
  return [...Object.values(clusters), ...[...retired, ...opened].map(atHeir)];
}

/** The id of the cluster in which an account began, given the `homeRanges`. */
export const homeIn = (ranges, account) => ranges.find(({ first, last }) => first <= account && account <= last)?.id;

/** The cluster that owns an account; undefined when there is no such account. */
export function clusterOf(state, account) {
  // `state.owners` has [cluster id, epoch] for each account that has moved.
  const newOwner = state.clusters[state.owners?.[account]?.[0]];
  return newOwner ?? state.clusters[homeIn(homeRanges(state), account)];
}

/** How many accounts a cluster has `owned`, and of these how many have `arrived` by a move; null if more have moved than the state lists. */
export function holdingsOf(state, cluster) {
  const { id } = cluster;
  const moved = Object.keys(state.owners ?? {});
  if (moved.length >= OWNERS_MAX) return null;
  const ranges = homeRanges({ clusters: [cluster], births: state.births }).filter((range) => range.id === id);
  const begun = ranges.reduce((sum, { first, last }) => sum + Math.max(0, last - first + 1), 0);
  let [movedIn, movedOut] = [0, 0];
  for (const account of moved) {
    const isHere = state.owners[account][0] === id;
    if (homeIn(ranges, account) === id) movedOut += !isHere;
    else movedIn += isHere;
  }
  const born = homeRanges({ clusters: [{ ...cluster, inherited: [] }], births: state.births });
  const arrived = moved.filter((account) => state.owners[account][0] === id && homeIn(born, account) !== id).length;
  return { owned: begun - movedOut + movedIn, arrived };
}

/** A cluster's range of accounts, or once some have moved, their number: "2,972 accounts, 12 moved in". */
export function rangeWords(state, cluster) {
  const holdings = holdingsOf(state, cluster);
  if (!holdings) return "accounts redistributed";
  const { owned, arrived } = holdings;
  if (owned === 0) return "no accounts";
  const amount = `${count(owned)} account${owned === 1 ? "" : "s"}`;
  if (arrived > 0) return `${amount}, ${count(arrived)} moved in`;
  return owned === cluster.last - cluster.first + 1 ? `accounts ${cluster.first}–${cluster.last}` : amount;
}

/**
 * The id of the leader whose missing heartbeats caused an election. Returns 0 if the candidate blamed no node, or
 * blamed one that was not the most recent leader.
 *
 * `views` has an entry for each of the cluster's ballots, and `view` is the entry of this election. In an entry, `n` is
 * the candidate, `silent` is the node that it blamed, and `led` is when it became leader (0 if it has not).
 */
export function silentLeaderId(views, view) {
  const previousLeader = views.slice(0, views.indexOf(view)).findLast(({ led }) => led);
  return previousLeader && previousLeader.n !== view.silent ? 0 : (view.silent ?? 0);
}
