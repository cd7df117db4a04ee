/**
 * Takes a PNG screenshot of the page, in the browser.
 *
 * The elements are copied with their computed styles into an SVG, which is then drawn on a canvas. Canvases are
 * embedded as images, and icons are inlined from the sprite sheet.
 */

import { colour, find, findAll, make } from "./dom.js";

const SVG_NAMESPACE = "http://www.w3.org/2000/svg";
/** The largest canvas side that browsers support, in pixels. A longer page is cut off. */
const CANVAS_SIDE_MAX = 16_000;
const MARGIN = 16;
const NO_OUTER_MARGIN = "foreignObject>div>*{margin:0!important}";
/** Elements left out of the image. */
const OMITTED_ELEMENTS = "script, noscript, [hidden], .unseen, dialog";
/** An HTML element keeps only `HTML_ATTRIBUTES`. An SVG element keeps all but `DROPPED_SVG_ATTRIBUTES`. */
const HTML_ATTRIBUTES = ["type", "placeholder", "colspan", "rowspan", "start", "open", "max", "checked"];
const DROPPED_SVG_ATTRIBUTES = /^(class|style|href|id|tabindex|role|aria-.*|data-.*|xmlns.*|on.*)$/;
/** The CSS properties that are copied. The others have no effect on this site's pages. */
const COPIED_PROPERTIES = [
  "display", "position", "inset", "z-index", "float", "box-sizing", "width", "height", "min-width", "min-height", "max-width",
  "max-height", "margin", "padding", "border-top", "border-right", "border-bottom", "border-left", "border-radius",
  "border-collapse", "border-spacing", "outline", "background-color", "box-shadow", "opacity", "overflow", "visibility", "color",
  "font-family", "font-size", "font-weight", "font-style", "font-variant-numeric", "line-height", "letter-spacing",
  "text-align", "text-decoration", "text-transform", "text-overflow", "white-space", "overflow-wrap", "vertical-align",
  "flex", "flex-direction", "flex-wrap", "order", "align-items", "align-self", "align-content", "justify-content",
  "justify-items", "justify-self", "gap", "grid-template-columns", "grid-template-rows", "grid-column", "grid-row",
  "grid-auto-flow", "list-style", "transform", "transform-origin", "clip-path", "accent-color", "fill", "stroke", "stroke-width",
  "stroke-dasharray", "stroke-linecap", "stroke-linejoin", "text-anchor", "dominant-baseline", "paint-order", "fill-opacity",
  "stroke-opacity", "stroke-dashoffset", "rotate", "translate", "scale", "vector-effect", "writing-mode",
];

const ENTITIES = { "&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;" };
/** Removes the characters that XML forbids even as entities: most control characters, and lone surrogates. */
export const xmlText = (text) => text.replace(/[^\t\n\r\u{20}-\u{D7FF}\u{E000}-\u{FFFD}\u{10000}-\u{10FFFF}]/gu, "");
const escapeXml = (text) => xmlText(text).replace(/[&<>"]/g, (character) => ENTITIES[character]);

/**
 * An element as self-contained XML. It is built as text because the page's Content Security Policy (CSP) forbids
 * setting style attributes. The CSP does not apply inside an image.
 */
function toXml(element, icons) {
  if (element.matches(OMITTED_ELEMENTS)) return "";
  if (element instanceof SVGUseElement) return iconXml(element, icons);
  const styleAttribute = `style="${escapeXml(inlineStyleOf(element))}"`;
  // Without `decoding`, WebKit leaves a large image out of the first drawing.
  if (element instanceof HTMLCanvasElement) return `<img ${styleAttribute} decoding="sync" alt="" src="${dataUrlOf(element)}" />`;
  const { localName } = element;
  if (localName === "select") return `<span ${styleAttribute}>${escapeXml(element.selectedOptions[0]?.label ?? "")}</span>`;
  const children = [...element.childNodes].map((child) => {
    if (child.nodeType === Node.TEXT_NODE) return escapeXml(child.data);
    return child.nodeType === Node.ELEMENT_NODE ? toXml(child, icons) : "";
  });
  const innerXml = [pseudoElementXml(element, "::before"), ...children, pseudoElementXml(element, "::after")].join("");
  return `<${localName} ${attributesOf(element)} ${styleAttribute}>${innerXml}</${localName}>`;
}

/** An element's ::before or ::after content. */
function pseudoElementXml(element, selector) {
  const computedStyle = getComputedStyle(element, selector);
  if (computedStyle.content === "none" || computedStyle.content === "normal") return "";
  const text = /^"(.*)"$/s.exec(computedStyle.content)?.[1] ?? "";
  return `<span style="${escapeXml(serializeStyle(computedStyle))}">${escapeXml(text)}</span>`;
}

function attributesOf(element) {
  const names = element instanceof SVGElement ? element.getAttributeNames().filter((name) => !DROPPED_SVG_ATTRIBUTES.test(name)) : HTML_ATTRIBUTES;
  // As a text field, a number field has no arrows, which would cover its digits.
  const isKept = (name) => element.hasAttribute(name) && !(name === "type" && element.type === "number");
  const pairs = names.filter(isKept).map((name) => [name, element.getAttribute(name)]);
  if (element.localName === "input") pairs.push(["value", element.value]);
  if (element.localName === "svg") pairs.push(["xmlns", SVG_NAMESPACE]);
  return pairs.map(([name, value]) => `${name}="${escapeXml(value)}"`).join(" ");
}

const inlineStyleOf = (element) => serializeStyle(getComputedStyle(element));

/** Serialize styles, clipping overflow instead of showing scrollbars. */
function serializeStyle(computedStyle) {
  const valueOf = (name) => {
    const value = computedStyle.getPropertyValue(name);
    return name === "overflow" ? value.replace(/auto|scroll/g, "hidden") : value;
  };
  return COPIED_PROPERTIES.map((name) => `${name}:${valueOf(name)}`).join(";");
}

const dataUrlOf = (canvas) => (canvas.width && canvas.height ? canvas.toDataURL() : "data:,");

/** Inline the symbol that a `<use>` element refers to, because an image cannot fetch the sprite sheet. */
function iconXml(useElement, icons) {
  const symbol = icons.get(useElement.getAttribute("href")?.split("#")[1]);
  if (!symbol) return "";
  return `<svg xmlns="${SVG_NAMESPACE}" viewBox="${symbol.getAttribute("viewBox")}">${symbol.innerHTML}</svg>`;
}

async function fetchIcons() {
  const response = await fetch(document.body.dataset.icons);
  const spriteSheet = new DOMParser().parseFromString(await response.text(), "image/svg+xml");
  return new Map([...spriteSheet.querySelectorAll("symbol")].map((symbol) => [symbol.id, symbol]));
}

/**
 * The page's fonts as inline `@font-face` rules. An image cannot fetch fonts, and fallback fonts would change the line
 * breaks.
 */
export async function inlineFonts() {
  const rules = [...document.styleSheets].flatMap((sheet) => [...sheet.cssRules].map((rule) => [rule, sheet.href]));
  const fontFaces = rules.filter(([rule]) => rule instanceof CSSFontFaceRule);
  return Promise.all(fontFaces.map(async ([rule, href]) => {
    const source = new URL(/url\("?([^")]+)"?\)/.exec(rule.style.getPropertyValue("src"))[1], href);
    const bytes = new Uint8Array(await (await fetch(source)).arrayBuffer());
    const base64 = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
    const descriptors = ["font-family", "font-style", "font-weight"].map((name) => `${name}:${rule.style.getPropertyValue(name)}`);
    return `@font-face{${descriptors.join(";")};src:url(data:font/woff2;base64,${base64})}`;
  }));
}

/** The SVG of an element, at its size on the page. */
async function toSvg(element) {
  const box = element.getBoundingClientRect();
  const width = Math.ceil(box.width) + 2 * MARGIN;
  const height = Math.min(CANVAS_SIDE_MAX, Math.ceil(element.scrollHeight) + 2 * MARGIN);
  const wrapperStyle = `padding:${MARGIN}px;width:${width}px;box-sizing:border-box`;
  const fontFaces = (await inlineFonts()).join("");
  const text = `<svg xmlns="${SVG_NAMESPACE}" width="${width}" height="${height}"><style>${fontFaces}${NO_OUTER_MARGIN}</style>`
    + `<foreignObject width="100%" height="100%"><div xmlns="http://www.w3.org/1999/xhtml" style="${wrapperStyle}">`
    + `${toXml(element, await fetchIcons())}</div></foreignObject></svg>`;
  return { text, width, height };
}

function loadImage(source) {
  return new Promise((resolve, reject) => {
    const image = new Image();
    image.onload = () => resolve(image);
    image.onerror = () => reject(new Error("the browser did not draw the page"));
    image.src = source;
  });
}

/** A canvas with the picture of an element on the page's background. */
export async function toCanvas(element, ratio = Math.min(window.devicePixelRatio || 1, 2)) {
  const { text, width, height } = await toSvg(element);
  // The CSP allows images from data URLs, but not from blobs.
  const image = await loadImage(`data:image/svg+xml;charset=utf-8,${encodeURIComponent(text)}`);
  const scale = Math.min(ratio, CANVAS_SIDE_MAX / height, CANVAS_SIDE_MAX / width);
  const canvas = make("canvas", { width: Math.round(width * scale), height: Math.round(height * scale) });
  const context = canvas.getContext("2d");
  context.fillStyle = colour("--bg");
  context.fillRect(0, 0, canvas.width, canvas.height);
  context.drawImage(image, 0, 0, canvas.width, canvas.height);
  return canvas;
}

/** Download an image of the main content. If exactly one `data-picture` element is visible, only that is shown. */
export async function savePicture(name) {
  const pictureElements = findAll("[data-picture]").filter((element) => element.checkVisibility());
  const canvas = await toCanvas(pictureElements.length === 1 ? pictureElements[0] : find("main"));
  const blob = await new Promise((resolve) => {
    canvas.toBlob(resolve);
  });
  const link = make("a", { href: URL.createObjectURL(blob), download: `${name}.png` });
  link.click();
  URL.revokeObjectURL(link.href);
}
