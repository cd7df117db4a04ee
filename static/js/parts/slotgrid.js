/**
 * Draws a cluster's log on a canvas, with a row per replica and a column per slot. The grid has a cursor and an
 * equivalent table. When slots are chosen too fast to see, a heat strip of rates replaces it. ../slotgrid.js computes
 * the data.
 */

import { attribute, colour, find, make, show, text } from "../dom.js";
import { ballot, count, rate } from "../format.js";
import {
  ballotAges, cellInWords, contents, contentsInWords, GLYPHS, leftOut, paceStrip, slotGrid, slotRate, wantsStrip,
} from "../slotgrid.js";
import { channels, cividis, share, tinted } from "./heat.js";

/** Sizes in CSS pixels: the node labels, a cell's width and height, the header and the footer. */
const LABEL = 74;
const COLUMN = 32;
const ROW = 40;
const HEAD = 24;
const FOOT = 22;
const NUMBER_FONT = 11;
/** Tint strength of a cell, and of the stripes that mark an older ballot. */
const FILL = 0.06;
const STRIPE = 0.12;
const STRIPES_PX = 7;
/** The table and the label change at most this often, so that they can be read. */
const TEXT_UPDATE_MS = 500;

export class SlotGrid {
  /**
   * The grid inside the element `root`.
   * @param {HTMLElement} root
   * @param {(slot: number) => void} select called with the slot under the cursor, or with 0 if there is none
   */
  constructor(root, select) {
    this.canvas = find("[data-grid=canvas]", root);
    this.caption = find("[data-grid=cursor]", root);
    this.rows = find("[data-grid=rows]", root);
    this.head = find("[data-grid=head]", root);
    this.table = find("[data-grid=table]", root);
    this.busy = find("[data-grid=busy]", root);
    this.sampled = find("[data-grid=sampled]", root);
    this.select = select;
    this.cursor = null;
    this.model = null;
    this.isStrip = false;
    this.textUpdatedAt = -TEXT_UPDATE_MS;
    this.recolour();
    this.canvas.addEventListener("click", (event) => this.#click(event));
    this.canvas.addEventListener("keydown", (event) => this.#key(event));
    this.table.addEventListener("toggle", () => this.#tabulate());
    new ResizeObserver(() => this.#redraw()).observe(this.canvas);
  }

  recolour() {
    const names = ["--text", "--muted", "--surface", "--sunken", "--line", "--line-strong", "--accent", "--hue"];
    this.colours = Object.fromEntries(names.map((name) => [name, colour(name, this.canvas.parentElement)]));
    this.font = getComputedStyle(document.body).fontFamily;
    this.#redraw();
  }

  /** Show a state. While the view is `paused`, the grid is drawn however fast slots were being chosen. */
  update(state, cluster, paused) {
    this.state = state;
    this.cluster = cluster;
    const perSecond = slotRate(state, cluster);
    this.isStrip = wantsStrip(perSecond, this.isStrip, paused);
    this.perSecond = perSecond;
    this.#redraw();
    const now = performance.now();
    if (now - this.textUpdatedAt < TEXT_UPDATE_MS && !paused) return;
    this.textUpdatedAt = now;
    this.#label();
    this.#tabulate();
  }

  /** Put the cursor on a slot, keeping its row (initially the first); 0 removes it. */
  point(slot) {
    this.cursor = slot ? { s: slot, row: this.cursor?.row ?? 0 } : null;
    this.#redraw();
    this.#describeCursor();
  }

  #redraw() {
    if (!this.state || this.canvas.clientWidth === 0) return;
    const most = Math.max(2, Math.floor((this.canvas.clientWidth - LABEL) / COLUMN));
    this.model = slotGrid(this.state, this.cluster, most);
    this.ages = ballotAges(this.model.columns);
    if (this.isStrip) this.#drawStrip();
    else this.#drawGrid();
    show(this.busy, this.isStrip);
    show(this.caption, !this.isStrip);
  }

  // --- drawing ----------------------------------------------------------------------------------------

  #begin(rows) {
    const { canvas } = this;
    const width = canvas.clientWidth;
    const height = HEAD + rows * ROW + FOOT;
    const scale = devicePixelRatio;
    if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
      canvas.width = Math.round(width * scale);
      canvas.height = Math.round(height * scale);
      canvas.style.height = `${height}px`;
    }
    const pen = canvas.getContext("2d");
    pen.setTransform(scale, 0, 0, scale, 0, 0);
    pen.clearRect(0, 0, width, height);
    pen.textBaseline = "middle";
    return pen;
  }

  #write(pen, words, x, y, { size = NUMBER_FONT, weight = 400, ink = "--text", align = "center" } = {}) {
    pen.font = `${weight} ${size}px ${this.font}`;
    pen.textAlign = align;
    pen.fillStyle = this.colours[ink];
    pen.fillText(words, x, y);
  }

  #drawGrid() {
    const { nodes, columns } = this.model;
    const pen = this.#begin(nodes.length);
    this.#labels(pen, nodes);
    const right = this.canvas.clientWidth;
    columns.forEach((column, index) => {
      const x = right - (columns.length - index) * COLUMN;
      this.#column(pen, column, x, index);
    });
    this.#outline(pen);
  }

  #labels(pen, nodes) {
    nodes.forEach((node, row) => {
      const y = HEAD + row * ROW;
      this.#write(pen, `n${node.id}`, 0, y + ROW / 2 - 7, { size: 13, weight: 650, align: "left" });
      const word = node.up === "up" ? node.role : node.up;
      this.#write(pen, word, 0, y + ROW / 2 + 9, { ink: "--muted", align: "left" });
    });
  }

  #column(pen, column, x, index) {
    const short = String(column.s % 100_000);
    const every = short.length > 4 ? 2 : 1;
    if ((this.model.columns.length - 1 - index) % every === 0) {
      this.#write(pen, short, x + COLUMN / 2, HEAD / 2, { ink: "--muted" });
    }
    column.cells.forEach((cell, row) => this.#cell(pen, cell, x, HEAD + row * ROW, this.model.nodes[row], column));
    const foot = HEAD + this.model.nodes.length * ROW + FOOT / 2;
    this.#write(pen, contents(column), x + COLUMN / 2, foot, { ink: "--muted" });
    if (column.missing > 0) this.#gap(pen, x);
  }

  #cell(pen, cell, x, y, node, column) {
    pen.globalAlpha = node.up === "up" ? 1 : 0.5;
    const hasValue = cell.stage !== "" && cell.stage !== "promised";
    const ink = this.colours[hasValue ? "--hue" : "--muted"];
    const ground = channels(this.colours[column.next ? "--sunken" : "--surface"]);
    const age = cell.b ? this.ages.get(String(cell.b)) : -1;
    if (hasValue && age === 0) {
      pen.fillStyle = `rgb(${tinted(channels(ink), ground, FILL)})`;
      pen.fillRect(x + 1, y + 1, COLUMN - 2, ROW - 2);
    } else if (hasValue && age > 0) {
      this.#stripes(pen, x, y, `rgb(${tinted(channels(ink), ground, STRIPE)})`, age % 2 === 1);
      // A plain background for the ballot number.
      pen.fillStyle = `rgb(${ground})`;
      pen.fillRect(x + 2, y + ROW - 18, COLUMN - 4, 15);
    }
    pen.strokeStyle = this.colours["--line"];
    pen.lineWidth = 1;
    pen.setLineDash(column.next ? [2, 2] : []);
    pen.strokeRect(x + 1.5, y + 1.5, COLUMN - 3, ROW - 3);
    pen.setLineDash([]);
    if (cell.stage !== "") {
      pen.font = `600 15px ${this.font}`;
      pen.textAlign = "center";
      pen.fillStyle = ink;
      pen.fillText(GLYPHS[cell.stage], x + COLUMN / 2, y + 13);
      this.#write(pen, cell.b ? `${cell.b[0]},${cell.b[1]}` : "", x + COLUMN / 2, y + 29);
    }
    pen.globalAlpha = 1;
  }

  /** Stripe a cell of an older ballot; consecutive ballots slant in opposite directions. */
  #stripes(pen, x, y, ink, isRising) {
    pen.save();
    pen.beginPath();
    pen.rect(x + 1, y + 1, COLUMN - 2, ROW - 2);
    pen.clip();
    pen.strokeStyle = ink;
    pen.lineWidth = 2;
    pen.beginPath();
    for (let at = -ROW; at < COLUMN; at += STRIPES_PX) {
      pen.moveTo(x + at, isRising ? y + ROW : y);
      pen.lineTo(x + at + ROW, isRising ? y : y + ROW);
    }
    pen.stroke();
    pen.restore();
  }

  /** Mark unrecorded slots between two columns. */
  #gap(pen, x) {
    pen.strokeStyle = this.colours["--line-strong"];
    pen.lineWidth = 2;
    pen.setLineDash([2, 3]);
    pen.beginPath();
    pen.moveTo(x, HEAD);
    pen.lineTo(x, HEAD + this.model.nodes.length * ROW);
    pen.stroke();
    pen.setLineDash([]);
  }

  #outline(pen) {
    const index = this.#cursorColumn();
    if (index < 0) return;
    const { columns, nodes } = this.model;
    const x = this.canvas.clientWidth - (columns.length - index) * COLUMN;
    pen.strokeStyle = this.colours["--accent"];
    pen.lineWidth = 1.5;
    pen.strokeRect(x + 0.5, HEAD - 1, COLUMN - 1, nodes.length * ROW + 2);
    pen.lineWidth = 3;
    pen.strokeRect(x + 1.5, HEAD + this.cursor.row * ROW + 1.5, COLUMN - 3, ROW - 3);
  }

  #drawStrip() {
    const { nodes, times, rows, most } = paceStrip(this.state, this.cluster);
    const pen = this.#begin(nodes.length);
    this.#labels(pen, nodes);
    const width = (this.canvas.clientWidth - LABEL) / Math.max(1, times.length);
    rows.forEach((row, index) => row.forEach((perSecond, at) => {
      pen.fillStyle = perSecond === null ? this.colours["--sunken"] : `rgb(${cividis(share(perSecond, most))})`;
      pen.fillRect(LABEL + at * width, HEAD + index * ROW + 3, Math.ceil(width), ROW - 6);
    }));
    const words = `slots applied per second, last ${Math.round(times.length / 4)} s; brightest ${rate(most)}`;
    this.#write(pen, words, this.canvas.clientWidth, HEAD / 2, { ink: "--muted", align: "right" });
  }

  // --- the cursor ---------------------------------------------------------------------------------------

  /** The index of the column that the cursor is on, or -1 if its slot is not in view. */
  #cursorColumn() {
    return this.cursor && this.model ? this.model.columns.findIndex(({ s }) => s === this.cursor.s) : -1;
  }

  #click(event) {
    if (!this.model || this.isStrip) return;
    const box = this.canvas.getBoundingClientRect();
    const { columns, nodes } = this.model;
    const index = columns.length - Math.ceil((box.right - event.clientX) / COLUMN);
    const row = Math.floor((event.clientY - box.top - HEAD) / ROW);
    if (index >= 0 && index < columns.length) this.#moveCursor(index, Math.min(nodes.length - 1, Math.max(0, row)));
  }

  #key(event) {
    if (!this.model || this.isStrip) return;
    const { columns, nodes } = this.model;
    const last = columns.length - 1;
    // The "next" column is empty, so the cursor starts at the newest slot.
    const index = this.#cursorColumn() < 0 ? Math.max(0, last - 1) : this.#cursorColumn();
    const isNew = this.#cursorColumn() < 0;
    const row = this.cursor?.row ?? 0;
    const moves = {
      ArrowLeft: [index - (isNew ? 0 : 1), row], ArrowRight: [index + (isNew ? 0 : 1), row],
      ArrowUp: [index, row - 1], ArrowDown: [index, row + (isNew ? 0 : 1)],
      Home: [0, row], End: [last, row],
    };
    if (event.key === "Escape") this.select(0);
    else if (event.key in moves) {
      const [column, line] = moves[event.key];
      this.#moveCursor(Math.min(last, Math.max(0, column)), Math.min(nodes.length - 1, Math.max(0, line)));
    } else return;
    event.preventDefault();
    event.stopPropagation();
  }

  #moveCursor(index, row) {
    this.cursor = { s: this.model.columns[index].s, row };
    this.#redraw();
    this.#describeCursor();
    this.select(this.cursor.s);
  }

  #describeCursor() {
    const index = this.#cursorColumn();
    if (index < 0) {
      text(this.caption, this.cursor ? `Slot ${count(this.cursor.s)} has left the grid.`
        : "Click a cell, or use the arrow keys, to see what is in a slot.");
      return;
    }
    const column = this.model.columns[index];
    const node = this.model.nodes[this.cursor.row];
    const summary = contentsInWords(column);
    text(this.caption, `${cellInWords(column, node, column.cells[this.cursor.row])}. In it: ${summary}.`);
  }

  // --- words ----------------------------------------------------------------------------------------------

  #label() {
    const { columns, nodes } = this.model ?? { columns: [], nodes: [] };
    const known = columns.filter(({ next }) => !next);
    const span = known.length ? `slots ${known[0].s} to ${known.at(-1).s}` : "no slot recorded yet";
    const what = this.isStrip
      ? `${rate(this.perSecond)} slots a second on ${nodes.length} replicas, as a strip; pause the view to see single slots`
      : `${span} on ${nodes.length} replicas, newest right; arrow keys move the cursor`;
    attribute(this.canvas, "aria-label", `Cluster ${this.cluster}: ${what}`);
    const missing = this.isStrip ? 0 : leftOut(columns);
    show(this.sampled, missing > 0);
    text(this.sampled, `${count(missing)} slots are left out at the dotted lines: under heavy load, `
      + "the nodes report only a sample of the slots.");
    this.#describeCursor();
  }

  #tabulate() {
    if (!this.table.open || !this.model) return;
    const { nodes, columns } = this.model;
    this.head.replaceChildren(
      make("th", { scope: "col", class: "num" }, "Slot"), make("th", { scope: "col" }, "Holds"),
      ...nodes.map((node) => make("th", { scope: "col" }, `n${node.id}`)));
    this.rows.replaceChildren(...[...columns].reverse().map((column) => make("tr", {},
      make("th", { scope: "row", class: "num" }, count(column.s)), make("td", {}, contentsInWords(column)),
      ...column.cells.map((cell) => make("td", {}, cell.stage === ""
        ? "–" : `${GLYPHS[cell.stage]} ${cell.stage}${cell.b ? ` ${ballot(cell.b)}` : ""}`)))));
  }
}
