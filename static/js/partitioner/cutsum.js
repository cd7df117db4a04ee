/** How the cut adds up: the nets that cross, in the place of the buckets until there are any. */

import { box, group, mark, words } from "../stage/marks.js";
import { isCut } from "./passes.js";

const PINS_MAX = 4;
export const transfers = (count) => `${count} transfer${count === 1 ? "" : "s"}`;

export function cutSum({ nets, sides, names, cut }, { panels: [upper], isNarrow }, width, height, hueOf) {
  const crossing = nets.filter((net) => isCut(net, sides)).sort((a, b) => a.pins.length - b.pins.length);
  const [room, size] = [height - upper.y, isNarrow ? 14 : 19];
  const rowCount = Math.min(crossing.length, Math.floor(room / (1.6 * size)) - 2);
  const pitch = Math.min(64, room / (rowCount + 2));
  const shown = crossing.slice(0, rowCount - (rowCount < crossing.length)).filter(({ pins }) => pins.length <= PINS_MAX);
  const rest = shown.reduce((left, { weight }) => left - weight, cut);
  const [r, right] = [Math.min(16, 0.38 * pitch), width - upper.x - 8];
  const row = (key, place, weight, look, ...marks) => group(key, { x: 0, y: (place + 1.3) * pitch }, {}, ...marks, words("weight", right, 0.35 * size, transfers(weight), `ended ${look}`, size));
  const last = shown.length + (rest > 0);
  return group("sum", upper, { class: "cut-sum" },
    words("heading", 0, size, "Who trades across the clusters", "strong", size),
    shown.map(({ pins, weight }, place) => row(place, place, weight, "",
      mark("path", "net", { class: `net is-cut ${pins.length > 2 ? "is-hull" : ""}`, d: "M22 0h120", "stroke-width": pins.length > 2 ? 2.6 * r : 3 }),
      pins.toSorted((a, b) => sides[a] - sides[b]).map((pin, index) => group(pin, { x: 22 + 120 * index / (pins.length - 1), y: 0 }, { class: "key-account", "data-hue": hueOf(sides[pin]) },
        mark("circle", "body", { r }), words("name", 0, 5, names[pin], "centred", 14))))),
    rest > 0 && row("rest", shown.length, rest, "", words("name", 0, 0.35 * size, "others", "", size)),
    row("all", last, cut, "value", mark("path", "axis", { class: "axis", d: `M0 ${-0.45 * pitch}H${right}` }), words("name", 0, 0.35 * size, "The cut, in all", "value", size)));
}

export const padlock = () => [mark("circle", "disc", { r: 12 }), box("case", -5.5, -2, 11, 8.5, 2), mark("path", "bow", { d: "M-3.2-2v-2a3.2 3.2 0 0 1 6.4 0v2" })];
