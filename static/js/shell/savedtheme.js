/* Applies the theme saved in this browser, if any. This is not a module, so that it runs before the first paint. */
(() => {
  let theme = null;
  try {
    theme = localStorage.getItem("theme");
  } catch {
    // Storage may be blocked; then the system's colour scheme applies.
  }
  if (theme === "light" || theme === "dark") document.documentElement.dataset.theme = theme;
  // Tells the CSS that JavaScript is on.
  document.documentElement.classList.add("script");
})();
