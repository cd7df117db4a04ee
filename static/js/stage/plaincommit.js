/** The exchange (exchange.js) of a sandbox whose clusters have one node each: two-phase commit without Paxos. */

import { RECORDS } from "./draw/records.js";
import { exchangeOfBeats } from "./exchange.js";

const STEP = { first: 56, record: 104 };

/** Any other bank gets the usual exchange. So does a migration, which has no records. */
export function exchangeWithRecords(beats, index) {
  const messages = beats.flatMap(({ scene }) => scene.messages ?? []);
  if (!beats[0].scene.clusters[0]?.nodes[0]?.records || messages.some(({ type }) => type.startsWith("move.")))
    return exchangeOfBeats(beats, index);
  const plain = beats.map((beat, column) =>
    recast(withoutRepetitions(beat, beats[column + 1]), beats[Math.max(0, column - 1)].scene, messages),
  );
  return { ...upTo(plain, index), whole: upTo(plain, plain.length - 1) };
}

function roleOf(id, messages) {
  const is = (end) => messages.some((message) => message.type === "tx.prepare" && message[end] === id);
  if (is("from")) return is("to") ? "both roles" : "coordinator";
  return is("to") ? "participant" : "";
}

/** Nodes are coordinators and participants rather than leaders, and have `written` records since the scene `before`. */
function recast({ scene, ...beat }, before, allMessages) {
  const clusters = scene.clusters.map(({ nodes: [node], ...cluster }, index) => {
    const [{ records, state, doubt }] = before.clusters[index].nodes;
    const role = roleOf(node.id, allMessages);
    const written = node.records.slice(records.length);
    const own = { role, note: node.note.replace("leader", role), accounts: cluster.accounts, isFirst: index === 0 };
    return { ...cluster, nodes: [{ ...node, ...own, written, was: { state, doubt } }] };
  });
  return { ...beat, scene: { ...scene, clusters } };
}

/** At a blocked end, only repetitions have set out. They matter only if the run goes on, and they can arrive. */
function withoutRepetitions(beat, next) {
  if (beat.end !== "blocked") return beat;
  const messages = beat.scene.messages.filter(({ isOld, lost }) => isOld !== false || (next && !lost));
  return { ...beat, scene: { ...beat.scene, messages } };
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
