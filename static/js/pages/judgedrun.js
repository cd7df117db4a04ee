/** The recording of a set that the judge ran on another program. */

import { showJudgedSet } from "../panels/judgedset.js";
import { toast } from "../shell/toasts.js";

export function start(shell) {
  let isDue = true;
  shell.store.subscribe(() => {
    if (!isDue || !("replayReady" in document.body.dataset)) return;
    isDue = false;
    showJudgedSet(shell).catch((error) => toast(`The recording cannot be read: ${error.message}`, "bad"));
  });
}
