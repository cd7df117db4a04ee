/** Where the words of some marks stand, so that other marks can keep clear of them. */

import { widthOf } from "../../stage/marks.js";

const PLACE = /translate\((.+)px, (.+)px\) scale\((.+)\)/;

/** A box around its middle for each text in the `marks`, which stand in a group at `origin`. */
export function labelsIn(marks, origin = { x: 0, y: 0, scale: 1 }) {
  return marks.filter(Boolean).flatMap(({ tag, attributes, children = [] }) => {
    if (tag === "text") return [boxOf(children[0], attributes, origin)];
    const [x, y, scale] = PLACE.exec(attributes?.place)?.slice(1).map(Number) ?? [0, 0, 1];
    return labelsIn(children, { ...placed(x, y, origin), scale: scale * origin.scale });
  });
}

const placed = (x, y, origin) => ({ x: origin.x + x * origin.scale, y: origin.y + y * origin.scale });

function boxOf(text, { x, y, class: look, "font-size": size }, origin) {
  const width = widthOf(text, size);
  const middle = placed(look.includes("centred") ? x : x + width / 2, y - size * 0.35, origin);
  return { ...middle, width: width * origin.scale, height: size * origin.scale };
}
