/**
 * What a space-time diagram shows (draw/diagram.js), from beats. Pure functions.
 *
 * @typedef {object} Exchange
 * @property {{label?: string, number?: number, ms?: number, pauseMs?: number, clusters: object[], title?: string}[]} columns instants,
 *   the present last, each with the clusters of a scene (stage.js). After a pause, `ms` counts from 0 again.
 * @property {object[]} arrows messages of a scene, each with the columns `start` and `end`; `isFlying` if it has not
 *   arrived yet. A fraction is an instant between two columns
 * @property {number} total how many columns there will be in the end
 * @property {object[]} clusters as they are now
 * @property {object[]} [requests] the cards of the transactions
 * @property {number[]} open the clusters that get lanes
 * @property {number} [first] the first column to show, if that does not depend on the room
 * @property {object} [manner] draws the lanes in another way. A column may then ask for the `step` after it
 * @property {object[]} [bars] of the owners of accounts that move (ownership.js)
 * @property {Exchange} [whole] as it will be in the end, if all of that should stay in sight
 * @property {boolean} [isByHand] as in a scene, and so is `canAdd`
 */

const nodeIn = ({ clusters }, id) => clusters.flatMap(({ nodes }) => nodes).find((node) => node.id === id);
const isAlike = (a, b) => a.from === b.from && a.to === b.to && a.type === b.type;

/** A column for each beat up to `index`. A message arrives in the first beat that no longer shows it. */
export function exchangeOfBeats(beats, index) {
  const arrows = new Map();
  const past = beats.slice(0, index + 1);
  for (const [column, { scene }] of past.entries()) {
    const flying = [...arrows.values()].filter(({ isFlying }) => isFlying);
    for (const arrow of flying) Object.assign(arrow, landingOf(arrow, scene, column));
    for (const arrow of passedArrowsOf(scene, column)) arrows.set(arrow.id, arrow);
    for (const message of (scene.messages ?? []).filter(({ isQuiet }) => !isQuiet).flatMap(withRequest)) {
      // A message that shared another's pill left with it.
      const start = (arrows.get(message.id) ?? flying.find((arrow) => message.isOld && isAlike(arrow, message)))?.start;
      arrows.set(message.id, {
        ...message,
        label: labelOf(message),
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

/** A scene leaves out a request that is answered at once. Between lanes there is room for both. */
function withRequest(reply) {
  const { id, from, to, answers } = reply;
  return answers
    ? [{ ...reply, id: `${id} asked`, type: "request", from: to, to: from, label: answers }, reply]
    : [reply];
}

/** Promises cross each other's lanes, so one that reports values says whose they are. */
function labelOf({ type, from, label, cargo = [] }) {
  // The cells on the lanes say which slot it is.
  if (type?.startsWith("accept")) return label.replace(/ slots? \S+/, "");
  if (type !== "promise" || cargo.length === 0) return label;
  const briefly = ({ tx, text }) => (tx ? text.replace(/.* in slot \d+/, tx) : text.replace(/ in slot \d+/, ""));
  return `Promise: n${from} has ${cargo.map(briefly).join(", ")}`;
}

const landingOf = ({ id, to, lost }, scene, column) => ({
  isFlying: false,
  lost: lost || nodeIn(scene, to)?.state === "down",
  end: column - 1 + (scene.landed?.[id] ?? 1),
});

const passedArrowsOf = ({ passed = [] }, column) =>
  passed.map((message) => ({
    ...message,
    label: labelOf(message),
    start: column - 1 + message.start,
    end: column - 1 + message.end,
  }));
