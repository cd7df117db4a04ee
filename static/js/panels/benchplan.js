/**
 * Keeps the workload description on the benchmark form up to date. After each change, the form is posted to the site,
 * which returns the description and the default value of each field. A workload file is uploaded as soon as it is
 * chosen.
 */

import { find, show, text } from "../base/dom.js";
import { morph } from "../base/morph.js";
import { ask, errorOf } from "../base/rest.js";

const DEBOUNCE_MS = 250;
/** Show a notice if reading a file takes longer than this. */
const NOTICE_DELAY_MS = 1000;
const PREVIOUS_FILE_FIELDS = ["kept", "workload", "file_name"];

/**
 * The form data for a preview request (`look=1`). The file (field `replay`) may be large, so it is sent only when it
 * was just chosen.
 */
function previewData(form, isNewFile) {
  const data = new FormData(form);
  if (!isNewFile) data.delete("replay");
  else for (const name of PREVIOUS_FILE_FIELDS) data.delete(name);
  data.set("look", "1");
  return data;
}

/** Show each empty field's default value. */
function showDefaults(form, values) {
  for (const [name, value] of Object.entries(values)) {
    const field = form.elements[name];
    if (field instanceof HTMLSelectElement) text(field.options[0], value);
    else if (field) field.placeholder = value;
  }
}

function start(form) {
  const { preset: presetField, shown_for: shownPresetField, replay: fileField } = form.elements;
  const readingNotice = find("[data-reading]", form);
  let debounceTimer = 0;
  let latestRequest = 0;
  let isSubmitting = false;

  /** @param {EventTarget} changedField */
  async function preview(changedField) {
    const requestNumber = ++latestRequest;
    const isNewFile = changedField === fileField;
    const noticeTimer = setTimeout(() => show(readingNotice, true), NOTICE_DELAY_MS);
    try {
      const response = await ask(form.action, { method: "POST", changes: false, body: previewData(form, isNewFile), headers: { "HX-Request": "true" } });
      if (!response.ok) throw await errorOf(response);
      const page = new DOMParser().parseFromString(await response.text(), "text/html");
      if (requestNumber !== latestRequest) return;
      const plan = find("#plan", page);
      morph(find("#plan"), plan.childNodes);
      const filePart = find("#plan-file", page);
      // A file replaces the preset.
      if (filePart.dataset.kind) presetField.value = "";
      // Redraw the file's section only after a change to how the file is read.
      if (isNewFile || changedField.closest?.("#plan-file :is(select, [name=where])")) morph(find("#plan-file"), [filePart], "outerMorph");
      showDefaults(form, JSON.parse(plan.dataset.values));
    } catch (error) {
      if (!isSubmitting) text(find("#plan"), `The site did not describe this load: ${error.message}.`);
    } finally {
      clearTimeout(noticeTimer);
      if (!isSubmitting) show(readingNotice, false);
    }
  }

  // The site keeps no file that it has refused, so that is sent again once an option for reading it is complete.
  form.addEventListener("change", ({ target }) => {
    if (target.closest("[data-refused]")) preview(fileField);
  });
  form.addEventListener("input", ({ target }) => {
    if (target.closest("[data-refused]")) return;
    clearTimeout(debounceTimer);
    debounceTimer = setTimeout(() => {
      // filesize.js has checked the file's size by the time this timer fires.
      if (target.validity?.valid !== false) preview(target);
    }, target === fileField ? 0 : DEBOUNCE_MS);
  });
  form.addEventListener("click", ({ target }) => {
    if (!target.dataset.offer) return;
    for (const [name, value] of Object.entries(JSON.parse(target.dataset.offer))) {
      form.elements[name].value = value;
      form.elements[name].dispatchEvent(new Event("input")); // for its error; it does not bubble to the form
    }
    // The next preview removes the button.
    find("[type=submit].button-main", form).focus();
    preview(target);
  });
  form.addEventListener("submit", () => {
    isSubmitting = true;
    shownPresetField.value = presetField.value;
  });
  // After Back or Reload the browser restores the fields, so the description must be fetched again.
  window.addEventListener("pageshow", (event) => {
    const [navigation] = performance.getEntriesByType("navigation");
    isSubmitting = false;
    if (event.persisted || navigation?.type !== "navigate") preview(presetField);
  });
}

start(find("form[data-plan]"));
