/** Keyboard shortcuts, listed in templates/partials/key_rows.html. */

import { find, findAll } from "../base/dom.js";
import { shortcutOf } from "../base/keys.js";

/** Pressing `g` and then a letter goes to a page. The letter must follow within this time. */
const SECOND_KEY_MS = 1_500;
/** For this long after a digit is typed, "." and "," are part of a number, not shortcuts. */
const NUMBER_MS = 2_000;

const isTyping = (target) =>
  target instanceof Element && target.closest("input:not([type=range]), select, textarea, [contenteditable]") !== null;
const isActivatedBySpace = (target) => target instanceof Element && target.closest("button, summary") !== null;

/**
 * @param {Record<"play"|"back"|"forward"|"earlier"|"later"|"live"|"present"|"keys"|"close", () => void>} actions
 */
export function startKeyboard(actions) {
  let secondKeyDeadline = 0;
  let numberDeadline = 0;

  document.addEventListener("keydown", (event) => {
    const key = shortcutOf(event);
    if (event.key === "Escape") actions.close();
    if (!key || isTyping(event.target)) return;
    if (/^\d$/.test(key)) numberDeadline = event.timeStamp + NUMBER_MS;
    if (event.timeStamp < numberDeadline && ",.".includes(key)) return;
    const pageLink = event.timeStamp < secondKeyDeadline && find(`#menu [data-key="${CSS.escape(key)}"]`);
    if (pageLink) {
      secondKeyDeadline = 0;
      pageLink.click();
      return;
    }
    const action = {
      " ": isActivatedBySpace(event.target) ? null : actions.play,
      ",": actions.back,
      ".": actions.forward,
      "[": actions.earlier,
      "]": actions.later,
      l: actions.live,
      p: actions.present,
      "?": actions.keys,
      "/": () => findAll("main input").find((field) => field.checkVisibility())?.focus(),
      g: () => { secondKeyDeadline = event.timeStamp + SECOND_KEY_MS; },
    }[key];
    if (!action) return;
    event.preventDefault();
    action();
  });
}
