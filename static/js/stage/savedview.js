/** The script of a saved web page of a bank. It plays the beats that were ticked, in the view that was on the screen. */

import { start as startWith } from "./standalone.js";
import { drawingIn } from "./viewdrawings.js";

export function start(root, beats) {
  const ticked = beats.filter(({ isSkipped }) => !isSkipped);
  startWith(root, ticked, drawingIn(beats));
}
