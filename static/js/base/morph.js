/**
 * How a part of a page is brought up to date without undoing what the visitor does in it. htmx changes its elements
 * rather than replacing them, so they keep their focus, scroll position and input. Rows that can shift need an id for
 * that, and so does a group of fields that can come to ask another question.
 */

import htmx from "../../vendor/htmx.org/htmx.esm.min.js";
import { findAll } from "./dom.js";
import { afterPress } from "./press.js";

const FIELDS = "input:not([type=file]), select, textarea";
const CHECKABLE = "[type=checkbox], [type=radio]";

/** early.js sets `editedAt`, and swaps.js takes it back when the site answers the form with that edit. */
const isEdited = (element) => element.editedAt !== undefined;
const isVisitors = (field) => isEdited(field) || field.matches(":read-write:focus");

/** Returns a function that gives a field what `source` holds now, as far as the field still offers that. */
function entryOf(source) {
  const { value, checked } = source;
  return (field) => {
    const isOffered = !field.options || [...field.options].some((option) => option.value === value);
    if (field.matches(CHECKABLE)) field.checked = checked;
    else if (field.value !== value && isOffered) field.value = value;
  };
}

/** A refresh closes no section. It may open one, as for an error in it, unless the visitor has closed that. */
const toggled = new WeakSet();
addEventListener("toggle", ({ target }) => toggled.add(target), { capture: true });

let api;
/** Each field that the morph under way has changed, with its new entry. */
const renewed = new Map();

htmx.config.morphSkip = "[data-drawn]"; // a script fills it
htmx.registerExtension("morph", {
  init(given) {
    api = given;
  },
  htmx_before_morph_node(old, { newNode }) {
    // A browser stops following the attributes of a field once its entry has been set.
    if (old.matches(FIELDS) && !old.isEqualNode(newNode)) renewed.set(old, entryOf(newNode));
    // A script marks the terms in a text.
    return !(old.matches(":has(> .term)") && old.textContent === newNode.textContent);
  },
  htmx_before_morph_attr(element, { attrName }) {
    if (attrName === "open") return !element.open && !toggled.has(element);
    return attrName !== "value" || !(element.matches(":read-write") && isVisitors(element));
  },
});

const isInUse = (element) =>
  isEdited(element) ||
  element.matches(":focus, :is(a, button):hover, details[open]") ||
  element.scrollTop + element.scrollLeft > 0;

const lookOf = (element) =>
  [
    element.tagName,
    element.form?.getAttribute("action"),
    element.matches(CHECKABLE) && element.value,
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

/**
 * htmx is sure to keep only elements with an id. Lends one to those in use and their twins, and returns the former.
 * An edited field without a twin gets one too, so that it goes rather than turns into another field.
 */
function lendIds(part, fresh) {
  const pairs = findAll(":not([id])", part)
    .filter(isInUse)
    .map((element) => [element, twinOf(element, part, fresh)])
    .filter(([element, twin]) => (twin ? !twin.id : isEdited(element)));
  for (const [index, pair] of pairs.entries()) for (const each of pair.filter(Boolean)) each.id = `in-use-${index}`;
  return pairs.map(([element]) => element);
}

/** Moving a node drops the selection in it, and in some browsers the focus. */
function keepingSelection(change) {
  const { isCollapsed, anchorNode, anchorOffset, focusNode, focusOffset } = getSelection();
  const focused = document.activeElement;
  change();
  if (focused !== document.activeElement) focused.focus({ preventScroll: true });
  const isThere = (node, offset) => node.isConnected && offset <= (node.length ?? node.childNodes.length);
  if (!isCollapsed && isThere(anchorNode, anchorOffset) && isThere(focusNode, focusOffset))
    getSelection().setBaseAndExtent(anchorNode, anchorOffset, focusNode, focusOffset);
}

/** The visitor's entries are put back last, because a radio button or an option that the site chose displaces them. */
function keepingEntries(part, change) {
  const kept = findAll(FIELDS, part)
    .filter(isVisitors)
    .map((field) => [field, entryOf(field)]);
  change();
  for (const [field, enter] of renewed) if (field.options || !isVisitors(field)) enter(field);
  renewed.clear();
  for (const [field, enter] of kept) enter(field);
}

/**
 * Give `part` the content `nodes`, or with "outerMorph", make it equal to them. It then gets the event "refreshed",
 * whose `detail.hadFocus` says whether the focus was in it. What a script has set in it must be set again.
 * @param {Iterable<Node | string>} nodes
 */
export function morph(part, nodes, style = "innerMorph") {
  const fresh = new DocumentFragment();
  fresh.append(...nodes);
  afterPress(part, () => {
    if (!part.isConnected) return;
    const isInner = style === "innerMorph";
    const scope = isInner ? part : part.parentElement;
    const hadFocus = part.contains(document.activeElement);
    const borrowers = lendIds(part, fresh);
    keepingSelection(() => keepingEntries(part, () => api.morph(part, fresh, isInner)));
    for (const element of borrowers) element.removeAttribute("id");
    htmx.process(scope);
    part.dispatchEvent(new CustomEvent("refreshed", { bubbles: true, detail: { hadFocus } }));
  });
}
