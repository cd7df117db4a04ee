/**
 * The level of detail at which events are described: "plain" (brief), "course" (with an explanation for students) or
 * "paper" (with a citation). The visitor chooses it. The choice is saved in localStorage.
 */

import { findAll } from "../base/dom.js";
import { withStorage } from "../base/storage.js";
import { LEVELS } from "../feed/narrate.js";

const STORAGE_KEY = "told";
let currentLevel = storedLevel();

function storedLevel() {
  const stored = withStorage("localStorage", (storage) => storage.getItem(STORAGE_KEY));
  return LEVELS.includes(stored) ? stored : LEVELS[0];
}

/**
 * Wrap a narrator (narrate.js) so that it uses the current level by default.
 * @param {(event: object, level?: string) => string | null} narrate
 */
export const withCurrentLevel = (narrate) => (event, level = currentLevel) => narrate(event, level);

/** Connect every `[data-level]` control to the level. `onChange` is called whenever the visitor picks one. */
export function startLevels(onChange) {
  const updateControls = () => findAll("[data-level]").forEach((control) => {
    control.value = currentLevel;
  });
  document.addEventListener("change", (event) => {
    const control = event.target.closest?.("[data-level]");
    if (!control) return;
    currentLevel = control.value;
    withStorage("localStorage", (storage) => storage.setItem(STORAGE_KEY, currentLevel));
    updateControls();
    onChange();
  });
  updateControls();
}
