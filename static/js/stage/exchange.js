/**
 * What a space-time diagram shows (draw/diagram.js), from beats or from the last recorded messages. Pure functions.
 *
 * @typedef {object} Exchange
 * @property {{label?: string, number?: number, ms?: number, pauseMs?: number, clusters: object[], title?: string}[]} columns instants,
 *   the present last, each with the clusters of a scene (stage.js). After a pause, `ms` counts from 0 again.
 * @property {object[]} arrows messages of a scene, each with the columns `start` and `end`; `isFlying` if it has not
 *   arrived yet
 * @property {number} total how many columns there will be in the end
 * @property {object[]} clusters as they are now
 * @property {object[]} [requests] the cards of the transactions
 * @property {number[]} open the clusters that get lanes
 * @property {number} [first] the first column to show, if that does not depend on the room
 * @property {object} [manner] draws the lanes in another way. A column may then ask for the `step` after it
 * @property {Exchange} [whole] as it will be in the end, if all of that should stay in sight
 * @property {boolean} [isByHand] as in a scene, and so is `canAdd`
 */

import { writeMessage } from "./notation.js";

/** More than any window has room for. */
const RECENT_MESSAGES = 60;
const PAUSE_US = 100_000;

const nodeIn = ({ clusters }, id) => clusters.flatMap(({ nodes }) => nodes).find((node) => node.id === id);
const isAlike = (a, b) => a.from === b.from && a.to === b.to && a.type === b.type;

/** A column for each beat up to `index`. A message arrives in the first beat that no longer shows it. */
export function exchangeOfBeats(beats, index) {
  const arrows = new Map();
  const past = beats.slice(0, index + 1);
  for (const [column, { scene }] of past.entries()) {
    const flying = [...arrows.values()].filter(({ isFlying }) => isFlying);
    for (const arrow of flying) Object.assign(arrow, landingOf(arrow, scene));
    for (const message of (scene.messages ?? []).filter(({ isQuiet }) => !isQuiet)) {
      // A message that shared another's pill left with it.
      const start = (arrows.get(message.id) ?? flying.find((arrow) => message.isOld && isAlike(arrow, message)))?.start;
      // The cells on the lanes say which slot it is.
      const label = message.type?.startsWith("accept") ? message.label.replace(/ slots? \S+/, "") : labelOf(message);
      arrows.set(message.id, {
        ...message,
        label,
        isOld: false,
        start: start ?? column,
        end: column + 1,
        isFlying: true,
        // In the sandbox a request takes no time: it has arrived in the beat that shows it.
        ...(scene.isByHand && message.from === "client" && { start: column - 1, end: column, isFlying: false }),
      });
    }
  }
  const columns = past.map(({ scene, phase, ms, caption }, column) => ({
    clusters: scene.clusters,
    label: phase === past[column - 1]?.phase ? "" : phase,
    number: scene.isByHand ? column : undefined,
    ms: scene.isByHand ? undefined : ms,
    title: caption,
  }));
  const open = new Set(beats.flatMap(({ scene }) => scene.open ?? scene.clusters.map(({ id }) => id)));
  const { clusters, requests, isByHand, canAdd } = beats[index].scene;
  const total = beats.length;
  return { columns, total, arrows: [...arrows.values()], clusters, requests, isByHand, canAdd, open: [...open] };
}

/** Promises cross each other's lanes, so one that reports values says whose they are. */
function labelOf({ type, from, label, cargo = [] }) {
  if (type !== "promise" || cargo.length === 0) return label;
  const briefly = ({ tx, text }) => (tx ? text.replace(/.* in slot \d+/, tx) : text.replace(/ in slot \d+/, ""));
  return `Promise: n${from} has ${cargo.map(briefly).join(", ")}`;
}

const landingOf = ({ to, lost }, scene) => ({ isFlying: false, lost: lost || nodeIn(scene, to)?.state === "down" });

/**
 * The last messages within one cluster of a state (feed/reducer.js). Columns keep the order of time, not its length: a
 * new one begins where an event could otherwise not be told from the one before.
 */
export function exchangeOfState(state, scene, clusterId) {
  const { messages = [], elections = [] } = state.paxos[clusterId] ?? {};
  const names = state.clusters[clusterId]?.names;
  const recent = [...elections.filter(({ sent }) => sent >= (messages[0]?.sent ?? 0)), ...messages]
    .filter(({ sent }) => sent)
    .sort((a, b) => a.sent - b.sent)
    .slice(-RECENT_MESSAGES);
  const arrows = recent.map((message) => arrowOf(message, Boolean(names)));
  const times = arrows.length > 0 ? placeInColumns(arrows) : [{}];
  // The clients and services of another program report no state, and get a lane only if they take part.
  const takesPart = ({ id, state: known }) =>
    !names || known !== "unknown" || arrows.some(({ from, to }) => from === id || to === id);
  const clusters = scene.clusters.map((cluster) => ({
    ...cluster,
    name: names ? "Nodes" : cluster.name,
    nodes: cluster.nodes.filter(takesPart).map((node) => ({ ...node, name: names?.[node.id], cells: {} })),
  }));
  // The state tells roles and faults only for the present.
  const plain = clusters.map((cluster) => ({
    ...cluster,
    nodes: cluster.nodes.map(({ id }) => ({ id, state: "up" })),
  }));
  const columns = times.map((time) => ({ clusters: plain, ...time }));
  return { columns, total: columns.length, arrows, clusters, open: [clusterId] };
}

function arrowOf(message, isForeign) {
  const { mid, m, n, to, sent, got, lost, body } = message;
  const fate = lost ? `lost: ${lost}` : got ? `${((got - sent) / 1_000).toFixed(2)} ms on the way` : "not yet reported";
  return {
    ...(isForeign ? { label: m, look: m.endsWith("_ok") ? "reply" : "ask" } : writeMessage({ ...message, type: m })),
    id: `${mid} ${sent} ${to}`,
    type: isForeign ? "" : m,
    from: n,
    to,
    sent,
    // Two clocks may disagree by more than the trip takes.
    got: got && Math.max(got, sent + 1),
    lost: Boolean(lost),
    isFlying: !got && !lost,
    remark: [fate, body].filter(Boolean).join(". "),
  };
}

/** Set each arrow's `start` and `end`. Returns each column's `ms` and `pauseMs`. */
function placeInColumns(arrows) {
  const points = arrows
    .flatMap((arrow) => [
      { arrow, ts: arrow.sent, node: arrow.from, isSend: true },
      { arrow, ts: arrow.got, node: arrow.to },
    ])
    .filter(({ ts }) => ts)
    .sort((a, b) => a.ts - b.ts);
  const times = [];
  let [sent, origin] = [[], points[0].ts];
  for (const [index, { arrow, ts, node, isSend }] of points.entries()) {
    const gap = ts - (points[index - 1]?.ts ?? ts);
    const isAfterPause = gap > PAUSE_US;
    if (isAfterPause) origin = ts;
    const clashes = (other) => (isSend ? other.from === node && other.to === arrow.to : other.from === node);
    if (times.length === 0 || isAfterPause || sent.includes(arrow) || sent.some(clashes)) {
      times.push({ ms: (ts - origin) / 1_000, pauseMs: isAfterPause ? gap / 1_000 : 0 });
      sent = [];
    }
    arrow.end = times.length - Number(!isSend);
    if (!isSend) continue;
    arrow.start = times.length - 1;
    sent.push(arrow);
  }
  return times;
}
