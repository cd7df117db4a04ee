/** The page of one transaction. It polls the transaction's traced steps until all nodes have reported them. */

import { find, show } from "../dom.js";
import { Steps } from "../parts/steps.js";

const POLL_MS = 500;
const ATTEMPTS_MAX = 40;
const NOT_RECORDED =
  "Its steps were not recorded. That happens in a batch, above 50 single calls per second, or if no node could report them.";

/** @param {{store: import("../store.js").Store, narrate: Function, moves: import("../moves.js").PlaybackControls}} shell */
export function start(shell) {
  const root = find("[data-steps]");
  if (!root) return;
  show(root, true);
  pollSteps(root, new Steps(root, shell));
}

async function pollSteps(root, stepsPanel) {
  let shownCount = -1;
  let awaitsNodes = true;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const reply = await fetchSteps(root.dataset.steps);
    if (reply.problem) {
      stepsPanel.showNote(`The steps could not be fetched: ${reply.problem}`);
    } else if (reply.steps.length > 0) {
      stepsPanel.showNote("");
      if (reply.steps.length !== shownCount) {
        const { missing: missingNodes } = stepsPanel.update(reply.steps, reply.clusters);
        awaitsNodes = missingNodes.length > 0;
      }
      shownCount = reply.steps.length;
    }
    if (reply.settled) root.dataset.stepsReady = "";
    // Even if the site expects no more steps (`settled`), a slow or cut-off node may report later.
    if (reply.settled && (!awaitsNodes || reply.steps.length === 0)) break;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  if (shownCount < 0) stepsPanel.showNote(NOT_RECORDED);
  root.dataset.stepsReady = "";
}

async function fetchSteps(url) {
  try {
    const response = await fetch(url, { headers: { accept: "application/json" } });
    const body = await response.json();
    return response.ok ? body : { problem: body.detail ?? `status ${response.status}` };
  } catch (error) {
    return { problem: error.message };
  }
}
