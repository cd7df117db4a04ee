/** In upload forms marked `data-reads`, shows a "still reading" notice if the site is slow to read the file. */

import { find, findAll, show } from "../base/dom.js";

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
