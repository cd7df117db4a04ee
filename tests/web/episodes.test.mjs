/** The beats of a scenario's step or a test set's command. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { cardsOf, slice, stepBeats, stillBeat, subjectBeats } from "../../static/js/stage/episodes.js";

const b = [1, 1];
const statusOf = (id) => [id, { state: "up", role: id === 1 ? "leader" : "follower", ballot: b, leader: 1 }];
const state = foldAll(begin({ run: "", src: "live", t0: 0, topology: { clusters: [{ id: 1, nodes: [1, 2, 3], first: 1, last: 100 }] } }), [
  { k: "agg", ts: 0, window: 1, nodes: Object.fromEntries([1, 2, 3].map(statusOf)) },
]);
const traceOf = (...events) => ({ state, events: events.flat().map((event, index) => ({ ...event, q: index + 1 })) });
const submit = (tx, ts) => ({ k: "tx.submit", n: 1, ts, tx, from: 7, to: 12, amt: 2 });
const reply = (tx, ts) => ({ k: "tx.reply", n: 1, ts, tx, outcome: "committed" });
const transfer = (tx, ts) => [submit(tx, ts), reply(tx, ts + 10)];
const fail = (n, ts) => ({ k: "node.fail", n, ts });
const kinds = (beats) => beats.map(({ kind }) => kind);

test("a step's transfers and faults play in order, and a fault in the midst of a transfer only once", () => {
  const { beats, isOver } = stepBeats(traceOf(submit("a", 10), fail(2, 20), reply("a", 30), fail(3, 40)), 50);
  assert.deepEqual(kinds(beats), ["request", "fault", "reply", "fault"]);
  assert.ok(isOver);
});

test("a transfer after the end of the step is not its own", () => {
  assert.deepEqual(kinds(stepBeats(traceOf(transfer("a", 10), transfer("b", 100)), 50).beats), ["request", "reply"]);
});

test("of many transfers the first plays, with a note that counts them", () => {
  const { beats } = stepBeats(traceOf(["a", "b", "c"].flatMap((tx, index) => transfer(tx, 100 * index))), 1_000);
  assert.deepEqual(kinds(beats), ["request", "reply"]);
  for (const { note } of beats) assert.match(note, /\b3\b/);
});

test("a transfer whose request is missing says so", () => {
  const [first] = stepBeats(traceOf(reply("a", 10)), 50).beats;
  assert.equal(first.kind, "reply");
  assert.notEqual(first.note, "");
});

test("an attempt that repeats is shown once, and counted", () => {
  const timeouts = [1, 2, 3, 4].map((step) => ({ k: "timer.fire", name: "election", n: 1, ts: step * 300_000, since_ms: step * 300 }));
  const beats = subjectBeats(traceOf(submit("a", 10), timeouts), { tx: "a" });
  assert.deepEqual(kinds(beats), ["request", "timeout"]);
  assert.match(beats[1].note, /\b4\b/);
});

test("a slice has what came before it in its state, even if that was reported late, and nothing of what came after", () => {
  const part = slice(traceOf(submit("a", 20), fail(3, 30), fail(2, 10)), 20, 30);
  assert.equal(part.state.nodes[2].up, "failed");
  assert.deepEqual(stillBeat(part, "").scene.clusters[0].nodes.map((node) => node.state), ["up", "failed", "up"]);
});

test("a still picture shows what a node has learned since its last status", () => {
  const { scene } = stillBeat(traceOf({ k: "paxos.accepted", n: 2, ts: 1, s: 1, b, value: "7→12" }, { k: "paxos.chosen", n: 2, ts: 2, s: 1, b }), "");
  assert.deepEqual(scene.clusters[0].nodes.map(({ cells }) => cells[1]?.state), ["unknown", "chosen", "unknown"]);
});

test("replicas that differ get a card each, before the accounts on which they agree", () => {
  const cards = cardsOf({ 7: { 1: 5, 2: 5, 3: 5 }, 12: { 1: 15, 2: 10, 3: 15 } }, state);
  assert.deepEqual(cards.map(({ name, balance }) => [name, balance]), [["12 at n1, n3", 15], ["12 at n2", 10], [undefined, 5]]);
});
