/** How to read the partitioner by hand: a key in the place of the buckets, until there are any. */

import { box, group, mark, words } from "../stage/marks.js";

const ENTRIES = [
  { name: "A net", about: "one account paid the other", width: 2.5 },
  { name: "Its weight", about: "they did it twice", width: 4, weight: "×2" },
  { name: "A larger net", about: "three in one transaction", look: "is-hull", width: 34, pins: [0, 35, 70] },
  { name: "A cut net", about: "needs two-phase commit", look: "is-cut", width: 3, hues: [1, 2] },
];

export function netKey({ panels: [upper], isNarrow }, width, height) {
  const pitch = Math.min(96, (height - upper.y) / ENTRIES.length);
  const size = Math.min(isNarrow ? 15 : 20, (width - upper.x - 112) / 13.5);
  const top = (upper.y + height - pitch * (ENTRIES.length - 1)) / 2;
  return group("key", { x: upper.x + 18, y: top }, { class: "net-key" },
    ENTRIES.map(({ name, about, look = "", width: stroke, weight, pins = [0, 70], hues = [1, 1, 1] }, row) =>
      group(row, { x: 0, y: row * pitch }, {},
        mark("path", "net", { class: `net ${look}`, d: "M0 0H70", "stroke-width": stroke }),
        pins.map((x, pin) => mark("g", pin, { class: "key-account", "data-hue": hues[pin] }, mark("circle", "body", { cx: x, r: 11 }))),
        weight && group("weight", { x: 35, y: 0 }, { class: "weight" }, words("weight", 0, 5, weight, "centred", 15)),
        words("name", 98, -3, name, "strong", size), words("about", 98, 0.8 * size, about, "note", Math.max(13, 0.8 * size)))));
}

export const padlock = () => [mark("circle", "disc", { r: 12 }), box("case", -5.5, -2, 11, 8.5, 2), mark("path", "bow", { d: "M-3.2-2v-2a3.2 3.2 0 0 1 6.4 0v2" })];
