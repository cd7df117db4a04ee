/**
 * Describes the form's workload: each change fetches the description and the placeholders from the site. A file is read
 * as soon as it is chosen.
 */

import { find, show, text } from "../dom.js";

const PATIENCE_MS = 250;
/** Show a notice if reading a file takes longer than this. */
const READING_MS = 1000;

/** The form's data; the file is large, so it is sent only when new. */
function filled(form, isNew) {
  const data = new FormData(form);
  if (!isNew) data.delete("replay");
  for (const name of isNew ? ["kept", "workload", "file_name"] : []) data.delete(name);
  data.set("look", "1");
  return data;
}

/** Show each empty field's default value. */
function showValues(form, values) {
  for (const [name, value] of Object.entries(values)) {
    const field = form.elements[name];
    if (field instanceof HTMLSelectElement) text(field.options[0], value);
    else if (field) field.placeholder = value;
  }
}

/** Show the file's summary without moving the focus. */
function showFile(part) {
  const { id } = document.activeElement;
  find("#plan-file").replaceWith(part);
  if (id && document.activeElement?.id !== id) document.getElementById(id)?.focus();
}

function start(form) {
  const { preset, shown_for: shown, replay: file } = form.elements;
  const reading = find("[data-reading]", form);
  let due = 0;
  let asked = 0;
  let leaving = false;

  /** @param {EventTarget} changed the field */
  async function ask(changed) {
    const number = ++asked;
    const isNew = changed === file;
    const slow = setTimeout(() => show(reading, true), READING_MS);
    try {
      const answer = await fetch(form.action, { method: "POST", body: filled(form, isNew), headers: { "HX-Request": "true" } });
      if (!answer.ok) throw new Error(`the site answered ${answer.status}`);
      const said = new DOMParser().parseFromString(await answer.text(), "text/html");
      if (number !== asked) return;
      const plan = find("#plan", said);
      text(find("#plan"), plan.textContent);
      const found = find("#plan-file", said);
      // A file takes the place of the preset. Update its section only if that does not interrupt typing.
      if (found.dataset.kind) preset.value = "";
      if (isNew || changed.closest?.("#plan-file select")) showFile(found);
      showValues(form, JSON.parse(plan.dataset.values));
    } catch (error) {
      if (!leaving) text(find("#plan"), `The site did not describe this load: ${error.message}.`);
    } finally {
      clearTimeout(slow);
      if (!leaving) show(reading, false);
    }
  }

  form.addEventListener("input", ({ target }) => {
    clearTimeout(due);
    due = setTimeout(() => {
      // By now the file input has checked its size.
      if (target.validity?.valid !== false) ask(target);
    }, target === file ? 0 : PATIENCE_MS);
  });
  form.addEventListener("submit", () => {
    leaving = true;
    shown.value = preset.value;
  });
  // After Back and Reload the browser has kept what was typed.
  window.addEventListener("pageshow", (event) => {
    const [way] = performance.getEntriesByType("navigation");
    leaving = false;
    if (event.persisted || way?.type !== "navigate") ask(preset);
  });
}

start(find("form[data-plan]"));
