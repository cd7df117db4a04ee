/** Paints the map's marks on three canvases, so that what stands still is not painted again. All sizes are CSS pixels. */

import { colour, make } from "../base/dom.js";

/** "rgb(1, 2, 3)" → [1, 2, 3] */
const channels = (value) => value.match(/[\d.]+/g).slice(0, 3).map(Number);

const HUE_COUNT = 12;
export const hueOf = (cluster) => ((cluster - 1) % HUE_COUNT) + 1;
const TURN = 2 * Math.PI;
/** More device pixels than these for each CSS pixel cost time and show nothing more. */
const RATIO_MAX = 2;

/** The point at `t` from 0 to 1 on the way from `a` to `b` with the control point `c`. */
export const along = (a, c, b, t) => blossom(a, c, b, t, t);
/** The control point of that way's part from `s` to `t`. */
const blossom = (a, c, b, s, t) => (1 - s) * (1 - t) * a + (s + t - 2 * s * t) * c + s * t * b;

export class Paint {
  constructor(root) {
    this.root = root;
    this.canvases = ["ground", "dots", "air"].map((name) => make("canvas", { class: `map-${name}`, "aria-hidden": "true" }));
    [this.ground, this.dots, this.air] = this.canvases.map((canvas) => canvas.getContext("2d"));
    root.prepend(...this.canvases);
  }

  /** Call it when the size or the theme has changed. */
  prepare({ width, height }) {
    this.ratio = Math.min(RATIO_MAX, devicePixelRatio);
    for (const canvas of this.canvases) {
      Object.assign(canvas, { width: Math.ceil(width * this.ratio), height: Math.ceil(height * this.ratio) });
      // A canvas that is stretched, even by half a pixel, is much slower to show.
      Object.assign(canvas.style, { width: `${canvas.width / this.ratio}px`, height: `${canvas.height / this.ratio}px` });
    }
    this.image = new ImageData(this.canvases[0].width, this.canvases[0].height);
    this.pixels = new Uint32Array(this.image.data.buffer);
    const named = (name) => colour(`--${name}`, this.root);
    this.colours = { crosses: named("twopc"), surface: named("surface"), bg: named("bg"), text: named("text"), muted: named("muted"), line: named("line-strong") };
    /** Hue 0 is that of no cluster. */
    this.hues = Array.from({ length: HUE_COUNT + 1 }, (_, hue) => named(hue ? `c${hue}` : "muted"));
    this.packedHues = this.hues.map((hue) => new Uint32Array(Uint8Array.of(...channels(hue), 0).buffer)[0]);
    this.font = getComputedStyle(this.root).fontFamily;
  }

  hue(cluster) {
    return this.hues[hueOf(cluster)];
  }

  clear(context) {
    context.reset();
    context.scale(this.ratio, this.ratio);
    return context;
  }

  circle(context, { x, y, r }, { fill, stroke, alpha = 1, width = 1 }) {
    Object.assign(context, { globalAlpha: alpha, lineWidth: width });
    context.beginPath();
    context.arc(x, y, r, 0, TURN);
    if (fill) {
      context.fillStyle = fill;
      context.fill();
    }
    if (stroke) {
      context.strokeStyle = stroke;
      context.stroke();
    }
  }

  /** The part from `start` to `end` (0 to 1) of the way from `a` to `b`. */
  way(a, c, b, { stroke, alpha, width, start = 0, end = 1 }) {
    const { air } = this;
    air.strokeStyle = stroke;
    air.globalAlpha = alpha;
    air.lineWidth = width;
    air.beginPath();
    air.moveTo(along(a.x, c.x, b.x, start), along(a.y, c.y, b.y, start));
    air.quadraticCurveTo(blossom(a.x, c.x, b.x, start, end), blossom(a.y, c.y, b.y, start, end), along(a.x, c.x, b.x, end), along(a.y, c.y, b.y, end));
    air.stroke();
  }

  /** A number that fits into a circle. */
  number(value, { x, y, r }) {
    const label = String(value);
    const size = Math.min(r, (2.75 * r) / label.length);
    Object.assign(this.air, { globalAlpha: 1, fillStyle: this.colours.surface, textAlign: "center", textBaseline: "middle", font: `650 ${Math.floor(size)}px ${this.font}` });
    this.air.fillText(label, x, y + 0.05 * size);
  }

  /** The box that `label` takes, centred below the circle. */
  labelBox(label, { x, y, r }, size) {
    this.air.font = `620 ${size}px ${this.font}`;
    const width = this.air.measureText(label).width + 0.9 * size;
    const left = Math.max(0, Math.min(this.image.width / this.ratio - width, x - width / 2));
    return { left, top: y + r + 0.2 * size, width, height: 1.55 * size };
  }

  label(label, { left, top, width, height }) {
    const { air } = this;
    Object.assign(air, { globalAlpha: 0.94, fillStyle: this.colours.surface });
    air.beginPath();
    air.roundRect(left, top, width, height, height / 2);
    air.fill();
    Object.assign(air, { globalAlpha: 1, fillStyle: this.colours.text, textAlign: "center", textBaseline: "middle" });
    air.fillText(label, left + width / 2, top + 0.54 * height);
  }

  /** Circles of one colour. */
  flock(circles, cluster) {
    const { air } = this;
    air.fillStyle = this.hue(cluster);
    air.globalAlpha = 1;
    for (const { x, y, r } of circles) {
      air.beginPath();
      air.arc(x, y, r, 0, TURN);
      air.fill();
    }
  }

  beginDots() {
    this.pixels.fill(0);
  }

  /** Writes the pixels itself: without a GPU, a path of 9,000 arcs takes longer than a frame. */
  dot(cssX, cssY, cssRadius, cluster, alpha) {
    const { pixels, ratio, image: { width, height, data } } = this;
    const [x, y, r] = [cssX * ratio - 0.5, cssY * ratio - 0.5, cssRadius * ratio + 0.5];
    const rgb = this.packedHues[hueOf(cluster)];
    const right = Math.min(width - 1, x + r);
    const bottom = Math.min(height - 1, y + r);
    for (let row = Math.max(0, Math.ceil(y - r)); row <= bottom; row += 1) {
      for (let column = Math.max(0, Math.ceil(x - r)); column <= right; column += 1) {
        const opacity = 255 * alpha * Math.min(1, r - Math.sqrt((column - x) * (column - x) + (row - y) * (row - y)));
        const at = row * width + column;
        if (opacity < data[4 * at + 3]) continue;
        pixels[at] = rgb;
        data[4 * at + 3] = opacity;
      }
    }
  }

  endDots() {
    this.dots.putImageData(this.image, 0, 0);
  }
}
