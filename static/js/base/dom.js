/** DOM helpers. The setters touch the DOM only if the new value differs from the current one. */

export const find = (selector, root = document) => root.querySelector(selector);
export const findAll = (selector, root = document) => [...root.querySelectorAll(selector)];

/** Set an element's text if it differs. A missing element is left alone. */
export function text(element, value) {
  const content = String(value);
  if (element && element.textContent !== content) element.textContent = content;
}

/** Set an attribute, or remove it if `value` is null or false. */
export function attribute(element, name, value) {
  if (!element) return;
  if (value === null || value === false) {
    if (element.hasAttribute(name)) element.removeAttribute(name);
  } else if (element.getAttribute(name) !== String(value)) {
    element.setAttribute(name, String(value));
  }
}

export function show(element, visible) {
  if (element && element.hidden === visible) element.hidden = !visible;
}

/** The elements under `root` that have a `data-f` (field name) attribute, keyed by that name. */
export function fields(root) {
  return Object.fromEntries(findAll("[data-f]", root).map((element) => [element.dataset.f, element]));
}

function filled(element, attributes = {}, ...children) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  element.append(...children);
  return element;
}

/** Create an element with attributes and children (text or elements). */
export const make = (tag, ...parts) => filled(document.createElement(tag), ...parts);
export const svg = (tag, ...parts) => filled(document.createElementNS("http://www.w3.org/2000/svg", tag), ...parts);

/** Create an SVG element that shows the named icon from the site's sprite sheet. */
export const icon = (name) =>
  svg("svg", { class: "icon", "aria-hidden": "true" }, svg("use", { href: iconAddress(name) }));

export const iconAddress = (name) => `${document.body.dataset.icons}#${name}`;

/** The colour of a CSS custom property in the current theme. */
export function colour(name, root = document.body) {
  const probe = make("span", { hidden: "" });
  // Forced colours (high contrast) would make every colour that of the text.
  Object.assign(probe.style, { color: `var(${name})`, forcedColorAdjust: "none" });
  root.append(probe);
  const value = getComputedStyle(probe).color;
  probe.remove();
  return value;
}

/** Run a classic script: a library that only some visitors need. */
export const loadScript = (src, name) => new Promise((resolve, reject) => {
  const script = make("script", { src });
  script.addEventListener("load", resolve);
  script.addEventListener("error", () => reject(new Error(`${name} could not be loaded`)));
  document.head.append(script);
});

/** Whether the visitor has been in the transfer form's fields since `time`, which early.js notes. A replay would hide them. */
export const isEnteringSince = (time) => find("#transfer-form")?.usedAt > time;
