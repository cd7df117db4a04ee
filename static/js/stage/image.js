/** Downloads an SVG of the page as a file that stands alone, with its styles written out, or as a PNG of that. */

import { findAll, make, svg } from "../base/dom.js";
import { inlineFonts, xmlText } from "../base/screenshot.js";
import { download } from "./save.js";

const PAINTS = ["fill", "stroke"];
const PROPERTIES = [
  "stroke-width",
  "stroke-dasharray",
  "stroke-linecap",
  "stroke-linejoin",
  "opacity",
  "paint-order",
  "text-anchor",
  "font-weight",
  "font-family",
  "display",
];
const KEPT = /^(x|y|r|rx|d|width|height|viewBox|transform|font-size|stroke-dashoffset|pathLength)$/;
const PNG_WIDTH = 2560;

/** Drawing programs know neither `color()` nor `pathLength`, nor transforms in a style. */
function standalone(element, context) {
  const copy = svg(
    element.localName,
    Object.fromEntries(
      element
        .getAttributeNames()
        .filter((name) => KEPT.test(name))
        .map((name) => [name, element.getAttribute(name)]),
    ),
  );
  const style = getComputedStyle(element);
  for (const name of PAINTS) copy.setAttribute(name, plainColour(style.getPropertyValue(name), context));
  for (const name of PROPERTIES) copy.setAttribute(name, style.getPropertyValue(name).replaceAll("px", ""));
  const turn = style.rotate === "none" ? "" : `rotate(${parseFloat(style.rotate)})`;
  if (element.style.transform || turn)
    copy.setAttribute("transform", `${element.style.transform.replaceAll("px", "")} ${turn}`.trim());
  if (copy.hasAttribute("pathLength")) scaleDashes(copy, element.getTotalLength() / copy.getAttribute("pathLength"));
  copy.append(
    ...(element.childElementCount > 0
      ? findAll(":scope > :not(title)", element).map((child) => standalone(child, context))
      : [xmlText(element.textContent)]),
  );
  return copy;
}

function scaleDashes(element, factor) {
  element.removeAttribute("pathLength");
  for (const name of ["stroke-dasharray", "stroke-dashoffset"].filter((each) => element.hasAttribute(each))) {
    element.setAttribute(
      name,
      element.getAttribute(name).replace(/-?[\d.]+/g, (number) => (number * factor).toFixed(2)),
    );
  }
}

function plainColour(paint, context) {
  if (paint === "none") return paint;
  context.clearRect(0, 0, 1, 1);
  context.fillStyle = paint;
  context.fillRect(0, 0, 1, 1);
  const [red, green, blue, alpha] = context.getImageData(0, 0, 1, 1).data;
  if (alpha === 0) return "none";
  return alpha === 255
    ? `rgb(${red}, ${green}, ${blue})`
    : `rgba(${red}, ${green}, ${blue}, ${(alpha / 255).toFixed(2)})`;
}

/** @param {"svg" | "png"} format */
export async function downloadImage(picture, name, format) {
  const { width, height } = picture.viewBox.baseVal;
  const copy = standalone(picture, make("canvas").getContext("2d", { willReadFrequently: true }));
  for (const [attribute, value] of Object.entries({ width, height })) copy.setAttribute(attribute, value);
  // As text, because the page's Content Security Policy refuses a style element.
  const source = new XMLSerializer()
    .serializeToString(copy)
    .replace(">", `><style>${(await inlineFonts()).join("")}</style>`);
  if (format === "svg") return download(new Blob([source], { type: "image/svg+xml" }), `${name}.svg`);
  const image = make("img", { src: `data:image/svg+xml,${encodeURIComponent(source)}` });
  await image.decode();
  const canvas = make("canvas", { width: PNG_WIDTH, height: (PNG_WIDTH * height) / width });
  canvas.getContext("2d").drawImage(image, 0, 0, canvas.width, canvas.height);
  return download(
    await new Promise((resolve) => {
      canvas.toBlob(resolve);
    }),
    `${name}.png`,
  );
}
