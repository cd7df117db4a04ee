/** Makes a trace for beats.js of the steps that the site stores with a transaction (bankweb/ledger/lookup/steps.py). */

import { begin } from "../feed/reducer.js";
import { provesLeading } from "./impliedslots.js";
import { reporterOf } from "./world.js";

/** The steps know of no log, balance or fault. They show who leads: an event "leads" marks that for world.js. */
export function traceOfSteps({ steps, clusters }) {
  const topology = { clusters: clusters.toSorted((a, b) => a.id - b.id) };
  const state = begin({ src: "steps", t0: steps[0].ts, topology });
  for (const node of Object.values(state.nodes)) node.up = "up";
  const events = steps.map((step, index) => ({ ...step, q: index + 1 }));
  const marks = [];
  for (const { nodes } of clusters) {
    const here = events.filter((event) => nodes.includes(reporterOf(event)));
    const [first, ...later] = here.filter((step) => provesLeading(step, state.nodes));
    if (!first) continue;
    // If another node was asked first, this one may have been elected since.
    if (reporterOf(here[0]) === first.n) state.nodes[first.n].role = "leader";
    const since = here.find((event) => reporterOf(event) === first.n);
    marks.push(...[since, ...later].map((step) => ({ k: "leads", n: reporterOf(step), ts: step.ts - 1 })));
  }
  return { state, events: [...marks, ...events] };
}
