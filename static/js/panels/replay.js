/** What can be done with the beats of a real bank: save them, or rebuild the one that is shown in the sandbox. */

import { find } from "../base/dom.js";
import { read } from "../base/rest.js";
import { toast } from "../shell/toasts.js";

/** @param {import("../stage/stage.js").Stage} stage */
export const replayActions = (stage) => ({
  save: () => offerToSave(stage),
  "what-if": () => whatIf(stage).catch(({ message }) => toast(`This beat cannot be re-enacted: ${message}.`, "warn")),
});

async function offerToSave({ root, player, picture }) {
  try {
    if (player.beats[0].content) {
      const { save } = await import("bank/stage/save.js");
      await save(root, player.beats, "../map/savedmap.js", ["map"]);
    } else {
      player.play(false);
      const { openSlides } = await import("bank/stage/slides.js");
      await openSlides(root, player, "", { picture });
    }
  } catch (error) {
    toast(`Not saved: ${error.message}`, "bad");
  }
}

async function whatIf({ root, player }) {
  player.play(false);
  const beat = player.beats[player.index];
  if (!beat.foldWith) throw new Error("it shows no transfer, election or batch");
  const { reenactmentOf, unrecordedOf } = await import("bank/stage/reenactment.js");
  // A recording may be of another bank.
  const lastKnown = "live" in document.body.dataset ? await lastKnownBalances(beat.foldWith(unrecordedOf)) : {};
  const { bank, moves, about, caveat, lacks } = beat.foldWith((moment, before) =>
    reenactmentOf(moment, before, lastKnown),
  );
  if (lacks) throw new Error(lacks);
  const heading = caveat && { title: "A re-enactment", about: caveat };
  const { linkText } = await import("bank/sandbox/link.js");
  location.assign(
    `${find("[data-sandbox]", root).dataset.sandbox}${linkText({ bank, moves, reenacts: about, ...heading })}`,
  );
}

/** Those that a replica which still runs can tell. */
async function lastKnownBalances(accounts) {
  const answers = await Promise.all(accounts.map((id) => read(`accounts/${id}/replicas/`)));
  return Object.fromEntries(
    answers.filter(({ balance }) => balance !== null).map(({ account, balance }) => [account, balance]),
  );
}
