/** What can be done with the beats of a real bank: save them, or rebuild the one that is shown in the sandbox. */

import { find } from "../base/dom.js";
import { linkText } from "../sandbox/link.js";
import { toast } from "../shell/toasts.js";

/** @param {import("../stage/stage.js").Stage} stage */
export const replayActions = (stage) => ({ save: () => offerToSave(stage), "what-if": () => whatIf(stage) });

async function offerToSave({ root, player }) {
  try {
    if (player.beats[0].tale) {
      const { save } = await import("bank/stage/save.js");
      await save(root, player.beats, "../map/savedmap.js", ["map"]);
    } else {
      player.play(false);
      const { openSlides } = await import("bank/stage/slides.js");
      await openSlides(root, player);
    }
  } catch (error) {
    toast(`Not saved: ${error.message}`, "bad");
  }
}

function whatIf({ root, player }) {
  player.play(false);
  const { whatIf: { bank, moves, about, lacks } = { lacks: "it shows no transfer, election or batch" } } =
    player.beats[player.index];
  if (lacks) toast(`This beat cannot be re-enacted: ${lacks}.`, "warn");
  else location.assign(`${find("[data-sandbox]", root).dataset.sandbox}${linkText({ bank, moves, reenacts: about })}`);
}
