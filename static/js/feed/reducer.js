/**
 * The reducer: computes the state that a page shows, as a pure function of trace events (docs/trace.md). To "fold" an
 * event is to apply it to a state. consensus/trace/fold.py is the same code in Python.
 *
 * The two must produce the same JSON value. Continuing from a snapshot of the state (a keyframe) must also give the
 * same result as starting from the beginning. The code therefore reads no clock, does no rounding, avoids iteration
 * whose order could differ, and bounds every list. The traces in tests/data/traces test both rules.
 *
 * A state is never changed in place: a Draft copies each part before the first write to it.
 *
 * Common event fields are `k` (kind), `q` (sequence number), `ts` (time in microseconds), `n` (node), `s` (slot), `b`
 * (ballot, as [round, node]) and `inc` (incarnation, which a reset of the bank increments).
 */

import { FAULTS, REPORTED_STATES, RETURNS, STATUS_FIELDS } from "../base/declared.js";
import { compareBallots } from "./fold/ballots.js";
import { Draft } from "./fold/draft.js";
import * as heat from "./fold/heat.js";
import * as moves from "./fold/moves.js";
import * as paxos from "./fold/paxos.js";
import * as tx from "./fold/tx.js";

export const SCHEMA_VERSION = 1;
export const FEED_MAX = 100;
const EXPERIMENTS_MAX = 4;
export const SERIES_MAX = 180;
/** `state.series` holds transaction counts and latencies in buckets of this many microseconds. */
export const SERIES_US = 1_000_000;
/** Counts that arrive late are still added if their bucket is among this many newest buckets. */
const LATE_BUCKETS_MAX = 5;
const COUNT_FIELDS = ["committed", "aborted", "reads", "refused"];

/** The state before anything is known. */
export function empty() {
  return {
    v: SCHEMA_VERSION, run: "", src: "", q: 0, ts: 0, inc: 0,
    clusters: {}, nodes: {}, links: {}, cuts: {}, series: [], tx: [], feed: [], checks: {},
    experiments: [], ambient: null, lost: 0,
    paxos: {}, epoch: 0, plans: [], moves: [], owners: {}, heat: [], hg: {},
  };
}

/** The state at the start of a recording. It lists the clusters and nodes, all with an unknown status. */
export function begin(header) {
  const state = empty();
  state.run = header.run;
  state.src = header.src;
  state.ts = header.t0;
  for (const definition of header.topology.clusters) addCluster(state, definition);
  return state;
}

function addCluster(state, definition) {
  const { id, nodes } = definition;
  state.clusters = { ...state.clusters, [id]: freshCluster(definition) };
  state.paxos = { ...state.paxos, [id]: paxos.emptyPaxosState() };
  state.nodes = { ...state.nodes, ...Object.fromEntries(nodes.map((node) => [node, freshNode(node, id)])) };
}

/** The state after `event`. `state` itself is left as it is. */
export function fold(state, event) {
  return foldAll(state, [event]);
}

/** The state after all of `events`, in order. */
export function foldAll(state, events) {
  // A keyframe of an earlier version may lack some fields, such as `heat`.
  const draft = new Draft("heat" in state ? state : { ...empty(), ...state });
  for (const event of events) applyEvent(draft, event);
  return draft.state;
}

function freshCluster(definition) {
  const cluster = {
    id: definition.id, nodes: [...definition.nodes], first: definition.first, last: definition.last,
    leader: 0, ballot: [0, 0], watermark: 0, elections: 0, election: null,
  };
  for (const key of ["names", "inherited"]) if (key in definition) cluster[key] = definition[key];
  return cluster;
}

function freshNode(id, cluster) {
  return {
    id, cluster, up: "unknown", role: "", ballot: [0, 0], leader: 0, watermark: 0, applied: 0,
    proposed: 0, checkpoint: 0, lag: 0, queue: 0, in_flight: 0, ts: 0, timers: {},
  };
}

/** Add an event to the feed, the list of notable events that pages show. */
const addToFeed = (draft, event) => draft.push("feed", event, FEED_MAX);

function applyEvent(draft, event) {
  const state = draft.state;
  state.q = Math.max(state.q, event.q ?? 0);
  state.ts = Math.max(state.ts, event.ts);
  const incarnation = event.inc ?? 0;
  if (incarnation > 0) {
    if (incarnation < state.inc) return;
    if (incarnation > state.inc) startIncarnation(draft, incarnation);
  }
  HANDLERS[event.k]?.(draft, event);
}

/** Enter a new incarnation. After a reset of the bank, this discards the state of the previous one. */
function startIncarnation(draft, incarnation) {
  const state = draft.state;
  if (state.inc > 0) {
    state.clusters = mapValues(state.clusters, freshCluster);
    state.nodes = mapValues(state.nodes, (node) => ({ ...freshNode(node.id, node.cluster), up: node.up }));
    Object.assign(state, { tx: [], moves: [], owners: {}, heat: [], epoch: 0 });
    delete state.births;
    state.paxos = mapValues(state.clusters, paxos.emptyPaxosState);
  }
  state.inc = incarnation;
}

function mapValues(map, change) {
  return Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value)]));
}

// --- event handlers; a kind without one changes only q, ts and inc -----------------------------------

function onClusterAdd(draft, event) {
  addCluster(draft.state, event);
  addToFeed(draft, event);
}

function onClusterRemove(draft, event) {
  const [cluster, heir] = [draft.state.clusters[event.id], draft.entry("clusters", event.heir)];
  for (const node of cluster?.nodes ?? []) delete draft.part("nodes")[node];
  if (cluster && heir) {
    const { id, first, last, inherited = [] } = cluster;
    heir.inherited = [...(heir.inherited ?? []), ...inherited, { id, first, last }];
  }
  delete draft.part("clusters")[event.id];
  delete draft.part("paxos")[event.id];
  addToFeed(draft, event);
}

function onBallot(draft, event) {
  paxos.ballot(draft, event);
  const node = draft.entry("nodes", event.n);
  if (!node) return;
  const ballot = [...event.b];
  if (compareBallots(ballot, node.ballot) >= 0) node.ballot = ballot;
  const cluster = draft.entry("clusters", node.cluster);
  const isCandidate = ballot[1] === event.n;
  if (!cluster || !isCandidate || compareBallots(ballot, cluster.ballot) < 0) return;
  // If the ballots are equal, a follower has already reported that this candidate won. The election is then over, but
  // the event still goes into the feed.
  if (compareBallots(ballot, cluster.ballot) > 0) cluster.election = { n: event.n, b: ballot, ts: event.ts };
  addToFeed(draft, event);
}

function onLeader(draft, event) {
  paxos.leader(draft, event);
  const node = draft.entry("nodes", event.n);
  if (!node) return;
  const ballot = [...event.b];
  node.leader = event.leader;
  if (compareBallots(ballot, node.ballot) >= 0) {
    node.ballot = ballot;
    node.role = event.leader === event.n ? "leader" : "follower";
  }
  if (setLeader(draft, node.cluster, event.leader, ballot)) addToFeed(draft, event);
  else if (event.n === event.leader) preferLeadersReport(draft, event);
}

/**
 * Put a leader's own `paxos.leader` event in the feed. If a follower reported the same ballot first, its less detailed
 * event is replaced.
 */
function preferLeadersReport(draft, event) {
  const feed = draft.part("feed");
  const index = feed.findLastIndex((entry) =>
    entry.k === "paxos.leader" && compareBallots(entry.b, event.b) === 0 && entry.inc === event.inc);
  if (index >= 0) feed[index] = { ...event, q: feed[index].q ?? 0 };
  else {
    const cluster = draft.state.clusters[draft.state.nodes[event.n].cluster];
    if (cluster && compareBallots(cluster.ballot, event.b) === 0) addToFeed(draft, event);
  }
}

/** Set the leader of a cluster, unless this ballot or a higher one is already known. Returns true if it was set. */
function setLeader(draft, clusterId, leader, ballot) {
  const cluster = draft.entry("clusters", clusterId);
  if (!cluster || leader === 0 || compareBallots(ballot, cluster.ballot) <= 0) return false;
  if (compareBallots(cluster.ballot, [0, 0]) !== 0) cluster.elections += 1;
  cluster.leader = leader;
  cluster.ballot = ballot;
  if (cluster.election && compareBallots(cluster.election.b, ballot) <= 0) cluster.election = null;
  return true;
}

function onApplied(draft, event) {
  const node = draft.entry("nodes", event.n);
  if (node && event.s > node.applied) node.applied = event.s;
  paxos.applied(draft, event);
}

function onChosen(draft, event) {
  const node = draft.entry("nodes", event.n);
  if (node && event.s > node.watermark) {
    node.watermark = event.s;
    raiseWatermark(draft, node.cluster, event.s);
  }
  paxos.markSlotsUpTo(draft, event.n, event.s, "chosen", event.ts);
}

function raiseWatermark(draft, clusterId, slot) {
  const cluster = draft.state.clusters[clusterId];
  if (cluster && slot > cluster.watermark) draft.entry("clusters", clusterId).watermark = slot;
}

const STOPPED = new Set(["down", "killed"]);

function onUpOrDown(draft, event) {
  const node = draft.entry("nodes", event.n);
  if (!node) return;
  const up = FAULTS[event.k] ?? "up";
  const hasChanged = node.up !== up;
  node.up = up;
  if (STOPPED.has(up)) Object.assign(node, { role: "", queue: 0, in_flight: 0 });
  if (hasChanged) addToFeed(draft, event);
}

/** Handle `agg`, the periodic report of message counts, node status, transaction counts and account accesses. */
function onAgg(draft, event) {
  for (const [link, counts] of Object.entries(event.links ?? {})) {
    draft.part("links")[link] = { m: counts, window: event.window, ts: event.ts };
  }
  for (const [nodeId, status] of Object.entries(event.nodes ?? {})) onStatus(draft, nodeId, status, event.ts);
  if (hasKeys(event.tx) || hasKeys(event.hist)) addCounts(draft, event);
  if (hasKeys(event.heat)) heat.addAccesses(draft, event);
}

function hasKeys(map) {
  return map !== undefined && Object.keys(map).length > 0;
}

function onStatus(draft, nodeId, status, ts) {
  const node = draft.entry("nodes", nodeId);
  if (!node) return;
  for (const name of STATUS_FIELDS) {
    const value = status[name] ?? null;
    if (value !== null) node[name] = name === "ballot" ? [...value] : value;
  }
  // A status may arrive after its process has stopped, so it must not mark a stopped node as up. Only an event such as
  // `node.up` does that.
  if ("state" in status && (node.up === "unknown" || REPORTED_STATES.has(node.up))) node.up = status.state;
  if ("role" in status) node.role = STOPPED.has(node.up) ? "" : status.role;
  node.ts = ts;
  paxos.status(draft, node, ts);
  raiseWatermark(draft, node.cluster, node.watermark);
  if (node.role === "leader" && node.up === "up") setLeader(draft, node.cluster, node.id, node.ballot);
}

function addCounts(draft, event) {
  const start = event.ts - (event.ts % SERIES_US);
  const emptyBucket = { ts: start, committed: 0, aborted: 0, reads: 0, refused: 0, hist: {} };
  const bucket = draft.row("series", emptyBucket, SERIES_MAX, LATE_BUCKETS_MAX);
  if (!bucket) return;
  for (const name of COUNT_FIELDS) bucket[name] += event.tx?.[name] ?? 0;
  const hist = { ...bucket.hist };
  for (const [key, value] of Object.entries(event.hist ?? {})) hist[key] = (hist[key] ?? 0) + value;
  bucket.hist = hist;
}

/** Record a fault on the link from node `a` to node `b`. */
function onCut(draft, event) {
  const key = `${event.a}>${event.b}`;
  const cut = { a: event.a, b: event.b, delay: event.delay ?? 0, loss: event.loss ?? 0 };
  if (event.what !== undefined) cut.what = event.what;
  const oldCut = draft.state.cuts[key];
  if (oldCut && oldCut.delay === cut.delay && oldCut.loss === cut.loss && oldCut.what === cut.what) return;
  draft.part("cuts")[key] = cut;
  addToFeed(draft, event);
}

function onHeal(draft, event) {
  const key = `${event.a}>${event.b}`;
  if (!(key in draft.state.cuts)) return;
  delete draft.part("cuts")[key];
  addToFeed(draft, event);
}

function onCheck(draft, event) {
  const previous = draft.state.checks[event.name];
  draft.part("checks")[event.name] = { ok: event.ok, detail: event.detail ?? "", ts: event.ts };
  if (!previous || previous.ok !== event.ok) addToFeed(draft, event);
}

function onGap(draft, event) {
  draft.state.lost += Math.max(0, event.to - event.from + 1);
  addToFeed(draft, event);
}

function onMigration(draft, event) {
  moves.onMigration(draft, event);
  if (moves.isAboutWholePlan(event)) addToFeed(draft, event); // a whole plan, not a batch
}

function onExperiment(draft, event) {
  const experiments = draft.state.experiments ?? []; // a state of an earlier version has none
  let running = experiments.filter((experiment) => experiment.path !== event.path);
  if (event.phase === "begin") {
    const { what, title, path, ts } = event;
    running = [...running, { what, title, path, ts }].slice(-EXPERIMENTS_MAX);
  }
  draft.state.experiments = running;
  addToFeed(draft, event);
}

/** Record the mode of the background traffic. */
function onAmbient(draft, event) {
  draft.state.ambient = { mode: event.mode, rate: event.rate, why: event.why ?? "" };
}

function onFeedOnly(draft, event) {
  addToFeed(draft, event);
}

const HANDLERS = {
  "paxos.ballot": onBallot,
  "paxos.leader": onLeader,
  "paxos.accepted": paxos.accepted,
  "paxos.chosen": onChosen,
  "paxos.applied": onApplied,
  ...Object.fromEntries([...Object.keys(FAULTS), ...RETURNS].map((kind) => [kind, onUpOrDown])),
  "link.cut": onCut,
  "link.heal": onHeal,
  "msg.send": paxos.message,
  "msg.recv": paxos.message,
  "msg.drop": paxos.message,
  "timer.set": moves.onTimerEvent,
  "timer.fire": moves.onTimerEvent,
  "timer.cancel": moves.onTimerEvent,
  "map.epoch": moves.onMapEpoch,
  "map.moved": moves.onMapMoved,
  "map.opened": moves.onMapOpened,
  "mig.plan": onMigration,
  "mig.start": moves.onMigration,
  "mig.chunk": moves.onMigration,
  "mig.flip": moves.onMigration,
  "mig.done": onMigration,
  "mig.abort": onMigration,
  "hg.snapshot": moves.onPartitioner,
  "hg.level": moves.onPartitioner,
  "hg.moves": moves.onPartitioner,
  "hg.quality": moves.onPartitioner,
  "tx.submit": tx.submit,
  "tx.lock": paxos.addToSlot,
  "convoy.lock": paxos.addToSlot,
  "tx.apply": tx.apply,
  "tx.reply": tx.reply,
  agg: onAgg,
  check: onCheck,
  experiment: onExperiment,
  ambient: onAmbient,
  ctl: onFeedOnly,
  "cluster.add": onClusterAdd,
  "cluster.remove": onClusterRemove,
  mark: onFeedOnly,
  gap: onGap,
};
