/** Scenes of a real bank, from its trace: at rest, and at one instant. storyscene.js has those of beats. */

import { CLASSES, faultOf, hasMajority, isRestarting, leaderOf, linkRates, reachesMajority } from "../feed/select.js";
import { ballotText, isBetweenClusters, isHousekeeping, writeMessage, writeValue } from "./notation.js";
import { UNKNOWN, advance, inTimeOrder, worldOf } from "./world.js";

/** The most columns of a log that any layout shows. */
const COLUMNS_MAX = 7;
const CARGO_MAX = 2;

/**
 * The messages that are `flying`. Those of one type and ballot on one link share a pill.
 * @param {(send: object) => object} [describe] more facts about a message, and whether it `isOld`
 */
export function messagesOf(flying, { nodes }, describe = () => ({})) {
  const pills = new Map();
  for (const { send, lost } of flying.filter((message) => message.send.n in nodes && message.send.to in nodes)) {
    const key = `${send.n}>${send.to} ${send.m} ${send.b} ${"granted" in send} ${lost}`;
    const facts = { ...send, type: send.m, tx: undefined, ...describe(send) };
    const first = pills.get(key)?.facts;
    if (first) Object.assign(first, { upTo: Math.max(first.upTo ?? 0, send.s), isOld: first.isOld && facts.isOld });
    else pills.set(key, { facts, lost: Boolean(lost) });
  }
  return [...pills.values()].map(({ facts, lost }) => ({
    id: `m${facts.q}`,
    from: facts.n,
    to: facts.to,
    type: facts.type,
    tx: facts.tx,
    cargo: cargoOf(facts, nodes[facts.n]),
    lost,
    isOld: facts.isOld && !lost,
    ...writeMessage(facts, facts.showsBallots),
  }));
}

function cargoOf({ m, b, again = [], first, last, checkpoint, done, w, letterIn }, { reports }) {
  const cargo = (m === "promise" ? again : []).slice(0, CARGO_MAX).map((slot) => {
    const { value, b: accepted } = reports[b]?.[slot] ?? UNKNOWN;
    const ballot = accepted[0] > 0 ? ` ${ballotText(accepted)}` : "";
    return { text: `${writeValue(value || "a value").label} in slot ${slot}${ballot}`, tx: letterIn?.(slot) };
  });
  if (cargo.length > 0 && again.length > CARGO_MAX)
    cargo[CARGO_MAX - 1] = { text: `and ${again.length - CARGO_MAX + 1} more` };
  const texts = [
    m === "catchup" && first && (first === last ? `slot ${first}` : `slots ${first}–${last}`),
    checkpoint && `no log up to ${checkpoint}`,
    done && `all accounts at slot ${w}`,
  ];
  return [...cargo, ...texts.filter(Boolean).map((text) => ({ text }))];
}

/** The columns of a log: the slots in `wanted`, their neighbours, and those between them if there are few. */
function columnsOf(wanted) {
  const [first, last] = [wanted[0], wanted.at(-1)];
  const run = (from, to) => Array.from({ length: Math.max(0, to - from + 1) }, (_, index) => from + index);
  const middle = last - first < 4 ? run(first, last) : wanted;
  return [...run(Math.max(1, first - COLUMNS_MAX), first - 1), ...middle, ...run(last + 1, last + COLUMNS_MAX)];
}

const holds = ({ chosen, log }, slot) => slot <= chosen || slot in log;

/** A majority holds a chosen slot. If the trace shows fewer, it lacks somebody's acceptance, and nobody's cell is known to be empty. */
const lacksAcceptance = (nodes, slot) =>
  nodes.some(({ chosen }) => slot <= chosen) && 2 * nodes.filter((node) => holds(node, slot)).length <= nodes.length;

function cellOf(node, slot, nodes) {
  if (!holds(node, slot)) return lacksAcceptance(nodes, slot) ? { label: "?", state: "unknown" } : null;
  const held = node.log[slot];
  if (slot > node.chosen && held === UNKNOWN) return { label: "?", state: "unknown" };
  const value = held?.value ?? "";
  const cell = {
    value,
    ...writeValue(value),
    state: slot <= node.chosen ? "chosen" : "accepted",
    isMinor: isHousekeeping(value) && value !== "no-op",
  };
  const isOutvoted = cell.state === "accepted" && nodes.some(({ log }) => log[slot]?.b[0] > held.b[0]);
  return !value && isOutvoted ? { ...cell, label: "old value" } : cell;
}

function nodeOf(node, slots, nodes) {
  const cells = Object.fromEntries(slots.map((slot) => [slot, cellOf(node, slot, nodes)]).filter(([, cell]) => cell));
  const isUp = node.up === "up";
  const hasTimer = isUp && node.role === "follower";
  return {
    id: node.id,
    state: node.up,
    role: node.role,
    ballot: node.ballot,
    cells,
    timer: hasTimer ? 1 : null,
    note: isUp ? "" : node.up,
  };
}

export function clustersOf(state, world, slotsOf) {
  return Object.values(state.clusters).map(({ id, nodes: ids }) => {
    const nodes = ids.map((node) => world.nodes[node]);
    const wanted = slotsOf(id, nodes);
    const slots = ["judged", "steps"].includes(state.src) ? [] : columnsOf(wanted);
    return {
      id,
      hue: id,
      slots,
      last: wanted.at(-1),
      nodes: nodes.map((node) => nodeOf(node, slots, nodes)),
      accounts: [],
      ...choicesOf(id, slots, nodes, world),
    };
  });
}

/** The slots that are `chosen`, and those of which the trace leaves it `unsure`. */
function choicesOf(cluster, slots, nodes, { acceptances }) {
  const [chosen, unsure] = [{}, []];
  for (const slot of slots) {
    const { ballot, by } = acceptances.choiceOf(cluster, slot) ?? {};
    if (by) chosen[slot] = { ballot, by };
    else if (nodes.some((node) => slot <= node.chosen)) chosen[slot] = { by: [] };
    else if (acceptances.mayBeChosen(cluster, slot) || nodes.some(({ log }) => log[slot]?.b[0] === 0))
      unsure.push(slot);
  }
  return { chosen, unsure };
}

/** The newest slots whose values are known, and the next free one. Under load, only a sample of slots is recorded. */
export function newestSlots(_, nodes) {
  const recorded = [...new Set(nodes.flatMap(({ log }) => Object.keys(log).map(Number)))]
    .sort((a, b) => a - b)
    .slice(-COLUMNS_MAX);
  return [...recorded, Math.max(0, ...recorded, ...nodes.map(({ chosen }) => chosen)) + 1];
}

export const faultsOf = (cuts) =>
  Object.fromEntries(Object.values(cuts).map(({ a, b }) => [`${a}>${b}`, faultOf({ cuts }, a, b)]));

/** Why a node takes no part in a cluster that goes on, if its state does not say so. */
function absenceOf(state, node) {
  if (isRestarting(state, node)) return { note: "restarts", isPlanned: true };
  const isCutOff = node.up === "up" && hasMajority(state, node.cluster) && !reachesMajority(state, node);
  return isCutOff ? { note: "cut off", tone: "bad" } : {};
}

/** The bank at a state of reducer.js, with the exact message rates on its links. */
export function restScene(state) {
  const clusters = clustersOf(state, worldOf(state), newestSlots);
  for (const cluster of clusters) {
    const leader = leaderOf(state, cluster.id);
    cluster.note = hasMajority(state, cluster.id) ? "" : "no majority";
    cluster.tone = cluster.note && "bad";
    cluster.isLastFree = true;
    for (const node of cluster.nodes) {
      // A deposed leader may not know it yet.
      if (state.src === "judged") node.timer = null;
      else if (node.id === leader) Object.assign(node, { role: "leader", timer: null, note: "leader" });
      else if (node.role === "leader") node.role = "follower";
      else if (node.state === "up" && node.role !== "follower") node.note = node.role;
      if (state.src !== "judged") Object.assign(node, absenceOf(state, state.nodes[node.id]));
    }
  }
  const rates = Object.entries(linkRates(state)).map(([link, row]) => [
    link,
    CLASSES.reduce((sum, name) => sum + row[name], 0),
  ]);
  return { clusters, messages: [], faults: faultsOf(state.cuts), rates: Object.fromEntries(rates) };
}

/** The instant just after `current`, one of the `events` that follow `state`, with every message that is on its way. */
export function instantScene(state, events, current) {
  const world = worldOf(state);
  const ordered = inTimeOrder(events);
  const receipts = new Map(ordered.filter(({ k }) => k === "msg.recv").map((event) => [event.mid, event]));
  const past = ordered.slice(0, ordered.indexOf(current) + 1);
  const happened = new Set(past);
  for (const event of past) advance(world, event);
  const isFlying = (event) => event === current || (receipts.has(event.mid) && !happened.has(receipts.get(event.mid)));
  const flying = past
    .filter((event) => (event.k === "msg.send" && isFlying(event)) || (event.k === "msg.drop" && event === current))
    .map((send) => ({ send, lost: send.k === "msg.drop" }));
  const clusters = clustersOf(state, world, newestSlots);
  for (const node of clusters.flatMap(({ nodes }) => nodes)) {
    const known = world.nodes[node.id];
    annotate(
      node,
      world,
      Object.keys(known.votes)
        .map(Number)
        .find((slot) => slot > known.chosen || (current.n === node.id && slot === current.s)),
    );
  }
  const showsBallots =
    new Set(flying.filter(({ send }) => send.b && !isBetweenClusters(send.m)).map(({ send }) => `${send.b}`)).size > 1;
  return {
    clusters,
    messages: messagesOf(flying, world, () => ({ showsBallots })),
    faults: faultsOf(world.cuts),
    active: world.nodes[current.n]?.cluster,
  };
}

/** Write a node's role and its count of votes for `slot` on it. */
export function annotate(node, { nodes }, slot, showsBallot = false) {
  const known = nodes[node.id];
  if (node.state !== "up") return;
  const ballot = `ballot ${ballotText(known.ballot)}`;
  if (known.role === "leader")
    Object.assign(node, { note: showsBallot ? `leader, ${ballot}` : "leader", votes: votesOf(known, slot, nodes) });
  else if (known.role === "candidate") {
    const stands = known.promises.length > 0;
    Object.assign(
      node,
      stands ? { note: `candidate, ${ballot}`, votes: [...known.promises] } : { note: "timed out", timer: 0 },
    );
  } else if (known.role === "learner") node.note = "learner";
  else if (showsBallot)
    node.note = nodes[known.ballot[1]]?.role === "candidate" ? `promised ${ballotText(known.ballot)}` : ballot;
}

/** The leader's own vote counts once it is on its disk. If a majority has not chosen the slot, it is not yet. */
function votesOf({ id, cluster, chosen, votes }, slot, nodes) {
  const isEarly =
    slot > chosen && 2 * votes[slot]?.length > Object.values(nodes).filter((node) => node.cluster === cluster).length;
  return votes[slot]?.filter((voter) => !isEarly || voter !== id);
}
