/**
 * Replays of a run of real processes, with their clocks shifted and their reports delayed. The run has four transfers,
 * two of them overdrafts; the deaths of the leaders n7 and n1, and of n3; and a transfer to the cluster that this has
 * left without a majority. Its file has a state, and then the events of /ws/live/.
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { useSentences } from "../../static/js/base/words.js";
import { followWordOf, parseFollowWord } from "../../static/js/stage/address.js";
import { recordedBeats } from "../../static/js/stage/awaited.js";
import { beatsOf } from "../../static/js/stage/beats.js";
import { inCausalOrder } from "../../static/js/stage/causalorder.js";
import { subjectBeats } from "../../static/js/stage/episodes.js";
import { reenactmentOf, unrecordedOf } from "../../static/js/stage/reenactment.js";
import { reporterOf } from "../../static/js/stage/world.js";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
const [STATE, ...RUN] = read("../data/replays.ndjson").trimEnd().split("\n").map((line) => JSON.parse(line));
useSentences(JSON.parse(read("../../static/js/base/sentences.json")));

const isPayment = (from) => (event) => event.k === "tx.submit" && event.from === from;
const isDeath = (node) => ({ k, n }) => k === "node.down" && n === node;
const [LOCAL, CROSS, OVERDRAFT, TIMED_OUT] = [1, 21, 22, 4000].map(isPayment);
const subjectOf = (events, isFirst) => parseFollowWord(followWordOf(events.find(isFirst), STATE)).subject;
const play = (isFirst, events = RUN) => beatsOf(STATE, events, subjectOf(events, isFirst)).beats;
const chaptersOf = (beats) => beats.map(({ phase }) => phase).filter((phase, index, all) => phase !== all[index - 1]);

function randomOf(seed) {
  let state = seed;
  return (most) => {
    state = (state * 48_271 + 11) % 2_147_483_647;
    return Math.round(((state % 1_000) / 1_000) * most);
  };
}

/** Each node's clock is off by up to 0.4 s, and its reports take up to 0.3 s. A death is noticed up to 1.3 s late. */
function distorted(seed) {
  const random = randomOf(seed);
  const nodes = Array.from({ length: 10 }, () => ({ offset: random(8e5) - 4e5, lag: random(3e5) }));
  const arrivals = RUN.map((event) => {
    const { offset, lag } = nodes[reporterOf(event)];
    if (event.ns) return [event.ts + lag, { ...event, ts: event.ts + offset }];
    const ts = event.ts + (event.k === "node.down" ? lag + random(1e6) : 3e5);
    return [ts, { ...event, ts }];
  });
  return arrivals.sort((a, b) => a[0] - b[0]).map(([, event], index) => ({ ...event, q: STATE.q + 1 + index }));
}

const nameOf = (event) => (event.ns ? `${reporterOf(event)}.${event.ns}` : `${event.k} ${event.n}`);

/** What must come before an event, by the run as it was recorded on one machine. */
function causesOf(event) {
  const earlier = RUN.filter(({ ts }) => ts < event.ts);
  const node = reporterOf(event);
  // A new leader announces its view before it proposes, but records the messages of a step after its other events.
  const isAnnouncement = event.k === "msg.send" && event.m === "newview";
  const mayCause = (other) => other.ns && reporterOf(other) === node && (!isAnnouncement || other.k === "paxos.leader");
  return [
    earlier.filter(mayCause).sort((a, b) => a.ts - b.ts).at(-1),
    event.k === "msg.recv" && earlier.find(({ k, mid }) => k === "msg.send" && mid === event.mid),
    event.k === "timer.fire" && earlier.find(isDeath(event.silent)),
  ].filter(Boolean);
}
const CAUSES = new Map(RUN.filter((event) => event.ns || event.k === "node.down").map((event) => [nameOf(event), causesOf(event).map(nameOf)]));

/** By name, the beat in which each event has first happened. */
const beatByEvent = (beats) =>
  beats.at(-1).foldWith(({ done }, { index = 0, byName = new Map() } = {}) => {
    for (const event of done) if (!byName.has(nameOf(event))) byName.set(nameOf(event), index);
    return { index: index + 1, byName };
  }).byName;

for (const seed of [1, 2, 3]) {
  test(`with shifted clocks and late reports, no effect is shown before its cause (seed ${seed})`, () => {
    const events = distorted(seed);
    for (const isFirst of [LOCAL, CROSS, OVERDRAFT, TIMED_OUT, isDeath(7), isDeath(1)]) {
      const beats = play(isFirst, events);
      const shownIn = beatByEvent(beats);
      for (const [name, index] of shownIn)
        for (const cause of CAUSES.get(name) ?? []) assert.ok(shownIn.get(cause) <= index, `${name} is shown before ${cause}`);
      const deeds = (some) => some.filter(({ kind }) => ["propose", "applied", "vote", "reply", "elected"].includes(kind)).length;
      assert.equal(deeds(beats), deeds(play(isFirst)), "nothing is left out");
    }
    for (const leader of [7, 1]) {
      const [first, ...later] = chaptersOf(play(isDeath(leader), events));
      // The leader's last Accept may still arrive after its death.
      assert.deepEqual([first, ...later.filter((phase) => phase !== "Accept").slice(0, 3)], ["Fault", "Silence", "Timeout", "Prepare"]);
    }
  });
}

const late = (isLate, us) => RUN.map((event) => (isLate(event) ? { ...event, ts: event.ts + us } : event));

test("the link to a death that was noticed late reads the recording from before its election", async () => {
  const events = late(isDeath(7), 1_500_000);
  const source = { between: async (from, to) => ({ state: STATE, events: events.filter(({ ts }) => ts >= from && ts <= to) }) };
  const { beats } = await recordedBeats(source, followWordOf(events.find(isDeath(7)), STATE), beatsOf);
  assert.deepEqual(chaptersOf(beats).slice(0, 3), ["Fault", "Silence", "Timeout"]);
});

test("a death that a busy site notices many seconds late still precedes its election", () => {
  const silence = { n: 2, silent: 1, since_ms: 150 };
  const timeout = { k: "timer.fire", ns: 1, q: 2, ts: 200_000, name: "election", ...silence };
  const ballot = { k: "paxos.ballot", ns: 2, q: 3, ts: 201_000, b: [2, 2], ...silence };
  const death = { k: "node.down", n: 1, q: 9, ts: 6_200_000 };
  assert.deepEqual(inCausalOrder([timeout, ballot, death]).map(({ k }) => k), ["node.down", "timer.fire", "paxos.ballot"]);
  assert.equal(inCausalOrder([timeout, death]).at(-1), death, "a timeout without an election may have been a false alarm");
});

test("a leader that has lived to see an election, or was paused, did not cause it by dying", () => {
  const timeout = { k: "timer.fire", n: 2, ns: 1, q: 2, ts: 200_000, name: "election", silent: 1, since_ms: 150 };
  const death = { k: "node.down", n: 1, q: 9, ts: 900_000 };
  const kindsOf = (...events) => inCausalOrder([timeout, death, ...events]).map(({ k }) => k);
  assert.deepEqual(kindsOf(), ["node.down", "timer.fire"]);
  assert.deepEqual(kindsOf({ k: "paxos.ballot", n: 1, ns: 1, q: 3, ts: 300_000 }), ["timer.fire", "paxos.ballot", "node.down"]);
  assert.deepEqual(kindsOf({ k: "node.pause", n: 1, q: 3, ts: 300_000 }), ["node.pause", "timer.fire", "node.down"]);
});

test("a follower that was cut off from its leader has not timed out because the leader died later", () => {
  const timeout = { k: "timer.fire", n: 2, ns: 1, q: 3, ts: 9_200_000, name: "election", silent: 1, since_ms: 150 };
  const death = { k: "node.down", n: 1, q: 9, ts: 9_900_000 };
  const [cut, heal] = ["link.cut", "link.heal"].map((k, index) => ({ k, a: 1, b: 2, q: index + 1, ts: 8_000_000 + index }));
  const lastOf = (...events) => inCausalOrder([...events, death]).at(-1);
  assert.equal(lastOf(cut, timeout), death);
  assert.equal(lastOf(cut, { ...heal, ts: 9_190_000 }, timeout), death);
  assert.equal(lastOf({ ...timeout, since_ms: 8_000 }), death, "the cut is older than the trace");
  assert.equal(lastOf(cut, heal, timeout), timeout);
  assert.equal(lastOf({ ...cut, b: 3 }, timeout), timeout);
  assert.equal(lastOf({ ...cut, delay: 100, loss: 0 }, timeout), timeout, "a slow link still carries heartbeats");
});

test("a node's faults and returns keep their order, however its clock differs from the site's", () => {
  const kindsOf = (...events) => inCausalOrder(events.map((event, q) => ({ n: 1, q, ...event }))).map(({ k }) => k).filter((k) => k !== "paxos.chosen");
  const [down, up] = [{ k: "node.down", ts: 5_000 }, { k: "node.up", ts: 6_000 }];
  assert.deepEqual(kindsOf({ k: "paxos.chosen", ns: 1, ts: 9_000 }, down, up), ["node.down", "node.up"]);
  assert.deepEqual(kindsOf(down, up, { k: "paxos.chosen", ns: 1, ts: 1_000 }), ["node.down", "node.up"]);
});

test("a cut has the time at which its node made it, and a return precedes what the node then reports", () => {
  const order = (...events) => inCausalOrder(events).map(({ q }) => q);
  const cut = { k: "link.cut", a: 1, b: 2 };
  assert.deepEqual(order({ ...cut, q: 1, ts: 500 }, { ...cut, n: 1, ns: 1, q: 2, ts: 10 }, { k: "timer.fire", n: 2, ns: 1, q: 3, ts: 200 }), [2, 1, 3]);
  assert.deepEqual(order({ k: "node.up", n: 1, q: 1, ts: 500 }, { k: "paxos.chosen", n: 1, ns: 1, q: 2, ts: 10 }), [1, 2]);
});

test("receipts that wait for each other, as in a damaged file, are still all there", () => {
  const message = (k, n, to, ts) => ({ k, n, to, ts, mid: `${n}` });
  const events = [message("msg.recv", 2, 1, 1), message("msg.recv", 1, 2, 2), message("msg.send", 1, 2, 3), message("msg.send", 2, 1, 4)];
  assert.equal(inCausalOrder(events).length, 4);
});

/** The machine stalls for 100 ms just before each of the events for which `isNext` holds. */
function heldUp(isNext) {
  const stalls = RUN.filter(isNext);
  return RUN.map((event) => ({ ...event, ts: event.ts + 100_000 * stalls.filter(({ ts }) => ts <= event.ts).length }));
}
const { tx: TIMED_OUT_ID, ts: TIMED_OUT_TS } = RUN.find(TIMED_OUT);

test("a balance changes in the beat that tells of its lock, although the process was held up in between", () => {
  const beats = play(TIMED_OUT, heldUp(({ k, tx, n }) => k === "tx.lock" && tx === TIMED_OUT_ID && n === 4));
  const changed = beats.find(({ scene }) => scene.clusters[1].accounts[0].balance === 8);
  assert.match(changed.caption, /locks account 4000, debits it/);
  assert.equal(beats.filter(({ caption }) => /locks? account/.test(caption)).length, 1);
});

test("between clusters, telling each follower what is chosen takes no beats", () => {
  const events = heldUp(({ k, m, ts }) => k === "msg.send" && m === "commit" && ts > TIMED_OUT_TS + 500_000);
  assert.deepEqual(play(TIMED_OUT, events).filter(({ caption }) => / tells /.test(caption)), []);
});

test("an abort for a missing vote names the timeout, and the cluster that is silent", () => {
  const beats = play(TIMED_OUT);
  assert.match(beats.find(({ phase }) => phase === "Decide").caption, /^Timeout: after 511 ms, the vote of cluster 1 /);
  assert.deepEqual(chaptersOf(beats), ["Request", "Lock", "No majority", "Decide", "Answer"]);
});

test("an overdraft's chapters have no lock that is not taken, and its abort before its answer", () => {
  assert.deepEqual(chaptersOf(play(OVERDRAFT)), ["Request", "Check", "Abort", "Answer", "Late lock", "Unlock"]);
  assert.deepEqual(chaptersOf(play(CROSS)), ["Request", "Lock", "Vote", "Decide", "Answer", "Unlock"]);
});

test("a replay says from its first beat how the transfer has ended, unless the visitor may be guessing", () => {
  const endings = (beats) => [beats[0], beats.at(-1)].map(({ scene }) => scene.requests[0].ending?.text);
  assert.deepEqual(endings(play(CROSS)), ["will commit after 13 ms", undefined]);
  assert.deepEqual(endings(play(TIMED_OUT)), ["will abort after 516 ms", undefined]);
  assert.deepEqual(endings(subjectBeats({ state: STATE, events: RUN }, subjectOf(RUN, CROSS))), [undefined, undefined]);
});

test("a transfer to a cluster without a majority is re-enacted, and says where its balance is from", () => {
  const events = RUN.filter(({ k, ts }) => ts >= TIMED_OUT_TS || k === "node.down");
  const beat = play(TIMED_OUT, events).at(-1);
  const rebuilt = (lastKnown) => beat.foldWith((moment, before) => reenactmentOf(moment, before, lastKnown));
  assert.deepEqual(beat.foldWith(unrecordedOf), [21]);
  assert.match(rebuilt({ 21: 9 }).bank, /:21-9_.*:4000-11$/);
  assert.match(rebuilt({ 21: 9 }).caveat, /21 has its last known balance/);
  assert.match(rebuilt({}).caveat, /21 is a stand-in/);
  assert.equal(play(CROSS).at(-1).foldWith(reenactmentOf).caveat, "");
});
