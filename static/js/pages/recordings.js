/**
 * The Recordings page: uploads a file and shows the progress. Once the file has arrived, the site validates it in the
 * background, even if the visitor leaves the page.
 */

import { find, show, text } from "../base/dom.js";
import { SIGNED_OUT } from "../base/rest.js";
import { sitePath } from "../base/site.js";

/** Upload a file. Resolves with the site's JSON response. */
function uploadFile(form, file, onProgress) {
  return new Promise((resolve, reject) => {
    // fetch() cannot report upload progress.
    const request = new XMLHttpRequest();
    request.open("POST", `${form.action}?${new URLSearchParams({ name: file.name })}`);
    request.setRequestHeader("Content-Type", file.name.endsWith(".gz") ? "application/gzip" : "application/x-ndjson");
    request.setRequestHeader("X-CSRFToken", form.elements.csrfmiddlewaretoken.value);
    request.setRequestHeader("Accept", "application/json");
    request.responseType = "json";
    request.upload.addEventListener("progress", (event) => onProgress(event.loaded / Math.max(1, event.total)));
    request.addEventListener("load", () => {
      if (request.status === 200 && request.response) resolve(request.response);
      else if (request.status === 200) reject(new Error(SIGNED_OUT)); // it was redirected to a sign-in page
      else reject(new Error(request.response?.detail ?? `the site answered ${request.status}`));
    });
    request.addEventListener("error", () => reject(new Error("the site cannot be reached; try again")));
    request.send(file);
  });
}

export function start() {
  const form = find("[data-upload]");
  const button = find("button", form);
  const progressBar = find("progress", form);
  const statusLine = find("[data-upload-said]");
  const uploadList = find("#uploads");
  let uploadKey = "";
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const [file] = form.elements.file.files;
    if (!file) return;
    button.disabled = true;
    show(progressBar, true);
    text(statusLine, `Sending ${file.name}: stay on this page until it has arrived.`);
    try {
      const upload = await uploadFile(form, file, (fractionSent) => {
        progressBar.value = fractionSent;
      });
      uploadKey = upload.key;
      text(statusLine, "");
      form.reset();
      globalThis.htmx.ajax("GET", sitePath("recordings/?part=uploads"), "#uploads");
    } catch (error) {
      text(statusLine, `Not sent: ${error.message}`);
    }
    show(progressBar, false);
    button.disabled = false;
  });
  // Open the uploaded recording as soon as it is ready. A visitor who has left the page finds it in the list later.
  uploadList.addEventListener("refreshed", () => {
    const row = uploadKey && find(`[data-upload-key="${uploadKey}"]`, uploadList);
    if (row?.dataset.recording) location.assign(sitePath(`?recording=${encodeURIComponent(row.dataset.recording)}&play=1`));
  });
}
