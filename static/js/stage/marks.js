/**
 * Marks describe an SVG, which patch.js keeps the document equal to. A mark is `{tag, key, attributes, children}`.
 * Marks with the same key are the same thing in two scenes, so they move.
 */

export const round = (value) => Math.round(value * 10) / 10;

/** A `title` is the mark's tooltip, and its name for a screen reader. */
export const mark = (tag, key, { title, ...attributes }, ...children) => ({
  tag,
  key,
  attributes,
  children: [title && mark("title", "title", {}, title), ...children.flat()].filter(Boolean),
});

export const words = (key, x, y, content, className, size) =>
  content && mark("text", key, { x: round(x), y: round(y), class: className, "font-size": size }, String(content));

export const group = (key, { x, y, scale = 1 }, attributes, ...children) =>
  mark("g", key, { ...attributes, place: `translate(${round(x)}px, ${round(y)}px) scale(${scale})` }, ...children);

export const box = (key, x, y, width, height, rx, className) =>
  mark("rect", key, {
    x: round(x),
    y: round(y),
    width: round(Math.max(0, width)),
    height: round(Math.max(0, height)),
    rx,
    class: className,
  });

export const curve = ([a, ...rest]) =>
  `M${round(a.x)} ${round(a.y)}C${rest.map(({ x, y }) => `${round(x)} ${round(y)}`).join(" ")}`;

/** `classes("cell", {"is-off": true})` */
export const classes = (name, states) => [name, ...Object.keys(states).filter((state) => states[state])].join(" ");

/** The value of an attribute that is only present or absent. */
export const flag = (isSet) => (isSet ? "" : null);

function letterWidth(letter) {
  if (letter === "m") return 0.9;
  if (/[A-Z→]/.test(letter)) return 0.74;
  return /[ ,.:()!ilt]/.test(letter) ? 0.34 : 0.61;
}

/** An estimate, because measuring text would make the browser lay out the page. */
export const widthOf = (text, size) => [...text].reduce((sum, letter) => sum + letterWidth(letter), 0) * size;

/** The largest font size up to `most`, and at least 13, at which `text` fits `width`. */
export const sizeFor = (text, width, most) => round(Math.max(13, Math.min(most, width / widthOf(text, 1))));

export function shortened(text, width, size) {
  let short = text;
  while (short.length > 2 && widthOf(short, size) > width) short = `${short.replace("…", "").slice(0, -1)}…`;
  return short;
}

const TINTS = 5;
const HUES = 12;

/** The colour of a transaction, by its letter. */
export const tintOf = (tx) => (tx ? ((tx.charCodeAt(0) - "A".charCodeAt(0)) % TINTS) + 1 : null);
export const hueOf = (cluster, index) => (((cluster.hue ?? index + 1) - 1) % HUES) + 1;
export const nameOf = (node) => node.name ?? `n${node.id}`;

/** A transaction's letter on its colour. */
export const badge = (key, place, tx, r) =>
  group(
    key,
    place,
    { class: "letter", "data-tint": tintOf(tx), "data-tx": tx },
    mark("circle", "disc", { r }),
    words("letter", 0, r * 0.44, tx, "centred", round(r * 1.25)),
  );

const TICK = 7;

/** Joins the acceptances of a majority, which end at `x`, at the heights `ys`. The `label` stands above it. */
export function bracketOf(key, x, ys, label = "chosen") {
  const [top, bottom] = [Math.min(...ys), Math.max(...ys)];
  const ticks = ys.map((y) => `M${round(x)} ${round(y)}h${TICK}`).join("");
  return mark(
    "g",
    key,
    { class: "bracket" },
    mark("path", "line", { d: `${ticks}M${round(x + TICK)} ${round(top)}V${round(bottom)}` }),
    ys.map((y, index) => mark("circle", index, { cx: round(x), cy: round(y), r: 3.5 })),
    words("label", x + TICK, top - 16, label, "centred strong halo", 14),
  );
}
