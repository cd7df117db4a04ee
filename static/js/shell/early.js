/*
 * A page is shown before its modules and its data have loaded. Until then this holds the clicks on buttons that only a
 * script can answer, and afterwards makes each of them once. It is not a module, so that it runs before the first paint.
 */
(() => {
  const clicked = new Set();
  const hold = (event) => {
    // The stage's transfer could be sent without a script, but would not be played.
    const button = event.target.closest("button[type=button]:not([popovertarget]), .stage #send-transfer, #request button");
    if (!button) return;
    event.preventDefault();
    event.stopImmediatePropagation();
    clicked.add(button);
  };
  addEventListener("click", hold, true);
  addEventListener("controls-started", () => {
    removeEventListener("click", hold, true);
    for (const button of clicked) button.click();
  }, { once: true });
})();
