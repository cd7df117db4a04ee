/** Marks glossary terms in a page's text, and shows a term's definition on hover and on focus. */

import { find, findAll, make } from "../base/dom.js";
import { termFinder } from "./glossary.js";

const GAP_PX = 6;
const SKIPPED_ELEMENTS = "a, button, input, select, textarea, code, pre, option, .term, [data-no-terms]";
const SEARCHED_ELEMENTS = ".page-head p, .panel-head p, .scenarios > p, .cluster-slot .label, .legend > span, main dt, main th";

let glossary = null;
let splitAtTerms = null;
let tip = null;
/** The term whose definition the tooltip shows, or null while the tooltip is hidden. */
let shownTerm = null;

/** Fetch the glossary, mark its terms, and handle hover and focus everywhere. */
export async function startTerms() {
  const response = await fetch(new URL("./glossary.json", import.meta.url));
  glossary = await response.json();
  splitAtTerms = termFinder(glossary);
  tip = make("div", { id: "term-tip", role: "tooltip", class: "term-tip", hidden: "" });
  document.body.append(tip);
  for (const [showEvent, hideEvent] of [["pointerover", "pointerout"], ["focusin", "focusout"]]) {
    document.addEventListener(showEvent, (event) => showTip(event.target.closest?.(".term")));
    document.addEventListener(hideEvent, (event) => shownTerm?.contains(event.target) && hideTip());
  }
  document.addEventListener("keydown", (event) => event.key === "Escape" && hideTip());
  // Scrolling must not close the tooltip: the page also scrolls by itself, after a live update or to show the focused term.
  document.addEventListener("scroll", placeTip, { capture: true, passive: true });
  const main = find("main");
  findAll(SEARCHED_ELEMENTS).forEach((root) => markTerms(root, main));
}

/**
 * Mark the glossary terms in `root`. Only a term's first occurrence in the element `scope` becomes a tab stop.
 * `scope.dataset.tabStops` lists the terms that already have one, separated by "|".
 */
export function markTerms(root, scope = root) {
  if (!splitAtTerms) return;
  const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
  const textNodes = [];
  while (walker.nextNode()) if (!walker.currentNode.parentElement.closest(SKIPPED_ELEMENTS)) textNodes.push(walker.currentNode);
  for (const node of textNodes) {
    const parts = splitAtTerms(node.data);
    if (parts.length === 1 && !parts[0].term) continue;
    node.replaceWith(...parts.map(({ text, term }) => (term ? termSpan(text, term, scope) : text)));
  }
}

function termSpan(text, term, scope) {
  const span = make("span", { class: "term", "data-term": term }, text);
  const existingTabStop = scope.querySelector(`.term[tabindex][data-term="${CSS.escape(term)}"]`);
  const isListed = scope.dataset.tabStops?.split("|").includes(term);
  if (!existingTabStop && !isListed) {
    span.tabIndex = 0;
    scope.dataset.tabStops = `${scope.dataset.tabStops ?? ""}|${term}`;
  }
  return span;
}

function showTip(term) {
  // A term that a live update has removed gets no "pointerout".
  if (term || !shownTerm?.isConnected) hideTip();
  if (!term) return;
  // Most terms are in the glossary; some carry their own definition.
  const definition = term.dataset.tip ?? glossary.terms[term.dataset.term];
  tip.replaceChildren(make("strong", {}, term.dataset.term), ` ${definition}`);
  // An open dialog would cover a tooltip outside it.
  (term.closest("dialog") ?? document.body).append(tip);
  tip.hidden = false;
  term.setAttribute("aria-describedby", tip.id);
  shownTerm = term;
  placeTip();
}

function placeTip() {
  if (!shownTerm?.isConnected) {
    hideTip();
    return;
  }
  const termBox = shownTerm.getBoundingClientRect();
  const { offsetWidth, offsetHeight } = tip;
  const fitsBelow = termBox.bottom + GAP_PX + offsetHeight < innerHeight;
  tip.style.left = `${Math.max(GAP_PX, Math.min(termBox.left, innerWidth - offsetWidth - GAP_PX))}px`;
  tip.style.top = `${fitsBelow ? termBox.bottom + GAP_PX : termBox.top - GAP_PX - offsetHeight}px`;
}

function hideTip() {
  if (!shownTerm) return;
  tip.hidden = true;
  shownTerm.removeAttribute("aria-describedby");
  shownTerm = null;
}
