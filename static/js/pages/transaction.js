/** The page of one transaction. It polls the transaction's traced steps until all nodes have reported them. */

import { find, show } from "../base/dom.js";
import { fetchJson } from "../base/rest.js";
import { BankStage } from "../panels/bankstage.js";
import { clipBeats } from "../panels/recall.js";
import { startStageViews } from "../panels/stageviews.js";

const POLL_MS = 500;
const ATTEMPTS_MAX = 40;
const NOT_RECORDED = "Its steps were not recorded, because no node could report them.";

/** @param {{store: import("../feed/store.js").Store, narrate: Function, moves: import("../feed/playback.js").PlaybackControls}} shell */
export async function start(shell) {
  const root = find("[data-steps]");
  if (!root) return;
  show(root, true);
  const stage = new BankStage(shell, { rests: false });
  startStageViews(stage);
  stage.player.say("Waiting for the nodes to report its steps…");
  const isPlaying = playClip(stage, find("#transaction").dataset.id);
  // The stage plays first; the chart of the steps is below it.
  const { Steps } = await import("bank/panels/steps.js");
  pollSteps(root, new Steps(root, shell), async (reply) => (await isPlaying) || play(shell.store, stage, reply));
}

/** A clip need not wait for the steps. Resolves to whether it has the whole transfer; if not, the steps are played. */
async function playClip(stage, tx) {
  const { beats, isOver } = await clipBeats(tx).catch(() => ({ isOver: false }));
  if (isOver) stage.stage.play(beats);
  return isOver;
}

async function play(store, stage, { id, steps }) {
  show(stage.root, steps?.length > 0);
  if (stage.root.hidden) return;
  await store.sourceOpened;
  await stage.follow(`tx:${id}@${steps[0].ts}`);
}

async function pollSteps(root, stepsPanel, onSettled) {
  let isPlayed = false;
  let shownCount = -1;
  let awaitsNodes = true;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const reply = await fetchJson(root.dataset.steps).catch(({ message }) => ({ problem: message }));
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
    if (!isPlayed && (reply.settled || !awaitsNodes || attempt === ATTEMPTS_MAX - 1)) {
      isPlayed = true;
      onSettled(reply);
    }
    if (reply.settled) root.dataset.stepsReady = "";
    // Even if the site expects no more steps (`settled`), a slow or cut-off node may report later.
    if (reply.settled && (!awaitsNodes || reply.steps.length === 0)) break;
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  if (shownCount < 0) stepsPanel.showNote(NOT_RECORDED);
  root.dataset.stepsReady = "";
}
