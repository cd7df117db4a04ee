/**
 * How a part of a page is brought up to date without undoing what the visitor does in it. Its elements are changed
 * rather than replaced, so they keep their focus, scroll position and input. Rows that can shift need an id for that.
 */

import { Idiomorph } from "../../vendor/idiomorph/idiomorph.esm.js";
import { find, findAll } from "./dom.js";

const PRESSED_CONTROL = ":is(a, button, summary, [type=checkbox], [type=radio]):active";
const RETRY_MS = 50;

/** The newest drawing of each part that waits for a press to end. */
const waiting = new Map();

/** A change of a part can also move a control outside it. */
const wouldDisturb = (part) => part.matches(":active") || (find(PRESSED_CONTROL) !== null && part.checkVisibility());

/** Call `draw` now, or after the press that is under way: a control that moves or changes meanwhile loses its click. */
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

/** A script fills an element with `data-drawn`, and marks the terms in a text. */
const isUpToDate = (old, fresh) =>
  old.isEqualNode(fresh) ||
  old.matches?.("[data-drawn]") ||
  (old.matches?.(":has(> .term)") && old.textContent === fresh.textContent);

/** A refresh closes no section. It may open one, as for an error in it, unless the visitor has closed that. */
const toggled = new WeakSet();
globalThis.addEventListener?.("toggle", ({ target }) => toggled.add(target), { capture: true });

const isVisitors = (attribute, element) =>
  (attribute === "open" && (element.open || toggled.has(element))) ||
  (attribute === "value" && element.matches(":read-write:focus"));

const callbacks = {
  beforeNodeMorphed: (old, fresh) => !isUpToDate(old, fresh),
  beforeAttributeUpdated: (attribute, element) => !isVisitors(attribute, element),
};

const isInUse = (element) =>
  element.matches(":focus, :is(a, button):hover, details[open]") || element.scrollTop + element.scrollLeft > 0;

const lookOf = (element) =>
  [
    element.tagName,
    element.form?.getAttribute("action"),
    ...["class", "href", "name", "aria-label"].map((name) => element.getAttribute(name)),
  ].join();

/** The element of `fresh` that looks like `element`, below the same id, and after as many others that do. */
function twinOf(element, part, fresh) {
  const scope = element.parentElement.closest("[id]");
  const [here, there] =
    scope !== part && part.contains(scope) ? [scope, fresh.getElementById(scope.id)] : [part, fresh];
  const alikeIn = (root) => findAll(element.localName, root).filter((other) => lookOf(other) === lookOf(element));
  return there && alikeIn(there)[alikeIn(here).indexOf(element)];
}

/** Idiomorph is sure to keep only elements with an id. Lends one to those in use and their twins, and returns the former. */
function lendIds(part, fresh) {
  const pairs = findAll(":not([id])", part)
    .filter(isInUse)
    .map((element) => [element, twinOf(element, part, fresh)])
    .filter(([, twin]) => twin && !twin.id);
  for (const [index, pair] of pairs.entries()) for (const element of pair) element.id = `in-use-${index}`;
  return pairs.map(([element]) => element);
}

/** Moving a node drops the selection in it. */
function keepingSelection(change) {
  const { isCollapsed, anchorNode, anchorOffset, focusNode, focusOffset } = getSelection();
  change();
  const isThere = (node, offset) => node.isConnected && offset <= (node.length ?? node.childNodes.length);
  if (!isCollapsed && isThere(anchorNode, anchorOffset) && isThere(focusNode, focusOffset))
    getSelection().setBaseAndExtent(anchorNode, anchorOffset, focusNode, focusOffset);
}

/**
 * Give `part` copies of `nodes` as its content, or with "outerHTML", make it equal to them. It then gets the event
 * "refreshed", whose `detail.hadFocus` says whether the focus was in it. What a script has set in it must be set again.
 * @param {Iterable<Node | string>} nodes
 */
export function morph(part, nodes, morphStyle = "innerHTML") {
  const fresh = new DocumentFragment();
  fresh.append(...nodes);
  afterPress(part, () => {
    if (!part.isConnected) return;
    const hadFocus = part.contains(document.activeElement);
    const senders = findAll("[hx-trigger]", part);
    const borrowers = lendIds(part, fresh);
    keepingSelection(() => Idiomorph.morph(part, [...fresh.childNodes], { morphStyle, callbacks }));
    for (const element of borrowers) element.removeAttribute("id");
    // htmx has to see an element that has lost its trigger, or it goes on polling.
    const changed = [...senders, ...(morphStyle === "innerHTML" ? part.children : [part])];
    for (const element of changed) if (element.isConnected) globalThis.htmx?.process(element);
    part.dispatchEvent(new CustomEvent("refreshed", { bubbles: true, detail: { hadFocus } }));
  });
}
