/**
 * Shows which step the partitioner has reached while it computes a redistribution plan. It reads `view.hg`, which
 * summarizes the partitioner's trace events, because these arrive more often than the page polls.
 *
 * The partitioner merges accounts into ever coarser levels, places the coarsest level, and then refines the placement.
 */

import { attribute, find, findAll, show, text } from "../dom.js";
import { count } from "../format.js";

/** The index in the page's list of steps for each kind of partitioner event. */
const STEP_OF = { snapshot: 1, level: 1, moves: 2, quality: 3 };

/** Describe what the partitioner is doing now. */
export function said(hg) {
  const which = hg.trial ? "Trial on a part of the traffic" : "Plan for all of the traffic";
  switch (hg.is) {
    case "level": return `${which}: grouping accounts that trade often, ${count(hg.vertices ?? 0)} groups so far.`;
    case "moves": return `${which}: ${count(hg.moved)} accounts tried in other clusters.`;
    case "quality": return `${which}: found a placement; others may be better.`;
    default: return "Reading the traffic to see who trades with whom.";
  }
}

/** The index of the current step. Moves on any level finer than the coarsest count as refinement. */
export function stepOf(hg, coarsest) {
  const step = STEP_OF[hg.is] ?? 0;
  return step === 2 && hg.level < coarsest ? 3 : step;
}

export class Stepper {
  constructor(plan) {
    this.plan = plan;
    this.coarsest = 0;
  }

  /** @param {object} view the displayed state */
  update(view) {
    const { hg } = view;
    if (hg?.plan !== this.plan || find("#state")?.dataset.status !== "planning") return;
    this.coarsest = hg.is === "level" ? hg.level : Math.max(this.coarsest, hg.level);
    const now = stepOf(hg, this.coarsest);
    findAll("#state .stepper li").forEach((item, index) => {
      attribute(item, "data-step", index < now ? "done" : index === now ? "now" : "later");
    });
    const words = find("[data-partitioner]");
    show(words, true);
    text(words, said(hg));
  }
}
