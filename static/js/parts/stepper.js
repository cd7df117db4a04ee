/**
 * Shows which step the partitioner has reached while it computes a redistribution plan. The partitioner merges
 * accounts into ever larger groups, level by level. It then places the coarsest groups, and refines that placement.
 *
 * `view.hg` (for "hypergraph") summarizes the partitioner's trace events. It is more current than the page's polling.
 */

import { attribute, find, findAll, show, text } from "../dom.js";
import { count } from "../format.js";

/** Indices in the page's list of steps. */
const COARSEN = 1;
const PLACE = 2;
const REFINE = 3;
/** The step for each value of `hg.is`, the kind of the partitioner's latest event. */
const STEP_BY_EVENT = { snapshot: COARSEN, level: COARSEN, moves: PLACE, quality: REFINE };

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
export function stepOf(hg, coarsestLevel) {
  const step = STEP_BY_EVENT[hg.is] ?? 0;
  return step === PLACE && hg.level < coarsestLevel ? REFINE : step;
}

export class Stepper {
  constructor(planId) {
    this.planId = planId;
    this.coarsestLevel = 0;
  }

  /** @param {object} view the displayed state */
  update(view) {
    const { hg } = view;
    if (hg?.plan !== this.planId || find("#state")?.dataset.status !== "planning") return;
    this.coarsestLevel = hg.is === "level" ? hg.level : Math.max(this.coarsestLevel, hg.level);
    const currentStep = stepOf(hg, this.coarsestLevel);
    findAll("#state .stepper li").forEach((item, index) => {
      if (index === currentStep) attribute(item, "data-step", "now");
      else attribute(item, "data-step", index < currentStep ? "done" : "later");
    });
    const statusLine = find("[data-partitioner]");
    show(statusLine, true);
    text(statusLine, describeProgress(hg));
  }
}
