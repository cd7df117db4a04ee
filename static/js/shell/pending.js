/** Shows a busy notice when a page load or a form submission is slow. */

import { find, text } from "../base/dom.js";
import { sitePath } from "../base/site.js";

const SHOW_AFTER_MS = 500;
/** A cancelled navigation fires no event, so the notice hides itself after this time. */
const HIDE_AFTER_MS = 60_000;
const NOTICE = "The site is working on it…";
/** An htmx request triggered by one of these events comes from the visitor. Other requests are background updates. */
const USER_EVENTS = new Set(["click", "submit", "change"]);

export const isFromUser = ({ detail }) => USER_EVENTS.has(detail.ctx.sourceEvent.type);
/** With 422, the site sends a form back with its errors, which is shown like any other answer. */
export const isErrorStatus = (status) => status >= 400 && status !== 422;
/** "htmx:error" also reports errors of scripts. */
export const isUnanswered = ({ detail: { ctx } }) => Boolean(ctx) && ctx.text === undefined;

let noticeTimer = 0;
/** The button that submitted a form. It is disabled until the response arrives. */
let pressedButton = null;

function disableButton(button) {
  // Wait until the browser has read the form, because a disabled button's name and value are not sent.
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
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => {
    text(find("[data-pending]"), NOTICE);
    noticeTimer = setTimeout(endWaiting, HIDE_AFTER_MS);
  }, SHOW_AFTER_MS);
}

function endWaiting() {
  enableButton();
  clearTimeout(noticeTimer);
  text(find("[data-pending]"), "");
}

const isDownload = (path) => path.startsWith(sitePath("api/")) && !path.startsWith(sitePath("api/docs"));

/** Whether a click leads to another page of the site. After a download, the page stays. */
function leavesPage(event) {
  const link = event.target.closest?.("a[href]");
  if (!link || link.matches("[target], [download]")) return false;
  if (event.ctrlKey || event.metaKey || event.shiftKey || event.button !== 0) return false;
  const { origin, pathname, search } = new URL(link.href);
  return origin === location.origin && !isDownload(pathname)
    && (pathname !== location.pathname || search !== location.search);
}

export function startPending() {
  // Listen on the window, so that other handlers can prevent the default first.
  addEventListener("click", (event) => {
    if (!event.defaultPrevented && leavesPage(event)) beginWaiting();
  });
  addEventListener("submit", (event) => {
    const { method, action } = event.target;
    if (event.defaultPrevented || method === "dialog" || isDownload(new URL(action).pathname)) return;
    beginWaiting();
    if (event.submitter) disableButton(event.submitter);
  });
  // A request that a newer one replaces ends after that one has begun.
  let newest = null;
  document.addEventListener("htmx:before:request", (event) => {
    if (!isFromUser(event)) return;
    newest = event.detail.ctx;
    beginWaiting();
  });
  document.addEventListener("htmx:finally:request", ({ detail }) => detail.ctx === newest && endWaiting());
  // A page restored from the back/forward cache would still look busy.
  addEventListener("pageshow", endWaiting);
}
