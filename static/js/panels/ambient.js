/** Shows the status of ambient traffic, the background transfers that the site generates, next to its switch. */

import { find, text } from "../base/dom.js";

/** The status text. `why` names what has silenced or paused the traffic. */
export function ambientStatusText({ mode, rate, why }) {
  if (mode === "on") return `${rate} transfers/s`;
  if (mode === "off") return "off";
  return mode === "silent" ? `silent during ${why}` : `paused: ${why}`;
}

/** @param {object} view the displayed state */
export function showAmbient(view) {
  if (!view.ambient) return;
  text(find("[data-ambient]"), ambientStatusText(view.ambient));
}
