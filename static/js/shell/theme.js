/** The button that cycles through the themes: system, light and dark. */

import { find, text } from "../base/dom.js";

const NEXT_THEME = { system: "light", light: "dark", dark: "system" };

const currentTheme = () => document.documentElement.dataset.theme ?? "system";

function setTheme(theme) {
  if (theme === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = theme;
  try {
    if (theme === "system") localStorage.removeItem("theme");
    else localStorage.setItem("theme", theme);
  } catch {
    // Storage may be blocked; the choice then lasts until the next page load.
  }
}

/** Calls `onChange` whenever the button or the operating system changes the colours. */
export function startTheme(onChange) {
  const button = find("[data-do=theme]");
  const updateLabel = () => text(button, `Theme: ${currentTheme()}`);
  button?.addEventListener("click", () => {
    setTheme(NEXT_THEME[currentTheme()]);
    updateLabel();
    onChange();
  });
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", onChange);
  updateLabel();
}
