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

/*
 * One gesture changes the bank once. The site knows a repeat only until it has answered (bankweb/identity/repeats.py),
 * which is often between the two clicks of a double click. The second may then hit another button, or another page.
 */
(() => {
  const DOUBLE_CLICK_MS = 500;
  /** Fields that an answer may fill anew. */
  const RENEWED = "[name=csrfmiddlewaretoken], [name=key], [data-name=Idempotency-Key]";
  const changes = (form) => Boolean(form?.elements.csrfmiddlewaretoken);
  const guard = (type, isRepeat) => addEventListener(type, (event) => {
    if (!isRepeat(event)) return;
    event.preventDefault();
    event.stopImmediatePropagation();
  }, true);
  /** Buttons with `data-sends` send a form that is elsewhere. */
  const sends = (control) => Boolean(control) && (changes(control.form) || "sends" in control.dataset);
  guard("click", ({ detail, target }) => detail > 1 && sends(target.closest("button:not([type=button]), [data-sends]")));
  guard("keydown", ({ repeat, key, target }) => repeat && key === "Enter" && sends(target.closest("input, button")));

  // Two taps, two presses of a key, or clicks between which the pointer has slipped.
  let last = { wish: "", at: 0 };
  addEventListener("input", () => { last.wish = ""; }, true);
  guard("submit", ({ target: form, submitter, timeStamp }) => {
    if (!changes(form)) return false;
    const fields = [...form.elements].filter((field) => field.matches(":is(input, select, textarea):enabled") && !field.matches(RENEWED));
    const values = fields.map(({ name, value, checked }) => [name, value, checked]);
    const wish = JSON.stringify([submitter?.getAttribute("formaction") ?? form.getAttribute("action"), submitter?.name, submitter?.value, values]);
    // htmx would queue the second request, and send it after the answer.
    if (wish === last.wish && (timeStamp - last.at < DOUBLE_CLICK_MS || form.matches(".htmx-request"))) return true;
    last = { wish, at: timeStamp };
    return false;
  });
})();

// No refresh changes a field that the visitor has edited (base/morph.js), even before the modules had loaded.
addEventListener("input", ({ target, timeStamp }) => { target.editedAt = timeStamp; }, true);

// Nothing that starts by itself hides a form in whose fields the visitor is at work (`isEnteringSince` in base/dom.js).
// Enter ends an entry, and a field that only gets its focus back begins none.
for (const type of ["focusin", "pointerdown", "keydown", "input"]) {
  addEventListener(type, ({ target, key }) => {
    const { form } = target;
    if (!form) return;
    const isRefocused = type === "focusin" && form.lastUsed === target;
    form.lastUsed = target;
    if (target.matches("input") && key !== "Enter" && !isRefocused) form.usedAt = performance.now();
  }, true);
}

// A script that did not arrive, or a failure that no part of the page has reported, leaves some controls dead.
(() => {
  const showFailure = () => document.querySelector("#failed")?.removeAttribute("hidden");
  addEventListener("error", ({ target }) => target instanceof HTMLScriptElement && showFailure(), true);
  addEventListener("unhandledrejection", showFailure);
})();
