/** Copy buttons: each copies the text of the `pre` in its figure. */

import { text } from "../base/dom.js";
import { toast } from "./toasts.js";

const CONFIRMATION_MS = 1_500;

export function startCopy() {
  document.addEventListener("click", async ({ target }) => {
    const button = target.closest("[data-copy]");
    if (!button) return;
    const code = button.closest("figure").querySelector("pre").textContent;
    try {
      await navigator.clipboard.writeText(code);
    } catch (error) {
      toast(`The browser did not let the page copy: ${error.message}. Select the text and copy it by hand.`, "bad");
      return;
    }
    text(button, "Copied");
    setTimeout(() => text(button, "Copy"), CONFIRMATION_MS);
  });
}
