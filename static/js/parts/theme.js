/** The theme switch: system, light, dark, in turn. */

import { find, text } from "../dom.js";

const NEXT_THEME = { system: "light", light: "dark", dark: "system" };

const currentTheme = () => document.documentElement.dataset.theme ?? "system";

function setTheme(theme) {
  if (theme === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = theme;
  try {
    if (theme === "system") localStorage.removeItem("theme");
    else localStorage.setItem("theme", theme);
  } catch {
    // Storage may be blocked; the choice then lasts as long as the page.
  }
}

/** Calls `onChange` whenever the switch or the system changes the colours. */
export function startTheme(onChange) {
  const button = find("[data-do=theme]");
  const updateLabel = () => {
    const label = `Theme: ${currentTheme()}`;
    text(find("[data-theme-text]"), label);
    if (button) button.title = label;
  };
  button?.addEventListener("click", () => {
    setTheme(NEXT_THEME[currentTheme()]);
    updateLabel();
    onChange();
  });
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", onChange);
  if (button) button.hidden = false;
  updateLabel();
}
