/**
 * Restores the input of a form that was rejected because the session had expired. The input is saved as a draft in
 * sessionStorage while the user signs in again. It is restored when the browser returns to the original page.
 */

import { find, findAll } from "../base/dom.js";
import { withStorage } from "../base/storage.js";
import { isErrorStatus } from "./pending.js";

const STORAGE_KEY = "typed";
/** Pages shown after a form is rejected. */
const REJECTION_PAGES = new Set(["sign-in", "error"]);
/** Field types that are not saved: secrets, and fields that a script cannot set. */
const UNSAVED_TYPES = new Set(["hidden", "password", "file", "submit", "button", "reset", "image"]);

const isCheckable = ({ type }) => type === "checkbox" || type === "radio";
const optionsOf = (field) => [...(field.options ?? [])];

function isChanged(field) {
  if (isCheckable(field)) return field.checked !== field.defaultChecked;
  if (field.options) return optionsOf(field).some((option) => option.selected !== option.defaultSelected);
  return field.value !== field.defaultValue;
}

const valueOf = (field) => {
  if (isCheckable(field)) return field.checked;
  return field.options ? optionsOf(field).filter(({ selected }) => selected).map(({ value }) => value) : field.value;
};

/** The fields that the user changed, each as `[form's action, index in the form, name, value]`. */
export function changedFields(forms) {
  return forms.flatMap((form) => [...form.elements].flatMap((field, index) => {
    if (!field.name || UNSAVED_TYPES.has(field.type) || !isChanged(field)) return [];
    return [[form.getAttribute("action"), index, field.name, valueOf(field)]];
  }));
}

/** Restore saved fields, skipping missing ones. @returns {number} how many were restored */
export function restoreFields(forms, savedFields) {
  let restoredCount = 0;
  for (const [action, index, name, value] of savedFields) {
    const candidates = forms.map((form) => (form.getAttribute("action") === action ? form.elements[index] : null));
    const field = candidates.find((candidate) => candidate?.name === name);
    if (!field) continue;
    if (isCheckable(field)) field.checked = value;
    else if (field.options) optionsOf(field).forEach((option) => { option.selected = value.includes(option.value); });
    else field.value = value;
    field.dispatchEvent(new Event("input", { bubbles: true }));
    restoredCount += 1;
  }
  return restoredCount;
}

const currentUrl = () => location.pathname + location.search;
/** The transfer form restores itself (panels/transferform.js), since a part of its fields would be another transfer. */
const pageForms = () => findAll("main form:not([data-transfer])");

let isResumed = false;
/** Whether the user is back on this page after a sign-in or a forced reload. */
export const wasInterrupted = () => isResumed;

/** Save the page's form input. If `refused` is true, the next visit to the page restores it. */
export function saveDraft(refused) {
  // A form that only a script has changed, or that the site has answered, holds no unsent input.
  const rows = changedFields(pageForms().filter(({ elements }) => [...elements].some(({ editedAt }) => editedAt)));
  withStorage("sessionStorage", (storage) => storage.setItem(STORAGE_KEY, JSON.stringify({ address: currentUrl(), rows, refused })));
}

const discardDraft = () => withStorage("sessionStorage", (storage) => storage.removeItem(STORAGE_KEY));

/**
 * @param {() => boolean} isSignedOut
 * @param {(words: string, tone: string) => void} showToast
 */
export function startDrafts(isSignedOut, showToast) {
  const draft = JSON.parse(withStorage("sessionStorage", (storage) => storage.getItem(STORAGE_KEY)) ?? "null");
  if (REJECTION_PAGES.has(document.body.dataset.page)) {
    if (draft) withStorage("sessionStorage", (storage) => storage.setItem(STORAGE_KEY, JSON.stringify({ ...draft, refused: true })));
    return;
  }
  if (draft) {
    // A draft gets one chance to be restored, because signing in leads straight back to its page.
    discardDraft();
    isResumed = draft.refused && draft.address === currentUrl();
    if (isResumed && restoreFields(pageForms(), draft.rows) > 0) showToast("Your input has been restored. It was not sent.", "info");
  }
  const signInLink = find("#signed-out a");
  const signIn = (event, query) => {
    event.preventDefault();
    event.stopImmediatePropagation();
    saveDraft(true);
    // The address has changed with what the page shows.
    location.assign(`${signInLink.pathname}?${new URLSearchParams({ next: currentUrl(), ...query })}${location.hash}`);
  };
  signInLink?.addEventListener("click", signIn);
  document.addEventListener("submit", (event) => {
    if (event.target.method === "dialog") return;
    // The site would reject the form, so sign in first.
    if (isSignedOut() && signInLink) signIn(event, { unsent: 1 });
    else saveDraft(false);
  }, { capture: true });
  document.addEventListener("htmx:after:request", ({ detail: { ctx } }) => {
    if (!isErrorStatus(ctx.response.status) && ctx.request.method !== "GET") discardDraft();
  });
}
