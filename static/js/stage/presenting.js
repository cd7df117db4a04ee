/** Presenting mode, as a stage sees it: only the picture and its sentence are shown. */

import { shortcutOf } from "../base/keys.js";

export const isPresenting = () => "presenting" in document.documentElement.dataset;

/** For a saved file, which has no shell to handle P and Escape. */
export function followPresentingKeys() {
  addEventListener("keydown", (event) => {
    const key = shortcutOf(event);
    if (key === "p" || key === "Escape")
      document.documentElement.toggleAttribute("data-presenting", key === "p" && !isPresenting());
  });
}
