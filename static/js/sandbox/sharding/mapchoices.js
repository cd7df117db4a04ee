/** What the visitor can do on a small map, and the figures in a story's captions. */

import { isAllowed } from "../allowed.js";

export const PLACEMENTS = {
  ranges: { short: "ranges", label: "Ranges of numbers" },
  hash: { short: "hash", label: "Hash, modulo the number of clusters" },
  ring: { short: "ring", label: "Consistent hashing, on a ring" },
  directory: { short: "directory", label: "A directory, to move accounts freely" },
};
export const TRAFFIC = {
  neighbours: { short: "neighbours", label: "Each account pays the next" },
  groups: { short: "groups", label: "Groups of friends pay each other" },
  newest: { short: "newest", label: "The newest accounts are the busiest" },
  shop: { short: "one shop", label: "Everybody pays one shop" },
};

const othersIn = (choices, chosen, verb) =>
  Object.entries(choices).flatMap(([name, { label }]) => (name === chosen ? [] : { label, move: `${verb} ${name}` }));

/** The menu of an account, or of the choice of "placement" or "traffic". */
export function menuOf({ placement, traffic, accounts, clusters }, kind, id) {
  const isFree = placement === "directory";
  if (id === "traffic") return othersIn(TRAFFIC, traffic, "traffic");
  const learning = isFree ? [{ label: "Let the planner learn from the traffic", move: "learn" }] : [];
  if (kind === "choice") return [...learning, ...othersIn(PLACEMENTS, placement, "place")];
  const others = clusters.filter((cluster) => isFree && cluster.id !== accounts[id - 1].cluster);
  return [
    { label: `Let the client find account ${id}`, move: `ask ${id}` },
    ...others.map((cluster) => ({ label: `Move to cluster ${cluster.id}`, move: `move ${id} ${cluster.id}` })),
  ];
}

/** The scene with a mark on the account of `move`, if it has one. */
export const pointedOnMap = (scene, move) => ({ ...scene, pointed: parseInt(move.split(" ")[1], 10) });

/** A caption names a figure of its own beat as {across}, and one of beat 2 as {2.across}. */
export function mapBeatsOf(beats, setup) {
  const isFixed = !["place", "traffic", "add", "remove", "learn"].some((verb) => isAllowed(verb, setup));
  return beats.map(({ caption, scene, question, move, end, reached }, index) => ({
    question,
    move,
    end,
    reached,
    kind: "sandbox",
    scene: { ...scene, isFixed },
    caption: caption.replace(
      /\{(?:(\d+)\.)?(\w+)\}/g,
      (text, at, name) => beats[at ?? index]?.scene.figures[name] ?? text,
    ),
  }));
}
