/**
 * Draws the shard map, which shows all accounts and has a cursor, and a heat map of accesses over time. Heat is the
 * number of recent accesses. An account's home is the cluster that owned it first.
 */

import { attribute, colour, find, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { hueOf } from "./paint.js";
import { channels, cividis, gridShape, logScale, tinted } from "./shades.js";

const hueProperty = (cluster) => `--c${hueOf(cluster)}`;
/** The colour strength of all cells when the map has no heat data. */
const DEFAULT_STRENGTH = 0.75;
/** Minimum size of the mark on a moving account, in device pixels. */
const MOVING_MIN_PX = 5;
/** Maximum line width and hatch spacing for large cells, in CSS pixels. */
const LINE_MAX_PX = 3;
const HATCH_SPACING_PX = 10;
const lineWidthFor = (size, minWidth) => Math.max(minWidth, Math.min(LINE_MAX_PX * devicePixelRatio, size / 4));

/**
 * The map has one cell per account, or per range of accounts in a large bank. A cell's colour shows its cluster, and
 * the colour's strength shows its heat. `caption` is the element that describes the cell under the cursor.
 */
export class ShardMap {
  constructor(canvas, caption) {
    this.canvas = canvas;
    this.caption = caption;
    /** The index of the cell under the cursor. */
    this.cursor = null;
    /** The account at which the cursor starts; 0 for none. */
    this.startAccount = 0;
    canvas.addEventListener("pointermove", (event) => this.#onPointerMove(event));
    canvas.addEventListener("keydown", (event) => this.#onKey(event));
    new ResizeObserver(() => this.draw()).observe(canvas);
  }

  update(map) {
    this.map = map;
    this.grid = gridShape(map.cells.length);
    if (this.startAccount > 0 && this.startAccount <= map.accounts) {
      this.cursor = Math.floor((this.startAccount - 1) / map.per_cell);
    }
    this.startAccount = 0;
    this.draw();
    this.#describeCursor();
  }

  draw() {
    if (!this.map) return;
    const { canvas, map, grid } = this;
    const cellSize = Math.max(1, Math.floor((canvas.clientWidth * devicePixelRatio) / grid.columns));
    canvas.width = grid.columns * cellSize;
    canvas.height = grid.rows * cellSize;
    canvas.style.aspectRatio = `${grid.columns} / ${grid.rows}`;
    const background = channels(colour("--surface"));
    const rgbByCluster = new Map(map.clusters.map(({ id }) => [id, channels(colour(hueProperty(id)))]));
    const maxHeat = Math.max(1, ...(map.heat ?? []));
    const strengthOf = (cell) => (map.heat ? logScale(map.heat[cell], maxHeat) : DEFAULT_STRENGTH);
    const image = new ImageData(grid.columns, grid.rows);
    map.cells.forEach((cluster, cell) => {
      image.data.set([...tinted(rgbByCluster.get(cluster) ?? background, background, strengthOf(cell)), 255], 4 * cell);
    });
    const buffer = new OffscreenCanvas(grid.columns, grid.rows);
    buffer.getContext("2d").putImageData(image, 0, 0);
    const context = canvas.getContext("2d");
    context.imageSmoothingEnabled = false;
    context.drawImage(buffer, 0, 0, canvas.width, canvas.height);
    map.moving.forEach((move) => this.#hatch(context, cellSize, move));
    if (this.cursor === null) return;
    context.strokeStyle = colour("--text");
    context.lineWidth = lineWidthFor(cellSize, 2);
    context.strokeRect(...this.#topLeftOf(this.cursor, cellSize), cellSize, cellSize);
  }

  #topLeftOf(cell, cellSize) {
    return [(cell % this.grid.columns) * cellSize, Math.floor(cell / this.grid.columns) * cellSize];
  }

  /** Hatch a moving account in its target cluster's colour. */
  #hatch(context, cellSize, { account, to }) {
    const size = Math.max(cellSize, MOVING_MIN_PX);
    const [left, top] = this.#topLeftOf(Math.floor((account - 1) / this.map.per_cell), cellSize);
    context.fillStyle = colour("--surface");
    context.fillRect(left, top, size, size);
    context.strokeStyle = colour(hueProperty(to));
    context.lineWidth = lineWidthFor(size, 1);
    context.save();
    context.beginPath();
    context.rect(left, top, size, size);
    context.clip();
    context.beginPath();
    const step = size / Math.ceil(size / (HATCH_SPACING_PX * devicePixelRatio));
    for (let offset = step; offset < 2 * size; offset += step) {
      context.moveTo(left, top + offset);
      context.lineTo(left + offset, top);
    }
    context.stroke();
    context.restore();
    context.strokeRect(left, top, size, size);
  }

  #onPointerMove(event) {
    if (!this.map) return;
    const box = this.canvas.getBoundingClientRect();
    const column = Math.floor(((event.clientX - box.left) / box.width) * this.grid.columns);
    const row = Math.floor(((event.clientY - box.top) / box.height) * this.grid.rows);
    const cell = row * this.grid.columns + column;
    if (cell >= 0 && cell < this.map.cells.length) this.#moveCursor(cell);
  }

  #onKey(event) {
    const { columns } = this.grid ?? { columns: 1 };
    const step = { ArrowLeft: -1, ArrowRight: 1, ArrowUp: -columns, ArrowDown: columns }[event.key];
    if (step === undefined || !this.map) return;
    event.preventDefault();
    this.#moveCursor(this.cursor === null ? 0 : this.cursor + step);
  }

  #moveCursor(cell) {
    this.cursor = Math.min(this.map.cells.length - 1, Math.max(0, cell));
    this.draw();
    this.#describeCursor();
  }

  #describeCursor() {
    const { map, cursor } = this;
    if (cursor === null) return;
    const firstAccount = cursor * map.per_cell + 1;
    const lastAccount = Math.min(map.accounts, firstAccount + map.per_cell - 1);
    const name = firstAccount === lastAccount ? `Account ${count(firstAccount)}` : `Accounts ${count(firstAccount)} to ${count(lastAccount)}`;
    const move = map.moving.find(({ account }) => account >= firstAccount && account <= lastAccount);
    const moveNote = move ? `, on the way from C${move.from} to C${move.to}` : "";
    const homeNote = map.homes && map.homes[cursor] !== map.cells[cursor] ? `, originally in C${map.homes[cursor]}` : "";
    text(this.caption, `${name}: C${map.cells[cursor]}${homeNote}${heatInWords(map, cursor)}${moveNote}.`);
  }
}

/** Describe a cell's access count. If `near` is not 0, the count covers that many accounts around the cell. */
function heatInWords({ heat, near, recent_s: seconds }, cell) {
  if (!heat) return "";
  const rangeNote = near ? ` to the ${count(near)} accounts around it` : "";
  return `, ${count(heat[cell])} accesses${rangeNote} in the last ${seconds} s`;
}

/**
 * Draw accesses over time. Each row is a period, newest on top, and each column is a range of accounts. Brighter means
 * busier. `history` is null if nothing was recorded.
 */
export function drawHistory(canvas, history, accountCount) {
  show(canvas, history !== null);
  if (!history) {
    text(find("[data-map=history-text]"), "Nothing was recorded at this time.");
    return;
  }
  canvas.width = history.bins;
  canvas.height = history.rows.length;
  const cells = history.rows.flat();
  const maxHeat = Math.max(1, ...cells);
  const picture = new ImageData(history.bins, history.rows.length);
  cells.forEach((accesses, index) => picture.data.set([...cividis(logScale(accesses, maxHeat)), 255], 4 * index));
  canvas.getContext("2d").putImageData(picture, 0, 0);
  const description = cells.some((accesses) => accesses > 0)
    ? `Columns: ${count(Math.ceil(accountCount / history.bins))} neighbouring accounts each. `
      + `Brightest: ${count(maxHeat)} ${maxHeat === 1 ? "access" : "accesses"} in ${history.bucket_s} s.`
    : "No account was used in this time.";
  text(find("[data-map=history-text]"), description);
  attribute(canvas, "aria-label", `Accesses by time and account. ${description}`);
}
