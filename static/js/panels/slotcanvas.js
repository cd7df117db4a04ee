/**
 * Draws a cluster's log on a canvas, with a row per replica and a column per slot. The grid has a cursor, and is
 * also offered as a table. When slots are chosen too fast to see, a heat map of rates (the "strip") replaces the grid.
 *
 * ./slotgrid.js computes the data. There, `s` is a slot number, `b` a ballot, and `node.up` a status such as "down".
 */

import { attribute, colour, find, make, show, text } from "../base/dom.js";
import { ballot, count, rate } from "../base/format.js";
import {
  ballotAges, cellInWords, contents, contentsInWords, GLYPHS, missingSlotCount, paceStrip, slotGrid, slotRate,
  wantsStrip,
} from "./slotgrid.js";
import { channels, cividis, logScale, tinted } from "../map/shades.js";

/** Sizes in CSS pixels: the node labels, a cell's width and height, the header and the footer. */
const LABEL_PX = 74;
const COLUMN_PX = 32;
const ROW_PX = 40;
const HEAD_PX = 24;
const FOOT_PX = 22;
const FONT_PX = 11;
/** Tint strength of a cell, and of the stripes that mark an older ballot. */
const FILL_TINT = 0.06;
const STRIPE_TINT = 0.12;
const STRIPE_SPACING_PX = 7;
/** The table and the canvas's aria-label change at most this often, so that they can be read. */
const TEXT_UPDATE_MS = 500;

export class SlotGrid {
  /**
   * @param {(slot: number) => void} onSelect called with the slot under the cursor, or with 0 if there is none
   */
  constructor(root, onSelect) {
    this.canvas = find("[data-grid=canvas]", root);
    this.caption = find("[data-grid=cursor]", root);
    this.tableBody = find("[data-grid=rows]", root);
    this.tableHead = find("[data-grid=head]", root);
    this.table = find("[data-grid=table]", root);
    this.stripNote = find("[data-grid=busy]", root);
    this.samplingNote = find("[data-grid=sampled]", root);
    this.onSelect = onSelect;
    this.cursor = null;
    this.model = null;
    this.isStrip = false;
    this.textUpdatedAt = -TEXT_UPDATE_MS;
    this.recolour();
    this.canvas.addEventListener("click", (event) => this.#onClick(event));
    this.canvas.addEventListener("keydown", (event) => this.#onKey(event));
    this.table.addEventListener("toggle", () => this.#fillTable());
    new ResizeObserver(() => this.#redraw()).observe(this.canvas);
  }

  recolour() {
    const names = ["--text", "--muted", "--surface", "--sunken", "--line", "--line-strong", "--accent", "--hue"];
    this.colours = Object.fromEntries(names.map((name) => [name, colour(name, this.canvas.parentElement)]));
    this.font = getComputedStyle(document.body).fontFamily;
    this.#redraw();
  }

  /** Show the log of `cluster`. While playback is `paused`, the strip never replaces the grid. */
  update(state, cluster, paused) {
    this.state = state;
    this.cluster = cluster;
    this.slotsPerSecond = slotRate(state, cluster);
    this.isStrip = wantsStrip(this.slotsPerSecond, this.isStrip, paused);
    this.#redraw();
    const now = performance.now();
    if (now - this.textUpdatedAt < TEXT_UPDATE_MS && !paused) return;
    this.textUpdatedAt = now;
    this.#describeGrid();
    this.#fillTable();
  }

  /** Move the cursor to a slot, within its current row. Slot 0 removes the cursor. */
  moveCursorToSlot(slot) {
    this.cursor = slot ? { slot, row: this.cursor?.row ?? 0 } : null;
    this.#redraw();
    this.#describeCursor();
  }

  #redraw() {
    if (!this.state || this.canvas.clientWidth === 0) return;
    const maxColumns = Math.max(2, Math.floor((this.canvas.clientWidth - LABEL_PX) / COLUMN_PX));
    this.model = slotGrid(this.state, this.cluster, maxColumns);
    this.ageByBallot = ballotAges(this.model.columns);
    if (this.isStrip) this.#drawStrip();
    else this.#drawGrid();
    show(this.stripNote, this.isStrip);
    show(this.caption, !this.isStrip);
  }

  // --- drawing ---

  #prepareCanvas(rowCount) {
    const { canvas } = this;
    const width = canvas.clientWidth;
    const height = HEAD_PX + rowCount * ROW_PX + FOOT_PX;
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

  #write(pen, label, x, y, { size = FONT_PX, weight = 400, ink = "--text", align = "center" } = {}) {
    pen.font = `${weight} ${size}px ${this.font}`;
    pen.textAlign = align;
    pen.fillStyle = this.colours[ink];
    pen.fillText(label, x, y);
  }

  #drawGrid() {
    const { nodes, columns } = this.model;
    const pen = this.#prepareCanvas(nodes.length);
    this.#drawNodeLabels(pen, nodes);
    const right = this.canvas.clientWidth;
    columns.forEach((column, index) => {
      const x = right - (columns.length - index) * COLUMN_PX;
      this.#drawColumn(pen, column, x, index);
    });
    this.#drawCursor(pen);
  }

  #drawNodeLabels(pen, nodes) {
    nodes.forEach((node, row) => {
      const y = HEAD_PX + row * ROW_PX;
      this.#write(pen, `n${node.id}`, 0, y + ROW_PX / 2 - 7, { size: 13, weight: 650, align: "left" });
      const status = node.up === "up" ? node.role : node.up;
      this.#write(pen, status, 0, y + ROW_PX / 2 + 9, { ink: "--muted", align: "left" });
    });
  }

  #drawColumn(pen, column, x, index) {
    const lastDigits = String(column.s % 100_000);
    // Five digits need the width of two columns.
    const labelEvery = lastDigits.length > 4 ? 2 : 1;
    if ((this.model.columns.length - 1 - index) % labelEvery === 0) {
      this.#write(pen, lastDigits, x + COLUMN_PX / 2, HEAD_PX / 2, { ink: "--muted" });
    }
    column.cells.forEach((cell, row) => this.#drawCell(pen, cell, x, HEAD_PX + row * ROW_PX, this.model.nodes[row], column));
    const footerY = HEAD_PX + this.model.nodes.length * ROW_PX + FOOT_PX / 2;
    this.#write(pen, contents(column), x + COLUMN_PX / 2, footerY, { ink: "--muted" });
    if (column.missing > 0) this.#drawGap(pen, x);
  }

  #drawCell(pen, cell, x, y, node, column) {
    pen.globalAlpha = node.up === "up" ? 1 : 0.5;
    const hasValue = cell.stage !== "" && cell.stage !== "promised";
    const ink = this.colours[hasValue ? "--hue" : "--muted"];
    // `column.next` marks the empty column for the next slot.
    const background = channels(this.colours[column.next ? "--sunken" : "--surface"]);
    // The newest ballot has age 0.
    const age = cell.b ? this.ageByBallot.get(String(cell.b)) : -1;
    if (hasValue && age === 0) {
      pen.fillStyle = `rgb(${tinted(channels(ink), background, FILL_TINT)})`;
      pen.fillRect(x + 1, y + 1, COLUMN_PX - 2, ROW_PX - 2);
    } else if (hasValue && age > 0) {
      this.#drawStripes(pen, x, y, `rgb(${tinted(channels(ink), background, STRIPE_TINT)})`, age % 2 === 1);
      // A plain background for the ballot number.
      pen.fillStyle = `rgb(${background})`;
      pen.fillRect(x + 2, y + ROW_PX - 18, COLUMN_PX - 4, 15);
    }
    pen.strokeStyle = this.colours["--line"];
    pen.lineWidth = 1;
    pen.setLineDash(column.next ? [2, 2] : []);
    pen.strokeRect(x + 1.5, y + 1.5, COLUMN_PX - 3, ROW_PX - 3);
    pen.setLineDash([]);
    if (cell.stage !== "") {
      pen.font = `600 15px ${this.font}`;
      pen.textAlign = "center";
      pen.fillStyle = ink;
      pen.fillText(GLYPHS[cell.stage], x + COLUMN_PX / 2, y + 13);
      this.#write(pen, cell.b ? `${cell.b[0]},${cell.b[1]}` : "", x + COLUMN_PX / 2, y + 29);
    }
    pen.globalAlpha = 1;
  }

  /** Stripe a cell of an older ballot; consecutive ballots slant in opposite directions. */
  #drawStripes(pen, x, y, ink, isRising) {
    pen.save();
    pen.beginPath();
    pen.rect(x + 1, y + 1, COLUMN_PX - 2, ROW_PX - 2);
    pen.clip();
    pen.strokeStyle = ink;
    pen.lineWidth = 2;
    pen.beginPath();
    for (let offset = -ROW_PX; offset < COLUMN_PX; offset += STRIPE_SPACING_PX) {
      pen.moveTo(x + offset, isRising ? y + ROW_PX : y);
      pen.lineTo(x + offset + ROW_PX, isRising ? y : y + ROW_PX);
    }
    pen.stroke();
    pen.restore();
  }

  /** Mark unrecorded slots between two columns. */
  #drawGap(pen, x) {
    pen.strokeStyle = this.colours["--line-strong"];
    pen.lineWidth = 2;
    pen.setLineDash([2, 3]);
    pen.beginPath();
    pen.moveTo(x, HEAD_PX);
    pen.lineTo(x, HEAD_PX + this.model.nodes.length * ROW_PX);
    pen.stroke();
    pen.setLineDash([]);
  }

  #drawCursor(pen) {
    const index = this.#cursorColumn();
    if (index < 0) return;
    const { columns, nodes } = this.model;
    const x = this.canvas.clientWidth - (columns.length - index) * COLUMN_PX;
    pen.strokeStyle = this.colours["--accent"];
    pen.lineWidth = 1.5;
    pen.strokeRect(x + 0.5, HEAD_PX - 1, COLUMN_PX - 1, nodes.length * ROW_PX + 2);
    pen.lineWidth = 3;
    pen.strokeRect(x + 1.5, HEAD_PX + this.cursor.row * ROW_PX + 1.5, COLUMN_PX - 3, ROW_PX - 3);
  }

  #drawStrip() {
    const { nodes, times, rows, most: maxRate } = paceStrip(this.state, this.cluster);
    const pen = this.#prepareCanvas(nodes.length);
    this.#drawNodeLabels(pen, nodes);
    const cellWidth = (this.canvas.clientWidth - LABEL_PX) / Math.max(1, times.length);
    rows.forEach((rates, row) => rates.forEach((perSecond, timeIndex) => {
      pen.fillStyle = perSecond === null ? this.colours["--sunken"] : `rgb(${cividis(logScale(perSecond, maxRate))})`;
      pen.fillRect(LABEL_PX + timeIndex * cellWidth, HEAD_PX + row * ROW_PX + 3, Math.ceil(cellWidth), ROW_PX - 6);
    }));
    const seconds = Math.round(times.length / 4); // `times` has an entry per quarter of a second
    const label = `slots applied per second, last ${seconds} s; brightest ${rate(maxRate)}`;
    this.#write(pen, label, this.canvas.clientWidth, HEAD_PX / 2, { ink: "--muted", align: "right" });
  }

  // --- the cursor ---

  /** The index of the column that the cursor is on, or -1 if its slot is not in view. */
  #cursorColumn() {
    return this.cursor && this.model ? this.model.columns.findIndex(({ s }) => s === this.cursor.slot) : -1;
  }

  #onClick(event) {
    if (!this.model || this.isStrip) return;
    const box = this.canvas.getBoundingClientRect();
    const { columns, nodes } = this.model;
    const index = columns.length - Math.ceil((box.right - event.clientX) / COLUMN_PX);
    const row = Math.floor((event.clientY - box.top - HEAD_PX) / ROW_PX);
    if (index >= 0 && index < columns.length) this.#moveCursor(index, Math.min(nodes.length - 1, Math.max(0, row)));
  }

  #onKey(event) {
    if (!this.model || this.isStrip) return;
    const { columns, nodes } = this.model;
    const lastColumn = columns.length - 1;
    // The last column is empty, so a new cursor starts one column before it.
    const isUnplaced = this.#cursorColumn() < 0;
    const index = isUnplaced ? Math.max(0, lastColumn - 1) : this.#cursorColumn();
    const step = isUnplaced ? 0 : 1; // the first key press only places the cursor; later ones move it
    const row = this.cursor?.row ?? 0;
    const targets = {
      ArrowLeft: [index - step, row], ArrowRight: [index + step, row],
      ArrowUp: [index, row - 1], ArrowDown: [index, row + step],
      Home: [0, row], End: [lastColumn, row],
    };
    if (event.key === "Escape") this.onSelect(0);
    else if (event.key in targets) {
      const [targetColumn, targetRow] = targets[event.key];
      this.#moveCursor(Math.min(lastColumn, Math.max(0, targetColumn)), Math.min(nodes.length - 1, Math.max(0, targetRow)));
    } else return;
    event.preventDefault();
    event.stopPropagation();
  }

  #moveCursor(index, row) {
    this.cursor = { slot: this.model.columns[index].s, row };
    this.#redraw();
    this.#describeCursor();
    this.onSelect(this.cursor.slot);
  }

  #describeCursor() {
    const index = this.#cursorColumn();
    if (index < 0) {
      text(this.caption, this.cursor ? `Slot ${count(this.cursor.slot)} has left the grid.`
        : "Click a cell, or use the arrow keys, to see what is in a slot.");
      return;
    }
    const column = this.model.columns[index];
    const node = this.model.nodes[this.cursor.row];
    const summary = contentsInWords(column);
    text(this.caption, `${cellInWords(column, node, column.cells[this.cursor.row])}. In it: ${summary}.`);
  }

  // --- text alternatives ---

  #describeGrid() {
    const { columns, nodes } = this.model ?? { columns: [], nodes: [] };
    const slots = columns.filter(({ next }) => !next);
    const slotRange = slots.length ? `slots ${slots[0].s} to ${slots.at(-1).s}` : "no slot recorded yet";
    const description = this.isStrip
      ? `${rate(this.slotsPerSecond)} slots a second on ${nodes.length} replicas, as a strip; pause the view to see single slots`
      : `${slotRange} on ${nodes.length} replicas, newest right; arrow keys move the cursor`;
    attribute(this.canvas, "aria-label", `Cluster ${this.cluster}: ${description}`);
    const missing = this.isStrip ? 0 : missingSlotCount(columns);
    show(this.samplingNote, missing > 0);
    text(this.samplingNote, `${count(missing)} slots are left out at the dotted lines: under heavy load, `
      + "the nodes report only a sample of the slots.");
    this.#describeCursor();
  }

  #fillTable() {
    if (!this.table.open || !this.model) return;
    const { nodes, columns } = this.model;
    this.tableHead.replaceChildren(
      make("th", { scope: "col", class: "num" }, "Slot"), make("th", { scope: "col" }, "Holds"),
      ...nodes.map((node) => make("th", { scope: "col" }, `n${node.id}`)));
    this.tableBody.replaceChildren(...[...columns].reverse().map((column) => make("tr", {},
      make("th", { scope: "row", class: "num" }, count(column.s)), make("td", {}, contentsInWords(column)),
      ...column.cells.map((cell) => make("td", {}, cell.stage === ""
        ? "–" : `${GLYPHS[cell.stage]} ${cell.stage}${cell.b ? ` ${ballot(cell.b)}` : ""}`)))));
  }
}
