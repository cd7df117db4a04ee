/** The form that exports part of a recording around the playback position, as a download or to the clipboard. */

import { find, make, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { ask, errorOf } from "../base/rest.js";

const SECOND_US = 1_000_000;

/**
 * The time range `[from, to]` to export, in microseconds, or null for the whole recording. `choice` holds the seconds
 * before and after the playback position, such as "60 0".
 */
export function exportRange(choice, positionUs) {
  if (choice === "") return null;
  const [before, after] = choice.split(" ").map(Number);
  return [Math.round(positionUs - before * SECOND_US), Math.round(positionUs + after * SECOND_US)];
}

/** @param {import("../feed/store.js").Store} store */
export function startExports(store, form) {
  const statusLine = find("[data-export-said]");

  function fillRangeFields() {
    const range = exportRange(find("[data-export-span]").value, store.timeline?.clock ?? 0);
    for (const [index, name] of ["from", "to"].entries()) {
      form.elements[name].disabled = range === null;
      if (range) form.elements[name].value = String(Math.max(0, range[index]));
    }
  }

  async function fetchExport() {
    fillRangeFields();
    text(statusLine, "Preparing the export…");
    const response = await ask(`${form.action}?${new URLSearchParams(new FormData(form))}`);
    if (!response.ok) throw await errorOf(response);
    return response;
  }

  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    try {
      const response = await fetchExport();
      const fileName = /filename="([^"]+)"/.exec(response.headers.get("content-disposition"))[1];
      const link = make("a", { href: URL.createObjectURL(await response.blob()), download: fileName });
      link.click();
      URL.revokeObjectURL(link.href);
      text(statusLine, `${fileName} was downloaded.`);
    } catch (error) {
      text(statusLine, `Not exported: ${error.message}`);
    }
  });
  const copyButton = find("[data-export-copy]");
  show(copyButton, true);
  copyButton.addEventListener("click", async () => {
    try {
      const body = await (await fetchExport()).text();
      await navigator.clipboard.writeText(body);
      text(statusLine, `Copied, ${count(body.split("\n").length - 1)} lines.`);
    } catch (error) {
      text(statusLine, `Not copied: ${error.message}`);
    }
  });
}
