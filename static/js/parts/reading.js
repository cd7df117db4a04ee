/** Shows a "still reading" notice if the site needs more than one second for a file. Its form has `data-reads`. */

import { find, findAll, show } from "../dom.js";

const NOTICE_DELAY_MS = 1000;

for (const form of findAll("form[data-reads]")) {
  const notice = find("[data-reading]", form);
  let timer = 0;
  form.addEventListener("submit", () => {
    timer = setTimeout(() => show(notice, true), NOTICE_DELAY_MS);
  });
  // The Back button restores the page as it was left, with the notice still visible.
  window.addEventListener("pageshow", () => {
    clearTimeout(timer);
    show(notice, false);
  });
}
