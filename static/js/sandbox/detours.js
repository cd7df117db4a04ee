/** Leaving a story, by a move or for another rule or variant, and the way back to it. */

import { currentAddress } from "../base/query.js";
import { movesOf } from "./branches.js";
import { linkText, parseLink } from "./link.js";

/** Whether the link is one that `playWith` has made. */
export const isSwitched = () => Boolean(history.state?.isSwitched);

/** To the last beat of the story that the visitor has come by. */
function linkToStory({ player }, { wayBack, path }) {
  const place = wayBack ? { moves: movesOf(path), told: undefined, at: wayBack.index } : { at: player.index };
  return linkText({ ...parseLink(currentAddress().hash), ...place });
}

/** Play the same moves in another setup. A story's words do not fit that, so the browser's history keeps its link. */
export async function playWith(setup, sandbox, telling) {
  await sandbox.making;
  const story = telling.hasWords ? linkToStory(sandbox, telling) : history.state?.story;
  location.hash = linkText({ ...setup, ...sandbox.played });
  history.replaceState({ isSwitched: true, story }, "");
}

/** The words on the button that returns to the story, and what it does. Nothing, unless the visitor has left one. */
export function leadBack(sandbox, { wayBack }) {
  const link = history.state?.story;
  if (!wayBack && !link) return undefined;
  const goBack = () => {
    sandbox.player.parts.play.focus({ preventScroll: true }); // the button itself is about to go
    if (wayBack) sandbox.inTurn(() => sandbox.show(wayBack.branch, wayBack.index));
    else location.assign(link);
  };
  return ["Back to the story", goBack];
}
