/** Announces changes of leaders and nodes to screen readers. */

import { FAULTS, RETURNS } from "../base/declared.js";
import { find, text } from "../base/dom.js";

const ANNOUNCED_KINDS = new Set(["paxos.leader", ...Object.keys(FAULTS), ...RETURNS, "check", "link.cut"]);
const SENTENCES_MAX = 3;

/** Returns a state listener. */
export function startAnnouncements(narrate) {
  let lastSequence = null;
  return (view) => {
    // The first state only sets the starting point: its events are not new.
    const newEvents = lastSequence === null ? []
      : view.feed.filter((event) => event.q > lastSequence && ANNOUNCED_KINDS.has(event.k));
    lastSequence = Math.max(lastSequence ?? 0, view.q);
    const sentences = newEvents.slice(-SENTENCES_MAX).map((event) => narrate(event));
    if (sentences.length > 0) text(find("[data-announce]"), sentences.join(". "));
  };
}
