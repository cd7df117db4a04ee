/**
 * Trace events are turned into English sentences, in the same way as in Python.
 * In an event, `k` is the kind, `n` the reporting node, and `b` a ballot, [round, node].
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { narrator, notability } from "../../static/js/feed/narrate.js";

const sentences = JSON.parse(readFileSync(new URL("../../static/js/base/sentences.json", import.meta.url), "utf8"));
const narrate = narrator(sentences);

test("an event's fields select the variant of its sentence", () => {
  const ballotEvent = { k: "paxos.ballot", ts: 1, n: 2, b: [2, 2] };
  assert.equal(narrate(ballotEvent), "n2 stood for election");
  assert.equal(
    narrate({ ...ballotEvent, since_ms: 143.26 }),
    "n2 stood for election: no heartbeat for 143.3 ms",
  );
  assert.equal(narrate({ ...ballotEvent, n: 3 }), "n3 promised ballot (2, n2)");
});

test("a migration's sentence names both batch and plan, and shortens a long list of accounts", () => {
  const batchEvent = { k: "mig.start", ts: 1, n: 1, cl: 1, plan: "ab12cd34ef", batch: 7, to: 2 };
  assert.equal(
    narrate({ ...batchEvent, accounts: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12] }),
    "Batch 7 of plan ab12cd34 begins to move from cluster 1 to cluster 2: 1, 2, 3, 4, 5, 6, 7, 8 and 4 more",
  );
});

test("reason codes are replaced by plain words", () => {
  const reply = { k: "tx.reply", ts: 1, tx: "a", outcome: "aborted", ms: 1, why: "insufficient_funds" };
  assert.equal(narrate(reply), "A transaction aborted: the sender has too little money");
});

test("an unknown kind of event gives null", () => {
  assert.equal(narrate({ k: "paxos.guess", ts: 1 }), null);
});

test("more detailed levels of narration extend the plain sentence", () => {
  const candidacy = { k: "paxos.ballot", ts: 1, n: 2, b: [2, 2], since_ms: 143.26, silent: 1 };
  const plain = "n2 stood for election: no heartbeat from n1 for 143.3 ms";
  assert.equal(narrate(candidacy, "plain"), plain);
  assert.equal(narrate(candidacy, "paper"),
    `${plain}. Phase 1a: prepare with (2, n2), a number above all others [Lamport, Paxos Made Simple, §2.2]`);
  assert.equal(narrate({ k: "mark", ts: 1, text: "here" }, "course"), "here");
  assert.equal(candidacy.plain, undefined);
});

test("lists of nodes and slots are joined with commas", () => {
  const victory = { k: "paxos.leader", ts: 1, n: 2, cl: 1, b: [2, 2], leader: 2, w: 40, quorum: [2, 3], again: [41, 42] };
  assert.equal(narrate(victory), "n2 leads cluster 1: n2, n3 promised to follow it");
  assert.match(narrate(victory, "course"), /In its own ballot \(2, n2\) it proposes slot 41, 42 again/);
});

test("elections are notable, but routine steps and statistics are not", () => {
  const isNotable = notability(sentences);
  assert.equal(isNotable({ k: "paxos.ballot" }), true);
  assert.equal(isNotable({ k: "paxos.applied" }), false);
  assert.equal(isNotable({ k: "agg" }), false);
});
