/** Shows toasts (short pop-up messages). Errors stay as long as errors.js says, and others, unless lasting, disappear after a few seconds. */

import { find, findAll, icon, make } from "../base/dom.js";

const VISIBLE_MS = 6_000;
const TOASTS_MAX = 4;

/**
 * @param {"info"|"good"|"warn"|"bad"} tone
 * @param {{isLasting?: boolean}} [options] a lasting error stays true, so only the visitor dismisses it
 */
export function toast(message, tone = "info", { isLasting = false } = {}) {
  const button = make("button", { class: "icon-button", type: "button", "data-do": "dismiss" });
  button.append(icon("close"), make("span", { class: "unseen" }, "Dismiss"));
  const element = make("div", { class: `toast toast-${tone}`, "data-toast": isLasting ? "lasting" : "" }, make("p", {}, message), button);
  find("#toasts").append(element);
  return element;
}

const isError = (element) => /toast-(bad|error)/.test(element.className);

export function dropErrors() {
  for (const element of findAll('#toasts > [data-toast=""]').filter(isError)) element.remove();
}

/** Limit the number and the lifetime of all toasts, including server-rendered ones. */
export function startToasts() {
  const box = find("#toasts");
  const prune = () => {
    // An error stays, so once is enough.
    const said = new Set();
    for (const element of [...box.children]) {
      const message = find("p", element)?.textContent;
      if (isError(element) && said.has(message)) element.remove();
      said.add(message);
    }
    const toasts = [...box.children];
    for (const oldToast of toasts.slice(0, Math.max(0, toasts.length - TOASTS_MAX))) oldToast.remove();
    for (const element of box.children) {
      if (element.dataset.timed) continue;
      element.dataset.timed = "yes";
      if (!isError(element) && !element.dataset.toast) setTimeout(() => element.remove(), VISIBLE_MS);
    }
  };
  new MutationObserver(prune).observe(box, { childList: true });
  prune();
}
