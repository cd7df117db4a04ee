/** What the map says of each `Frame` (division.js) of the step *Divide*. */

import { count } from "../base/format.js";
import { accounts } from "./idioms.js";

const WHOLE_GROUPS = "whole groups";
const precisely = (share) => `${share.toFixed(1)} %`;

/** The forecast's planner moves many accounts in each round, so it is not FM. */
const refinerOf = (division) =>
  [division, ...division.candidates].some(({ method }) => method.startsWith("forecast")) ? "The planner" : "FM";

const CAPTIONS = {
  contract: (_, { method }) =>
    method === WHOLE_GROUPS
      ? "The planner contracts the hypergraph: the movable accounts of each group become one vertex."
      : "The planner contracts the hypergraph, level by level: accounts that share nets become one vertex.",
  place(_, { method }) {
    if (method === WHOLE_GROUPS)
      return "Each group gets a cluster: where most of its accounts are, if there is room. No net inside a vertex is cut.";
    if (method === "v-cycle") return "The vertices start in the clusters that an earlier multilevel search gave them.";
    if (method === "trial + FM") return "The accounts start in the clusters that the planner's trial gave them.";
    return "This small hypergraph is divided among the clusters, so that few nets are cut.";
  },
  unfold: (_, division) =>
    division.method === WHOLE_GROUPS
      ? "The vertices unfold into their accounts again."
      : `The vertices unfold, level by level. On each, ${refinerOf(division).replace("The", "the")} moves those that lower the cut.`,
  refine: ({ moved }, division) =>
    `${refinerOf(division)} tries single accounts in other clusters, and ${moved ? `reassigns ${count(moved)}: to lower the cut, spare a move or keep the balance` : "finds no move that pays"}.`,
  settle: ({ moved }) => `The price of a move and the limits of the plan give ${accounts(moved)} another cluster.`,
  choice(_, { candidates: [{ method, moves }, rival], why }) {
    const name = method[0].toUpperCase() + method.slice(1);
    return `“${name}” won${moves < rival.moves ? ", with fewer moves" : ""}. ${why}`;
  },
};

export const frameCaption = (frame, division) => CAPTIONS[frame.kind](frame, division);

export const frameFacts = ({ method }) => `on paper only · method: ${method}`;

/** A trial's candidates show their over-fitting. Their moves are not those of the plan, which the next beat counts. */
function candidateFigure({ method, cut_pct: cut, unseen_cut_pct: unseen, moves }, place) {
  const name = `${place ? "not chosen" : "chosen"}: ${method}`;
  return Number.isFinite(unseen)
    ? { values: [cut, unseen].map(precisely), label: `${name}\ncut: known → new transfers` }
    : { values: [precisely(cut)], label: `${name}, ${count(moves)} moves` };
}

/** @returns {import("./figures.js").Figures} */
export function frameFigures(frame, { cut_pct: before, transactions, candidates }) {
  const meters = [{ was: before, value: frame.cut_pct }];
  if (frame.kind === "choice") {
    const [share, rate] = candidates.map(candidateFigure);
    return {
      share,
      rate,
      meters: candidates.map((one) => ({ was: before, value: one.unseen_cut_pct ?? one.cut_pct })),
    };
  }
  const cuts = frame.kind === "contract" ? [before] : [before, frame.cut_pct];
  return {
    share: { values: cuts.map(precisely), label: `the cut, of ${count(transactions)} transfers` },
    rate: {
      values: [count(frame.vertices)],
      label: frame.level ? `vertices, joined by ${count(frame.nets)} transfers` : "accounts in the hypergraph",
    },
    meters,
  };
}
