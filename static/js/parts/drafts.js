/**
 * Restores the input of a form that was rejected because the session expired. The tab keeps it while the user signs in
 * again, then refills the original page.
 */

import { find, findAll } from "../dom.js";

const KEY = "typed";
/** Pages shown after a form is rejected. */
const REFUSING = new Set(["sign-in", "error"]);
/** Field types not saved: secrets, and fields a script cannot set. */
const LEFT_OUT = new Set(["hidden", "password", "file", "submit", "button", "reset", "image"]);

const isChoice = ({ type }) => type === "checkbox" || type === "radio";
const optionsOf = (field) => [...(field.options ?? [])];

function isChanged(field) {
  if (isChoice(field)) return field.checked !== field.defaultChecked;
  if (field.options) return optionsOf(field).some((option) => option.selected !== option.defaultSelected);
  return field.value !== field.defaultValue;
}

const valueOf = (field) => {
  if (isChoice(field)) return field.checked;
  return field.options ? optionsOf(field).filter(({ selected }) => selected).map(({ value }) => value) : field.value;
};

/** The changed fields: `[action, index in the form, name, value]`. */
export function typed(forms) {
  return forms.flatMap((form) => [...form.elements].flatMap((field, place) =>
    (!field.name || LEFT_OUT.has(field.type) || !isChanged(field) ? [] : [[form.getAttribute("action"), place, field.name, valueOf(field)]])));
}

/** Restore saved fields, skipping missing ones. @returns {number} how many were restored */
export function fill(forms, rows) {
  let filled = 0;
  for (const [action, place, name, value] of rows) {
    const field = forms.map((form) => (form.getAttribute("action") === action ? form.elements[place] : null)).find((one) => one?.name === name);
    if (!field) continue;
    if (isChoice(field)) field.checked = value;
    else if (field.options) optionsOf(field).forEach((option) => { option.selected = value.includes(option.value); });
    else field.value = value;
    field.dispatchEvent(new Event("input", { bubbles: true }));
    filled += 1;
  }
  return filled;
}

/** Storage may be blocked; input is then lost as on any other site. */
function withStorage(change) {
  try {
    return change(globalThis.sessionStorage);
  } catch (error) {
    console.info(`input is not kept: ${error.message}`);
    return null;
  }
}

const address = () => location.pathname + location.search;
const forms = () => findAll("main form");

/** Save the page's form input. `refused`: it was not sent, so the next visit of the page fills it in. */
export function keepTyped(refused) {
  const rows = typed(forms());
  withStorage((storage) => storage.setItem(KEY, JSON.stringify({ address: address(), rows, refused })));
}

const forget = () => withStorage((storage) => storage.removeItem(KEY));

/**
 * @param {() => boolean} isSignedOut
 * @param {(words: string, tone: string) => void} say
 */
export function startDrafts(isSignedOut, say) {
  const kept = JSON.parse(withStorage((storage) => storage.getItem(KEY)) ?? "null");
  if (REFUSING.has(document.body.dataset.page)) {
    if (kept) withStorage((storage) => storage.setItem(KEY, JSON.stringify({ ...kept, refused: true })));
    return;
  }
  if (kept) {
    // Sign-in returns to the same page; on any other page, discard the draft.
    forget();
    if (kept.refused && kept.address === address() && fill(forms(), kept.rows) > 0) {
      say("What you typed is here again. It was not sent.", "info");
    }
  }
  const link = find("#signed-out a");
  link?.addEventListener("click", () => keepTyped(true));
  document.addEventListener("submit", (event) => {
    if (event.target.method === "dialog") return;
    if (!isSignedOut() || !link) {
      keepTyped(false);
      return;
    }
    event.preventDefault();
    event.stopImmediatePropagation();
    link.click();
  }, { capture: true });
  document.addEventListener("htmx:afterRequest", ({ detail }) => {
    if (detail.successful && detail.requestConfig.verb !== "get") forget();
  });
}
