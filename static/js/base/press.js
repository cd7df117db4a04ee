/** A control that moves or changes while it is pressed loses its click, so drawing waits for the press to end. */

import { find } from "./dom.js";

const PRESSED_CONTROL = ":is(a, button, summary, [type=checkbox], [type=radio]):active";
const RETRY_MS = 50;

/** The newest drawing of each part that waits for a press to end. */
const waiting = new Map();

/** A change of a part can also move a control outside it. */
const wouldDisturb = (part) => part.matches(":active") || (find(PRESSED_CONTROL) !== null && part.checkVisibility());

/** Call `draw` now, or after the press that is under way. */
export function afterPress(part, draw) {
  if (!wouldDisturb(part)) {
    waiting.delete(part);
    draw();
    return;
  }
  const isScheduled = waiting.has(part);
  waiting.set(part, draw);
  if (!isScheduled) setTimeout(retry, RETRY_MS, part);
}

function retry(part) {
  const draw = waiting.get(part);
  if (waiting.delete(part)) afterPress(part, draw);
}
