/** Beats, layout and marks of the stage on small traces. tests/trace/test_stage.py checks them against the simulator. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { restCaption } from "../../static/js/panels/restcaption.js";
import { dress } from "../../static/js/sandbox/dress.js";
import { followWordOf, parseFollowWord } from "../../static/js/stage/address.js";
import { Awaited } from "../../static/js/stage/awaited.js";
import { beatsOf } from "../../static/js/stage/beats.js";
import { panelOf } from "../../static/js/stage/draw/clusters.js";
import { noteOf } from "../../static/js/stage/draw/nodes.js";
import { widthOf } from "../../static/js/stage/marks.js";
import { layOut, overlap } from "../../static/js/stage/layout.js";
import { marksOf } from "../../static/js/stage/drawing.js";
import { reenactmentOf } from "../../static/js/stage/reenactment.js";
import { instantScene, restScene } from "../../static/js/stage/scene.js";
import { pointOn, wayOf } from "../../static/js/stage/ways.js";
import { Store } from "../../static/js/feed/store.js";
import { load, names } from "./fixtures.mjs";

function bank(clusterCount = 1, size = 3) {
  const clusters = Array.from({ length: clusterCount }, (_, index) => ({
    id: index + 1, nodes: Array.from({ length: size }, (__, place) => index * size + place + 1), first: 100 * index + 1, last: 100 * index + 100,
  }));
  const statusOf = (id, [leader]) => [id, { state: "up", role: id === leader ? "leader" : "follower", ballot: [1, leader], leader, timeout_ms: 200 + 50 * id }];
  const nodes = Object.fromEntries(clusters.flatMap(({ nodes: ids }) => ids.map((id) => statusOf(id, ids))));
  return foldAll(begin({ run: "", src: "live", t0: 0, topology: { clusters } }), [{ k: "agg", ts: 0, window: 1, nodes }]);
}

const b = [1, 1];
const message = (n, to, m, sent, received, more) => [
  { k: "msg.send", n, to, m, mid: `${n} ${to} ${m}`, ts: sent, ...more }, { k: "msg.recv", n, to, m, mid: `${n} ${to} ${m}`, ts: received, ...more },
];
const numbered = (events) => events.map((event, index) => ({ ...event, q: index + 1 }));
const accepted = (n, ts) => ({ k: "paxos.accepted", n, ts, s: 1, b, value: "7→12", txs: ["t"] });
const ROUND = numbered([
  { k: "tx.submit", n: 1, ts: 100, tx: "t", from: 7, to: 12, amt: 2 }, accepted(1, 110),
  ...message(1, 2, "accept", 120, 200, { s: 1, b }), ...message(1, 3, "accept", 130, 900, { s: 1, b }),
  accepted(2, 210), ...message(2, 1, "accepted", 300, 400, { s: 1, b }), accepted(3, 910),
  { k: "paxos.chosen", n: 1, ts: 410, s: 1, b },
  { k: "paxos.applied", n: 1, ts: 420, s: 1, value: "7→12", txs: ["t"], accounts: [7, 12], before: [10, 10], after: [8, 12], locked: [] },
  { k: "tx.reply", n: 1, ts: 430, tx: "t", outcome: "committed" },
]);
const KINDS = ["request", "propose", "accept", "chosen", "applied", "reply"];
const play = (events, subject = { tx: "t" }) => beatsOf(bank(), events, subject).beats;
const all = (marks) => marks.flatMap((mark) => (typeof mark === "string" ? [] : [mark, ...all(mark.children)]));

test("a transfer plays as a round, and the picture is never ahead of its beat", () => {
  const beats = play(ROUND);
  assert.deepEqual(beats.map(({ kind }) => kind), KINDS);
  const column = (read) => beats.map(({ scene }) => read(scene.clusters[0], scene));
  assert.deepEqual(column(({ nodes }) => nodes[0].cells[1]?.state), [undefined, "accepted", "accepted", "chosen", "chosen", "chosen"]);
  assert.deepEqual(column(({ nodes }) => nodes[0].votes?.length), [undefined, 1, 1, 2, undefined, undefined]);
  assert.deepEqual(column(({ accounts }) => accounts[0].balance), [10, 10, 10, 10, 8, 8]);
  assert.deepEqual(column((_, { messages }) => messages.map(({ type }) => type).join()), ["request", "accept,accept", "accepted", "", "", "reply"]);
});

test("an Accept that is sent again is told as a repetition", () => {
  const withRepeat = (events, ts) => play([...events, ...message(1, 3, "accept", ts, ts + 10, { s: 1, b, mid: "again" })]);
  const repeatIn = (beats) => beats.find(({ kind }) => kind === "resend").caption;
  assert.match(repeatIn(withRepeat(ROUND, 100_000)), /had repeated its Accept .* chosen already/);
  assert.match(repeatIn(withRepeat(ROUND.map((event) => (event.ts > 200 ? { ...event, ts: event.ts + 200_000 } : event)), 100_000)), /sends Accept for slot 1 again/);
});

test("a refusal says that nothing has changed only of a transfer that is in no log", () => {
  const refusal = (ts, why) => ({ k: "tx.reply", n: 1, ts, tx: "t", outcome: "refused", why });
  const told = (events) => play(events).find(({ kind }) => kind === "reply");
  for (const why of ["in_doubt", "not_leader"]) {
    const { caption, phase } = told([...ROUND, refusal(350, why)]);
    assert.deepEqual([/may still commit/.test(caption), phase], [true, "Undecided"]);
  }
  assert.doesNotMatch(JSON.stringify(told([...ROUND, refusal(350, "in_doubt")]).scene), /refused/);
  assert.match(told([ROUND[0], refusal(105, "overloaded")]).caption, /Nothing has changed/);
});

test("neither the order of the reports nor a clock that is behind changes the beats", () => {
  const pictures = (events) => play(events).map(({ scene, caption }) => [scene, caption]);
  const frozen = structuredClone(ROUND);
  assert.deepEqual(pictures(ROUND.toReversed()), pictures(ROUND));
  const isAtN2 = ({ k, n, to }) => (k === "msg.recv" ? to : n) === 2;
  assert.deepEqual(pictures(ROUND.map((event) => (isAtN2(event) ? { ...event, ts: event.ts - 95 } : event))), pictures(ROUND));
  assert.deepEqual(ROUND, frozen);
});

test("a message whose sending was not recorded is not drawn, and the beat says so", () => {
  const beats = play(ROUND.filter(({ k, m }) => k !== "msg.send" || m !== "accepted"));
  assert.ok(beats.every(({ scene }) => scene.messages.every(({ type }) => type !== "accepted")));
  assert.deepEqual(beats.filter(({ note }) => note).map(({ kind }) => kind), ["chosen"]);
});

test("a message that a fault drops is shown with the step that sent it, although it is recorded first", () => {
  const drop = { k: "msg.drop", n: 1, to: 3, m: "accept", mid: "", s: 1, b, ts: 105, q: 99, why: "cut" };
  const beats = play([drop, ...ROUND.filter(({ n, to }) => n !== 3 && to !== 3)]);
  assert.deepEqual(beats.map(({ kind }) => kind), KINDS);
  assert.deepEqual(beats[1].scene.messages.map(({ to, lost }) => [to, lost]), [[2, false], [3, true]]);
});

test("a vote is drawn with its acceptance, although its sender learns of other slots before and after it", () => {
  const second = (event) => ({ ...event, s: 2 });
  const beats = beatsOf(bank(2), numbered([
    { k: "tx.submit", n: 1, ts: 10, tx: "t", from: 7, to: 112, amt: 2 }, accepted(1, 20), second(accepted(1, 110)),
    ...message(1, 2, "accept", 120, 200, { s: 2, b }), second(accepted(2, 210)), { k: "paxos.chosen", n: 2, ts: 220, s: 1, b },
    ...message(2, 1, "accepted", 300, 400, { s: 2, b }), { k: "paxos.chosen", n: 1, ts: 410, s: 2, b },
    // Another transfer's Accept, which is not drawn, tells n2.
    ...message(1, 2, "accept", 500, 600, { s: 3, b, mid: "other" }), { k: "paxos.chosen", n: 2, ts: 610, s: 2, b },
  ]), { tx: "t" }).beats;
  assert.deepEqual(beats.filter(({ scene }) => scene.messages.some(({ type }) => type === "accepted")).map(({ kind }) => kind), ["accept"]);
});

const slow = (a, to, more) => ({ k: "link.cut", a, b: to, ts: 1, delay: 150, loss: 0, ...more });

test("an answer that a slow link holds up is not drawn before it leaves, and the beat says so", () => {
  const late = ROUND.map((event) => (event.ts >= 300 && event.ts < 900 ? { ...event, ts: event.ts + 150_000 } : event));
  const noted = (state) => beatsOf(state, late, { tx: "t" }).beats.filter(({ note }) => note).map(({ kind }) => kind);
  assert.deepEqual(noted(foldAll(bank(), [slow(2, 1)])), ["accept"]);
  assert.deepEqual(noted(foldAll(bank(), [slow(1, 2)])), []);
});

test("the words on faulty links name their direction, and no message covers them", () => {
  const state = foldAll(bank(), [slow(2, 1), slow(3, 1), slow(3, 2, { delay: 0 })]);
  for (const [width, height] of [[1240, 540], [430, 520], [360, 560]]) {
    for (const { scene } of beatsOf(state, ROUND, { tx: "t" }).beats) {
      const marks = all(marksOf(scene, layOut(scene, width, height), new Set()));
      const lines = marks.filter(({ key }) => String(key).startsWith("fault "));
      assert.deepEqual(lines.map(({ children }) => children[0]), ["n2→n1", "+150 ms", "n3→n1", "+150 ms", "n3→n2", "cut"]);
      const boxes = lines.map(({ attributes: { x, y } }) => ({ x, y: y - 5, width: 56, height: 14 }));
      const pills = marks.filter(({ trip }) => trip)
        .map(({ trip, children }) => ({ ...trip.place, width: children.find(({ key }) => key === "box").attributes.width, height: 27 }));
      for (const box of boxes) assert.equal(overlap(box, [...pills, ...boxes.filter((other) => other !== box)]), 0, `${width} px`);
    }
  }
});

test("a subject that is not in the trace has no beats", () => {
  for (const subject of [{ tx: "u" }, { cluster: 1, slot: 2 }, { cluster: 9, ballot: [2, 2] }, { node: 77, since: 0 }]) assert.deepEqual(play(ROUND, subject), []);
  assert.equal(parseFollowWord("constructor:1@1").subject, null);
  assert.equal(parseFollowWord("").subject, null);
});

const ballot = [2, 3];
const ELECTION = numbered([
  accepted(1, 1), accepted(2, 2), { k: "node.down", n: 1, ts: 1_000 },
  { k: "timer.fire", n: 3, ts: 200_000, name: "election", silent: 1, since_ms: 200 },
  { k: "paxos.ballot", n: 3, ts: 200_100, b: ballot, why: "heartbeat_timeout", silent: 1 },
  ...message(3, 2, "prepare", 200_200, 200_300, { b: ballot }), { k: "paxos.ballot", n: 2, ts: 200_400, b: ballot },
  ...message(2, 3, "promise", 200_500, 200_600, { b: ballot, again: [1] }),
  { k: "paxos.leader", n: 3, ts: 200_700, b: ballot, leader: 3, w: 0, quorum: [2, 3], again: [1] },
]);
const KILL = { node: 1, since: 0 };
const kindsOf = ({ beats }) => beats.map(({ kind }) => kind);
const LATER = { k: "mark", ts: 5e6, text: "" };

test("a promise carries the value that must survive, and the dead leader promises nothing", () => {
  const events = numbered([...ELECTION, { k: "node.up", n: 1, ts: 9e6 }, { k: "paxos.ballot", n: 1, ts: 9e6, b: ballot, adopted: true }]);
  const beats = play(events, parseFollowWord(followWordOf(events[4], bank())).subject);
  assert.deepEqual(beats.map(({ kind }) => kind), ["fault", "silence", "timeout", "stand", "promise", "elected"]);
  assert.deepEqual(beats[1].scene.clusters[0].nodes.map(({ timer }) => timer), [null, 0.5, 0.25]);
  assert.deepEqual(beats[4].scene.messages[0].cargo.map(({ text }) => text), ["7→12 in slot 1 (1, n1)"]);
  assert.deepEqual(foldAll(bank(), events).paxos[1].views.at(-1).promised, [3, 2]);
});

const progressOf = ({ scene }) =>
  all(marksOf(scene, layOut(scene, 1240, 540), new Set())).find(({ attributes }) => attributes["data-slot"] === 1).attributes["data-progress"];

test("a slot is chosen once a majority has it on disk, before any node knows", () => {
  const early = ROUND.map((event) => (event.ts >= 900 ? { ...event, ts: event.ts - 690 } : event));
  const beats = play(numbered([...early, ...message(3, 1, "accepted", 310, 405, { s: 1, b })]));
  assert.deepEqual(beats.map(progressOf), [null, "open", "chosen", "chosen", "chosen", "chosen"]);
  const { scene, caption } = beats[2];
  assert.deepEqual(scene.clusters[0].chosen[1], { ballot: b, by: [2, 3] });
  assert.deepEqual(scene.clusters[0].nodes.map(({ cells }) => cells[1].state), ["accepted", "accepted", "accepted"]);
  assert.match(caption, /slot 1 is chosen, but n1 does not know yet/);
  assert.match(beats[3].caption, /knows that slot 1 is chosen/);
});

test("a majority that needs the leader's own disk is called neither open nor chosen until the leader knows", () => {
  assert.deepEqual(play(ROUND).map(progressOf), [null, "open", null, "chosen", "chosen", "chosen"]);
  assert.match(play(ROUND)[2].caption, /Once n1 has it on disk too, slot 1 is chosen/);
});

/** n5 is elected by n3 and n4, after these acceptances, and proposes `values` from slot 1 on. */
function takeover(held, values, answers = true) {
  const won = [4, 5];
  const slotsAt = (node) => held.filter(([n]) => n === node).map(([, s]) => s);
  const events = numbered([
    ...held.flatMap(([n, s, its, value], ts) => [
      { k: "paxos.accepted", n, ts, s, b: its, value }, { k: "msg.send", n, to: its[1], m: "accepted", mid: `${ts}`, ts, s, b: its },
    ].slice(0, answers ? 2 : 1)),
    { k: "timer.fire", n: 5, ts: 200_000, name: "election" }, { k: "paxos.ballot", n: 5, ts: 200_100, b: won, why: "heartbeat_timeout" },
    ...[3, 4].flatMap((n) => [
      ...message(5, n, "prepare", 200_200, 200_300, { b: won }), { k: "paxos.ballot", n, ts: 200_400, b: won },
      ...message(n, 5, "promise", 200_500, 200_600, { b: won, again: slotsAt(n) }),
    ]),
    { k: "paxos.leader", n: 5, ts: 200_700, b: won, leader: 5, w: 0, quorum: [3, 4, 5], again: [...new Set(held.map(([, s]) => s))] },
    ...[...values, "NEW-VIEW"].map((value, index) => ({ k: "paxos.accepted", n: 5, ts: 200_800, s: index + 1, b: won, value })),
  ]);
  const { beats } = beatsOf(bank(1, 5), events, { cluster: 1, ballot: won });
  return Object.fromEntries(beats.map((beat) => [beat.kind, beat]));
}

test("each promise is told with its own report, and the value of the highest ballot wins", () => {
  const { promise, propose } = takeover([[3, 1, [1, 1], "7→12"], [4, 1, [2, 2], "8→9"]], ["8→9"]);
  assert.match(promise.caption, /n3 reports “7→12” from ballot \(1, n1\) in slot 1; n4 reports “8→9” from ballot \(2, n2\)/);
  assert.match(propose.caption, /highest reported ballot wins slot 1: n5 proposes “8→9”/);
  assert.match(takeover([[3, 1, [1, 1], "7→12"]], ["7→12"]).promise.caption, /n3 and n4 promise\. n3 reports/);
});

test("a candidate's own acceptance counts once its Prepare has left, although no Accepted was seen", () => {
  const { promise } = takeover([3, 4, 5].map((n) => [n, 1, [1, 1], "7→12"]), ["7→12"], false);
  assert.equal(progressOf(promise), "chosen");
});

test("one value on a majority, but in different ballots, is not chosen", () => {
  const { promise } = takeover([[2, 1, [1, 1], "7→12"], [3, 1, [1, 1], "7→12"], [4, 1, [2, 2], "7→12"]], ["7→12"]);
  assert.equal(progressOf(promise), "open");
});

test("an entry of the bank's own is explained where it is proposed again", () => {
  const { propose } = takeover([[3, 1, [1, 1], "finish +2"]], ["finish +2"]);
  assert.match(propose.caption, /“end” for slot 1 again \(the end record: a finished two-phase commit or migration/);
});

test("a gap and its no-op are named", () => {
  const { propose } = takeover([[3, 2, [1, 1], "7→12"]], ["no-op", "7→12"]);
  assert.match(propose.caption, /“7→12” for slot 2 again\. No promise reports a value for slot 1: a no-op fills the gap/);
});

test("an election of two candidates plays to its winner, although the round after it was not recorded", () => {
  const result = beatsOf(bank(), numbered([...ELECTION, { ...ELECTION[3], n: 2, ts: 200_050 }, LATER]), KILL);
  assert.deepEqual([result.isOver, kindsOf(result).at(-1), Boolean(result.beats.at(-1).note)], [true, "elected", true]);
});

test("an election that is late is waited for, unless no majority is left", () => {
  const late = beatsOf(bank(), [...ELECTION.slice(0, 3), LATER], KILL);
  assert.deepEqual([kindsOf(late), late.mayGoOn, Boolean(late.beats[0].note)], [["fault"], true, true]);
  assert.equal(beatsOf(bank(), [...ELECTION.slice(0, 3), { k: "node.down", n: 2, ts: 2_000 }, LATER], KILL).mayGoOn, false);
});

test("a death comes before its election, although the site noticed it only afterwards", () => {
  const changes = { "node.down": { ts: 900_000 }, "timer.fire": { since_ms: 190 } };
  const events = ELECTION.map((event) => ({ ...event, ...changes[event.k] }));
  assert.deepEqual(kindsOf(beatsOf(bank(), events, { node: 1, since: 900_000 })), ["fault", "silence", "timeout", "stand", "promise", "elected"]);
});

test("a timeout waits for the death that has caused it, although the leader's last steps are minor", () => {
  const commit = { k: "msg.send", n: 1, to: 2, m: "commit", mid: "last", w: 1, ts: 70_000 };
  const events = [...ROUND.slice(0, -1), commit, { k: "node.down", n: 1, ts: 70_100 }, { ...ELECTION[3], ts: 80_000 }, LATER];
  assert.deepEqual(kindsOf({ beats: play(numbered(events)) }).filter((kind) => /fault|timeout/.test(kind)), ["fault", "timeout"]);
});

const timeout = (n, ts, more) => ({ k: "timer.fire", n, ts, name: "election", since_ms: 51_000 + ts / 1_000, ...more });
const cut = (from, to, ts) => [{ k: "link.cut", a: from, b: to, ts, loss: 1 }, { k: "link.cut", a: to, b: from, ts: ts + 10, loss: 1 }];

test("a node without a majority says so once, and the age of the outage is not called its timer", () => {
  const outage = foldAll(bank(), [{ k: "node.down", n: 1, ts: 1 }, { k: "node.down", n: 2, ts: 2 }]);
  const attempts = [1, 2, 3, 4].map((round) => timeout(3, round * 200_000, { silent: 1 }));
  const request = { k: "tx.submit", n: 3, ts: 100, tx: "t", from: 7, to: 12, amt: 2 };
  const { beats } = beatsOf(outage, numbered([request, ...attempts, { k: "tx.reply", n: 3, ts: 900_000, tx: "t", outcome: "aborted" }]), { tx: "t" });
  assert.deepEqual(kindsOf({ beats }), ["request", "timeout", "reply"]);
  assert.match(beats[1].caption, /^n3 finds no majority/);
});

test("only a node's first timeout has the length of its timer", () => {
  const events = [...ELECTION.slice(0, 3), { ...ELECTION[3], ts: 100_000, since_ms: 100 }, ...ELECTION.slice(3)];
  const captions = play(numbered(events), KILL).filter(({ kind }) => kind === "timeout").map(({ caption }) => caption);
  assert.deepEqual(captions, ["n3's timer runs out after 100 ms.", "n3's timer runs out again."]);
});

test("cutting off the leader plays its election, and any other cut is one beat", () => {
  const cuts = [...cut(1, 2, 10), ...cut(1, 3, 1_000)];
  const { subject } = parseFollowWord(followWordOf(cuts[2], bank()));
  const beats = play(numbered([...ELECTION.slice(0, 2), ...cuts, ...ELECTION.slice(3), LATER]), subject);
  assert.deepEqual(kindsOf({ beats }), ["link.cut", "silence", "timeout", "stand", "promise", "elected"]);
  assert.match(beats[0].caption, /leader, n1, is cut off/);
  const harmless = beatsOf(bank(), numbered([...cut(1, 3, 1_000), LATER]), subject);
  assert.deepEqual([kindsOf(harmless), harmless.isOver], [["link.cut"], true]);
});

const down = (...ids) => ids.map((n) => ({ k: "node.down", n, ts: n }));
const PLANNED = { k: "node.down", n: 2, ts: 1, planned: true };
const PAUSE = { k: "node.pause", n: 5, ts: 20 };
for (const [events, sentence] of [
  [down(3), "n3 is down. Cluster 1 carries on with a majority, led by n1."],
  [[...down(2, 8), PAUSE], "n2 and n8 are down. n5 is paused. Clusters 1, 2 and 3 carry on with a majority."],
  [[...down(2, 3), PAUSE], "Cluster 1 has no majority. It decides nothing until a node is back. n5 is paused."],
  [down(2, 3, 8, 9), "Clusters 1 and 3 have no majority, so they decide nothing."],
  [[...down(1), PAUSE], "Cluster 1 has no leader at the moment. n1 is down. n5 is paused."],
  [[...cut(3, 1, 1), ...cut(3, 2, 2), ...cut(4, 5, 3)], "n3 is cut off. Link n4 ↔ n5: cut. Clusters 1 and 2 carry on with a majority."],
  [[...cut(1, 4, 1), ...cut(1, 7, 2)], "2 links have faults."],
  [[PLANNED, { k: "node.up", n: 2, ts: 500_000 }, PAUSE], "The nodes restart in turn to learn of a new cluster. n5 is paused."],
  [[PLANNED, { k: "agg", ts: 30e6, window: 1, nodes: {} }], "n2 is down. Cluster 1 carries on with a majority, led by n1."],
]) {
  test(`at rest, the sentence names every fault: ${sentence}`, () => {
    assert.equal(restCaption({ view: foldAll(bank(3), events), isConnected: true }), sentence);
  });
}

const textsIn = (marks) => all(marks).filter(({ tag }) => tag === "text").map(({ children }) => children[0]);
const drawn = (scene, width = 1240) => marksOf(scene, layOut(scene, width, 540), new Set());

test("a decision that follows the request for a vote has the words on the arc", () => {
  const events = numbered([
    { k: "tx.submit", n: 1, ts: 100, tx: "t", from: 7, to: 112, amt: 500 }, ...message(1, 4, "tx.prepare", 110, 90_000, { tx: "t" }),
    { k: "tx.apply", n: 1, ts: 400, tx: "t", outcome: "aborted", why: "insufficient_funds" },
    ...message(1, 4, "tx.decision", 500, 90_100, { tx: "t" }),
  ]);
  const { scene } = beatsOf(bank(2), events, { tx: "t" }).beats.find(({ kind }) => kind === "tell");
  assert.deepEqual(scene.messages.filter(({ look }) => look === "twopc").length, 2);
  assert.deepEqual(textsIn(drawn(scene)).filter((text) => /\w[?!]$/.test(text)), ["abort!"]);
});

test("in a replay, the cells of others name no step, and housekeeping has words only in its tooltip", () => {
  const other = (s, value) => [1, 2, 3].map((n) => ({ k: "paxos.accepted", n, ts: 110 + s, s, b, value, txs: ["u"] }));
  const marks = drawn(play(numbered([...ROUND.map((event) => (event.s ? { ...event, s: 3 } : event)), ...other(1, "commit"), ...other(2, "session")])).at(-1).scene);
  assert.deepEqual(textsIn(marks).filter((text) => /commit$|session|other/.test(text)).slice(0, 3), ["other", "other", "other"]);
  assert.ok(!textsIn(marks).includes("session"));
  assert.ok(all(marks).some(({ tag, children }) => tag === "title" && children[0].includes("session")));
});

test("a cell that is blank, or says other, … or ?, explains itself, and so does its slot to the keyboard", () => {
  const cells = { 1: { label: "commit" }, 2: { label: "audit", isMinor: true }, 3: { label: "" }, 4: { label: "?", state: "unknown" } };
  const scene = restScene(bank());
  Object.assign(scene.clusters[0], { slots: [1, 2, 3, 4, 5], last: 5, own: [] });
  scene.clusters[0].nodes[0].cells = Object.fromEntries(Object.entries(cells).map(([slot, cell]) => [slot, { state: "chosen", ...cell }]));
  const slots = all(marksOf(scene, layOut(scene, 1800, 540), new Set(["tip"]))).filter(({ attributes }) => attributes["data-slot"]);
  const meanings = [/not followed.*commit/, /housekeeping.*audit/, /does not show which/, /does not show whether/, /nothing is accepted|no node has accepted/];
  assert.equal(slots.length, meanings.length);
  for (const [index, { attributes, children }] of slots.entries()) {
    assert.match(children.find(({ key }) => key === 1).attributes["data-explanation"], meanings[index]);
    assert.match(children[0].children[0], meanings[index]);
    assert.equal(attributes["data-pick"], "tip");
  }
});

test("in the sandbox, the end record keeps its word, since the stories speak of it", () => {
  const scene = restScene(foldAll(bank(), [accepted(1, 5), { ...accepted(1, 6), s: 2 }]));
  const cellOf = (word) => ({ state: "chosen", ballot: b, deeds: [{ word }] });
  scene.clusters[0].nodes[0].cells = { 1: cellOf("session"), 2: cellOf("finish") };
  assert.deepEqual(textsIn(drawn(dress({ ...scene, messages: [] }))).filter((text) => /^(session|end)$/.test(text)), ["end"]);
});

for (const count of [1, 2, 3, 4, 5, 6]) {
  test(`at rest, ${count} clusters each show their newest entry, and no words of a cluster's head touch its first node's`, () => {
    const entries = Array.from({ length: 3 * count }, (_, index) => ({ ...accepted(index + 1, 5), b: [1, index - (index % 3) + 1] }));
    const scene = { ...restScene(foldAll(bank(count), entries)), hasBand: true };
    for (const [index, cluster] of scene.clusters.entries()) cluster.holds = ["no accounts", "3,025 accounts, 1,012 moved in"][index % 2];
    for (const width of [780, 990, 1240, 1320, 440]) {
      const layout = layOut(scene, width, 540);
      for (const cluster of scene.clusters.filter(({ id }) => layout.panels.get(id).isOpen)) {
        const panel = layout.panels.get(cluster.id);
        assert.ok(panel.log.slots.includes(1), `the log at ${width}`);
        const head = all(panelOf(cluster, panel, { scene, layout, pick: () => ({}) }).slice(0, 1)).filter(({ tag }) => tag === "text");
        const boxes = head.map(({ attributes: { x, y, "font-size": size }, children: [text] }) =>
          ({ x: panel.x + x + widthOf(text, size) / 2, y: panel.y + y - 5, width: widthOf(text, size), height: size }));
        const [{ x, y, r }] = panel.places;
        assert.equal(overlap(noteOf(cluster.nodes[0], layout), boxes), 0, `the note at ${width}`);
        assert.equal(overlap({ x, y, width: 1.8 * r, height: 1.8 * r }, boxes), 0, `the node at ${width}`);
      }
    }
  });
}

const MISHAPS = {
  "nothing": (store) => store.applyFrame({ events: ELECTION }),
  "the kill": (store) => store.applyKeyframe({ state: foldAll(bank(), ELECTION) }),
  "the middle of the election": (store) => {
    store.applyFrame({ events: ELECTION.slice(0, 4) });
    store.applyKeyframe({ state: foldAll(bank(), ELECTION.slice(0, -1)) });
    store.applyFrame({ events: ELECTION.slice(-1) });
  },
};
for (const [name, deliver] of Object.entries(MISHAPS)) {
  test(`a page that misses ${name} plays the whole election, or says that it has no recording`, async () => {
    const store = new Store(() => {});
    store.applyKeyframe({ state: { ...bank(), q: 0 } });
    const awaited = new Awaited(store, ({ k }) => k === "node.down");
    deliver(store);
    if (name !== "nothing") {
      await assert.rejects(awaited.look(beatsOf));
      store.source = { after: async (last) => ({ events: ELECTION.filter(({ q }) => q > last), next: null }) };
    }
    assert.deepEqual(kindsOf(await awaited.look(beatsOf)), ["fault", "silence", "timeout", "stand", "promise", "elected"]);
  });
}

test("however much happens before a kill takes effect, it is played; too much after it is refused", async () => {
  const store = new Store(() => {});
  store.applyKeyframe({ state: bank() });
  const awaited = new Awaited(store, ({ k }) => k === "node.down", 100);
  const flood = (ts) => store.applyFrame({ events: Array(60).fill({ k: "timer.set", n: 2, ts, name: "election" }) });
  for (const ts of [-9e6, -6e6, -3e6]) flood(ts);
  store.applyFrame({ events: ELECTION });
  assert.equal(kindsOf(await awaited.look(beatsOf)).at(-1), "elected");
  for (const ts of [1e6, 2e6]) flood(ts);
  await assert.rejects(awaited.look(beatsOf));
});

test("a read takes no slot, and is answered once a majority has confirmed the leader", () => {
  const events = numbered([
    { k: "read.ask", n: 1, ts: 100, read: "1.1.1", accounts: [7], level: "linearizable" },
    ...message(1, 2, "read.confirm", 110, 200, { round: 5 }), ...message(2, 1, "read.ack", 210, 300, { round: 5 }),
    { k: "read.reply", n: 1, ts: 310, read: "1.1.1", outcome: "answered", balances: [10] },
    { k: "msg.send", n: 1, to: 2, m: "read.confirm", mid: "later", round: 6, ts: 400 },
  ]);
  const beats = play(events, parseFollowWord(followWordOf(events[0], bank())).subject);
  assert.deepEqual(beats.map(({ kind }) => kind), ["request", "confirm", "confirmed", "reply"]);
  assert.deepEqual(beats.map(({ scene }) => scene.clusters[0].nodes[0].votes?.length), [undefined, 1, 1, 2]);
  assert.deepEqual(beats.map(({ scene }) => scene.clusters[0].accounts[0].balance), [undefined, undefined, undefined, 10]);
});

test("after a heal, the node that is furthest behind is seen to catch up", () => {
  const chosen = (n, ts) => ({ k: "paxos.chosen", n, ts, s: 9, b });
  const fetched = { first: 1, last: 9 };
  const events = numbered([
    chosen(1, 1), chosen(2, 2), { k: "link.heal", a: 1, b: 3, ts: 100_000 }, ...message(3, 1, "catchup", 100_100, 100_200, fetched),
    ...message(1, 3, "catchup", 100_300, 100_400, { ...fetched, w: 9 }), chosen(3, 100_500),
  ]);
  const beats = play(events, parseFollowWord(followWordOf(events[2], bank())).subject);
  assert.deepEqual(beats.map(({ kind }) => kind), ["link.heal", "catchup", "catchup", "caught up"]);
  assert.deepEqual(beats.map(({ scene }) => scene.clusters[0].nodes[2].cells[9]?.state), [undefined, undefined, undefined, "chosen"]);
});

test("a node that is behind a truncated log gets a snapshot, and never the values", () => {
  const chunk = (index, ts) => [
    ...message(3, 1, "snapshot", ts, ts + 10, { chunk: index, mid: `ask ${index}` }),
    ...message(1, 3, "snapshot", ts + 20, ts + 30, { chunk: index, done: index === 2, w: 9, mid: `chunk ${index}` }),
  ];
  const events = numbered([
    ...[1, 2].map((n) => ({ k: "paxos.chosen", n, ts: n, s: 9, b })), { k: "link.heal", a: 1, b: 3, ts: 100_000 },
    ...message(3, 1, "catchup", 100_100, 100_200, { first: 1, last: 9 }), ...message(1, 3, "catchup", 100_300, 100_400, { w: 9, checkpoint: 5 }),
    ...chunk(0, 101_000), ...chunk(1, 102_000), ...chunk(2, 103_000), { k: "agg", ts: 104_000, window: 1, nodes: { 3: { watermark: 9 } } },
  ]);
  const beats = play(events, { cluster: 1, healed: 0 });
  assert.deepEqual(kindsOf({ beats }), ["link.heal", "catchup", "catchup", "snapshot", "snapshot", "caught up"]);
  assert.deepEqual(beats.map(({ scene }) => scene.messages.map(({ from }) => from).join()), ["", "3", "1", "3", "1", ""]);
  const skipped = ({ scene }) => scene.clusters[0].nodes.map(({ cells }) => [1, 9].filter((slot) => cells[slot]?.isSkipped));
  assert.deepEqual([beats[1], ...beats.slice(-2)].map(skipped), [[[], [], []], [[1], [], []], [[1], [], [1, 9]]]);
});

test("a slot with several entries is named after the transfer that is followed", () => {
  const shared = { value: "3 entries", txs: ["u", "t"], does: ["commit", "7→12"], holds: { commit: 1, transfer: 2 } };
  const beats = play(ROUND.map((event) => (event.value ? { ...event, ...shared } : event)));
  const { label, txs, more } = beats[1].scene.clusters[0].nodes[0].cells[1];
  assert.deepEqual([label, txs, more], ["pay 2", ["A"], 2]);
});

test("a bulk is never shown as its first transfer", () => {
  const slot = { value: "3,000 transfers", does: ["3,000 transfers"], holds: { transfer: 3_000 } };
  const events = ROUND.map((event) => ({ ...event, ...(event.value && slot), ...(event.k === "tx.submit" && { bulk: 3_000 }) }));
  const beats = play([...events, { k: "tx.apply", n: 1, ts: 425, q: 99, tx: "t", s: 1, outcome: "committed", bulk: 2_990 }]);
  const { requests: [client], clusters: [{ nodes, accounts }] } = beats.at(-1).scene;
  assert.deepEqual([client.text, nodes[0].cells[1].label, accounts.map(({ text }) => text)], ["3,000 transfers", "3,000 transfers", ["2,990 paid"]]);
});

test("a row of a list of transactions can be followed, although it is no event", () => {
  assert.equal(followWordOf({ tx: "t", ts: 5, n: 1 }, bank()), "tx:t@5");
});

test("a refusal that repeats is shown once", () => {
  const attempt = (ts) => [{ ...ROUND[0], ts }, { k: "tx.reply", n: 1, ts: ts + 1, tx: "t", outcome: "refused", why: "migrating" }];
  const beats = play(numbered([...attempt(10), ...attempt(20), ...attempt(30), ...ROUND]));
  assert.deepEqual(beats.map(({ kind }) => kind), ["request", "reply", ...KINDS]);
});

test("a restarted node shows the unchosen values that its status lists, and no others", () => {
  const status = { role: "follower", watermark: 0, proposed: 3, unchosen: [1, ...b] };
  const events = numbered([
    accepted(2, 1), { ...accepted(2, 2), s: 2 }, { k: "node.down", n: 2, ts: 3 }, { k: "node.up", n: 2, ts: 4 },
    { k: "agg", ts: 5, window: 1, nodes: { 2: status } }, { k: "mark", ts: 6, text: "" },
  ]);
  for (const scene of [instantScene(bank(), events, events.at(-1)), restScene(foldAll(bank(), events))]) {
    assert.deepEqual(Object.entries(scene.clusters[0].nodes[1].cells).map(([slot, { label, state }]) => [slot, label, state]), [["1", "7→12", "accepted"]]);
  }
});

test("paused on the sending of an Accept, the message is on its way and nothing is chosen", () => {
  const scene = instantScene(bank(), ROUND, ROUND.find(({ m }) => m === "accept"));
  assert.deepEqual(scene.messages.map(({ from, to }) => [from, to]), [[1, 2]]);
  assert.deepEqual(scene.clusters[0].nodes.map(({ cells }) => cells[1]?.state), ["accepted", undefined, undefined]);
});

test("with two participants, the words of two-phase commit stand above the higher arc", () => {
  const label = "two-phase commit: deciding";
  const heightWith = (...leaders) => {
    const scene = { ...restScene(bank(3)), open: [1, 2, 3], arcs: leaders.map((to) => ({ from: 1, to, label })) };
    return all(marksOf(scene, layOut(scene, 1240, 540), new Set())).find(({ children }) => children[0] === label).attributes.y;
  };
  assert.ok(heightWith(7) < heightWith(4));
  assert.equal(heightWith(4, 7), heightWith(7));
});

test("at rest, no arc rises into the band that has the page's form", () => {
  const layout = layOut({ ...restScene(bank(3)), hasBand: true, hasForm: true }, 1240, 540);
  for (const [from, to] of [[1, 4], [1, 7], [1, 9], [2, 7], [3, 8]])
    for (let share = 0; share < 1; share += 0.05) assert.ok(pointOn(wayOf(layout, from, to), share).y > layout.top - 18);
});

test("a link carries 1 + 3·log10(rate) dots", () => {
  const links = { "1>2": { accept: 1 }, "2>1": { accepted: 100 }, "1>3": { accept: 10_000 } };
  const scene = restScene(foldAll(bank(), [{ k: "agg", n: 1, ts: 1, window: 1_000, links }]));
  const dots = all(marksOf(scene, layOut(scene, 1240, 540), new Set())).map(({ attributes }) => attributes["data-dots"]).filter(Boolean);
  assert.deepEqual(dots, [1, 7, 13]);
});

for (const [clusters, size, open] of [[1, 1, 1], [1, 2, 1], [3, 3, 3], [5, 5, 5], [8, 3, 3], [12, 7, 1]]) {
  test(`${clusters} × ${size} nodes fit a laptop, with ${open} open, and a phone`, () => {
    const scene = restScene(bank(clusters, size));
    for (const [width, height, expected] of [[1240, 540, open], [375, 620, 1]]) {
      const { nodes, panels } = layOut(scene, width, height, width < 700 ? clusters : null);
      assert.equal([...panels.values()].filter(({ isOpen }) => isOpen).length, expected);
      for (const one of nodes.values()) {
        assert.ok(one.r > 0 && one.x > one.r && one.x + one.r < width && one.y > one.r && one.y + one.r < height);
        for (const other of nodes.values()) assert.ok(other === one || Math.hypot(one.x - other.x, one.y - other.y) > one.r + other.r);
      }
    }
  });
}

test("in a ring of five on a phone, no message covers another, whoever announces its view", () => {
  for (const from of [1, 2, 3, 4, 5]) {
    const toAll = (label, isOld) => [1, 2, 3, 4, 5].filter((to) => to !== from).map((to) => ({ id: `${label}${to}`, from, to, label, isOld }));
    const scene = { ...restScene(bank(1, 5)), messages: [...toAll("NEW-VIEW", true), ...toAll("Accept 180–181", false)] };
    const pills = all(marksOf(scene, layOut(scene, 375, 560), new Set())).filter(({ trip }) => trip);
    const labelled = pills.filter(({ children }) => children.some(({ tag }) => tag === "text"))
      .map(({ trip, children }) => ({ ...children.find(({ tag }) => tag === "rect").attributes, ...trip.place }));
    assert.ok(pills.length === 8 && labelled.length > 0);
    for (const one of labelled) assert.equal(overlap(one, labelled.filter((other) => other !== one)), 0);
  }
});

for (const name of names) {
  test(`every event of the trace "${name}", which has none of the stage's own fields, can be followed`, () => {
    const { header, events } = load(name);
    const state = begin(header);
    for (const word of new Set(events.map((event) => followWordOf(event, state)).filter(Boolean).slice(0, 40))) {
      for (const { scene, caption } of beatsOf(state, events, parseFollowWord(word).subject).beats) {
        assert.doesNotMatch(caption + JSON.stringify(marksOf(scene, layOut(scene, 1240, 540), new Set())), /undefined|NaN/, word);
      }
    }
  });
}

test("a beat is re-enacted with its leader, its balances and its step, or says what it lacks", () => {
  const accepted = play(ROUND).find(({ kind }) => kind === "accept").foldWith(reenactmentOf);
  assert.match(accepted.bank, /^1:1\.2\.3:7-\d+\.12-\d+$/);
  assert.deepEqual(accepted.moves, ["pay 1 7-12 2", "until 1 transfer proposed", "until 1 transfer accepted"]);
  const thin = play(ROUND.map((event) => ({ ...event, before: undefined })));
  assert.match(thin.at(-1).foldWith(reenactmentOf).lacks, /balances/);
});

test("a transfer that meets another's lock hangs below the account, and each wears its letter", () => {
  const rival = [
    { k: "tx.submit", n: 1, ts: -9, tx: "r", from: 7, to: 99, amt: 1 },
    { k: "paxos.applied", n: 1, ts: -5, s: 1, value: "prepare", txs: ["r"], has: ["prepare"], accounts: [7], before: [11], after: [10], locked: [7] },
    { k: "tx.lock", n: 1, ts: -5, tx: "r", s: 1, accounts: [7] },
  ];
  const later = ROUND.map((event) => ({ ...event, ...(event.s && { s: 2 }), ...(event.w && { w: 2 }) }));
  const [{ scene }] = play(numbered([...rival, ...later]));
  const { holder, waiters } = scene.clusters[0].accounts.find(({ id }) => id === 7);
  assert.deepEqual([scene.requests.map(({ tx }) => tx), holder, waiters], [["A", "B"], "B", [{ tx: "A", does: "waits" }]]);
  assert.deepEqual(scene.clusters[0].nodes[0].cells[1].txs, ["B"]);
});

test("each of two clusters that are asked at once gets the words, and the far arc clears the near one", () => {
  const asks = (to) => ({ id: `m${to}`, from: 1, to, label: "can commit?", look: "twopc" });
  const scene = { ...restScene(bank(3)), hasBand: true, messages: [asks(4), asks(7)] };
  const [near, far] = all(marksOf(scene, layOut(scene, 1240, 540), new Set())).filter(({ trip }) => trip);
  for (const { children } of [near, far]) assert.ok(children.some(({ key }) => key === "label"));
  assert.ok(far.trip.place.y < near.trip.place.y - 27);
});
