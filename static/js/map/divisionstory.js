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
    `${refinerOf(division)} tries single accounts in other clusters, and ${moved ? `moves ${count(moved)}: to lower the cut, spare a move or keep the balance` : "finds no move that pays"}.`,
  settle: ({ moved }) => `The price of a move and the limits of the plan give ${accounts(moved)} another cluster.`,
  choice: (_, { candidates: [{ method }], why, compared_on: comparedOn }) =>
    `${comparedOn === "trial" ? "A trial on older transfers" : "The planner"} chose “${method}”. ${why}`,
};

export const frameCaption = (frame, division) => CAPTIONS[frame.kind](frame, division);

export const frameFacts = ({ method }) => `on paper only · method: ${method}`;

/** @returns {import("./figures.js").Figures} */
export function frameFigures(frame, { cut_pct: before, transactions, candidates, compared_on: comparedOn }) {
  const meters = [{ was: before, value: frame.cut_pct }];
  if (frame.kind === "choice") {
    const [share, rate] = candidates.map(({ method, cut_pct: cut, moves }, place) => ({
      values: [precisely(cut)],
      // A trial's moves are not those of the plan, which the next beat counts.
      label: `${place ? "not chosen" : "chosen"}: ${method}, ${comparedOn === "trial" ? "cut in the trial" : `${count(moves)} moves`}`,
    }));
    return { share, rate, meters: candidates.map(({ cut_pct: value }) => ({ was: before, value })) };
  }
  const cuts = frame.kind === "contract" ? [before] : [before, frame.cut_pct];
  return {
    share: { values: cuts.map(precisely), label: `the cut, of ${count(transactions)} transfers` },
    rate: {
      values: [count(frame.vertices)],
      label: frame.level ? `vertices, joined by ${count(frame.nets)} transfers` : "accounts",
    },
    meters,
  };
}
