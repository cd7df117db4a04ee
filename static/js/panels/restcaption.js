/** The sentence below a bank at rest. It names every trouble, the gravest first. */

import { count } from "../base/format.js";
import { faultOf, figures, hasMajority, isRestarting, leaderOf, reachesMajority } from "../feed/select.js";
import { isDrained } from "../shell/drained.js";
import { OFFLINE_CAPTION } from "../shell/frame.js";
import { list } from "../stage/phrases.js";

/** Traffic above this many transactions a second is a load, not the site's own background. */
const LOAD_PER_S = 50;
/** The sentence on planned restarts stays this long, so that it does not flicker between two of them. */
const TURN_US = 2_000_000;

export const isOffline = (store) => !store.isConnected && !store.held;

const clustersOf = (view) => Object.values(view.clusters);
/** "Cluster 1 has" or "Clusters 1 and 3 have". */
const subject = (ids, one, many) => (ids.length > 1 ? `Clusters ${list(ids)} ${many}` : `Cluster ${ids[0]} ${one}`);
const sentences = (...parts) => parts.filter(Boolean).join(" ");

function remedyOf(view, { nodes }) {
  const missing = Math.floor(nodes.length / 2) + 1 - nodes.filter((id) => view.nodes[id].up === "up").length;
  if (missing <= 0) return "its links work again";
  return missing > 1 ? `${missing} nodes are back` : "a node is back";
}

function lackOfMajority(store) {
  const { view } = store;
  const isOut = ({ id, nodes }) =>
    !hasMajority(view, id) && !nodes.every((node) => isRestarting(view, view.nodes[node]));
  const down = clustersOf(view).filter(isOut);
  const [drained, stalled] = [true, false].map((is) =>
    down.map(({ id }) => id).filter((id) => isDrained(store, id) === is),
  );
  return sentences(
    stalled.length > 0 && subject(stalled, "has no majority.", "have no majority, so they decide nothing."),
    stalled.length === 1 && `It decides nothing until ${remedyOf(view, view.clusters[stalled[0]])}.`,
    drained.length > 0 &&
      `${subject(drained, "is down. It is", "are down. They are")} drained${stalled.length > 0 ? "" : ", so no account is affected"}.`,
  );
}

function plannedRestart(view) {
  const isUnderWay =
    view.feed.some(({ planned, ts }) => planned && view.ts - ts < TURN_US) ||
    Object.values(view.nodes).some((node) => isRestarting(view, node));
  return isUnderWay && "The nodes restart in turn to learn of a new cluster.";
}

function lackOfLeader(view) {
  const ids = clustersOf(view)
    .map(({ id }) => id)
    .filter((id) => hasMajority(view, id) && !leaderOf(view, id));
  return ids.length > 0 && `${subject(ids, "has", "have")} no leader at the moment.`;
}

/** "n2 and n8 are down. n5 is paused." */
function absences(nodes) {
  const stateOf = ({ up }) => (up === "up" ? "cut off" : up);
  return [...new Set(nodes.map(stateOf))].map((state) => {
    const ids = nodes.filter((node) => stateOf(node) === state).map(({ id }) => `n${id}`);
    return `${list(ids)} ${ids.length > 1 ? "are" : "is"} ${state}.`;
  });
}

function faultyLinks(view, links) {
  const pairs = new Set(links.map(({ a, b }) => [a, b].sort().join()));
  if (pairs.size !== 1) return pairs.size > 1 && `${pairs.size} links have faults.`;
  const [{ a, b }] = links;
  const isBothWays = faultOf(view, a, b) === faultOf(view, b, a);
  return `Link n${a} ${isBothWays ? "↔" : "→"} n${b}: ${faultOf(view, a, b)}.`;
}

/** The faults that leave their cluster a majority, and the clusters that have them. */
function lesserFaults(view) {
  const nodes = Object.values(view.nodes).filter(
    (node) => hasMajority(view, node.cluster) && !reachesMajority(view, node) && !isRestarting(view, node),
  );
  const homeOf = ({ a, b }) => view.nodes[a].cluster === view.nodes[b].cluster && view.nodes[a].cluster;
  const links = Object.values(view.cuts).filter(
    (link) => !homeOf(link) || [link.a, link.b].every((id) => reachesMajority(view, view.nodes[id])),
  );
  const homes = [...nodes.map(({ cluster }) => cluster), ...links.map(homeOf)];
  return {
    said: sentences(...absences(nodes), faultyLinks(view, links)),
    clusters: clustersOf(view)
      .map(({ id }) => id)
      .filter((id) => homes.includes(id)),
  };
}

function troubles(store) {
  const { view } = store;
  const grave = sentences(lackOfMajority(store), plannedRestart(view) || lackOfLeader(view));
  const { said, clusters } = lesserFaults(view);
  if (grave || clusters.length === 0) return sentences(grave, said);
  const leader = clusters.length > 1 ? "" : `, led by n${leaderOf(view, clusters[0])}`;
  return `${said} ${subject(clusters, "carries", "carry")} on with a majority${leader}.`;
}

function calm(view) {
  const { committed } = figures(view);
  if (committed > LOAD_PER_S) {
    return `About ${count(Number(committed.toPrecision(2)))} transactions a second. The logs show a sample of the slots.`;
  }
  return `${clustersOf(view).length > 1 ? "Each cluster agrees" : "The cluster agrees"} on one log.`;
}

/** @param {string} [calmCaption] what to say if there is no trouble */
export function restCaption(store, calmCaption) {
  if (isOffline(store)) return OFFLINE_CAPTION;
  if (store.view.src === "judged") return "The nodes of the program under test.";
  return troubles(store) || calmCaption || calm(store.view);
}
