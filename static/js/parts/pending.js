/** Shows a busy notice when a page load or a form submission is slow. */

import { find, text } from "../dom.js";

const SHOW_AFTER_MS = 500;
/** The notice times out, since a cancelled navigation fires no event. */
const HIDE_AFTER_MS = 60_000;
const NOTICE = "The site is working on it…";
/** An htmx request triggered by one of these events comes from the visitor. Other requests are background updates. */
const USER_EVENTS = new Set(["click", "submit", "change"]);

let timer = 0;
/** The button that sent a form; disabled until the response arrives. */
let pressedButton = null;

function disableButton(button) {
  // Wait until the browser has read the form, because it leaves a disabled button's name and value out of the request.
  setTimeout(() => {
    pressedButton = button;
    button.disabled = true;
    button.setAttribute("aria-busy", "true");
  });
}

function enableButton() {
  if (!pressedButton) return;
  pressedButton.disabled = false;
  pressedButton.removeAttribute("aria-busy");
  pressedButton = null;
}

function beginWaiting() {
  clearTimeout(timer);
  timer = setTimeout(() => {
    text(find("[data-pending]"), NOTICE);
    timer = setTimeout(endWaiting, HIDE_AFTER_MS);
  }, SHOW_AFTER_MS);
}

function endWaiting() {
  enableButton();
  clearTimeout(timer);
  text(find("[data-pending]"), "");
}

/** Whether a click leads to another page of the site. URLs below /api/ are downloads: the page stays. */
function leavesPage(event) {
  const link = event.target.closest?.("a[href]");
  if (!link || link.target || event.ctrlKey || event.metaKey || event.shiftKey || event.button !== 0) return false;
  const { origin, pathname, search } = new URL(link.href);
  return origin === location.origin && !pathname.startsWith("/api/")
    && (pathname !== location.pathname || search !== location.search);
}

export function startPending() {
  // Listen on the window, so that other handlers can prevent the default first.
  addEventListener("click", (event) => {
    if (!event.defaultPrevented && leavesPage(event)) beginWaiting();
  });
  addEventListener("submit", (event) => {
    const { method, action } = event.target;
    if (event.defaultPrevented || method === "dialog" || new URL(action).pathname.startsWith("/api/")) return;
    beginWaiting();
    if (event.submitter) disableButton(event.submitter);
  });
  const isFromUser = ({ detail }) => USER_EVENTS.has(detail.requestConfig?.triggeringEvent?.type);
  document.addEventListener("htmx:beforeRequest", (event) => isFromUser(event) && beginWaiting());
  document.addEventListener("htmx:afterRequest", (event) => isFromUser(event) && endWaiting());
  // A page restored from the back/forward cache would still look busy.
  addEventListener("pageshow", endWaiting);
}
