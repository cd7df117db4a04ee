/**
 * Tests the answers to the site's "Why?" questions. An answer is a chain of links that leads from an effect back to its
 * cause. Also tests how glossary terms are found in a text.
 *
 * In events, `k` is the kind, `q` the sequence number, `ts` the time, `n` the node, `cl` the cluster, `s` the slot and
 * `b` the ballot. A "ctl" event records an operator's command.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { termFinder } from "../../static/js/shell/glossary.js";
import { narrator } from "../../static/js/feed/narrate.js";
import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { lockWords, whyNode, whySlot, whyTransaction } from "../../static/js/feed/causes.js";
import { useSentences } from "../../static/js/base/words.js";
import { load } from "./fixtures.mjs";

const readJson = (path) => JSON.parse(readFileSync(new URL(path, import.meta.url), "utf8"));
const sentences = readJson("../../static/js/base/sentences.json");
const narrate = narrator(sentences);
useSentences(sentences);
const sentencesOf = (chain) => chain.links.map((link) => (link.event ? narrate(link.event) : link.words));

const TOPOLOGY = { clusters: [{ id: 1, nodes: [1, 2, 3], first: 1, last: 30 }, { id: 2, nodes: [4, 5, 6], first: 31, last: 60 }] };
let lastSequence = 0;
const event = (k, ts, fields) => ({ k, ts, q: (lastSequence += 1), inc: 1, ...fields });
const SECOND_US = 1_000_000;
/** n1 leads and accepts slot 1. The operator ada kills n1. Then n3 is elected and proposes slot 1 again. */
const FAILOVER_EVENTS = [
  event("paxos.ballot", 1 * SECOND_US, { n: 1, cl: 1, b: [1, 1] }),
  event("paxos.leader", 1 * SECOND_US, { n: 1, cl: 1, b: [1, 1], leader: 1, w: 0, quorum: [1, 2] }),
  event("paxos.accepted", 2 * SECOND_US, { n: 1, cl: 1, s: 1, b: [1, 1] }),
  event("ctl", 3 * SECOND_US, { actor: "ada", cmd: "kill", args: { node: 1 }, result: "ok" }),
  event("node.down", 3 * SECOND_US, { n: 1, why: "its control connection ended" }),
  event("paxos.ballot", 4 * SECOND_US, { n: 3, cl: 1, b: [2, 3], since_ms: 143.2, silent: 1 }),
  event("paxos.ballot", 4 * SECOND_US, { n: 2, cl: 1, b: [2, 3] }),
  event("paxos.leader", 4 * SECOND_US, { n: 3, cl: 1, b: [2, 3], leader: 3, w: 0, quorum: [2, 3], again: [1] }),
  event("paxos.accepted", 4 * SECOND_US, { n: 3, cl: 1, s: 1, b: [2, 3] }),
  event("paxos.accepted", 4 * SECOND_US, { n: 2, cl: 1, s: 1, b: [2, 3] }),
  event("paxos.applied", 5 * SECOND_US, { n: 3, cl: 1, s: 1, has: ["Transact"], count: 1 }),
];
const state = foldAll(begin({ run: "r", src: "live", t0: 0, topology: TOPOLOGY }), FAILOVER_EVENTS);

test("a leader's chain goes back through its election and the missed heartbeats to the kill command", () => {
  const chain = whyNode(state, 3);
  assert.equal(chain.title, "Why does n3 lead cluster 1?");
  assert.deepEqual(sentencesOf(chain), [
    "n3 leads cluster 1: n2, n3 promised to follow it",
    "n3 stood for election: no heartbeat from n1 for 143.2 ms",
    "n1 is down: its control connection ended",
    "ada asked to kill n1",
  ]);
  assert.equal(chain.links[1].event.q, 6, "a link refers to its event");
});

test("the chain of a node that is not the leader explains why it is down or whom it follows", () => {
  assert.deepEqual(sentencesOf(whyNode(state, 1)), ["n1 is down: its control connection ended", "ada asked to kill n1"]);
  const [firstSentence, secondSentence] = sentencesOf(whyNode(state, 2));
  assert.equal(firstSentence, "n2 follows n3: a cluster has one leader at a time");
  assert.match(secondSentence, /^n3 leads cluster 1/);
  assert.deepEqual(sentencesOf(whyNode(state, 5)), ["n5 follows no node: there is no leader in cluster 2"]);
  assert.equal(whyNode(state, 99), null);
});

test("a chain explains a lost majority by its faults, and an election without a known fault by a slow leader", () => {
  const noMajority = foldAll(state, [event("node.fail", 6 * SECOND_US, { n: 2 })]);
  assert.deepEqual([whyNode(noMajority, 3).title, ...sentencesOf(whyNode(noMajority, 3))], [
    "Why does cluster 1 decide nothing?",
    "Each decision needs a majority, 2 of its 3 nodes, but fewer are up and connected",
    "n1 is down: its control connection ended", "ada asked to kill n1",
    "n2 failed: it sends and receives nothing, and its timers are stopped",
  ]);
  const eventsWithoutFault = FAILOVER_EVENTS.filter(({ k }) => k !== "node.down");
  const noKnownFault = foldAll(begin({ run: "r", src: "live", t0: 0, topology: TOPOLOGY }), eventsWithoutFault);
  assert.match(sentencesOf(whyNode(noKnownFault, 3)).at(-1), /^n1 was silent, although this page knows of no fault: its machine was busy/);
});

test("a slot's chain names the majority that chose it, and why the new leader proposed it again", () => {
  // The arguments after `state` are the cluster and the slot.
  assert.deepEqual(sentencesOf(whySlot(state, 1, 1)), [
    "n3 applied it, after all slots before it",
    "Chosen in ballot (2, n3): n2, n3 accepted it, 2 of 3 and so a majority",
    "n3 proposed it again in ballot (2, n3), because a promise reported it: it may have been chosen before",
    "n3 stood for election: no heartbeat from n1 for 143.2 ms",
    "n1 is down: its control connection ended",
    "ada asked to kill n1",
  ]);
  assert.match(sentencesOf(whySlot(state, 1, 77))[0], /does not reach back/);
});

test("an aborted transaction's chain lists its steps from last to first", () => {
  const tx = "ab-1";
  const steps = [
    event("tx.submit", 6 * SECOND_US, { n: 3, cl: 1, tx, from: 1, to: 31, amt: 50 }),
    event("tx.lock", 6 * SECOND_US, { n: 2, cl: 1, tx, s: 2 }), event("tx.lock", 6 * SECOND_US, { n: 3, cl: 1, tx, s: 2 }),
    event("tx.vote", 6 * SECOND_US, { n: 4, cl: 2, tx, yes: false, why: "lock_timeout" }),
    event("tx.reply", 7 * SECOND_US, { n: 3, cl: 1, tx, outcome: "aborted", why: "lock_timeout", ms: 900 }),
  ];
  const chain = whyTransaction(foldAll(state, steps), tx, [...FAILOVER_EVENTS, ...steps]);
  assert.equal(chain.title, "Why did the transaction abort?");
  assert.deepEqual(sentencesOf(chain), [
    "A transaction aborted: an account stayed locked too long", sentences.explained.lock_timeout,
    "n4 votes no: an account stayed locked too long",
    "n3 holds the locks of the transaction", "Transfer of 50 from 1 to 31 arrived",
  ]);
});

test("a timed-out transaction's chain names the nodes that had failed, and who made them fail", () => {
  const tx = "6b656570-1";
  const steps = [
    // The actor is a scenario with the title "Lose a majority".
    event("ctl", 6 * SECOND_US, { actor: "Lose a majority", cmd: "fail", args: { node: 5 }, result: "ok" }),
    event("node.fail", 6 * SECOND_US, { n: 5 }), event("node.fail", 6 * SECOND_US, { n: 6 }),
    event("node.recover", 8 * SECOND_US, { n: 5 }), event("node.recover", 8 * SECOND_US, { n: 6 }),
    event("tx.apply", 9 * SECOND_US, { n: 4, cl: 2, tx, s: 5, outcome: "aborted", why: "coordinator_timeout" }),
  ];
  const chainSentences = sentencesOf(whyTransaction(foldAll(state, steps), tx, [...FAILOVER_EVENTS, ...steps]));
  assert.equal(chainSentences[1], sentences.explained.coordinator_timeout);
  assert.match(chainSentences[2], /^Cluster 2 had no majority until /);
  assert.deepEqual(chainSentences.slice(3), [
    "n5 failed: it sends and receives nothing, and its timers are stopped", "Lose a majority asked to fail n5",
    "n6 failed: it sends and receives nothing, and its timers are stopped",
  ]);
  const stepsWithLateAbort = steps.map((step) => (step.k === "tx.apply" ? { ...step, ts: 900 * SECOND_US } : step));
  const lateChain = whyTransaction(foldAll(state, stepsWithLateAbort), tx, stepsWithLateAbort);
  assert.equal(sentencesOf(lateChain).length, 2, "a fault that ended long before the abort is not listed as a cause");
});

test("a lock's explanation names the cluster whose decision is pending", () => {
  const locks = [{ account: 4, tx: "ab-1", coordinator: 1 }, { account: 5, tx: "ab-2", coordinator: 2 }];
  const [withLeader, withoutLeader] = lockWords(state, { locks });
  assert.equal(withLeader.words, "Account 4 is locked: its transaction is prepared here, and the decision of cluster 1, which n3 leads, has not come");
  assert.match(withoutLeader.words, /which has no leader: until it has one, there is no decision/);
});

test("after a recorded failover, every link of every node's chain is a complete sentence", () => {
  const { header, events } = load("failover");
  const view = foldAll(begin(header), events);
  for (const node of Object.keys(view.nodes)) {
    for (const sentence of sentencesOf(whyNode(view, Number(node)))) assert.ok(sentence && !sentence.includes("undefined"), sentence);
  }
});

test("glossary terms match whole words only, and the longest term wins", () => {
  const findTerms = termFinder(readJson("../../static/js/shell/glossary.json"));
  assert.deepEqual(findTerms("Ballots of a two-phase commit; slots-per"), [
    { text: "Ballots", term: "ballot" }, { text: " of a " }, { text: "two-phase commit", term: "2PC" }, { text: "; slots-per" },
  ]);
  assert.deepEqual(findTerms("nothing"), [{ text: "nothing" }]);
});

test("acceptances in different ballots do not make a slot chosen", () => {
  const split = foldAll(begin({ run: "r", src: "live", t0: 0, topology: TOPOLOGY }), [
    event("paxos.accepted", 1, { n: 1, s: 1, b: [1, 1] }), event("paxos.accepted", 2, { n: 3, s: 1, b: [2, 3] }),
  ]);
  assert.match(sentencesOf(whySlot(split, 1, 1))[0], /^Not known as chosen: n3 accepted it in ballot \(2, n3\)/);
});
