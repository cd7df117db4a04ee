/** How the cut adds up, and how a move's gain does: a row for each net that counts, and the sum below them. */

import { box, group, mark, words } from "../stage/marks.js";
import { isCut, nameOf, partOfGain, signed } from "./passes.js";

const PINS_MAX = 4;
const transfers = (count, pins = []) => `${count} ${["three-way ", "four-way "][pins.length - 3] ?? ""}transfer${count === 1 ? "" : "s"}`;
const effect = (part) => `${Math.abs(part)} ${part > 0 ? "stop" : "start"}${Math.abs(part) === 1 ? "s" : ""} crossing`;

function sumOf({ scene, hueOf, layout: { isNarrow } }, panel, { heading, valueOf, counts = valueOf, say, total, look = "" }) {
  const { sides } = scene;
  const nets = scene.nets.filter(counts).sort((a, b) => Math.sign(valueOf(b)) - Math.sign(valueOf(a)) || a.pins.length - b.pins.length);
  const size = isNarrow && nets.length > 4 ? 14 : 19;
  const rowCount = Math.min(nets.length, Math.floor(panel.height / (1.6 * size)) - 2);
  const pitch = Math.min(isNarrow ? 44 : 64, panel.height / (rowCount + 2));
  const shown = nets.slice(0, rowCount - (rowCount < nets.length)).filter(({ pins }) => pins.length <= PINS_MAX);
  const rest = nets.filter((net) => !shown.includes(net)).reduce((sum, net) => sum + valueOf(net), 0);
  const [r, right] = [Math.min(16, 0.38 * pitch), panel.width - 8];
  const row = (place, said, look, ...marks) => group(place, { x: 0, y: (place + 1.3) * pitch }, {}, ...marks, words("value", right, 0.35 * size, said, `ended sum ${look}`, size));
  const pin = (vertex, index, all) => group(vertex, { x: 22 + 120 * index / (all.length - 1), y: 0 }, { class: "key-account", "data-hue": hueOf(sides[vertex]) },
    mark("circle", "body", { r }), words("name", 0, 5, nameOf(scene, vertex).replace(/(.).{2,}/, "$1…"), "centred", 14));
  return group(heading, panel, { class: `cut-sum ${look}` },
    words("heading", 0, size, heading, "strong", size),
    shown.map((net, place) => row(place, say(valueOf(net), net.pins), "",
      mark("path", "net", { class: `net is-touched ${isCut(net, sides) ? "is-cut" : ""} ${net.pins.length > 2 ? "is-hull" : ""}`, d: "M22 0h120", "stroke-width": net.pins.length > 2 ? 2.6 * r : 3 }),
      net.pins.toSorted((a, b) => sides[a] - sides[b]).map(pin))),
    rest !== 0 && row(shown.length, say(rest), "", words("name", 0, 0.35 * size, "others", "", size)),
    total && row(shown.length + (rest !== 0), total[1], "value", mark("path", "axis", { class: "axis", d: `M0 ${-0.45 * pitch}H${right}` }), words("name", 0, 0.35 * size, total[0], "value", size)));
}

const weight = (count) => `weight ${count}`;
const share = (part, pins) => `${pins ? ["becomes cut: ", "stays cut: ", "leaves the cut: "][Math.sign(part) + 1] : ""}${signed(part)}`;

export const netList = (context, panel) => sumOf(context, panel, { heading: "The nets", say: weight, valueOf: (net) => net.weight });

export const cutSum = (context, panel) => sumOf(context, panel, {
  heading: "These cross clusters now", say: (count, pins) => transfers(count, context.scene.lacksPins ? [] : pins), total: ["The cut, in all", transfers(context.scene.cut)],
  valueOf: (net) => net.weight * isCut(net, context.scene.sides),
  ...(context.scene.hasTerms && { heading: "The nets that are cut", say: weight, total: ["The cut", String(context.scene.cut)] }),
});

export function gainSum(context, panel) {
  const { scene } = context;
  const { chosen, gains, clusters, sides } = scene;
  const gain = gains[chosen];
  return sumOf(context, panel, {
    heading: `If ${nameOf(scene, chosen)} moves to cluster ${clusters[1 - sides[chosen]]}`, say: effect, valueOf: (net) => partOfGain(net, scene),
    look: gain > 0 ? "gains" : "", total: [gain < 0 ? "The loss" : "The gain", `${Math.abs(gain)} ${gain < 0 ? "more" : "fewer"} will cross`],
    ...(scene.hasTerms && { counts: ({ pins }) => pins.includes(chosen), say: share, total: ["The gain", signed(gain)] }),
  });
}

export const padlock = () => [mark("circle", "disc", { r: 12 }), box("case", -5.5, -2, 11, 8.5, 2), mark("path", "bow", { d: "M-3.2-2v-2a3.2 3.2 0 0 1 6.4 0v2" })];
