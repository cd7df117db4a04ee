/** The stage's other drawings (stage/drawing.js is the first), of its beats or else of the store's view. */

import { cardsOf, diagramOf } from "../stage/draw/diagram.js";
import { folded, longLogOf, withoutUpkeep, withTransfers } from "../stage/draw/longlog.js";
import { pickerOf } from "../stage/drawing.js";
import { exchangeOfBeats } from "../stage/exchange.js";
import { mark } from "../stage/marks.js";
import { writeMessage } from "../stage/notation.js";
import { clustersOf } from "../stage/scene.js";
import { worldOf } from "../stage/world.js";

/** The room above a drawing, for the form and for a replay's buttons. */
const BAND = 66;
/** On a phone, those buttons are below the sentence. */
const PHONE_WIDTH = 700;
/** More than any window has room for. */
const RECENT_MESSAGES = 60;
const PAUSE_US = 100_000;

/** Every slot that the state remembers, and the next free one. */
function recordedSlots(_, nodes) {
  const slots = [...new Set(nodes.flatMap(({ log }) => Object.keys(log).map(Number)))].sort((a, b) => a - b);
  return [...slots, Math.max(0, ...slots, ...nodes.map(({ chosen }) => chosen)) + 1];
}

export function drawingsOf({ store, player }) {
  const hasClient = () => player.beats.some((beat) => beat.scene.requests?.length > 0);
  const topOf = (scene, width) => ((player.isOpen ? hasClient() || width >= PHONE_WIDTH : scene.hasBand) ? BAND : 0);
  const messages = (scene, width, height, { opened, picks }) => {
    const exchange = player.isOpen
      ? exchangeOfBeats(player.beats, player.index)
      : exchangeOfState(store.view, scene, opened ?? scene.active ?? scene.clusters[0].id);
    const room = { width, height, top: topOf(scene, width), hasClient: hasClient(), opens: !player.isOpen };
    const marks = diagramOf(exchange, room, pickerOf(picks));
    return player.isOpen ? marks : [mark("g", "recent", { class: "recent-messages" }, marks)];
  };
  const log = (scene, width, height, { opened, picks }) => {
    const clusters = player.isOpen
      ? scene.clusters
      : clustersOf(store.view, worldOf(store.view), recordedSlots)
          .map((cluster) => folded(withTransfers(cluster, store.view)))
          .map((cluster) => (width < PHONE_WIDTH ? withoutUpkeep(cluster) : cluster));
    const room = { top: topOf(scene, width), width, height, opened };
    return [...cardsOf(scene, width), ...longLogOf({ ...scene, clusters }, room, pickerOf(picks))];
  };
  return { messages, log };
}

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
