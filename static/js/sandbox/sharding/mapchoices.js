/** What the visitor can do on a small map, and the figures in a story's captions. */

import { isAllowed } from "../allowed.js";

export const PLACEMENTS = {
  ranges: { short: "ranges", label: "Ranges of numbers" },
  hash: { short: "hash", label: "Hash, modulo the number of clusters" },
  ring: { short: "ring", label: "Consistent hashing, on a ring" },
  directory: { short: "directory", label: "A directory: one stored table" },
  hints: { short: "hints (ours)", label: "Owners and hints, as in this bank" },
};
export const TRAFFIC = {
  neighbours: { short: "neighbours", label: "Each account pays the next" },
  groups: { short: "groups", label: "Groups of friends pay each other" },
  newest: { short: "newest", label: "The newest accounts are the busiest" },
  shop: { short: "one shop", label: "Everybody pays one shop" },
};

const othersIn = (choices, chosen, verb) =>
  Object.entries(choices).flatMap(([name, { label }]) => (name === chosen ? [] : { label, move: `${verb} ${name}` }));

/** The accounts from `id` on that lie in one cluster, up to the first that does not. */
export function runFrom(accounts, id) {
  const rest = accounts.slice(id - 1);
  const end = rest.findIndex(({ cluster }) => cluster !== rest[0].cluster);
  return end < 0 ? rest : rest.slice(0, end);
}

export const beginsRange = (accounts, id) => accounts[id - 2]?.cluster !== accounts[id - 1].cluster;

export const spanOf = (run) => (run.length > 1 ? `${run[0].id}–${run.at(-1).id}` : String(run[0].id));

/** A range is cut before the account. Its upper part goes to a new cluster, or to one that exists. */
function splitsAt({ placement, accounts, clusters, canGrow }, id) {
  if (placement !== "ranges" || beginsRange(accounts, id)) return [];
  const upper = runFrom(accounts, id);
  const others = clusters.filter((cluster) => cluster.id !== upper[0].cluster);
  return [
    ...(canGrow ? [[clusters.length + 1, "a new cluster"]] : []),
    ...others.map((cluster) => [cluster.id, `cluster ${cluster.id}`]),
  ].map(([cluster, name]) => ({
    label: `Split here: give ${spanOf(upper)} to ${name}`,
    move: `split ${id} ${cluster}`,
  }));
}

/** The hints of an account's last two moves. */
const lateHintsOf = ({ id, epoch }) =>
  [epoch - 1, epoch]
    .filter((each) => each > 0)
    .map((each) => ({ label: `Let the hint of epoch ${each} reach the client`, move: `late ${id} ${each}` }));

/** The menu of an account, or of the choice of "placement" or "traffic". */
export function menuOf(scene, kind, id) {
  const { placement, traffic, accounts, clusters } = scene;
  const isFree = ["directory", "hints"].includes(placement);
  if (id === "traffic") return othersIn(TRAFFIC, traffic, "traffic");
  const learning = isFree ? [{ label: "Let the planner learn from the traffic", move: "learn" }] : [];
  if (kind === "choice") return [...learning, ...othersIn(PLACEMENTS, placement, "place")];
  const others = clusters.filter((cluster) => isFree && cluster.id !== accounts[id - 1].cluster);
  return [
    { label: `Let the client find account ${id}`, move: `ask ${id}` },
    ...others.map((cluster) => ({ label: `Move to cluster ${cluster.id}`, move: `move ${id} ${cluster.id}` })),
    ...splitsAt(scene, id),
    ...lateHintsOf(accounts[id - 1]),
  ];
}

/** The scene with a mark on the account of `move`, if it has one. */
export const pointedOnMap = (scene, move) => ({ ...scene, pointed: parseInt(move.split(" ")[1], 10) });

/** A caption names a figure of its own beat as {across}, and one of beat 2 as {2.across}. */
export function mapBeatsOf(beats, setup) {
  const isFixed = !["place", "traffic", "add", "remove", "learn"].some((verb) => isAllowed(verb, setup));
  const isBare = isFixed && !["ask", "late", "split"].some((verb) => isAllowed(verb, setup));
  return beats.map(({ caption, scene, question, move, end, reached }, index) => ({
    question,
    move,
    end,
    reached,
    kind: "sandbox",
    scene: { ...scene, isFixed, isBare },
    caption: caption.replace(
      /\{(?:(\d+)\.)?(\w+)\}/g,
      (text, at, name) => beats[at ?? index]?.scene.figures[name] ?? text,
    ),
  }));
}
