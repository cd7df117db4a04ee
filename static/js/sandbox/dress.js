/** Writes the stage's notation on a scene of simulated replicas (consensus/simulation/scene.py). */

import { ballotText, deedText, isHousekeeping, writeMessage } from "../stage/notation.js";

const CARGO_MAX = 2;
/** In a lone cluster, the ballots of each node have a colour. */
const BALLOT_HUES = [1, 2, 3, 5, 7];

/** The scenes of a branch's beats. All keep room for the most accounts that any shows, so that nothing jumps. */
export function dressed(scenes) {
  const cardRoom = (index) => Math.max(...scenes.map(({ clusters }) => clusters[index].accounts?.length ?? 0));
  const rooms = scenes[0].clusters.map((_, index) => cardRoom(index));
  return scenes.map((scene) => dress(scene, rooms));
}

export function dress(scene, rooms = []) {
  const styles = new Map(
    scene.clusters.flatMap((cluster) => cluster.nodes.map(({ id }) => [id, styleOf(cluster, scene)])),
  );
  return {
    isByHand: true,
    hasBand: true,
    open: scene.clusters.map(({ id }) => id),
    ...scene,
    clusters: scene.clusters.map((cluster, index) => ({
      ...cluster,
      cardRoom: rooms[index],
      nodes: cluster.nodes.map((node) => dressNode(node, cluster, styles.get(node.id))),
    })),
    messages: merged(scene.messages).map((message) => dressMessage(message, styles)),
  };
}

function styleOf({ nodes }, { clusters }) {
  const isLone = clusters.length === 1 && nodes.length > 1;
  const hueOf = (ballot) => (isLone && ballot ? BALLOT_HUES[nodes.findIndex(({ id }) => id === ballot[1])] : undefined);
  return { hueOf, showsBallots: isLone || (nodes.length > 1 && nodes.some(({ ballot }) => ballot?.[0] > 1)) };
}

function noteOf({ state, role, ballot, isCutOff, isStalled, isElected }, showsBallots) {
  if (state !== "up") return state;
  const trouble = [isCutOff && "cut off", isStalled && "disk stalled"].filter(Boolean);
  if (role === "learner") return [...trouble, "no vote yet"].join(", ");
  // The ring of a node that has just won counts promises, not acceptances.
  if (isElected) return `elected ${ballotText(ballot)}`;
  const rank = role === "follower" ? showsBallots && trouble.length === 0 && "promised" : role;
  return [rank && (showsBallots ? `${rank} ${ballotText(ballot)}` : rank), ...trouble].filter(Boolean).join(", ");
}

function dressNode(node, { first = 0 }, { hueOf, showsBallots }) {
  const cells = Object.entries(node.cells).map(([slot, cell]) => [
    slot,
    cell.deeds ? dressCell(cell, slot < first, hueOf) : cell,
  ]);
  return {
    ...node,
    note: noteOf(node, showsBallots),
    isHurt: node.isCutOff || node.isStalled,
    hue: hueOf(node.ballot),
    cells: Object.fromEntries(cells),
  };
}

const lettersOf = (deeds) => [...new Set(deeds.map(({ tx }) => tx).filter(Boolean))];

function dressCell({ deeds, ballot, replaced, ...cell }, isEarlier, hueOf) {
  const isMinor = isEarlier || isHousekeeping(deeds[0].word);
  // A word stands only behind the letters that it is true of. The title has the rest.
  const txs = lettersOf(deeds.filter(({ word }) => word === deeds[0].word));
  const wordOf = ({ tx, word }) => (tx && !txs.includes(tx) ? "…" : deedText({ word }));
  const words = deeds.length > 1 ? [...new Set(deeds.map(wordOf))].join(", ") : deedText(deeds[0]);
  return {
    ...cell,
    label: isEarlier && deeds[0].word === "transfer" ? "setup" : words,
    title:
      deeds.length > 1 && !isEarlier
        ? deeds.map((deed) => `${deed.tx} ${deedText(deed)}`.trim()).join("; ")
        : undefined,
    txs,
    note: isMinor ? "" : ballotText(ballot),
    hue: isMinor ? undefined : hueOf(ballot),
    isMinor,
    isVoid: deeds.every(({ isVoid }) => isVoid),
    replaced: replaced && (lettersOf(replaced).join("") || deedText(replaced[0])),
  };
}

/** Accepts for several slots that left together share a pill, as do their answers. The link's menu has each of them. */
function merged(messages) {
  const pills = new Map();
  for (const message of messages) {
    const { from, to, type, b, isOld, isHeld, isQuiet, id } = message;
    const key = isQuiet
      ? `${from} ${to}`
      : type?.startsWith("accept") && isOld === false && !isHeld
        ? `${from} ${to} ${type} ${b}`
        : id;
    const first = pills.get(key);
    if (first && first.s + 1 <= message.s && !isQuiet) pills.set(key, { ...first, upTo: message.s });
    else pills.set(first && !isQuiet ? id : key, message);
  }
  return [...pills.values()];
}

export function dressMessage(message, styles) {
  if (message.from === "client" || message.to === "client") return { ...message, look: "client" };
  const { hueOf, showsBallots } = styles?.get(message.from) ?? { hueOf: () => undefined };
  const written = writeMessage(message, showsBallots);
  const label = message.count > 1 ? `${written.label} +${message.count - 1}` : written.label;
  return {
    ...message,
    ...written,
    ...(message.isHeld ? { label: `held: ${written.short}`, short: "held" } : { label }),
    hue: hueOf(message.b),
    cargo: cargoOf(message),
  };
}

function cargoOf({ values = [], first, last }) {
  if (first) return [{ text: first === last ? `slot ${first}` : `slots ${first}–${last}` }];
  const cargo = values
    .filter(({ deeds }) => !isHousekeeping(deeds[0].word))
    .map(({ slot, deeds: [deed] }) => ({ text: `${deedText(deed)} in slot ${slot}`, tx: deed.tx }));
  return cargo.length > CARGO_MAX ? [cargo[0], { text: `and ${cargo.length - 1} more` }] : cargo;
}

/** What a card of Learn has room for: the nodes, the messages and the locks. */
export function miniatureOf(scene) {
  const { clusters, messages, faults, arcs } = dress(scene);
  const shown = messages.filter(({ look, isQuiet, lost }) => look !== "client" && !isQuiet && !lost);
  const ballots = new Set(shown.map(({ b }) => `${b}`));
  const brief = (message) =>
    ballots.size > 1 && message.b && clusters.length === 1 ? ballotText(message.b) : message.short;
  return {
    isMiniature: true,
    isByHand: true,
    faults,
    arcs,
    clusters: clusters.map(({ id, nodes, accounts }) => ({
      id,
      slots: [],
      nodes: nodes.map((node) => ({ ...node, note: "", timer: node.timer < 0.75 ? node.timer : null })),
      accounts: accounts.filter(({ locked, tag }) => locked || tag).slice(0, 1),
    })),
    messages: shown
      .filter(({ look }) => clusters.length === 1 || look === "twopc")
      .map((message) => ({
        ...message,
        isOld: false,
        label: brief(message),
        short: brief(message),
        cargo: message.cargo.map(({ text, tx }) => ({ tx, text: text.replace(/ in slot.*/, "") })),
      })),
  };
}
