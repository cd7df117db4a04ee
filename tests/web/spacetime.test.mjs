/**
 * Tests the space-time diagram of a cluster. Each replica has a lane, its events are points on that lane, and messages
 * connect points.
 *
 * A message of type `m` goes from node `n` to node `to`. `sent` and `got` are its times in microseconds, and `start` and
 * `end` are the indices of its two points. `s` is a slot number, `b` a ballot, and `q` an event's sequence number.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { axis, cone, isIn, newestCompleteSlot, spaceTime } from "../../static/js/panels/spacetime.js";
import { load } from "./fixtures.mjs";

const { header, events } = load("consensus");
const NODES = [1, 2, 3];
const paxosStateAfter = (q) => foldAll(begin(header), events.filter((event) => event.q <= q)).paxos[1];
/** The sequence number of the last event that has these field values. */
const lastSequenceOf = (fields) =>
  events.findLast((event) => Object.entries(fields).every(([name, value]) => event[name] === value)).q;
const afterSlot2 = paxosStateAfter(lastSequenceOf({ k: "paxos.applied", s: 2 }));
const afterElection = paxosStateAfter(lastSequenceOf({ k: "paxos.applied", s: 3, n: 3 }));
const describeMessage = ({ m, n, to }) => `${m} ${n}>${to}`;
const describePoint = ({ what, node }) => `${what} ${node}`;
/** Whether a point is a local event, rather than the sending or arrival of a message. */
const isLocal = ({ message }) => message < 0;

test("a slot's diagram has its Accepts, its Accepteds, and the first message that tells each replica the outcome", () => {
  const { messages, points, nodes } = spaceTime(afterSlot2, NODES, { slot: 1 });
  assert.deepEqual(nodes, NODES);
  assert.deepEqual(messages.map(describeMessage), [
    "accept 1>2", "accepted 2>1", "accept 1>3", "accepted 3>1", "commit 1>2", "commit 1>3",
  ]);
  assert.deepEqual(points.filter(isLocal).map(describePoint), [
    "accepted 1", "accepted 2", "accepted 3", "chosen 1", "applied 1", "chosen 2", "applied 2", "chosen 3", "applied 3",
  ]);
});

test("points are sorted by time, and each message refers to its two points", () => {
  const { messages, points } = spaceTime(afterSlot2, NODES, { slot: 2 });
  assert.ok(points.every((point, index) => index === 0 || points[index - 1].ts <= point.ts));
  for (const message of messages) {
    assert.equal(points[message.start].ts, message.sent);
    assert.equal(points[message.end].ts, message.got);
    assert.deepEqual([points[message.start].node, points[message.end].node], [message.n, message.to]);
  }
});

test("a replica can learn from the next slot's Accept that a slot is chosen; a later Commit is then left out", () => {
  const slotProgress = (acceptedAt, chosenAt) => ({ b: [1, 1], accepted: acceptedAt, chosen: chosenAt, applied: chosenAt });
  // `mid` is the message id, and `w` is the sender's last chosen slot.
  const makeMessage = (mid, m, s, w, sent, got) => ({ mid, m, n: 1, to: 2, s, w, b: [1, 1], sent, got, lost: "" });
  const paxosState = {
    // n2 marks slot 4 as chosen at time 51: after message "b" has arrived, but before message "c".
    slots: [{ s: 4, b: [1, 1], ts: 10, at: { 1: slotProgress(10, 30), 2: slotProgress(20, 51) } }], views: [], elections: [],
    messages: [
      makeMessage("a", "accept", 4, 3, 11, 20),
      makeMessage("b", "accept", 5, 4, 40, 50),
      makeMessage("c", "commit", 5, 5, 60, 70),
    ],
  };
  assert.deepEqual(spaceTime(paxosState, [1, 2], { slot: 4 }).messages.map(({ mid }) => mid), ["a", "b"]);
});

test("an election's diagram has its messages, the candidacy and the victory", () => {
  const { messages, points } = spaceTime(afterElection, NODES, { ballot: [2, 2] });
  assert.deepEqual(messages.map(describeMessage), ["prevote 2>3", "prevote 3>2", "prepare 2>3", "promise 3>2", "newview 2>3"]);
  assert.deepEqual(points.filter(isLocal).map(describePoint), ["stood 2", "leads 2"]);
});

test("a lost message has a start point but no end point", () => {
  const { messages, points } = spaceTime(afterElection, NODES, { slot: 3 });
  const lostMessage = messages.find((message) => message.lost);
  assert.equal(describeMessage(lostMessage), "accept 1>3");
  assert.deepEqual([points[lostMessage.start].what, lostMessage.end], ["lost", -1]);
});

test("if no slot or ballot is selected, the diagram covers the latest messages, including election messages", () => {
  const { messages, points } = spaceTime(afterElection, NODES, { most: 6 });
  assert.equal(messages.length, 6);
  assert.ok(messages.some(({ m }) => m === "newview"));
  const firstSentAt = Math.min(...messages.map(({ sent }) => sent));
  assert.ok(points.every(({ ts }) => ts >= firstSentAt));
});

test("an empty Paxos state gives lanes without points", () => {
  const paxosState = { slots: [], views: [], messages: [], elections: [] };
  for (const selection of [{ slot: 4 }, { ballot: [2, 2] }, {}]) {
    assert.deepEqual(spaceTime(paxosState, NODES, selection), { nodes: NODES, points: [], messages: [] });
  }
});

test("a message's cone holds its causal past and future, and nothing concurrent", () => {
  const diagram = spaceTime(afterSlot2, NODES, { slot: 1 });
  const messageIndex = (description) => diagram.messages.findIndex((message) => describeMessage(message) === description);
  const acceptedCone = cone(diagram, messageIndex("accepted 2>1"));
  const pastMessages = diagram.messages.filter((message) => isIn(acceptedCone.past, message)).map(describeMessage);
  const futureMessages = diagram.messages.filter((message) => isIn(acceptedCone.future, message)).map(describeMessage);
  assert.deepEqual(pastMessages, ["accept 1>2"]);
  assert.ok(futureMessages.includes("commit 1>3") && futureMessages.includes("commit 1>2"));
  assert.ok(!pastMessages.includes("accept 1>3") && !futureMessages.includes("accept 1>2"));
  const describePoints = (pointIndices) => [...pointIndices].map((i) => describePoint(diagram.points[i]));
  assert.ok(describePoints(acceptedCone.past).includes("accepted 2"));
  assert.ok(describePoints(acceptedCone.future).includes("chosen 1"));
  const commitCone = cone(diagram, messageIndex("commit 1>2"));
  const concurrentCommit = diagram.messages[messageIndex("commit 1>3")];
  assert.ok(!isIn(commitCone.past, concurrentCommit) && !isIn(commitCone.future, concurrentCommit), "neither Commit caused the other");
  assert.ok(!describePoints(commitCone.future).includes("applied 3"));
});

test("a lost message has a causal past but no causal future", () => {
  const diagram = spaceTime(afterElection, NODES, { slot: 3 });
  const lostIndex = diagram.messages.findIndex((message) => message.lost);
  assert.equal(cone(diagram, lostIndex).future.size, 0);
  assert.ok(cone(diagram, lostIndex).past.size > 1);
});

test("the time axis runs from 0 to 1, preserves order and compresses long waits", () => {
  const times = [0, 100, 300, 400_300, 400_400];
  const { at: positionOf, waits, ms: durationMs } = axis(times);
  const positions = times.map(positionOf);
  assert.deepEqual([positions[0], positions.at(-1)], [0, 1]);
  assert.ok(positions.every((position, index) => index === 0 || position > positions[index - 1]));
  assert.deepEqual(waits.map((wait) => wait.ms), [400]);
  assert.ok(positionOf(300) > 0.02, "the events before the wait are still visibly apart");
  assert.ok(positionOf(200_300) > positionOf(300) && positionOf(200_300) < positionOf(400_300));
  assert.equal(durationMs, 400.4);
});

test("an axis with a single time puts it in the middle, and an empty axis has no waits", () => {
  assert.equal(axis([7]).at(7), 0.5);
  assert.deepEqual(axis([]).waits, []);
});

test("the newest complete slot has messages and is applied by every replica that is up", () => {
  const upNodes = NODES.map((id) => ({ id, up: "up" }));
  assert.equal(newestCompleteSlot(afterSlot2, upNodes), 2);
  assert.equal(newestCompleteSlot(afterElection, [{ id: 1, up: "failed" }, upNodes[1], upNodes[2]]), 3);
  assert.equal(newestCompleteSlot(afterElection, upNodes), 2, "n1 has not applied slot 3");
  assert.equal(newestCompleteSlot({ ...afterElection, messages: [] }, upNodes), 3, "without any messages, the newest slot is the fallback");
  assert.equal(newestCompleteSlot({ slots: [], messages: [] }, upNodes), 0);
});
