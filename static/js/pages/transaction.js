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
  follow(root, new Steps(root, shell));
}

async function follow(root, steps) {
  let shownCount = -1;
  let awaitsNodes = true;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const reply = await fetchSteps(root.dataset.steps);
    if (reply.problem) {
      steps.say(`The steps could not be fetched: ${reply.problem}`);
    } else if (reply.steps.length > 0) {
      steps.say("");
      if (reply.steps.length !== shownCount) awaitsNodes = steps.update(reply.steps, reply.clusters).missing.length > 0;
      shownCount = reply.steps.length;
    }
    if (reply.settled) root.dataset.stepsReady = "";
    // A node that is cut off or slow may report much later than the others.
    if (reply.settled && (!awaitsNodes || reply.steps.length === 0)) break;
    await new Promise((resume) => setTimeout(resume, POLL_MS));
  }
  if (shownCount < 0) steps.say(NOT_RECORDED);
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
