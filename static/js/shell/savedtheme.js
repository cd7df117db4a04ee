/* Applies the theme saved in this browser, if any. This is not a module, so that it runs before the first paint. */
(() => {
  let theme = null;
  try {
    theme = localStorage.getItem("theme");
  } catch {
    // Storage may be blocked; then the system's colour scheme applies.
  }
  if (theme === "light" || theme === "dark") document.documentElement.dataset.theme = theme;
  // A page in a frame of a course page or a slide may do without its navigation.
  document.documentElement.toggleAttribute("data-framed", parent !== window);
  // Tells the CSS that JavaScript is on.
  document.documentElement.classList.add("script");
})();
