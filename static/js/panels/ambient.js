/** Keeps the label and the switch of the ambient traffic (templates/partials/ambient.html) up to date. */

import { attribute, find, text } from "../base/dom.js";

/** `why` names what has silenced or paused the traffic. */
function statusOf({ mode, rate, why }) {
  if (mode === "off") return { words: "off", title: null };
  if (mode === "on") return { words: `${rate} a second`, title: null };
  return { words: "paused", title: mode === "silent" ? `Paused during ${why}` : `Paused: ${why}` };
}

/** @param {object} head the bank's newest state. A site that has sent no such traffic has said nothing of it. */
export function showAmbient(head) {
  const ambient = head.ambient ?? { mode: "off" };
  const form = find("#ambient");
  const isOn = ambient.mode !== "off";
  const { words, title } = statusOf(ambient);
  attribute(find("[role=switch]", form), "aria-checked", String(isOn));
  attribute(form.elements.on, "value", isOn ? "0" : "1");
  attribute(form, "title", title);
  text(find("[data-ambient]", form), words);
}
