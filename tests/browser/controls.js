/**
 * Reports to controls.py which controls a test sees and uses. Runs before each page's own scripts.
 *
 * A control is an interactive HTML or ARIA element, or a widget (any other element with a click or key listener).
 * Its key is "page place: name". Numbers become #, so that all rows of a list share their keys.
 */
/* global window, document, location, Element, EventTarget, URL, setInterval */
(() => {
  if (window !== window.top) return;
  const SCAN_MS = 250;
  const CONTROLS =
    "button, input:not([type=hidden]), select, textarea, summary, a[href], canvas[tabindex], .term[tabindex], " +
    "[role=button], [role=switch], [role=tab], [role=slider], [role=option], [role=menuitem]";
  /** These only explain themselves, in the same way on every page. */
  const TIPS = ".term, [data-pick=tip]";
  const PLACES = "section, dialog, nav, fieldset, .toasts";
  // These attributes hold state, so they cannot name a control.
  const STATE_DATA =
    /^data-(state|role|lead|hue|cut|off|timed|term|live|tab|why|follow|copy|location|f|tint|look|picture)$/;
  const seen = new Set();
  const used = new Set();
  const keyCache = new WeakMap();
  const listenerTargets = new Set();

  const { addEventListener } = EventTarget.prototype;
  const onWindow = addEventListener.bind(window);
  EventTarget.prototype.addEventListener = function listen(type, ...rest) {
    if (this instanceof Element && ["click", "keydown"].includes(type)) listenerTargets.add(this);
    return addEventListener.call(this, type, ...rest);
  };

  // A container that listens on behalf of its children is not a widget.
  const isWidget = (element) =>
    listenerTargets.has(element) &&
    !element.querySelector(CONTROLS) &&
    !element.matches("form, main, body, ol, ul, [data-picture], svg[role=group]");
  const isControl = (element) => element instanceof Element && (element.matches(CONTROLS) || isWidget(element));
  const isVisible = (element) => element.checkVisibility({ visibilityProperty: true });
  const isDisabled = (element) => element.matches(":disabled, [aria-disabled=true]");

  const normalize = (text) =>
    (text ?? "")
      .replace(/\s+/g, " ")
      .trim()
      .replace(/\b[\da-f]{16,}\b/g, "#")
      .replace(/[\d.,]*\d/g, "#");
  // All scenarios count as one page.
  const routeOf = (path) =>
    path
      .replace(/(?<=\/scenarios\/)[^/]+/, "<id>")
      .split("/")
      .map((part) => (/\d/.test(part) ? "<id>" : part))
      .join("/");

  /** The label, without the status after a colon and without the screen-reader text that names its row. */
  function labelOf(element) {
    const copy = element.cloneNode(true);
    const isRow = element.closest("main tr, main li") !== null;
    if (isRow && copy.textContent.trim()) copy.querySelectorAll(".unseen").forEach((part) => part.remove());
    const text = (!isRow && element.getAttribute("aria-label")) || copy.textContent.trim() || element.title;
    return normalize(text).split(":")[0].slice(0, 60);
  }

  function fieldName(element) {
    const hasValue = element.type === "checkbox" && element.value !== "on";
    return `${element.localName === "select" ? "choice" : "field"} ${normalize(element.name)}${hasValue ? `=${normalize(element.value)}` : ""}`;
  }

  function linkName(element) {
    if (element.closest("#experiments")) return "link to the experiment";
    const { pathname, hash, origin } = new URL(element.href);
    const isAnchor = element.getAttribute("href").startsWith("#");
    const target = origin === location.origin ? `${isAnchor ? "" : routeOf(pathname)}${normalize(hash)}` : origin;
    return `link to ${target}${element.matches(".button") ? ` “${labelOf(element)}”` : ""}`;
  }

  function dataName(element) {
    const attr = element.getAttributeNames().find((name) => name.startsWith("data-") && !STATE_DATA.test(name));
    return (
      attr &&
      `${attr.slice("data-".length)}${element.getAttribute(attr) ? `=${normalize(element.getAttribute(attr)).split(" ")[0]}` : ""}`
    );
  }

  function nameOf(element) {
    if (element.matches(".term")) return "a word with its meaning"; // a term with a tooltip
    if (element.matches("[data-pick=tip]")) return "a slot with its meaning";
    if (element.matches("[data-why]")) return `Why? of a ${element.dataset.why.split(" ")[0]}`;
    if (element.matches("[data-copy]")) return `Copy ${element.closest("figure").querySelector(".label").textContent}`;
    if (element.matches("[data-pick=account]")) return "an account";
    if (element.matches(".pill")) return `a ${element.dataset.pick}`;
    if (element.matches("[data-story], [data-first-story]")) return "a story's card";
    if (element.matches(".recording-name")) return "the recording's name";
    if (element.matches("button[data-phase]")) return "button phase"; // its value says only whether it is past
    if (element.matches(".u-over")) return "plot";
    if (element.matches("tr")) return "row";
    if (element.matches("[data-title]")) return `${element.dataset.title} of the plot`;
    if (element.name && !element.matches("button, a")) return fieldName(element);
    const attr = dataName(element);
    if (attr) return `${element.localName} ${attr}`;
    return element.matches("a[href]") ? linkName(element) : `${element.localName} “${labelOf(element)}”`;
  }

  function placeOf(element) {
    const place = element.matches(TIPS) ? null : element.parentElement?.closest(PLACES);
    const name = place && (place.id || place.getAttribute("aria-labelledby") || place.getAttribute("aria-label") || "");
    return normalize(name).replace(/-title$/, "");
  }

  /** Controls that all pages share belong to the page "frame", except the time bar, which acts differently on each page. */
  function pageOf(element) {
    const { page } = document.body.dataset;
    if (!element.closest("main, #timebar") || element.matches(TIPS)) return "frame";
    if (page === "error") return "a page that is not there";
    // The map's page also answers at /redistributions/, and its stage goes on to a plan's address without loading.
    const route = routeOf(location.pathname);
    if (route === "/redistributions/" || (route === "/redistributions/<id>/" && element.closest("#stage")))
      return "/shards/";
    if (route === "/transactions/bulk/") return "/transactions/"; // its list of files, or itself with a file's errors
    // A simulation's form is posted to /lab/, which shows /lab/verify/ again if it has errors.
    return document.querySelector("#simulate-title") ? "/lab/verify/" : route;
  }

  function keyOf(element) {
    if (!keyCache.has(element))
      keyCache.set(element, `${[pageOf(element), placeOf(element)].join(" ").trim()}: ${nameOf(element)}`);
    return keyCache.get(element);
  }

  /** The shortcuts in the help list. "g c" is one sequence; "," and "." are two shortcuts. */
  function shortcuts() {
    return [...document.querySelectorAll("#keys dt")].flatMap((line) => {
      const keys = [...line.querySelectorAll("kbd")].map((key) => key.textContent);
      return (keys[0] === "g" ? [keys.join(" ")] : keys).map((text) => `frame shortcuts: ${text}`);
    });
  }

  function report(reported, status, key) {
    if (reported.has(key)) return;
    reported.add(key);
    window.reportControl(status, key);
  }

  /** False for third-party pages, such as Django's admin, and for saved copies of pages. */
  const isSitePage = () => document.body?.dataset.page !== undefined && location.protocol !== "file:";

  function scan() {
    // While the page loads, a control may lack its label.
    if (!isSitePage() || document.readyState === "loading") return;
    for (const element of listenerTargets) if (!element.isConnected) listenerTargets.delete(element);
    for (const element of new Set([...document.querySelectorAll(CONTROLS), ...[...listenerTargets].filter(isWidget)])) {
      const isKnown = keyCache.has(element) && seen.has(keyCache.get(element));
      if (!isKnown && !isDisabled(element) && isVisible(element)) report(seen, "seen", keyOf(element));
    }
    if (document.querySelector("#live:not([hidden])")) shortcuts().forEach((key) => report(seen, "seen", key));
  }

  function onUse(event) {
    if (!isSitePage()) return;
    scan();
    const element = event.composedPath().find(isControl);
    if (element) report(used, "used", keyOf(element));
  }

  let lastKey = "";
  function onKey({ isTrusted, key, target }) {
    if (!isTrusted || !isSitePage() || target.closest?.("input:not([type=range]), select, textarea")) return;
    const name = { " ": "Space", Escape: "Esc", l: "L", p: "P" }[key] ?? key;
    const pressed = `frame shortcuts: ${lastKey === "g" ? "g " : ""}${name}`;
    lastKey = name;
    if (shortcuts().includes(pressed)) report(used, "used", pressed);
  }

  // Ignore clicks made by page scripts. Scripted input and change events count: only Playwright makes them.
  const watch = (type, isUse) => onWindow(type, (event) => isUse(event) && onUse(event), { capture: true });
  const isKeyUse = ({ isTrusted, key, target }) =>
    isTrusted &&
    !["Tab", "Escape", "Shift"].includes(key) &&
    target instanceof Element &&
    !target.matches("input:not([type=range]), select, textarea, button, a, summary");
  watch("click", (event) => event.isTrusted);
  watch("input", () => true);
  watch("change", () => true);
  watch("keydown", isKeyUse);
  onWindow("keydown", onKey, { capture: true });
  watch("focusin", ({ target }) => target instanceof Element && target.matches(".term"));
  setInterval(scan, SCAN_MS);
  onWindow("DOMContentLoaded", scan);
  onWindow("pagehide", scan);
  window.lookForControls = scan;
})();
