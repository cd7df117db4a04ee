/** The button that cycles through the themes: system, light and dark. */

import { find, text } from "../base/dom.js";
import { withStorage } from "../base/storage.js";

const NEXT_THEME = { system: "light", light: "dark", dark: "system" };

const currentTheme = () => document.documentElement.dataset.theme ?? "system";

function setTheme(theme) {
  if (theme === "system") delete document.documentElement.dataset.theme;
  else document.documentElement.dataset.theme = theme;
  withStorage("localStorage", (storage) =>
    theme === "system" ? storage.removeItem("theme") : storage.setItem("theme", theme));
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
