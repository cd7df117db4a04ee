/**
 * Computes the waterfall chart of one transaction from its trace events. The chart has a lane (a row) for the client
 * and for each node, bars for phases, marks for single events, and arrows for messages. waterfall.js draws it.
 *
 * The functions are pure. Times in the result are milliseconds since the first event. They come from each node's clock,
 * so a message between hosts may seem to arrive before it was sent.
 *
 * An event has a kind `k` and a node `n`. For a message, `n` is the sender, `m` the type and `mid` the id.
 */

import { isZero } from "../feed/fold/tx.js";

/** What a bar stands for, in the order of the protocol. */
export const PHASES = {
  order: "put into the log: proposed, accepted by a majority, applied",
  prepare: "prepare: the entry is proposed, accepted by a majority, applied",
  votes: "collect votes, decide through the log",
  doubt: "prepared, waits for the decision",
  decide: "the decision is proposed, accepted by a majority, applied",
  acks: "wait for acknowledgements",
  locks: "holds the locks",
};

/** Labels of point events. */
export const MARKS = {
  submit: "asked", lock: "prepared", vote: "votes", decide: "decided", apply: "applied", reply: "answered",
};

export const MESSAGES = { "tx.prepare": "prepare", "tx.vote": "vote", "tx.decision": "decision", "tx.ack": "ack" };

const CLIENT = "client";
const CLIENT_LANE = 0;

/**
 * @param {object[]} steps trace events of one transaction, by time
 * @param {{id: number, nodes: number[]}[]} clusters the clusters involved, the coordinator first
 * @returns {{lanes: object[], bars: object[], marks: object[], arrows: object[], rows: object[], span: number,
 *   missing: number[], outcome: string}} `span` is the duration, and `rows` are the steps for the table. `missing`
 *   lists the nodes that have not yet reported applying the outcome.
 */
export function waterfall(steps, clusters) {
  const events = steps.map((event, order) => ({ ...event, order })).sort((a, b) => a.ts - b.ts || a.order - b.order);
  const start = events[0]?.ts ?? 0;
  const elapsedMs = (event) => (event.ts - start) / 1000;
  const lanes = lanesOf(events, clusters);
  const laneOf = Object.fromEntries(lanes.map((lane, index) => [lane.node, index]));
  const bars = lanes.flatMap((lane, index) => barsOf(lane, events, elapsedMs).map((bar) => ({ lane: index, ...bar })));
  return {
    lanes,
    bars,
    marks: marksOf(events, laneOf, elapsedMs),
    arrows: arrowsOf(events, laneOf, elapsedMs),
    rows: events.filter(isRow).map((event) => ({ at: elapsedMs(event), node: placeOf(event), event, late: isLateVote(event, events) })),
    span: Math.max(0.001, ...events.map(elapsedMs)),
    missing: lanes.map((lane) => lane.node).filter((node) => node !== CLIENT && !hasApplied(events, node)),
    outcome: events.findLast((event) => event.outcome)?.outcome ?? "",
  };
}

const hasApplied = (events, node) => events.some((event) => event.k === "tx.apply" && event.n === node);

/** The node at which an event happened. */
export const placeOf = (event) => (event.k === "msg.recv" ? event.to : event.n);

/** A message gets one table row: its arrival or, if it never arrived, its sending. */
function isRow(event, _, events) {
  if (event.k !== "msg.send") return true;
  return !events.some((other) => other.k === "msg.recv" && other.mid === event.mid);
}

/**
 * Whether an event is a yes vote cast after another cluster refused. Clusters vote in parallel, so this can happen.
 */
function isLateVote(event, events) {
  const isRefusal = (other) => other.yes === false || other.outcome === "aborted";
  return event.k === "tx.vote" && event.yes && events.slice(0, events.indexOf(event)).some(isRefusal);
}

/**
 * The lanes in order: the client, then each cluster's nodes with the leader first. A node's lane has `first` set if the
 * transaction involves only one cluster.
 */
function lanesOf(events, clusters) {
  const lanes = [{ node: CLIENT, cluster: 0, role: CLIENT }];
  clusters.forEach((cluster, index) => {
    const role = index === 0 ? "coordinator" : "participant";
    const leader = leaderIn(events, cluster);
    for (const node of [...cluster.nodes].sort((a, b) => (b === leader) - (a === leader) || a - b)) {
      lanes.push({ node, cluster: cluster.id, role: node === leader ? role : "replica", first: clusters.length === 1 });
    }
  });
  return lanes;
}

/** The node that led the cluster in this transaction: the last one to report a request, vote, decision or reply. */
function leaderIn(events, cluster) {
  const leaderKinds = new Set(["tx.submit", "tx.vote", "tx.decide", "tx.reply"]);
  return events.findLast((event) => leaderKinds.has(event.k) && cluster.nodes.includes(event.n))?.n ?? 0;
}

function barsOf(lane, events, elapsedMs) {
  if (lane.node === CLIENT) return clientBars(events, elapsedMs);
  const nodeEvents = events.filter((event) => placeOf(event) === lane.node);
  const timeOf = (event) => (event ? elapsedMs(event) : null);
  const firstTimeOf = (kind, message) => timeOf(nodeEvents.find((event) => event.k === kind && (!message || event.m === message)));
  const lastTimeOf = (kind, message) => timeOf(nodeEvents.findLast((event) => event.k === kind && (!message || event.m === message)));
  const lockedAt = firstTimeOf("tx.lock");
  const appliedAt = firstTimeOf("tx.apply");
  const bars = [];
  const addBar = (phase, from, to) => {
    if (from !== null && to !== null && to >= from) bars.push({ phase, from, to });
  };
  if (lane.role === "coordinator") {
    const submittedAt = firstTimeOf("tx.submit");
    const decidedAt = firstTimeOf("tx.decide") ?? appliedAt;
    addBar(lockedAt === null ? "order" : "prepare", submittedAt, lockedAt ?? appliedAt);
    addBar("votes", lockedAt, decidedAt);
    addBar("acks", decidedAt, lastTimeOf("msg.recv", "tx.ack"));
  } else if (lane.role === "participant") {
    const notifiedAt = firstTimeOf("msg.recv", "tx.decision");
    addBar("prepare", firstTimeOf("msg.recv", "tx.prepare"), lockedAt ?? firstTimeOf("tx.vote"));
    addBar("doubt", lockedAt, notifiedAt ?? appliedAt);
    addBar("decide", notifiedAt, appliedAt);
  }
  if (!nodeEvents.some(({ tx }) => isZero(tx))) addBar("locks", lockedAt, appliedAt);
  return bars;
}

function clientBars(events, elapsedMs) {
  const request = events.find((event) => event.k === "tx.submit");
  const reply = events.find((event) => event.k === "tx.reply" && event.outcome !== "refused");
  return request && reply ? [{ phase: "wait", from: elapsedMs(request), to: elapsedMs(reply) }] : [];
}

/** At most one mark per node and kind. `no` flags a no vote or an abort. */
function marksOf(events, laneOf, elapsedMs) {
  const markedKeys = new Set();
  const marks = [];
  for (const event of events) {
    const name = event.k.startsWith("tx.") ? event.k.slice(3) : "";
    const key = `${name} ${event.n}`;
    if (!(name in MARKS) || markedKeys.has(key) || laneOf[event.n] === undefined) continue;
    markedKeys.add(key);
    const lane = name === "submit" || name === "reply" ? CLIENT_LANE : laneOf[event.n];
    marks.push({ lane, at: elapsedMs(event), mark: name, no: event.yes === false || event.outcome === "aborted" });
  }
  return marks;
}

/** An arrow for each message that both ends reported, plus the client's request and the reply to it. */
function arrowsOf(events, laneOf, elapsedMs) {
  const sendsById = new Map(events.filter((event) => event.k === "msg.send").map((event) => [event.mid, event]));
  const arrows = [];
  for (const event of events) {
    const lane = laneOf[event.n];
    if (event.k === "msg.recv" && sendsById.has(event.mid)) {
      const send = sendsById.get(event.mid);
      if (lane === undefined || laneOf[event.to] === undefined) continue;
      arrows.push({ from: lane, to: laneOf[event.to], sent: elapsedMs(send), got: elapsedMs(event), m: event.m });
    } else if (event.k === "tx.submit" && lane !== undefined) {
      arrows.push({ from: CLIENT_LANE, to: lane, sent: elapsedMs(event), got: elapsedMs(event), m: "submit" });
    } else if (event.k === "tx.reply" && lane !== undefined) {
      arrows.push({ from: lane, to: CLIENT_LANE, sent: elapsedMs(event), got: elapsedMs(event), m: "reply" });
    }
  }
  return arrows;
}

/** Tick positions at round numbers, for an axis of `span` milliseconds with at most `maxIntervals` intervals. */
export function ticks(span, maxIntervals) {
  const minStep = span / Math.max(1, maxIntervals);
  const power = 10 ** Math.floor(Math.log10(minStep));
  const step = power * [1, 2, 5, 10].find((factor) => factor * power >= minStep);
  const positions = [];
  for (let index = 0; index * step <= span; index += 1) positions.push(index * step);
  return positions;
}
