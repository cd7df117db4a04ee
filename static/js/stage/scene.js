/**
 * Scenes: plain data that says what the picture shows (the type is in stage.js). This module makes them from the trace.
 */

import { count } from "../format.js";
import { CLASSES, faultOf, hasMajority, leaderOf, linkRates } from "../select.js";
import { UNKNOWN, advance, inTimeOrder, worldOf } from "./world.js";

/** The most columns of a log that any layout shows. */
const COLUMNS_MAX = 7;
const CARGO_MAX = 2;
const MESSAGE_NAMES = {
  accepted: "Accepted", prepare: "Prepare", promise: "Promise",
  newview: "NEW-VIEW", nack: "Nack", "tx.prepare": "prepare?", "tx.ack": "ack", resolve: "decided?",
  "move.reserve": "reserve", "move.flip": "flipped!", "move.activate": "active", "move.rollback": "rolled back!", "move.resolve": "decided?",
  "read.confirm": "Still leader?", "read.ack": "Yes", "read.query": "Which slot?", "read.index": "Read index",
};
const REPLIES = new Set(["accepted", "promise", "nack", "commit", "heartbeat", "read.ack", "read.index"]);
/** How a batch's card looks in each state: the word on it, and whether the cluster owns the accounts. */
const BATCH_LOOKS = {
  frozen: ["frozen", true], "rolled back": ["kept", true], flipped: ["given up", false], reserved: ["reserved", false], copied: ["copy", false],
  active: ["owner", true], dropped: ["dropped", false],
};

export const ballotText = ([round, node]) => `(${round}, n${node})`;

export const isBetweenClusters = ({ m }) => /^(tx\.|move\.|resolve)/.test(m);
export const accountsText = ({ accounts }) => (accounts.length > 3 ? `${accounts.length} accounts` : `account${accounts.length === 1 ? "" : "s"} ${accounts.join(", ")}`.trim());

/** What the slot does for the story's subject, if the slot ends up with this `value`. */
export function entryOf({ entries }, cluster, slot, value) {
  const entry = entries[`${cluster} ${slot}`];
  return entry?.value === value ? entry : { word: value?.split(" ")[0] };
}

/** What is written on a message. The vote or decision that it carries is in an earlier event of the `story`. */
export function messageLabel(message, { story } = {}) {
  const all = (kind) => [...story?.shown ?? []].filter(({ k }) => k === kind);
  // A message that a fault drops is recorded before the event that it reports.
  const said = (kind) => (message.k === "msg.drop" && all(kind).find(({ n }) => n === message.n)) || all(kind).findLast(({ ts }) => ts <= message.ts);
  switch (message.m) {
    case "accept": return `Accept ${message.s}`;
    // Named after what they say, because "commit" is a word of two-phase commit.
    case "commit": case "heartbeat": return message.w ? `Chosen ≤ ${message.w}` : "Heartbeat";
    case "prepare": return `Prepare ${ballotText(message.b)}`;
    case "prevote": return "granted" in message ? `Pre-vote: ${message.granted ? "yes" : "no"}` : "Pre-vote";
    case "catchup": return message.checkpoint ? "Truncated" : "w" in message ? "Values" : "Fetch";
    case "snapshot": return "done" in message ? "Snapshot" : "Snapshot?";
    case "move.install": return story?.batch ? `copy of ${accountsText(story.batch)}` : "copy";
    case "move.reply": return message.step ?? "unknown";
    case "tx.vote": return { true: "vote: yes", false: "vote: no" }[said("tx.vote")?.yes] ?? "vote";
    case "tx.decision": return { committed: "commit!", aborted: "abort!" }[said("tx.decide")?.outcome] ?? "decision";
    default: return MESSAGE_NAMES[message.m] ?? message.m;
  }
}

/** For a crowded ring. The ballot is written on the candidate too. */
const shortLabel = ({ m, granted, w }) => ({ prepare: "Prepare", accept: "Accept", commit: "Chosen", heartbeat: w && "Chosen" })[m] ?? { true: "yes", false: "no" }[granted];

function messagesOf(flying, moment) {
  const { nodes } = moment.world;
  const messages = new Map();
  for (const { send, lost } of flying.filter((message) => message.send.n in nodes && message.send.to in nodes)) {
    // Messages of one type on one link share a pill.
    const key = `${send.n}>${send.to} ${send.m} ${"granted" in send} ${lost}`;
    const first = messages.get(key);
    const isLate = send.m === "promise" && nodes[send.to].role === "leader";
    const isOld = !lost && Boolean(moment.events) && (isLate || !moment.events.includes(send)) && !isBetweenClusters(send);
    if (first) {
      first.isOld &&= isOld;
      first.count += 1;
      if (send.m === "accept" && send.s > first.slot) first.label = `Accept ${first.slot}–${send.s}`;
      continue;
    }
    const reported = (send.m === "promise" && send.again) || [];
    const cargo = reported.slice(0, CARGO_MAX).map((slot) => `${slot}: ${nodes[send.n].log[slot]?.value || "?"}`);
    if (reported.length > CARGO_MAX) cargo[CARGO_MAX - 1] = `and ${reported.length - CARGO_MAX + 1} more`;
    if (send.m === "catchup" && send.first) cargo.push(send.first === send.last ? `slot ${send.first}` : `${send.first}–${send.last}`);
    if (send.checkpoint) cargo.push(`no log up to ${send.checkpoint}`);
    if (send.done) cargo.push(`all accounts at slot ${send.w}`);
    const isReply = REPLIES.has(send.m) || "granted" in send || "done" in send || (send.m === "catchup" && "w" in send);
    messages.set(key, {
      id: `m${send.q}`, from: send.n, to: send.to, type: send.m, label: messageLabel(send, moment), short: shortLabel(send), slot: send.s, count: 1, cargo,
      look: isBetweenClusters(send) ? "twopc" : isReply ? "reply" : "ask", lost: Boolean(lost), isOld,
    });
  }
  return [...messages.values()];
}

/** The columns of a log: the slots in `wanted`, their neighbours, and those between them if there are few. */
function columnsOf(wanted) {
  const [first, last] = [wanted[0], wanted.at(-1)];
  const run = (from, to) => Array.from({ length: Math.max(0, to - from + 1) }, (_, index) => from + index);
  const middle = last - first < 4 ? run(first, last) : wanted;
  return [...run(Math.max(1, first - COLUMNS_MAX), first - 1), ...middle, ...run(last + 1, last + COLUMNS_MAX)];
}

function nodeOf(node, slots) {
  const cells = {};
  for (const slot of slots) {
    if (slot > node.chosen && node.log[slot] === UNKNOWN) cells[slot] = { label: "?", state: "unknown" };
    else if (slot <= node.chosen || slot in node.log) cells[slot] = { label: node.log[slot]?.value ?? "", state: slot <= node.chosen ? "chosen" : "accepted" };
  }
  const isUp = node.up === "up";
  const hasTimer = isUp && node.role === "follower";
  return { id: node.id, state: node.up, role: node.role, ballot: node.ballot, cells, timer: hasTimer ? 1 : null, note: isUp ? "" : node.up };
}

function clustersOf(state, world, slotsOf) {
  return Object.values(state.clusters).map(({ id, nodes: ids }, index) => {
    const nodes = ids.map((node) => world.nodes[node]);
    const wanted = slotsOf(id, nodes);
    const slots = state.src === "judged" ? [] : columnsOf(wanted);
    return { id, hue: index + 1, slots, last: wanted.at(-1), nodes: nodes.map((node) => nodeOf(node, slots)), accounts: [] };
  });
}

/** The newest slots whose values are known, and the next free one. Under load, only a sample of slots is recorded. */
function newestSlots(_, nodes) {
  const recorded = [...new Set(nodes.flatMap(({ log }) => Object.keys(log).map(Number)))].sort((a, b) => a - b).slice(-COLUMNS_MAX);
  return [...recorded, Math.max(0, ...recorded, ...nodes.map(({ chosen }) => chosen)) + 1];
}

const faultsOf = (cuts) => Object.fromEntries(Object.values(cuts).map(({ a, b }) => [`${a}>${b}`, faultOf({ cuts }, a, b)]));

/** The bank at a state of reducer.js, with the exact message rates on its links. */
export function restScene(state) {
  const clusters = clustersOf(state, worldOf(state), newestSlots);
  for (const cluster of clusters) {
    const leader = leaderOf(state, cluster.id);
    cluster.note = hasMajority(state, cluster.id) ? "" : "no majority";
    cluster.tone = cluster.note && "bad";
    for (const node of cluster.nodes) {
      // A deposed leader may not know it yet.
      if (state.src === "judged") node.timer = null;
      else if (node.id === leader) Object.assign(node, { role: "leader", timer: null, note: "leader" });
      else if (node.role === "leader") node.role = "follower";
      else if (node.state === "up" && node.role !== "follower") node.note = node.role;
    }
  }
  const rates = Object.entries(linkRates(state)).map(([link, row]) => [link, CLASSES.reduce((sum, name) => sum + row[name], 0)]);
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
  const flying = past.filter((event) => (event.k === "msg.send" && isFlying(event)) || (event.k === "msg.drop" && event === current))
    .map((send) => ({ send, lost: send.k === "msg.drop" }));
  const clusters = clustersOf(state, world, newestSlots);
  for (const node of clusters.flatMap(({ nodes }) => nodes)) {
    const known = world.nodes[node.id];
    annotate(node, world, Object.keys(known.votes).map(Number).find((slot) => slot > known.chosen || (current.n === node.id && slot === current.s)));
  }
  return { clusters, messages: messagesOf(flying, { world }), faults: faultsOf(world.cuts), active: world.nodes[current.n]?.cluster };
}

/** Write a node's role and its count of votes for `slot` on it. */
function annotate(node, { nodes }, slot, showsBallot = false) {
  const known = nodes[node.id];
  if (node.state !== "up") return;
  const ballot = `ballot ${ballotText(known.ballot)}`;
  if (known.role === "leader") {
    node.note = showsBallot ? `leader, ${ballot}` : "leader";
    // The leader's own vote counts once it is on its disk. If a majority has not chosen the slot, it is not yet.
    const isEarly = slot > known.chosen && 2 * known.votes[slot]?.length > Object.values(nodes).filter(({ cluster }) => cluster === known.cluster).length;
    node.votes = known.votes[slot]?.filter((voter) => !isEarly || voter !== node.id);
  } else if (known.role === "candidate") {
    node.note = known.promises.length > 0 ? `candidate, ${ballot}` : "timed out";
    if (known.promises.length > 0) node.votes = [...known.promises];
    else node.timer = 0;
  } else if (known.role === "learner") node.note = "learner";
  else if (showsBallot) node.note = nodes[known.ballot[1]]?.role === "candidate" ? `promised ${ballotText(known.ballot)}` : ballot;
}

/** The scene of a beat; see `Run.beat` in beats.js. */
export function storyScene(moment) {
  const { state, world, story, head, kind, done } = moment;
  const past = [...story.shown].filter((event) => done.has(event));
  const clusters = clustersOf(state, world, (id, nodes) => (story.slots[id]?.length > 0 ? story.slots[id] : newestSlots(id, nodes)));
  for (const cluster of clusters.filter(({ id }) => story.clusters.includes(id))) {
    const isHere = ({ n }) => world.nodes[n]?.cluster === cluster.id;
    const slots = story.slots[cluster.id];
    if (slots.length > 0) cluster.own = slots;
    const isVoting = cluster.id === moment.cluster && ["propose", "accept", "chosen"].includes(kind);
    const proposed = past.findLast((event) => isHere(event) && event.k === "paxos.accepted")?.s;
    const leading = cluster.nodes.map(({ id }) => world.nodes[id]).find((node) => node.role === "leader" && node.up === "up");
    const open = slots.find((slot) => leading?.votes[slot] && slot > leading.chosen);
    const isCurrent = cluster.id === moment.cluster && (kind === "chosen" || kind === "applied");
    cluster.slot = isCurrent ? slots.findLast((slot) => slot <= moment.events.findLast(({ k, n }) => k === head.k && n === head.n).s) : open ?? proposed;
    const hasElection = [...story.shown].some((event) => isHere(event) && (event.k === "paxos.ballot" || event.k === "paxos.leader"));
    for (const node of cluster.nodes) annotate(node, world, isVoting ? cluster.slot : open, hasElection);
    for (const node of cluster.nodes) describeCells(node, world.nodes[node.id], story, hasElection);
    if (cluster.id === moment.cluster && kind === "chosen") cluster.nodes.find(({ id }) => id === head.n).note = story.clusters.length > 1 ? "chosen" : "majority: chosen";
    const vote = past.findLast((event) => event.k === "tx.vote" && isHere(event));
    cluster.note = vote ? `voted ${vote.yes ? "yes" : "no"}` : story.roles[cluster.id];
    cluster.accounts = story.batch ? batchCards(cluster, moment) : story.request?.bulk ? bulkCards(past.filter(isHere), story)
      : story.accounts.filter((account) => account.cluster === cluster.id).map((account) => accountOf(account, cluster, moment));
    if (cluster.id === moment.cluster && kind === "applied") for (const account of cluster.accounts) account.isNew = account.slot >= head.s;
    cluster.hasCard = Boolean(story.batch || story.request?.bulk);
    markConfirmation(cluster, past, world);
    markLag(cluster, moment);
    if (cluster.id === moment.cluster) markElection(cluster, moment);
  }
  const latest = past.findLast(({ k }) => /^(tx|read)\.(submit|ask|reply)$/.test(k));
  const messages = messagesOf(moment.flying, moment);
  // A bulk that has run may hold transfers that aborted.
  const outcomeOf = (event) => (story.request?.bulk && event?.outcome === "committed" ? "answered" : event?.outcome);
  const client = story.request && (latest || !story.batch) ? { ...requestCard(story.request), node: world.nodes[latest?.n]?.up === "up" ? latest.n : undefined, outcome: outcomeOf(latest) } : undefined;
  const trip = { id: `m${head.q}`, type: kind, look: "client" };
  if (client && kind === "request") messages.push({ ...trip, from: "client", to: head.n, label: head === story.request ? "request" : "again" });
  if (client && kind === "reply") messages.push({ ...trip, from: head.n, to: "client", label: head.balances?.map(count).join(", ") ?? outcomeOf(head) });
  const hasBand = story.clusters.length > 1;
  const healed = kind === "link.heal" ? [...story.shown].filter(({ k }) => k === kind).map(({ a, b }) => `${a}>${b}`).filter((link) => !world.cuts[link]) : [];
  return { clusters, messages, client, hasBand, arcs: arcsOf(past, moment, healed), faults: faultsOf(world.cuts), healed, open: story.clusters, active: moment.cluster };
}

function requestCard(request) {
  const { from, to, amt, legs } = request;
  if (request.bulk) return { title: "bulk", text: `${count(request.bulk)} transfer${request.bulk > 1 ? "s" : ""}` };
  if (request.read) return { title: `${request.level} read`, text: accountsText(request) };
  return { text: legs?.length > 4 ? `${count(amt)} among ${legs.length / 2} accounts` : `${from} pays ${count(amt)} to ${to}` };
}

/** A slot with several entries is named after the one that is followed. A chosen slot has the same value everywhere. */
function describeCells({ cells }, { cluster, log, snapshot, truncated, chosen }, story, showsBallot) {
  for (const [slot, cell] of Object.entries(cells)) {
    const isInstalled = slot >= snapshot?.first && slot <= snapshot.last && snapshot.last <= chosen;
    if (isInstalled || slot <= Math.min(truncated, chosen)) {
      Object.assign(cell, { label: isInstalled ? "snapshot" : "truncated", isSkipped: true });
      continue;
    }
    const { b } = log[slot] ?? UNKNOWN;
    if (showsBallot && cell.state === "accepted" && b[0] > 0) Object.assign(cell, { ballot: b, note: ballotText(b) });
    const final = story.entries[`${cluster} ${slot}`];
    if (cell.state === "chosen" && final?.isChosen) cell.label ||= final.value;
    const { word, holds, others } = entryOf(story, cluster, slot, cell.label);
    if (!holds) continue;
    const title = Object.entries(holds).map(([kind, number]) => `${count(number)} × ${kind}`).join(", ");
    Object.assign(cell, { value: cell.label, label: word && !word.endsWith(" transfers") ? `${word} +${count(others)}` : cell.label, title });
  }
}

/** What the replica that is furthest ahead has under `id` in its `accounts` or `batches`. */
const newestOf = (cluster, world, things, id) => cluster.nodes.map((node) => ({ at: node.id, ...world.nodes[node.id][things][id] }))
  .filter(({ slot }) => slot).sort((a, b) => a.slot - b.slot).at(-1);

function batchCards(cluster, { world, story }) {
  const { at, slot, state } = newestOf(cluster, world, "batches", story.batch.id) ?? {};
  if (!state && (story.roles[cluster.id] !== "source" || !story.isWhole)) return [];
  const [tag, isOwned] = BATCH_LOOKS[state] ?? ["owner", true];
  const { number, accounts } = story.batch;
  const listed = accounts.join(", ");
  const words = listed && listed.length < 11 ? { name: `batch ${number}: accounts`, text: listed } : { name: `batch ${number}`, text: `${accounts.length || "its"} accounts` };
  return [{ id: "batch", ...words, tag, isAbsent: !isOwned, locked: state === "frozen", at, slot, state }];
}

/** A bulk has too many accounts for cards. One card says what the cluster's leader has done with it. */
function bulkCards(events, { led }) {
  const last = events.findLast((event) => led.has(event) && (event.k === "tx.lock" || event.k === "tx.apply"));
  if (!last) return [];
  const text = last.k === "tx.lock" ? "prepared" : last.outcome !== "committed" ? "not run" : "bulk" in last ? `${count(last.bulk)} paid` : "credited";
  return [{ id: "bulk", name: "the bulk", text, locked: last.k === "tx.lock" }];
}

/** The leader counts those who confirm it for a read. */
function markConfirmation({ nodes }, past, world) {
  const asked = past.find(({ k, m }) => k === "msg.send" && m === "read.confirm");
  const leader = nodes.find(({ id }) => id === asked?.n);
  const { round, by } = world.nodes[leader?.id]?.confirms ?? {};
  if (leader && round === asked.round) leader.votes = [...by];
}

function markLag({ nodes }, { world, story }) {
  const node = nodes.find(({ id, state }) => id === story.returning && state === "up");
  const lag = node && Math.max(...nodes.map(({ id }) => world.nodes[id].chosen)) - world.nodes[node.id].chosen;
  if (!lag || node.role === "leader") return;
  const leader = nodes.find(({ id, role }) => id === world.nodes[node.id].leader && role === "leader");
  Object.assign(node, { note: `${count(lag)} slot${lag > 1 ? "s" : ""} behind${leader ? ` n${leader.id}` : ""}`, tone: "bad" });
}

/** An account at the replica that is furthest ahead. Before the first slot that names it, it has the balance before that slot. */
function accountOf({ id, balance }, cluster, { world, story, done }) {
  if (story.subject.read) {
    const reply = [...story.own].find((event) => event.k === "read.reply" && done.has(event));
    return { id, balance: reply?.balances?.[story.request.accounts.indexOf(id)] };
  }
  const newest = newestOf(cluster, world, "accounts", id);
  if (!newest) return { id, balance };
  const isShort = id === story.request?.from && [...story.own].some((event) => event.why === "insufficient_funds" && done.has(event));
  const isOurs = story.slots[cluster.id].includes(newest.slot) && newest.was !== newest.balance;
  const isUndone = isOurs && !newest.locked && [...story.own].some((event) => event.k === "tx.apply" && event.n === newest.at && event.s === newest.slot && event.outcome === "aborted");
  const trouble = (isShort && "has too little") || (isUndone && "is undone");
  return { id, at: newest.at, slot: newest.slot, balance: newest.balance, locked: newest.locked, was: isOurs ? newest.was : undefined, ...(trouble && { tone: "bad", name: `${id} ${trouble}` }) };
}

function markElection(cluster, { kind, head, ts, world, events, story }) {
  if (kind === "applied" && events.some(({ n, has }) => n === head.n && has?.includes("new view"))) cluster.nodes.find(({ id }) => id === head.n).note = "leader, serving";
  const missed = cluster.nodes.find(({ id, state }) => state !== "up" && id === (kind === "fault" && story.led.has(head) ? head.n : kind === "silence" && head.silent));
  if (missed) missed.note = kind === "fault" ? `leader ${missed.note}` : "no heartbeat";
  if (kind === "silence" || (kind === "timeout" && head.silent)) {
    const silentMs = head.since_ms - (head.ts - ts) / 1_000;
    for (const node of cluster.nodes.filter(({ id, timer }) => timer === 1 && id !== head.silent)) {
      const timeoutMs = node.id === head.n ? head.since_ms : world.nodes[node.id].timeoutMs;
      // A busy machine extends a timeout by an amount that is not recorded.
      node.timer = timeoutMs > silentMs && timeoutMs >= head.since_ms ? 1 - silentMs / timeoutMs : null;
      if (node.timer) node.note = `${count(timeoutMs - silentMs)} ms left`;
    }
  }
  // Otherwise, the trace does not say how long a node without a leader has been waiting.
  const hasLeader = ({ id }) => world.nodes[world.nodes[id].leader]?.up === "up";
  for (const node of cluster.nodes) if (node.timer === 1 && kind !== "fault" && !hasLeader(node)) node.timer = null;
  if (kind === "elected") cluster.nodes.find(({ id }) => id === head.n).votes = head.quorum;
  const again = events.find((event) => event.again?.length > 0)?.again[0] ?? (kind === "newview" && head.first <= head.last && head.first);
  if (again && ["promise", "elected", "newview"].includes(kind) && story.slots[cluster.id].includes(again)) Object.assign(cluster, { slot: again, mark: "may be chosen: it must survive" });
  const isProposedAgain = kind === "propose" && [...story.shown].some((event) => event.k === "paxos.leader" && event.n === head.n && event.again?.includes(head.s));
  if (isProposedAgain) Object.assign(cluster, { slot: head.s, mark: "the same value, in the new ballot" });
}

/** Where two-phase commit stands. */
function commitText(past, { story, world }) {
  const decision = past.findLast(({ k }) => k === "tx.decide");
  if (decision) return `two-phase commit: ${decision.outcome}`;
  const hasVoted = (id) => past.some(({ k, m, n }) => k === "msg.recv" && m === "tx.vote" && world.nodes[n]?.cluster === id);
  const awaited = story.clusters.filter((id) => story.roles[id] === "participant" && !hasVoted(id));
  return `two-phase commit: ${awaited.length > 0 ? `waiting for the vote of cluster ${awaited.join(", ")}` : "deciding"}`;
}

/** Two-phase commit or a migration, between the nodes that last spoke for the first cluster and for each other one. */
function arcsOf(past, { story, world }, healed) {
  if (!story.batch && past.includes(story.closing)) return [];
  const clusterOf = (id) => world.nodes[id]?.cluster;
  const speaker = (id) => Object.values(world.nodes).find((node) => node.cluster === id && node.role === "leader" && node.up === "up")?.id;
  return story.clusters.slice(1).flatMap((id) => {
    const last = past.findLast(({ k, m, n, to }) => k === "msg.send" && isBetweenClusters({ m }) && clusterOf(n) !== clusterOf(to) && [clusterOf(n), clusterOf(to)].includes(id));
    if (!last) return [];
    const [from, to] = clusterOf(last.to) === id ? [last.n, last.to] : [last.to, last.n];
    const ends = [speaker(story.clusters[0]) ?? from, speaker(id) ?? to];
    const [fault] = [ends, ends.toReversed()].filter(([a, b]) => world.cuts[`${a}>${b}`] || healed.includes(`${a}>${b}`))
      .map(([a, b]) => ` (n${a} → n${b} ${faultOf(world, a, b) || "healed"})`);
    return [{ from: ends[0], to: ends[1], label: `${story.batch ? `migration to cluster ${id}` : commitText(past, { story, world })}${fault ?? ""}` }];
  });
}
