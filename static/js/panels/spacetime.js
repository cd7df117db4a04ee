/**
 * Computes a space-time diagram of a cluster. Each replica has a horizontal line (a lane), its events are points on
 * that line, and messages connect points. lanecanvas.js draws the result.
 *
 * The functions are pure. Their input, `group`, is one cluster's entry in `state.paxos` (feed/fold/paxos.js).
 * A message of type `m` goes from node `n` to node `to`. `sent` and `got` are its times, or 0 if not reported.
 * Times come from each replica's clock, so a message between hosts may seem to arrive before it was sent.
 */

/** The order of simultaneous events on one replica. "stood" means that it became a candidate. */
const RANK = { got: 0, stood: 1, accepted: 1, chosen: 2, applied: 3, leads: 4, sent: 5, lost: 5 };
/** Idle time is drawn linearly up to this many ms, and logarithmically above. */
const LINEAR_MS = 1;
/** Idle periods of at least this length get a label. */
export const WAIT_MS = 1.5;

/**
 * In the result, a message's `start` and `end` are indices into `points`, or -1.
 * @param {{slots: object[], views: object[], messages: object[], elections: object[]}} group
 * @param {number[]} nodes lanes, in order
 * @param {{slot?: number, ballot?: number[], most?: number}} wanted one slot, one election, or else the last `most` messages
 */
export function spaceTime(group, nodes, wanted) {
  const messages = selectedMessages(group, wanted).filter(({ n, to }) => nodes.includes(n) && nodes.includes(to));
  const points = [];
  const addPoint = (node, ts, what, label, message = -1) => {
    if (ts > 0 && nodes.includes(node)) points.push({ node, ts, what, label, message });
  };
  messages.forEach((message, index) => {
    addPoint(message.n, message.sent, message.lost ? "lost" : "sent", message.m, index);
    addPoint(message.to, message.got, "got", message.m, index);
  });
  for (const { node, ts, what, label } of localEvents(group, wanted, messages)) addPoint(node, ts, what, label);
  points.sort((a, b) => a.ts - b.ts || RANK[a.what] - RANK[b.what] || a.node - b.node);
  const ends = messages.map(() => ({ start: -1, end: -1 }));
  points.forEach((point, index) => {
    if (point.message >= 0) ends[point.message][point.what === "got" ? "end" : "start"] = index;
  });
  return { nodes, points, messages: messages.map((message, index) => ({ ...message, ...ends[index] })) };
}

function selectedMessages({ messages, elections, slots }, { slot, ballot, most = 30 }) {
  if (slot !== undefined) return messagesOfSlot(messages, slots.find(({ s }) => s === slot) ?? { s: slot, at: {} });
  if (ballot) return elections.filter((message) => sameBallot(message.b, ballot));
  return lastMessages({ messages, elections }, most);
}

/** The last `most` messages, in the order in which they were sent. */
export function lastMessages({ messages, elections }, most) {
  const timeOf = ({ sent, got }) => sent || got;
  return [...elections, ...messages].sort((a, b) => timeOf(a) - timeOf(b)).slice(-most);
}

export const sameBallot = (a, b) => a[0] === b[0] && a[1] === b[1];

/** A slot's Accept and Accepted messages, plus the message from which each replica learned that the slot is chosen. */
function messagesOfSlot(messages, { s: slot, at }) {
  const firstNotices = new Map();
  for (const message of messages) {
    const earliest = firstNotices.get(message.to);
    if (isNotice(message, slot, at[message.to]) && (!earliest || message.got < earliest.got)) firstNotices.set(message.to, message);
  }
  const notices = new Set(firstNotices.values());
  return messages.filter((message) =>
    notices.has(message) || (message.s === slot && (message.m === "accept" || message.m === "accepted")));
}

/**
 * Whether the receiver may have learned from this message that `slot` is chosen. Two things must hold: the message
 * covers the slot (`w` is the sender's last chosen slot), and it had arrived when the receiver marked the slot as
 * chosen.
 */
function isNotice(message, slot, receiverSlot) {
  const isCommit = message.m === "commit" || message.m === "heartbeat";
  if (message.got === 0) return isCommit && message.s === slot;
  const chosenUpTo = message.w ?? (isCommit ? message.s : 0);
  return chosenUpTo >= slot && (receiverSlot?.chosen ?? 0) >= message.got;
}

/** The replicas' local events for the slot, the election, or the period of the messages. */
function localEvents({ slots, views }, { slot, ballot }, messages) {
  const events = [];
  const firstTime = Math.min(...messages.flatMap(({ sent, got }) => [sent, got]).filter((ts) => ts > 0));
  const isInRange = (ts) => slot !== undefined || ballot || ts >= firstTime;
  for (const { s, at } of ballot ? [] : slots) {
    if (slot !== undefined && s !== slot) continue;
    for (const [node, cell] of Object.entries(at)) {
      for (const what of ["accepted", "chosen", "applied"]) {
        if (isInRange(cell[what])) events.push({ node: Number(node), ts: cell[what], what, label: `slot ${s}` });
      }
    }
  }
  for (const view of slot === undefined ? views : []) {
    if (ballot && !sameBallot(view.b, ballot)) continue;
    const label = `(${view.b})`;
    if (view.why && isInRange(view.ts)) events.push({ node: view.n, ts: view.ts, what: "stood", label });
    if (isInRange(view.led)) events.push({ node: view.n, ts: view.led, what: "leads", label });
  }
  return events;
}

// --- what led to what ----------------------------------------------------------------------------------

/**
 * The causal past and future of a message, by the happened-before relation (Lamport, "Time, Clocks", 1978). A point
 * precedes later points on the same replica, and sending a message precedes its arrival.
 * @returns {{past: Set<number>, future: Set<number>}} indices of points. `past` has the sending and all that led to
 *   it. `future` has the arrival and all that it led to.
 */
export function cone(diagram, messageIndex) {
  const { start, end } = diagram.messages[messageIndex];
  return {
    past: reachable([start < 0 ? end : start], directCauses(diagram)),
    future: reachable([end], directEffects(diagram)),
  };
}

function reachable(starts, neighbours) {
  const visited = new Set(starts.filter((index) => index >= 0));
  const toVisit = [...visited];
  while (toVisit.length > 0) {
    for (const index of neighbours[toVisit.pop()]) {
      if (visited.has(index)) continue;
      visited.add(index);
      toVisit.push(index);
    }
  }
  return visited;
}

/** For each point, the indices of its direct causes. */
function directCauses({ points, messages }) {
  const lastOnNode = new Map();
  return points.map((point, index) => {
    const causes = lastOnNode.has(point.node) ? [lastOnNode.get(point.node)] : [];
    lastOnNode.set(point.node, index);
    const sendIndex = point.what === "got" ? messages[point.message].start : -1;
    return sendIndex >= 0 ? [...causes, sendIndex] : causes;
  });
}

function directEffects(diagram) {
  const effects = diagram.points.map(() => []);
  directCauses(diagram).forEach((causes, index) => causes.forEach((cause) => effects[cause].push(index)));
  return effects;
}

/** Whether all recorded ends of a message are in `points`, which is the `past` or `future` that cone() returned. */
export function isIn(points, { start, end }) {
  const ends = [start, end].filter((index) => index >= 0);
  return ends.length > 0 && ends.every((index) => points.has(index));
}

// --- time ------------------------------------------------------------------------------------------------

/**
 * Maps times to an axis from 0 to 1, compressing long waits.
 * @param {number[]} times microseconds, in order
 * @returns {{at: (ts: number) => number, waits: {from: number, to: number, ms: number}[], ms: number}}
 *   `at` maps a time to the axis. `waits` are the parts of the axis in which nothing happened for `ms` milliseconds.
 */
export function axis(times) {
  const distinctTimes = [...new Set(times)].sort((a, b) => a - b);
  const offsets = [0];
  for (let index = 1; index < distinctTimes.length; index += 1) {
    const ms = (distinctTimes[index] - distinctTimes[index - 1]) / 1000;
    offsets.push(offsets[index - 1] + (ms <= LINEAR_MS ? ms : LINEAR_MS + Math.log2(ms / LINEAR_MS)));
  }
  const totalLength = offsets.at(-1) || 1;
  const at = (ts) => {
    let index = distinctTimes.findLastIndex((time) => time <= ts);
    if (index < 0) return 0;
    if (distinctTimes.length === 1) return 0.5;
    if (index === distinctTimes.length - 1) index -= 1;
    const fraction = Math.min(1, (ts - distinctTimes[index]) / (distinctTimes[index + 1] - distinctTimes[index]));
    return (offsets[index] + fraction * (offsets[index + 1] - offsets[index])) / totalLength;
  };
  const waits = [];
  for (let index = 1; index < distinctTimes.length; index += 1) {
    const ms = (distinctTimes[index] - distinctTimes[index - 1]) / 1000;
    if (ms >= WAIT_MS) waits.push({ from: offsets[index - 1] / totalLength, to: offsets[index] / totalLength, ms });
  }
  return { at, waits, ms: distinctTimes.length ? (distinctTimes.at(-1) - distinctTimes[0]) / 1000 : 0 };
}

/**
 * The number of the newest slot that has messages and that every running replica has applied. The fallbacks are the
 * newest slot with any messages, then the newest known slot, then 0.
 */
export function newestCompleteSlot(group, nodes) {
  const upIds = nodes.filter((node) => node.up === "up").map((node) => node.id);
  const slotsWithMessages = new Set(group.messages.map(({ s }) => s));
  const isComplete = ({ s, at }) => slotsWithMessages.has(s) && upIds.length > 0 && upIds.every((node) => at[node]?.applied);
  const slot = group.slots.findLast(isComplete)
    ?? group.slots.findLast(({ s }) => slotsWithMessages.has(s))
    ?? group.slots.at(-1);
  return slot?.s ?? 0;
}
