/** The scene of a beat of a real bank. It takes a moment of beats.js; storycards.js makes its cards. */

import { count } from "../base/format.js";
import { faultOf } from "../feed/select.js";
import { ballotText, deedText, isBetweenClusters, writeMessage, writeValue } from "./notation.js";
import { annotate, clustersOf, faultsOf, messagesOf, newestSlots } from "./scene.js";
import { SUBJECT, accountsOf, clientMessages, letterOf, requestsOf } from "./storycards.js";
import { UNKNOWN } from "./world.js";

/** What the slot does for the story's subject, if the slot ends up with this `value`. */
export function entryOf({ entries }, cluster, slot, value) {
  const entry = entries[`${cluster} ${slot}`];
  return entry?.value === value ? entry : { word: value?.split(" ")[0] };
}

/** The vote or decision that a message carries is in an earlier event of the `story`. */
function contentOf(message, story) {
  const all = (kind) => [...story.shown].filter(({ k }) => k === kind);
  // A message that a fault drops is recorded before the event that it reports.
  const said = (kind) =>
    (message.k === "msg.drop" && all(kind).find(({ n }) => n === message.n)) ||
    all(kind).findLast(({ ts }) => ts <= message.ts);
  if (message.m === "tx.vote") return { yes: said("tx.vote")?.yes };
  if (message.m !== "tx.decision") return {};
  // A coordinator that cannot prepare sends an abort without logging a decision.
  const outcome =
    said("tx.decide")?.outcome ??
    all("tx.apply").find((event) => event.n === message.n && event.outcome === "aborted")?.outcome;
  return { commits: outcome && outcome === "committed" };
}

export const messageLabel = (message, { story }) =>
  writeMessage({ ...message, type: message.m, ...contentOf(message, story) }).label;

const hasElection = ({ shown }, isHere) =>
  [...shown].some((event) => isHere(event) && (event.k === "paxos.ballot" || event.k === "paxos.leader"));

/** The letters of the transactions in a node's slot. */
function lettersIn(story, { cluster, log, chosen }, slot) {
  const entry = story.entries[`${cluster} ${slot}`];
  const isFinal = entry && (log[slot]?.value === entry.value || (entry.isChosen && slot <= chosen));
  return isFinal
    ? (entry.txs ?? [])
        .map((tx) => letterOf(story, tx))
        .filter(Boolean)
        .sort()
    : [];
}

/** A request for a vote is old news once the decision follows it. */
const isSuperseded = ({ m, n, to }, flying) =>
  m === "tx.prepare" && flying.some(({ send }) => send.m === "tx.decision" && send.n === n && send.to === to);

function describeMessage(send, { story, world, events, flying }) {
  const sender = world.nodes[send.n];
  const isLate = send.m === "promise" && world.nodes[send.to].role === "leader";
  const letterIn = (slot) => lettersIn(story, sender, slot)[0];
  return {
    ...contentOf(send, story),
    tx: send.m.startsWith("accept") ? letterIn(send.s) : letterOf(story, send.tx),
    letterIn,
    isOld: isBetweenClusters(send.m) ? isSuperseded(send, flying) : isLate || !events.includes(send),
    showsBallots: hasElection(story, ({ n }) => world.nodes[n]?.cluster === sender.cluster),
  };
}

export function storyScene(moment) {
  const { state, world, story, kind, done } = moment;
  const past = [...story.shown].filter((event) => done.has(event));
  const clusters = clustersOf(state, world, (id, nodes) =>
    story.slots[id]?.length > 0 ? story.slots[id] : newestSlots(id, nodes),
  );
  for (const cluster of clusters.filter(({ id }) => story.clusters.includes(id)))
    describeCluster(cluster, past, moment);
  const requests = requestsOf(past, moment);
  const messages = [
    ...messagesOf(moment.flying, world, (send) => describeMessage(send, moment)),
    ...(requests.length > 0 ? clientMessages(moment) : []),
  ];
  const healed =
    kind === "link.heal"
      ? [...story.shown]
          .filter(({ k }) => k === kind)
          .map(({ a, b }) => `${a}>${b}`)
          .filter((link) => !world.cuts[link])
      : [];
  return {
    clusters,
    messages,
    requests,
    hasBand: true,
    arcs: arcsOf(past, moment, healed),
    faults: faultsOf(world.cuts),
    healed,
    open: story.clusters,
    active: moment.cluster,
  };
}

function describeCluster(cluster, past, moment) {
  const { world, story, head, kind } = moment;
  const isHere = ({ n }) => world.nodes[n]?.cluster === cluster.id;
  const isActive = cluster.id === moment.cluster;
  const showsBallot = hasElection(story, isHere);
  cluster.showsBallots = showsBallot;
  const counted = chooseSlot(cluster, past.filter(isHere), moment);
  for (const node of cluster.nodes) {
    annotate(node, world, counted, showsBallot);
    for (const slot of Object.keys(node.cells))
      describeCell(node.cells[slot], Number(slot), world.nodes[node.id], story, showsBallot);
  }
  if (isActive && kind === "chosen") cluster.nodes.find(({ id }) => id === head.n).note = "knows: chosen";
  const vote = past.findLast((event) => event.k === "tx.vote" && isHere(event));
  cluster.note = vote ? `voted ${vote.yes ? "yes" : "no"}` : story.roles[cluster.id];
  cluster.accounts = accountsOf(cluster, past.filter(isHere), moment);
  cluster.cardRoom = Number(Boolean(story.batch || story.request?.bulk));
  markConfirmation(cluster, past, world);
  markLag(cluster, moment);
  if (isActive) for (const markPart of [markLeader, markTimers, markRecovery]) markPart(cluster, moment);
}

/** Set the cluster's own slots and the one in hand. Returns the slot whose votes its leader shows. */
function chooseSlot(cluster, past, moment) {
  const { world, story, head, kind, events } = moment;
  const slots = story.slots[cluster.id];
  // Before the subject has a slot here, all that are in sight are those of others.
  if (slots.length > 0 || story.subject.tx) cluster.own = slots;
  const leading = cluster.nodes
    .map(({ id }) => world.nodes[id])
    .find((node) => node.role === "leader" && node.up === "up");
  const open = slots.find((slot) => leading?.votes[slot] && slot > leading.chosen);
  const isActive = cluster.id === moment.cluster;
  if (isActive && (kind === "chosen" || kind === "applied")) {
    const watermark = events.findLast(({ k, n }) => k === head.k && n === head.n).s;
    cluster.slot = slots.findLast((slot) => slot <= watermark);
  } else cluster.slot = open ?? past.findLast(({ k }) => k === "paxos.accepted")?.s;
  return isActive && ["propose", "accept", "chosen"].includes(kind) ? cluster.slot : open;
}

function describeCell(cell, slot, node, story, showsBallot) {
  const { log, snapshot, truncated, chosen } = node;
  const isInstalled = slot >= snapshot?.first && slot <= snapshot.last && snapshot.last <= chosen;
  if (isInstalled || slot <= Math.min(truncated, chosen)) {
    Object.assign(cell, { value: "", more: 0, label: isInstalled ? "snapshot" : "truncated", isSkipped: true });
    return;
  }
  const { b } = log[slot] ?? UNKNOWN;
  if (showsBallot && cell.state === "accepted" && b[0] > 0)
    Object.assign(cell, { ballot: b, ballotNote: ballotText(b) });
  if (cell.state !== "unknown") describeValue(cell, slot, node, story);
}

/** A slot with several entries is named after the one that is followed. A chosen slot has the same value everywhere. */
function describeValue(cell, slot, node, story) {
  const final = story.entries[`${node.cluster} ${slot}`];
  if (cell.state === "chosen" && final?.isChosen && !cell.value)
    Object.assign(cell, { value: final.value, ...writeValue(final.value) });
  const { word, holds, others } = entryOf(story, node.cluster, slot, cell.value);
  cell.txs = lettersIn(story, node, slot);
  if (holds)
    cell.title = Object.entries(holds)
      .map(([kind, number]) => `${count(number)} × ${deedText({ word: kind })}`)
      .join(", ");
  if (holds && word && !word.endsWith(" transfers")) Object.assign(cell, { label: deedText({ word }), more: others });
  if (cell.txs.includes(SUBJECT)) cell.label = ownLabel(word, node.cluster, story) ?? cell.label;
}

/** The request says how much an entry moves; the trace's word does not. */
function ownLabel(word, cluster, { request, accounts, members }) {
  if (members && word === "prepare") return `prepare ×${members}`;
  if (!request || request.bulk || request.legs?.length > 4) return null;
  const paysHere = accounts.some((account) => account.id === request.from && account.cluster === cluster);
  if (word === "prepare") return deedText({ word, amount: paysHere ? -request.amt : request.amt });
  return word?.includes("→") ? deedText({ word: "transfer", amount: request.amt }) : null;
}

/** The leader counts those who confirm it for a read. */
function markConfirmation({ nodes }, past, world) {
  const asked = past.find(({ k, m }) => k === "msg.send" && m === "read.confirm");
  const leader = nodes.find(({ id }) => id === asked?.n);
  const { round, by } = world.nodes[leader?.id]?.confirms ?? {};
  if (leader && round === asked.round) Object.assign(leader, { votes: [...by], counts: "confirm" });
}

function markLag({ nodes }, { world, story }) {
  const node = nodes.find(({ id, state }) => id === story.returning && state === "up");
  const lag = node && Math.max(...nodes.map(({ id }) => world.nodes[id].chosen)) - world.nodes[node.id].chosen;
  if (!lag || node.role === "leader") return;
  const leader = nodes.find(({ id, role }) => id === world.nodes[node.id].leader && role === "leader");
  Object.assign(node, {
    note: `${count(lag)} slot${lag > 1 ? "s" : ""} behind${leader ? ` n${leader.id}` : ""}`,
    tone: "bad",
  });
}

function markLeader({ nodes }, { kind, head, events, story }) {
  const actor = nodes.find(({ id }) => id === head.n);
  if (kind === "applied" && events.some(({ n, has }) => n === head.n && has?.includes("new view")))
    actor.note = "leader, serving";
  if (kind === "elected") Object.assign(actor, { votes: head.quorum, counts: "promised" });
  if (kind === "fault" && story.led.has(head) && actor.state !== "up") actor.note = `leader ${actor.note}`;
  const missed = kind === "silence" && nodes.find(({ id, state }) => state !== "up" && id === head.silent);
  if (missed) missed.note = "no heartbeat";
}

function markTimers({ nodes }, { kind, head, ts, world }) {
  const isSilent = kind === "silence" || (kind === "timeout" && head.silent);
  const silentMs = head.since_ms - (head.ts - ts) / 1_000;
  for (const node of nodes.filter(({ id, timer }) => isSilent && timer === 1 && id !== head.silent)) {
    const timeoutMs = node.id === head.n ? head.since_ms : world.nodes[node.id].timeoutMs;
    // A busy machine extends a timeout by an amount that is not recorded.
    node.timer = timeoutMs > silentMs && timeoutMs >= head.since_ms ? 1 - silentMs / timeoutMs : null;
    if (node.timer) node.note = `${count(timeoutMs - silentMs)} ms left`;
  }
  // Otherwise, the trace does not say how long a node without a leader has been waiting.
  const hasLeader = ({ id }) => world.nodes[world.nodes[id].leader]?.up === "up";
  for (const node of nodes) if (node.timer === 1 && kind !== "fault" && !hasLeader(node)) node.timer = null;
}

function markRecovery(cluster, { kind, head, events, story }) {
  const again =
    events.find((event) => event.again?.length > 0)?.again[0] ??
    (kind === "newview" && head.first <= head.last && head.first);
  if (["promise", "elected", "newview"].includes(kind) && story.slots[cluster.id].includes(again))
    Object.assign(cluster, { slot: again, mark: cluster.chosen[again] ? "chosen: it must survive" : "may be chosen" });
  const isProposedAgain =
    kind === "propose" &&
    [...story.shown].some((event) => event.k === "paxos.leader" && event.n === head.n && event.again?.includes(head.s));
  if (isProposedAgain) Object.assign(cluster, { slot: head.s, mark: "the reported value, in the new ballot" });
}

/** Where two-phase commit stands. */
function commitText(past, { story, world }) {
  const decision = past.findLast(({ k, outcome }) => k === "tx.decide" || (k === "tx.apply" && outcome === "aborted"));
  if (decision) return `two-phase commit: ${decision.outcome}`;
  const hasVoted = (id) =>
    past.some(({ k, m, n }) => k === "msg.recv" && m === "tx.vote" && world.nodes[n]?.cluster === id);
  const awaited = story.clusters.filter((id) => story.roles[id] === "participant" && !hasVoted(id));
  return `two-phase commit: ${awaited.length > 0 ? `waiting for the vote of cluster ${awaited.join(", ")}` : "deciding"}`;
}

/** Two-phase commit or a migration, between the nodes that last spoke for the first cluster and for each other one. */
function arcsOf(past, { story, world }, healed) {
  if (!story.batch && past.includes(story.closing)) return [];
  const clusterOf = (id) => world.nodes[id]?.cluster;
  const speaker = (id) =>
    Object.values(world.nodes).find((node) => node.cluster === id && node.role === "leader" && node.up === "up")?.id;
  return story.clusters.slice(1).flatMap((id) => {
    const last = past.findLast(
      ({ k, m, n, to }) =>
        k === "msg.send" &&
        isBetweenClusters(m) &&
        clusterOf(n) !== clusterOf(to) &&
        [clusterOf(n), clusterOf(to)].includes(id),
    );
    if (!last) return [];
    const [from, to] = clusterOf(last.to) === id ? [last.n, last.to] : [last.to, last.n];
    const ends = [speaker(story.clusters[0]) ?? from, speaker(id) ?? to];
    const [fault] = [ends, ends.toReversed()]
      .filter(([a, b]) => world.cuts[`${a}>${b}`] || healed.includes(`${a}>${b}`))
      .map(([a, b]) => ` (n${a} → n${b} ${faultOf(world, a, b) || "healed"})`);
    return [
      {
        from: ends[0],
        to: ends[1],
        label: `${story.batch ? `migration to cluster ${id}` : commitText(past, { story, world })}${fault ?? ""}`,
      },
    ];
  });
}
