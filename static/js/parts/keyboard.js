/** Keyboard shortcuts, listed in templates/partials/key_rows.html. */

import { find } from "../dom.js";

/** Pressing `g` and then a letter goes to a page. This is how long the second key may take. */
const SECOND_KEY_MS = 1_500;
/** How long after a digit a point or a comma counts as part of a number. */
const NUMBER_MS = 2_000;

const isTyping = (target) =>
  target instanceof Element && target.closest("input:not([type=range]), select, textarea, [contenteditable]") !== null;
const isActivatedBySpace = (target) => target instanceof Element && target.closest("button, summary") !== null;

/**
 * @param {Record<"play"|"back"|"forward"|"earlier"|"later"|"live"|"keys"|"close", () => void>} actions
 */
export function startKeyboard(actions) {
  let secondKeyUntil = 0;
  let inNumberUntil = 0;
  const pages = {
    c: "Cluster", x: "Consensus", t: "Transactions", m: "Shards", r: "Redistribution", b: "Benchmarks", s: "Test sets", v: "Recordings", h: "Help",
  };

  function goToPage(key) {
    const links = [...document.querySelectorAll(".nav a")];
    links.find((link) => link.textContent.trim() === pages[key])?.click();
  }

  document.addEventListener("keydown", (event) => {
    if (event.key === "Escape") actions.close();
    if (event.ctrlKey || event.metaKey || event.altKey || isTyping(event.target)) return;
    // If a number is typed outside a field, its decimal point is not a shortcut.
    if (/^\d$/.test(event.key)) inNumberUntil = event.timeStamp + NUMBER_MS;
    if (event.timeStamp < inNumberUntil && ",.".includes(event.key)) return;
    if (event.timeStamp < secondKeyUntil && event.key in pages) {
      secondKeyUntil = 0;
      goToPage(event.key);
      return;
    }
    const action = {
      " ": isActivatedBySpace(event.target) ? null : actions.play,
      ",": actions.back,
      ".": actions.forward,
      "[": actions.earlier,
      "]": actions.later,
      l: actions.live,
      L: actions.live,
      "?": actions.keys,
      "/": () => find("main input:not([type=hidden])")?.focus(),
      g: () => { secondKeyUntil = event.timeStamp + SECOND_KEY_MS; },
    }[event.key];
    if (!action) return;
    event.preventDefault();
    action();
  });
}
