/** Forms with `data-reads`: after a second they say that the site is still reading the file. */

import { find, findAll, show } from "../dom.js";

const PATIENCE_MS = 1000;

for (const form of findAll("form[data-reads]")) {
  const words = find("[data-reading]", form);
  let due = 0;
  form.addEventListener("submit", () => {
    due = setTimeout(() => show(words, true), PATIENCE_MS);
  });
  // Back restores the page as it was left.
  window.addEventListener("pageshow", () => {
    clearTimeout(due);
    show(words, false);
  });
}
