/** The bars of owners and of the client's map (../ownership.js), above the lanes of a space-time diagram (diagram.js). */

import { box, group, mark, widthOf, words } from "../marks.js";

const HEIGHT = 22;
const PITCH = 26;
const FONT = 14;
/** The bars begin this far before the first column, as the client's lane does, and end as far after the next. */
const LEAD = 16;

export const heightOfBars = ({ bars = [] }) => bars.length && bars.length * PITCH + 4;

const fitting = (texts, width) => texts.find((text) => widthOf(String(text), FONT) <= width);

/** It shows no change that is yet to come. */
function barOf({ names, stretches }, y, { columns, first, left, right, x }) {
  const known = stretches.filter(({ start }) => start < columns.length - 0.5);
  const xAt = (instant) => (instant <= first ? left - LEAD : Math.min(right, x(instant)));
  const pieces = known.map(({ start, texts, hue, look }, index) => {
    const end = known[index + 1] ? xAt(known[index + 1].start) : Math.min(right, x(columns.length) + LEAD);
    const width = end - xAt(start) - 2;
    return (
      width > 0 &&
      group(
        start,
        { x: xAt(start), y },
        { class: "owner", "data-hue": hue, "data-owner": look ?? "serves", title: `${names[0]}: ${texts[0]}` },
        box("box", 0, 0, width, HEIGHT, 4),
        words("text", 7, 16, fitting(texts, width - 8), "strong", FONT),
      )
    );
  });
  const name = fitting(names, left - LEAD) ?? names.at(-1);
  return mark("g", names[0], {}, words("name", left - LEAD - 8, y + 16, name, "ended", FONT), pieces);
}

export const ownerBarsOf = ({ bars = [] }, top, grid) =>
  mark(
    "g",
    "owners",
    {},
    bars.map((bar, row) => barOf(bar, top + row * PITCH, grid)),
  );
