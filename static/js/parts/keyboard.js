/** Keyboard shortcuts, listed in templates/partials/key_rows.html. */

import { find } from "../dom.js";

/** Pressing `g` and then a letter goes to a page. The letter must follow within this time. */
const SECOND_KEY_MS = 1_500;
/** For this long after a digit is typed, "." and "," are part of a number, not shortcuts. */
const NUMBER_MS = 2_000;

const isTyping = (target) =>
  target instanceof Element && target.closest("input:not([type=range]), select, textarea, [contenteditable]") !== null;
const isActivatedBySpace = (target) => target instanceof Element && target.closest("button, summary") !== null;

/**
 * @param {Record<"play"|"back"|"forward"|"earlier"|"later"|"live"|"keys"|"close", () => void>} actions
 */
export function startKeyboard(actions) {
  let secondKeyDeadline = 0;
  let numberDeadline = 0;
  const pageByKey = {
    c: "Cluster", x: "Consensus", t: "Transactions", m: "Shards", r: "Redistribution", b: "Benchmarks", s: "Test sets", v: "Recordings", h: "Help",
  };

  function goToPage(key) {
    const links = [...document.querySelectorAll(".nav a")];
    links.find((link) => link.textContent.trim() === pageByKey[key])?.click();
  }

  document.addEventListener("keydown", (event) => {
    if (event.key === "Escape") actions.close();
    if (event.ctrlKey || event.metaKey || event.altKey || isTyping(event.target)) return;
    if (/^\d$/.test(event.key)) numberDeadline = event.timeStamp + NUMBER_MS;
    if (event.timeStamp < numberDeadline && ",.".includes(event.key)) return;
    if (event.timeStamp < secondKeyDeadline && event.key in pageByKey) {
      secondKeyDeadline = 0;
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
      g: () => { secondKeyDeadline = event.timeStamp + SECOND_KEY_MS; },
    }[event.key];
    if (!action) return;
    event.preventDefault();
    action();
  });
}
