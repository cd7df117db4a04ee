/** Writes the stage's notation on a scene of simulated replicas (consensus/sandbox/scene.py). */

import { ballotText, deedText, isHousekeeping, writeMessage } from "../stage/notation.js";

const CARGO_MAX = 2;
/** In a lone cluster, the ballots of each node have a colour. */
const BALLOT_HUES = [1, 2, 3, 4, 7];
/** In the variants in which participants ask each other. */
const BETWEEN_PEERS = {
  "tx.pending": { label: "don’t know", short: "don’t know", meaning: "This participant has no decision to pass on." },
  "tx.decision": { meaning: "The outcome, from a participant that has logged it." },
};

/** The scenes of a branch's beats. All keep room for the most accounts that any shows, so that nothing jumps. */
export function dressed(scenes) {
  const cardRoom = (index) => Math.max(...scenes.map(({ clusters }) => clusters[index].accounts?.length ?? 0));
  const rooms = scenes[0].clusters.map((_, index) => cardRoom(index));
  return scenes.map((scene, index) => dress({ ...scene, ...healingOf(scene, scenes[index - 1] ?? scene) }, rooms));
}

/** The links that had a fault in the scene `before`, and have none now. */
const healingOf = ({ faults, arcs = [] }, before) => ({
  healed: Object.keys(before.faults).filter((link) => !faults[link]),
  arcs: arcs.map((arc, index) => ({
    ...arc,
    isHealed: !arc.fault && arcs.length === before.arcs.length && Boolean(before.arcs[index].fault),
  })),
});

export function dress(scene, rooms = []) {
  const styles = new Map(
    scene.clusters.flatMap((cluster) =>
      cluster.nodes.map(({ id, ballot }) => [id, { ...styleOf(cluster, scene), ballot }]),
    ),
  );
  const hasSentEarly = ({ id }) => scene.sentEarly?.includes(id);
  return {
    isByHand: true,
    hasBand: true,
    open: scene.clusters.map(({ id }) => id),
    ...scene,
    clusters: scene.clusters.map((cluster, index) => ({
      ...cluster,
      hue: cluster.id, // a re-enactment has only some of the bank's clusters
      cardRoom: rooms[index],
      showsBallots: styleOf(cluster, scene).showsBallots,
      nodes: cluster.nodes.map((node) =>
        dressNode({ ...node, hasSentEarly: hasSentEarly(node) }, cluster, styles.get(node.id)),
      ),
    })),
    messages: merged(scene.messages.filter((message) => !isIncidental(message))).map((message) =>
      dressMessage(message, styles),
    ),
    passed: scene.passed?.map((message) => dressMessage(message, styles)),
  };
}

/** These say nothing that the message beside them does not. */
const isIncidental = ({ isQuiet, type }) =>
  isQuiet && ["newview", "move.reserve", "move.reply", "map.news"].includes(type);

function styleOf({ nodes }, { clusters }) {
  const isLone = clusters.length === 1 && nodes.length > 1;
  const hueOf = (ballot) => (isLone && ballot ? BALLOT_HUES[nodes.findIndex(({ id }) => id === ballot[1])] : undefined);
  const hasRivalBallots = nodes.length > 1 && nodes.some(({ ballot }) => ballot?.[0] > 1);
  return { hueOf, hasRivalBallots, showsBallots: isLone || hasRivalBallots };
}

const troubleOf = ({ isCutOff, isStalled, hasSentEarly }) =>
  [isCutOff && "cut off", isStalled && "disk stalled", hasSentEarly && "not written"].filter(Boolean);

function noteOf(node, showsBallots) {
  const { state, role, ballot, hasTimedOut, isForced } = node;
  if (state !== "up") return state;
  const trouble = troubleOf(node);
  if (role === "learner") return [...trouble, "no vote yet"].join(", ");
  const rank = role === "follower" ? showsBallots && trouble.length === 0 && "promised" : role;
  return [
    role === "candidate" && ((isForced && "forced") || (hasTimedOut && "timed out")),
    rank && (showsBallots ? `${rank} ${ballotText(ballot)}` : rank),
    ...trouble,
  ]
    .filter(Boolean)
    .join(", ");
}

function dressNode(node, { first = 0 }, { hueOf, showsBallots }) {
  const cells = Object.entries(node.cells).map(([slot, cell]) => [
    slot,
    cell.deeds ? dressCell(cell, slot < first, { hueOf, showsBallots }) : cell,
  ]);
  return {
    ...node,
    note: noteOf(node, showsBallots),
    isHurt: troubleOf(node).length > 0,
    hue: hueOf(node.ballot),
    cells: Object.fromEntries(cells),
  };
}

const lettersOf = (deeds) => [...new Set(deeds.map(({ tx }) => tx).filter(Boolean))];

/** The NEW-VIEWs of two leaders are different values. */
const ownedText = (deed) => `${deed.leader ? `n${deed.leader}’s ` : ""}${deedText(deed)}`;

const deedWords = (deed) => `${deed.tx ?? ""} ${ownedText(deed)}${deed.isVoid ? " without effect" : ""}`.trim();

function dressCell({ deeds, ballot, replaced, ...cell }, isEarlier, { hueOf, showsBallots }) {
  const isMinor = isEarlier || (isHousekeeping(deeds[0].word) && deeds[0].word !== "no-op");
  return {
    ...cell,
    ballot,
    ballotNote: showsBallots && !isMinor ? ballotText(ballot) : "",
    ...(isEarlier && deeds[0].word === "transfer" ? { label: "setup" } : lettering(deeds)),
    hue: isMinor ? undefined : hueOf(ballot),
    isMinor,
    isNamed: !isEarlier && deeds[0].word === "finish", // the stories speak of the end record
    replaced: replaced && { text: deedWords(replaced[0]), short: shortly(replaced) },
  };
}

const shortly = (deeds) => lettersOf(deeds).join("") || (deeds[0].leader ? `n${deeds[0].leader}` : "old");

/** A word stands only behind the letters that it is true of. The second line and the title have the rest. */
function lettering(deeds) {
  const txs = lettersOf(deeds.filter(({ word }) => word === deeds[0].word));
  if (deeds.length === 1) return { txs, label: `${ownedText(deeds[0])}${deeds[0].isVoid ? " fails" : ""}` };
  const wordOf = ({ tx, word }) => (tx && !txs.includes(tx) ? "…" : deedText({ word }));
  const others = deeds.filter((deed) => wordOf(deed) === "…").map(deedWords);
  return {
    txs,
    label: [...new Set(deeds.map(wordOf))].join(", "),
    title: deeds.map(deedWords).join("; "),
    ...(others.length > 0 && { note: `and ${others.join(", ")}` }),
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
    // A letter would claim all of those slots for one transfer.
    if (first && first.s + 1 <= message.s && !isQuiet) pills.set(key, { ...first, tx: "", upTo: message.s });
    else pills.set(first && !isQuiet ? id : key, message);
  }
  return [...pills.values()];
}

export function dressMessage(message, styles) {
  if (message.from === "client" || message.to === "client") return { ...message, look: "client" };
  const { hueOf, hasRivalBallots, ballot } = styles?.get(message.from) ?? { hueOf: () => undefined };
  const written = { ...writeMessage(message, hasRivalBallots), ...(message.isPeers && BETWEEN_PEERS[message.type]) };
  const label = message.count > 1 ? `${written.label} +${message.count - 1}` : written.label;
  return {
    ...message,
    ...written,
    ...(message.isHeld ? { label: `held: ${written.short}`, short: "held" } : { label }),
    hue: hueOf(message.b ?? ballot),
    cargo: cargoOf(message, hueOf),
  };
}

function cargoOf({ values = [], first, last }, hueOf) {
  if (first) return [{ text: first === last ? `slot ${first}` : `slots ${first}–${last}` }];
  const cargo = values
    .filter(({ deeds: [{ word }] }) => word === "no-op" || !isHousekeeping(word))
    .map(({ slot, b, deeds: [deed] }) => ({
      text: `${ownedText(deed)} in slot ${slot}${b ? ` ${ballotText(b)}` : ""}`,
      tx: deed.tx,
      hue: hueOf(b),
      isChosen: !b,
    }));
  return cargo.length > CARGO_MAX
    ? [cargo.find(({ isChosen }) => !isChosen) ?? cargo[0], { text: `and ${cargo.length - 1} more` }]
    : cargo;
}

/** The card of a story about memory and disk shows the node that has just acted. */
export function storageMiniatureOf(scene) {
  const { clusters, active } = dress(scene);
  return { isMiniature: true, clusters: [clusters.find(({ id }) => id === active) ?? clusters.at(-1)], messages: [] };
}

/** What any other card of Learn has room for: the nodes, the messages and the locks. */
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
