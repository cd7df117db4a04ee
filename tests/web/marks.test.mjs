/**
 * The marks on the time bar, which point to notable trace events. Each mark has a class, such as "fault", "election"
 * or "mend" (the end of a fault). `new Marks(newestMax, olderMax)` keeps the newest marks separate, and merges older
 * ones that are close together.
 *
 * In an event, `k` is the kind, `q` the sequence number, `n` the reporting node, and `b` a ballot, [round, node].
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { MARK_WORDS, MARKED_KINDS, Marks, markOf } from "../../static/js/feed/landmarks.js";
import { withStartsJoined } from "../../static/js/panels/eventlist.js";
import { axisOf, layOutMarks } from "../../static/js/shell/timemarks.js";
import { speedOf } from "../../static/js/feed/stretch.js";
import { NORMAL_POSITION } from "../../static/js/feed/playback.js";

const event = (k, q, ts = q) => ({ k, q, ts, n: 1, b: [2, 1], leader: 1 });

test("a fault and its end get different classes, and each class has a label", () => {
  assert.equal(markOf(event("node.fail", 1)), "fault");
  assert.equal(markOf(event("link.cut", 1)), "fault");
  for (const kind of ["node.recover", "link.heal", "node.up"]) assert.equal(markOf(event(kind, 1)), "mend", kind);
  assert.equal(markOf(event("tx.reply", 1)), "");
  for (const kind of MARKED_KINDS) assert.ok(MARK_WORDS[markOf(event(kind, 1))], kind);
});

test("in an election, only the candidate's events are marked", () => {
  assert.equal(markOf({ k: "paxos.ballot", n: 2, b: [3, 1] }), "");
  assert.equal(markOf({ k: "paxos.ballot", n: 1, b: [3, 1] }), "election");
  assert.equal(markOf({ k: "paxos.leader", n: 2, b: [3, 1], leader: 1 }), "");
  assert.equal(markOf({ k: "paxos.leader", n: 1, b: [3, 1], leader: 1 }), "election");
});

test("marks stay sorted and unique when events arrive late or twice", () => {
  const marks = new Marks();
  marks.add([event("node.fail", 5), event("tx.reply", 6), event("node.up", 7)]);
  marks.add([event("link.cut", 2), event("node.fail", 5)]);
  marks.add([event("map.epoch", 9)]);
  assert.deepEqual(marks.marks.map(({ first }) => first.q), [2, 5, 7, 9]);
});

const SECOND_US = 1_000_000;

test("the oldest marks are dropped if there are too many and they are too far apart to merge", () => {
  const marks = new Marks(1, 3);
  marks.add([1, 2, 3, 4, 5].map((q) => event("node.fail", q, q * 60 * SECOND_US)));
  assert.deepEqual(marks.marks.map(({ first }) => first.q), [2, 3, 4, 5]);
});

test("in ten minutes of dense events, older marks are merged, the newest are not, and no event is lost", () => {
  const marks = new Marks(100, 600);
  const kinds = ["node.fail", "node.up", "paxos.leader"];
  const events = Array.from({ length: 6_000 }, (_, index) => event(kinds[index % 3], index + 1, index * SECOND_US / 10));
  for (let from = 0; from < events.length; from += 50) {
    marks.add(events.slice(from, from + 50));
    assert.ok(marks.marks.length <= 600 + 2 * 100);
  }
  assert.deepEqual(marks.counts, { fault: 2_000, mend: 2_000, election: 2_000 });
  assert.ok(marks.marks.slice(-100).every(({ eventCount }) => eventCount === 1));
  assert.equal(marks.marks.at(-1).last, events.at(-1));
  const drawnMarks = marks.between(0, 600 * SECOND_US, 120);
  assert.ok(drawnMarks.length >= 3 * 115, `each class is drawn in nearly all 120 intervals: ${drawnMarks.length}`);
  assert.equal(drawnMarks.reduce((sum, [, , eventCount]) => sum + eventCount, 0), 6_000);
});

test("events that a merged mark already covers are not counted again", () => {
  const marks = new Marks(2);
  const events = [1, 2, 3, 4, 5, 6].map((q) => event("node.fail", q));
  marks.add(events);
  assert.equal(marks.marks.length, 3);
  marks.add(events.slice(1, 3));
  assert.deepEqual(marks.counts, { fault: 6 });
});

test("navigation stops at both ends of a merged mark, in either direction", () => {
  const marks = new Marks(1);
  marks.add([event("paxos.leader", 2), event("paxos.leader", 5), event("node.fail", 7), event("node.fail", 8)]);
  const nextElection = (q, direction) => marks.next(q, direction, "election")?.q ?? null;
  assert.deepEqual([nextElection(0, 1), nextElection(2, 1), nextElection(5, 1)], [2, 5, null]);
  assert.deepEqual([nextElection(9, -1), nextElection(5, -1), nextElection(2, -1)], [5, 2, null]);
});

test("one mark is drawn per class and interval, with the number of events that it covers", () => {
  const marks = new Marks();
  marks.add(Array.from({ length: 1_000 }, (_, q) => event(q % 2 ? "node.fail" : "paxos.leader", q + 1, q * SECOND_US)));
  const drawnMarks = marks.between(0, 1_000 * SECOND_US, 10);
  assert.ok(drawnMarks.length >= 20 && drawnMarks.length <= 22, `${drawnMarks.length}`);
  assert.equal(drawnMarks.reduce((sum, [, , eventCount]) => sum + eventCount, 0), 1_000);
  assert.deepEqual(marks.between(2_000 * SECOND_US, 3_000 * SECOND_US), []);
});

test("next() finds the nearest mark of a class in either direction", () => {
  const marks = new Marks();
  marks.add([event("paxos.leader", 3), event("node.fail", 5), event("paxos.ballot", 8)]);
  assert.deepEqual([marks.next(5, -1, "election").q, marks.next(5, 1, "election").q, marks.next(8, 1, "election")], [3, 8, null]);
});

test("the speed slider's normal position has the speed closest to 1", () => {
  const distanceFromNormal = (position) => Math.abs(Math.log(speedOf(position)));
  assert.ok(distanceFromNormal(NORMAL_POSITION) < distanceFromNormal(NORMAL_POSITION - 1)
    && distanceFromNormal(NORMAL_POSITION) < distanceFromNormal(NORMAL_POSITION + 1));
});

const placedAt = (x, kind, k) => ({ kind, x, eventCount: 1, event: { k, n: 1, ts: x } });

test("marks that would cover each other stand side by side within the bar, and are named where there is room", () => {
  const pile = [placedAt(498, "mend", "node.up"), placedAt(495, "fault", "node.down"), placedAt(496, "election", "paxos.leader")];
  const { placed, labels } = layOutMarks(pile, 500);
  assert.deepEqual(placed.map(({ kind, x }) => [kind, x]), [["fault", 480], ["election", 490], ["mend", 500]]);
  assert.deepEqual(labels, [{ words: "n1 dies, election, n1 is up", x: 470, side: "before" }]);
});

test("a pile is named briefly if the next one has no other room for its name", () => {
  const marks = [placedAt(20, "fault", "node.down"), placedAt(21, "election", "paxos.leader"), placedAt(22, "mend", "node.up"), placedAt(200, "epoch", "map.epoch")];
  assert.deepEqual(layOutMarks(marks, 230).labels.map(({ words }) => words), ["n1 dies", "moves"]);
  assert.deepEqual(layOutMarks(marks, 230, true).labels, [
    { words: "n1 dies, election", x: 15, side: "above" }, { words: "moves", x: 195, side: "above" },
  ]);
});

test("a brief name stands at the mark that it names, and a mere start gives way to a fault", () => {
  const pile = (x) => [placedAt(x, "fault", "node.down"), placedAt(x + 1, "election", "paxos.leader"), placedAt(x + 2, "mend", "node.up")];
  assert.deepEqual(layOutMarks(pile(70), 160).labels, [{ words: "n1 dies", x: 60, side: "before" }]);
  assert.deepEqual(layOutMarks([placedAt(0, "mend", "node.up"), ...pile(100)], 130).labels.map(({ words }) => words), ["n1 dies"]);
});

test("a crowded bar moves no mark, and has no label that would cover one", () => {
  const crowd = Array.from({ length: 100 }, (_, index) => placedAt(5 * index, "fault", "node.down"));
  assert.deepEqual(layOutMarks(crowd, 500), { placed: crowd, labels: [] });
});

test("nodes that come up together share a row of the events, but not across another event or a pause", () => {
  const up = (n, ts) => ({ k: "node.up", n, ts });
  const rows = withStartsJoined([up(1, 9e6), up(3, 3.2e6), up(2, 3.1e6), { k: "node.down", n: 2, ts: 3e6 }, up(2, 2.9e6)]);
  assert.deepEqual(rows.map(({ n, together }) => together ?? n), [1, [2, 3], 2, 2]);
});

test("a recording's few marks get room between them, and a place on the bar leads back to its time", () => {
  const axis = axisOf(0, 1_000, [991, 990, 990, 2_000]);
  assert.deepEqual([0, 1_000].map(axis.shareOf), [0, 1]);
  assert.ok(axis.shareOf(991) - axis.shareOf(990) > 0.25);
  for (const time of [0, 400, 990, 990.5, 1_000]) assert.ok(Math.abs(axis.timeOf(axis.shareOf(time)) - time) < 1e-6);
  assert.equal(axisOf(0, 1_000, [1, 2, 3, 4, 5, 6, 7]).shareOf(250), 0.25, "many marks leave it even");
  assert.equal(axisOf(5, 5).shareOf(5), 0);
});
