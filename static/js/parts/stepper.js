/**
 * Shows which step the partitioner has reached while it computes a redistribution plan. It reads `view.hg`, which
 * summarizes the partitioner's trace events, because these arrive more often than the page polls.
 *
 * The partitioner merges accounts into ever coarser levels, places the coarsest level, and then refines the placement.
 */

import { attribute, find, findAll, show, text } from "../dom.js";
import { count } from "../format.js";

/** Indices in the page's list of steps. */
const COARSEN = 1;
const PLACE = 2;
const REFINE = 3;
/** The step for each kind of partitioner event (`hg.is`). */
const STEP_OF = { snapshot: COARSEN, level: COARSEN, moves: PLACE, quality: REFINE };

/** Describe what the partitioner is doing now. */
export function describeProgress(hg) {
  const subject = hg.trial ? "Trial on a part of the traffic" : "Plan for all of the traffic";
  switch (hg.is) {
    case "level": return `${subject}: grouping accounts that trade often, ${count(hg.vertices ?? 0)} groups so far.`;
    case "moves": return `${subject}: ${count(hg.moved)} accounts tried in other clusters.`;
    case "quality": return `${subject}: found a placement; others may be better.`;
    default: return "Reading the traffic to see who trades with whom.";
  }
}

/** The index of the current step. Moves on any level finer than the coarsest count as refinement. */
export function stepOf(hg, coarsest) {
  const step = STEP_OF[hg.is] ?? 0;
  return step === PLACE && hg.level < coarsest ? REFINE : step;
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
    const currentStep = stepOf(hg, this.coarsest);
    findAll("#state .stepper li").forEach((item, index) => {
      if (index === currentStep) attribute(item, "data-step", "now");
      else attribute(item, "data-step", index < currentStep ? "done" : "later");
    });
    const statusLine = find("[data-partitioner]");
    show(statusLine, true);
    text(statusLine, describeProgress(hg));
  }
}
