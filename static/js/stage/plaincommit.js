/** The exchange (exchange.js) of a sandbox whose clusters have one node each: two-phase commit and migration without Paxos. */

import { RECORDS, RECORDS_OF_MOVES } from "./draw/records.js";
import { exchangeOfBeats } from "./exchange.js";
import { CLIENT_SHARE, barsOf, movingIn } from "./ownership.js";

const STEP = { first: 56, firstOwner: 76, record: 104 };

/** Any other bank gets the usual exchange. */
export function exchangeWithRecords(beats, index) {
  if (!beats[0].scene.clusters[0]?.nodes[0]?.records) return exchangeOfBeats(beats, index);
  const scenes = beats.map(({ scene }) => scene);
  const run = { messages: scenes.flatMap(({ messages }) => messages), moving: movingIn(scenes) };
  const plain = withoutRepetitions(beats).map((beat, column) => recast(beat, scenes[Math.max(0, column - 1)], run));
  const bars = barsOf(scenes);
  const [now, whole] = [index, plain.length - 1].map((last) => withOwners(upTo(plain, last), bars));
  return { ...now, whole };
}

/** The client's arrows are short then, so that a refusal arrives before the next request leaves. */
function withOwners(exchange, bars) {
  if (bars.length === 0) return exchange;
  const arrows = exchange.arrows.map((arrow) => {
    if (arrow.to === "client") return { ...arrow, end: arrow.start + CLIENT_SHARE, isFlying: false };
    return arrow.from === "client" ? { ...arrow, start: Math.max(arrow.start, arrow.end - CLIENT_SHARE) } : arrow;
  });
  const columns = exchange.columns.with(0, { ...exchange.columns[0], step: STEP.firstOwner });
  return { ...exchange, columns, arrows, bars, manner: RECORDS_OF_MOVES };
}

/** In a run that has both, the roles of the migration are named. */
function roleOf(id, messages) {
  const isMove = messages.some(({ type }) => type === "move.install");
  const [type, asker, asked] = isMove
    ? ["move.install", "source", "destination"]
    : ["tx.prepare", "coordinator", "participant"];
  const is = (end) => messages.some((message) => message.type === type && message[end] === id);
  if (is("from")) return is("to") ? "both roles" : asker;
  return is("to") ? asked : "";
}

/** Nodes have such roles rather than that of a leader, and have `written` records since the scene `before`. */
function recast({ scene, ...beat }, before, { messages, moving }) {
  const clusters = scene.clusters.map(({ nodes: [node], ...cluster }, index) => {
    const [{ records, state, doubt }] = before.clusters[index].nodes;
    const role = roleOf(node.id, messages);
    const written = node.records.slice(records.length);
    const own = { role, note: node.note.replace("leader", role), accounts: cluster.accounts, isFirst: index === 0 };
    return { ...cluster, nodes: [{ ...node, ...own, moving, written, was: { state, doubt } }] };
  });
  return { ...beat, scene: { ...scene, clusters } };
}

/** At a blocked end, only repetitions have set out. They matter only if the run goes on, and they can arrive. */
function withoutRepetitions(beats) {
  const repetitionsIn = ({ end, scene }, column) =>
    scene.messages.filter(({ isOld, lost }) => end === "blocked" && isOld === false && (lost || !beats[column + 1]));
  const ids = new Set(beats.flatMap(repetitionsIn).map(({ id }) => id));
  return beats.map(({ scene, ...beat }) => {
    const messages = scene.messages.filter(({ id, isHeld }) => !ids.has(id) || isHeld);
    return { ...beat, scene: { ...scene, messages } };
  });
}

function upTo(beats, index) {
  const exchange = exchangeOfBeats(beats, index);
  const hasRecord = ({ clusters }) => clusters.some(({ nodes: [{ written }] }) => written.length > 0);
  const columns = exchange.columns.map((column, number) => ({
    ...column,
    step: number === 0 ? STEP.first : hasRecord(column) && STEP.record,
  }));
  // A cross stays where its message was lost, and does not follow a receiver that restarts.
  const arrows = exchange.arrows.map((arrow) => {
    const lostAt = beats.findIndex(({ scene }) => scene.messages.some(({ id, lost }) => id === arrow.id && lost));
    return arrow.lost && lostAt >= 0 ? { ...arrow, end: Math.max(arrow.start + 1, lostAt) } : arrow;
  });
  return { ...exchange, columns, arrows, manner: RECORDS };
}
