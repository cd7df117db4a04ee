/** Starts the frame of Learn and the sandbox. They have no live bank, so a first story need not wait for main.js. */

import { startCopy } from "bank/shell/copy.js";
import { startErrors } from "bank/shell/errors.js";
import { startFrame } from "bank/shell/frame.js";
import { startTheme } from "bank/shell/theme.js";
import { startToasts } from "bank/shell/toasts.js";

startFrame();
startToasts();
startErrors();
startTheme(() => {});
startCopy();
document.addEventListener("click", ({ target }) =>
  target.closest("[data-do=dismiss]")?.closest("[data-toast]").remove(),
);
// early.js holds clicks until this event.
dispatchEvent(new Event("controls-started"));
