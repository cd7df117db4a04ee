/**
 * Tests the functions that derive displayed values and sentences from a state: those of select.js, the message dots,
 * the event feed and the number formats.
 *
 * An event has a kind `k`, a node `n`, a sequence number `q` and a time `ts` in microseconds. A key such as "1>2" is
 * the link from node 1 to node 2. In `state.links`, `m` counts a link's messages by type during the last `window` ms.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { OWNERS_MAX } from "../../static/js/feed/fold/moves.js";
import { headline, heights, lastStretch, loadCaption, quietCaption, shownSeconds } from "../../static/js/charts/livecharts.js";
import { millis, rate } from "../../static/js/base/format.js";
import { feedRows, toneOf } from "../../static/js/panels/eventlist.js";
import { foldAll } from "../../static/js/feed/reducer.js";
import {
  actionsFor, activeFaults, chartSeries, clusterOf, faultOf, figures, hasMajority, holdingsOf, isElecting, lagOf,
  leaderOf, leaderSentence, linkRates, percentile, rangeWords, stateWord,
} from "../../static/js/feed/select.js";
import { load } from "./fixtures.mjs";

const NO_LEADER = 0;
const finalStateOf = (fixtureName) => load(fixtureName).states.at(-1)[1];
/** Cluster 1 has the nodes n1 to n3. Its leadership has passed from n1 to n2. */
const failover = finalStateOf("failover");
/** A copy of `failover` in which one node has the given status, such as "down". */
const withNodeStatus = (id, status) => ({
  ...failover, nodes: { ...failover.nodes, [id]: { ...failover.nodes[id], up: status } },
});

test("a link fault is described separately for each direction", () => {
  // `cuts` holds all link faults, including delays and partial loss. `a` is the sender and `b` the receiver.
  const cuts = { "1>2": { a: 1, b: 2, delay: 200, loss: 0.2 }, "2>1": { a: 2, b: 1, delay: 0, loss: 1 } };
  assert.equal(faultOf({ cuts }, 1, 2), "delayed by 200 ms, loses 20 %");
  assert.equal(faultOf({ cuts }, 2, 1), "cut");
  assert.equal(faultOf({ cuts }, 1, 3), "");
});

test("nodes of an external program under test show a status but no role", () => {
  // The source "judged" marks a state that comes from such a test.
  const judged = { ...withNodeStatus(2, "failed"), src: "judged" };
  assert.equal(stateWord(judged, { ...judged.nodes[1], role: "" }), "up");
  assert.equal(stateWord(judged, judged.nodes[2]), "failed");
  assert.equal(leaderSentence(judged, judged.clusters[1]), "has a majority");
  const noMajority = { ...judged, nodes: { ...judged.nodes, 1: { ...judged.nodes[1], up: "failed" } } };
  assert.equal(leaderSentence(noMajority, noMajority.clusters[1]), "no majority: it decides nothing");
});

test("a leader that is sealed, or has lost its disk, is not shown as one", () => {
  const sealed = { ...failover, nodes: { ...failover.nodes, 2: { ...failover.nodes[2], role: "learner" } } };
  assert.equal(leaderOf(sealed, 1), NO_LEADER);
  assert.equal(leaderSentence(sealed, sealed.clusters[1]), "n2 led and does not vote now; no new leader yet");
});

test("the node with the highest ballot is the leader, as long as it is up", () => {
  assert.equal(leaderOf(failover, 1), 2);
  assert.equal(stateWord(failover, failover.nodes[2]), "leader");
  assert.equal(leaderSentence(failover, failover.clusters[1]), "n2 leads, ballot (2, n2)");
  const leaderDown = withNodeStatus(2, "down");
  assert.equal(leaderOf(leaderDown, 1), NO_LEADER);
  assert.equal(stateWord(leaderDown, leaderDown.nodes[2]), "down");
  assert.equal(leaderSentence(leaderDown, leaderDown.clusters[1]), "n2 led and is gone; no new leader yet");
  const noMajority = { ...leaderDown, nodes: { ...leaderDown.nodes, 3: { ...leaderDown.nodes[3], up: "failed" } } };
  assert.equal(leaderSentence(noMajority, noMajority.clusters[1]), "no majority: it decides nothing");
});

test("a node does not count as leader if failed peers or cut links leave it without a majority", () => {
  const peersFailed = { ...failover, nodes: { ...failover.nodes } };
  for (const id of [1, 3]) peersFailed.nodes[id] = { ...failover.nodes[id], up: "failed" };
  assert.deepEqual(
    [leaderOf(peersFailed, 1), hasMajority(peersFailed, 1), leaderOf(peersFailed, 2)],
    [NO_LEADER, false, leaderOf(failover, 2)],
  );
  const cut = (a, b) => ({ [`${a}>${b}`]: { a, b, delay: 0, loss: 1 } });
  const leaderCutOff = { ...failover, cuts: { ...cut(2, 1), ...cut(3, 2) } };
  assert.deepEqual([leaderOf(leaderCutOff, 1), hasMajority(leaderCutOff, 1)], [NO_LEADER, true]);
  assert.equal(leaderSentence(leaderCutOff, leaderCutOff.clusters[1]), "n2 led and is cut off; no new leader yet");
  assert.equal(hasMajority({ ...leaderCutOff, cuts: { ...leaderCutOff.cuts, ...cut(1, 3) } }, 1), false);
});

test("a deposed leader that still reports the leader role is shown as a follower", () => {
  const deposedLeader = { ...failover.nodes[1], role: "leader" };
  assert.equal(stateWord(failover, deposedLeader), "follower");
});

test("an election is shown while in progress, and expires if it produces no leader", () => {
  const candidacy = { k: "paxos.ballot", ts: failover.ts, n: 3, inc: 1, b: [3, 3] };
  const electing = foldAll(failover, [candidacy]);
  assert.equal(isElecting(electing, electing.clusters[1]), true);
  assert.equal(leaderSentence(electing, electing.clusters[1]), "n3 stands for election with ballot (3, n3)");
  const fourSecondsLater = { ...electing, ts: electing.ts + 4_000_000 };
  assert.equal(isElecting(fourSecondsLater, fourSecondsLater.clusters[1]), false);
});

test("each active fault has a description", () => {
  assert.deepEqual(activeFaults(failover), []);
  assert.deepEqual(activeFaults(withNodeStatus(3, "paused")), ["n3 paused"]);
  const cuts = { "1>2": { a: 1, b: 2, delay: 0, loss: 1 }, "2>1": { a: 2, b: 1, delay: 40, loss: 0 } };
  assert.deepEqual(activeFaults({ ...failover, cuts }), ["n1 → n2 cut", "n2 → n1 delayed by 40 ms"]);
});

test("a node's lag is measured against the last slot that its cluster has chosen", () => {
  const view = { clusters: { 1: { watermark: 114 } } };
  const node = { cluster: 1, applied: 94, lag: 0 };
  assert.equal(lagOf(view, { ...node, up: "killed" }), 20);
  assert.equal(lagOf(view, { ...node, up: "up", lag: 0 }), 20, "slots that the node has not heard of count as lag, too");
});

test("the actions offered for a node depend on its status", () => {
  assert.ok(actionsFor(failover.nodes[1]).includes("fail"));
  assert.deepEqual(actionsFor({ up: "killed" }), ["restart"]);
  assert.deepEqual(actionsFor({ up: "unknown" }), []);
});

test("a percentile from the latency histogram is too high by at most one bucket", () => {
  // A histogram maps bucket `i` to a count. That bucket stands for 100 * 2 ** (i / 4) microseconds. Results are in ms.
  assert.equal(percentile({}, 0.5), null);
  assert.equal(percentile({ 0: 1 }, 0.99), 0.1);
  assert.equal(percentile({ 0: 50, 8: 49, 40: 1 }, 0.5), 0.1);
  assert.equal(percentile({ 0: 50, 8: 49, 40: 1 }, 0.99), 0.4);
  assert.equal(percentile({ 0: 50, 8: 49, 40: 1 }, 1), (100 * 2 ** 10) / 1000);
});

test("charts end at the last complete second, count reads as committed, and clamp negative counts", () => {
  const state = finalStateOf("traffic");
  const rows = chartSeries(state, 60);
  assert.equal(rows.time.length, 60);
  assert.ok(rows.time.at(-1) < state.ts / 1e6);
  assert.ok(rows.committed.every((value) => value === null || value >= 0));
  assert.ok(rows.committed.filter((value) => value !== null).length > 50);
  const oneSample = { ...failover, ts: 10_000_000, series: [{ ts: 8_000_000, committed: 5, aborted: 1, reads: 2, hist: {} }] };
  const lastFourSeconds = chartSeries(oneSample, 4);
  assert.deepEqual(lastFourSeconds.time, [6, 7, 8, 9]);
  assert.deepEqual(lastFourSeconds.committed, [null, null, 7, null]);
  assert.equal(figures(oneSample).committed, 7);
  assert.equal(figures({ ...oneSample, series: [] }).committed, null);
  const afterReset = { ...oneSample, series: [{ ts: 8_000_000, committed: -555, aborted: -3, reads: 0, hist: {} }] };
  assert.deepEqual(
    [figures(afterReset).committed, figures(afterReset).aborted, chartSeries(afterReset, 2).committed[0]],
    [0, 0, 0],
  );
});

test("link rates are messages per second by class, and idle links are left out", () => {
  const state = {
    ts: 5_000_000,
    links: {
      "1>2": { m: { accept: 3, commit: 1, heartbeat: 4, prevote: 2, "tx.vote": 1 }, window: 100, ts: 4_900_000 },
      "2>1": { m: { accepted: 3 }, window: 100, ts: 1_000_000 },
    },
  };
  assert.deepEqual(linkRates(state), { "1>2": { accept: 30, accepted: 0, repair: 10, election: 20, twopc: 10, heartbeat: 40 } });
});

test("the feed lists the newest event first, can be filtered and limited, and highlights aborts", () => {
  const outOfOrderState = { feed: [{ ts: 2, q: 1 }, { ts: 1, q: 2 }] };
  assert.deepEqual(feedRows(outOfOrderState, "system").map((row) => row.q), [1, 2], "sorted by time, not by sequence number");
  const rows = feedRows(failover, "all");
  assert.deepEqual(rows.map((row) => row.q), rows.map((row) => row.q).toSorted((a, b) => b - a));
  assert.ok(feedRows(failover, "tx").every((row) => row.k === "tx.reply"));
  assert.ok(feedRows(failover, "system").every((row) => row.k !== "tx.reply"));
  assert.equal(feedRows(failover, "all", 3).length, 3);
  assert.equal(toneOf({ k: "tx.reply", outcome: "aborted" }), "warn");
});

test("rates and milliseconds are rounded according to their size", () => {
  assert.deepEqual([null, 0, 0.26, 9.96, 12_345.6].map(rate), ["–", "0", "0.3", "10", "12,346"]);
  assert.deepEqual([null, 1.234, 12.34, 1_234].map(millis), ["–", "1.23", "12.3", "1,234"]);
});

test("a moved account belongs to its new cluster, and range descriptions count the moves", () => {
  const clusters = { 1: { id: 1, first: 1, last: 30 }, 2: { id: 2, first: 31, last: 60 } };
  // `owners` has [cluster id, epoch] for each account that has moved. Account 9 is back in its initial cluster.
  const state = { clusters, owners: { 7: [2, 1], 8: [2, 1], 40: [1, 1], 9: [1, 2] } };
  assert.deepEqual([7, 9, 10, 40, 61].map((account) => clusterOf(state, account)?.id), [2, 1, 1, 1, undefined]);
  assert.equal(rangeWords(state, clusters[1]), "29 accounts, 1 moved in");
  assert.equal(rangeWords({ clusters, owners: {} }, clusters[2]), "accounts 31–60");
  assert.equal(rangeWords({ owners: { 5: [3, 1], 6: [3, 1] } }, { id: 3, first: 61, last: 60 }), "2 accounts, 2 moved in");
  const heir = { id: 3, first: 61, last: 60, inherited: [{ id: 1, first: 1, last: 3 }] };
  assert.equal(rangeWords({ owners: { 1: [3, 1], 2: [3, 1], 3: [2, 1] } }, heir), "2 accounts, 2 moved in");
  const owners = { ...Array(OWNERS_MAX).fill([2, 1]) };
  assert.doesNotMatch(rangeWords({ owners }, clusters[2]), /\d/, "a full table may lack further moves");
});

test("the live charts begin after the last long gap, and bridge short ones", () => {
  const time = Array.from({ length: 40 }, (_, second) => second);
  const committed = time.map((second) => (second < 5 || second === 25 || second > 30 ? 7 : null));
  assert.deepEqual(lastStretch({ time, committed, aborted: [] }).time, time.slice(25));
  assert.deepEqual(lastStretch({ time, committed: time.map(() => null), aborted: [] }).time, [39]);
});

test("a quiet bank's charts begin just before its first transfer, and its caption sums them", () => {
  const time = Array.from({ length: 40 }, (_, second) => second);
  const series = (committed, aborted) => lastStretch({
    time, committed: time.map((second) => committed[second] ?? 0), aborted: time.map((second) => aborted[second] ?? 0),
  });
  assert.equal(series({ 31: 5 }, { 30: 1 }).time[0], 29);
  assert.deepEqual(shownSeconds(series({ 5: 1 }, { 20: 1 })), [4, 21]);
  assert.deepEqual(shownSeconds(series({ 5: 500 }, {})), [4, 40], "a stall stays in sight");
  assert.deepEqual(shownSeconds(series({}, {})), [0, 40]);
  assert.deepEqual(headline(series({ 31: 5, 33: 1 }, { 30: 1 })), ["5", "commits at the peak"]);
  assert.equal(quietCaption(series({ 31: 5, 33: 1 }, { 30: 1 }), false), "6 committed and 1 aborted. Now the bank is quiet, and every node keeps up.");
  assert.equal(quietCaption(series({}, {}), true), "The bank is quiet, but a node lags.");
  assert.equal(quietCaption(series({ 38: 1 }, {}), false), "");
  assert.deepEqual(headline(series({ 31: 500, 39: 200 }, {})), ["200", "now, 500 at the peak"]);
  assert.deepEqual(headline(series({}, {})), ["0", "now"]);
});

test("a load is told by its peak and its share of aborts", () => {
  const told = (aborted) => loadCaption({ committed: [0, 1234, 266, null], aborted: [0, aborted, 0, null] });
  assert.equal(told(0), "The bank committed up to 1,234 transfers a second, and aborted none.");
  assert.match(told(1), /aborted under 1 %/);
  assert.match(told(500), /aborted 25 %/);
});

test("aborts are stacked upon commits, and nothing is drawn for none", () => {
  const series = { committed: [3, 3, 0, null], aborted: [1, 0, 2, null] };
  assert.deepEqual(heights(series, { key: "aborted", upon: "committed" }), [4, null, 2, null]);
  assert.deepEqual(heights(series, { key: "committed" }), [3, 3, null, null]);
});

test("a few transfers before a load do not push it into a corner", () => {
  const startWith = (peak) => lastStretch({ time: [1, 2, 3, 4, 5], committed: [0, 2, 0, 0, peak], aborted: [0, 0, 0, 0, 0] }).time[0];
  assert.equal(startWith(8000), 4);
  assert.equal(startWith(80), 1);
});

test("opened accounts belong to the cluster that opened them, until they move", () => {
  const clusters = { 1: { id: 1, first: 1, last: 2 }, 2: { id: 2, first: 3, last: 3 } };
  const state = { clusters, owners: {}, births: [3, 0, 10, 2] };
  assert.deepEqual([4, 10, 11].map((account) => clusterOf(state, account)?.id), [2, 2, undefined]);
  assert.deepEqual([1, 2].map((id) => rangeWords(state, clusters[id])), ["accounts 1–2", "8 accounts"]);
  state.owners = { 9: [1, 1] };
  assert.deepEqual([1, 2].map((id) => holdingsOf(state, clusters[id]).owned), [3, 7]);
});
