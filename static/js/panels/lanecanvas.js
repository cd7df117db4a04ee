/**
 * Draws the space-time diagram that ./spacetime.js computes. Each node has a horizontal line (a lane), and messages
 * are arrows between lanes. Hovering over a message, or selecting it with the keyboard, highlights its causes and
 * effects.
 *
 * A message has a type `m`, an id `mid`, a slot `s` and a ballot `b`. It goes from node `n` to node `to`. `sent` and
 * `got` are the times of its sending and arrival, or 0 if not reported.
 */

import { attribute, find, make, svg, text } from "../base/dom.js";
import { ballot, millis } from "../base/format.js";
import { axis, cone, isIn, spaceTime } from "./spacetime.js";

/** Number of `data-hue` colours for the messages of external programs, such as a student's node. */
const HUE_COUNT = 6;
/** In the protocol of external programs, a reply's type is the request's type plus "_ok". */
const REPLY_SUFFIX = /_ok$/;
const EXCERPT_CHARS = 160;

const LABEL_PX = 48;
/** Width of a letter of a lane's name. */
const LETTER_PX = 8;
const RIGHT_PX = 24;
const TOP_PX = 30;
const LANE_PX = 62;
const WIDTH_MIN = 480;
/** Width needed to label a wait (an idle period) with its duration. */
const WAIT_PX = 48;
/** Symbols for a node's events. "stood" means that it became a candidate. */
const GLYPHS = { accepted: "◐", chosen: "●", applied: "■", stood: "▲", leads: "★" };
const MESSAGE_NAMES = {
  accept: "Accept", accepted: "Accepted", commit: "Commit", heartbeat: "Heartbeat", prevote: "Pre-vote",
  prepare: "Prepare", promise: "Promise", newview: "NEW-VIEW", nack: "Refusal",
};

export class SpaceTime {
  constructor(root) {
    this.frame = find("[data-spacetime=frame]", root);
    this.caption = find("[data-spacetime=said]", root);
    this.tableBody = find("[data-spacetime=rows]", root);
    this.table = find("[data-spacetime=table]", root);
    this.legend = find("[data-spacetime=legend]", root);
    this.diagram = null;
    this.paxosState = null;
    this.selectionName = "";
    this.drawnKey = "";
    /** The index of the highlighted message, or -1. */
    this.highlightIndex = -1;
    this.nodeNames = new Map();
    this.labelWidth = LABEL_PX;
    /** The colour of each message type of an external program; a reply uses its request's colour. */
    this.hues = new Map();
    this.frame.addEventListener("keydown", (event) => this.#onKey(event));
    this.frame.addEventListener("pointerover", (event) => this.#onHover(event));
    this.frame.addEventListener("pointerleave", () => this.#highlight(-1));
    this.frame.addEventListener("blur", () => this.#highlight(-1));
    this.table.addEventListener("toggle", () => this.#fillTable());
    new ResizeObserver(() => this.#draw()).observe(this.frame);
  }

  /**
   * @param {object} paxosState a cluster's Paxos state
   * @param {{id: number, name?: string}[]} nodes its replicas
   * @param {{slot?: number, ballot?: number[], most?: number}} selection one slot, one ballot, or the last `most` messages
   * @param {{name: string, grows: boolean}} options `name` describes the selection. If `grows` is true, the
   *   diagram of a selection never shrinks: an update with fewer messages is ignored.
   */
  update(paxosState, nodes, selection, { name, grows }) {
    // States are never changed in place: the same object has the same messages.
    const isSameSelection = this.selectionName === name;
    if (this.paxosState === paxosState && isSameSelection) return;
    this.paxosState = paxosState;
    this.nodeNames = new Map(nodes.map((node) => [node.id, node.name ?? `n${node.id}`]));
    const longestName = Math.max(...[...this.nodeNames.values()].map(({ length }) => length));
    this.labelWidth = Math.max(LABEL_PX, LETTER_PX * (2 + longestName));
    const diagram = spaceTime(paxosState, nodes.map(({ id }) => id), selection);
    if (isSameSelection && grows && diagram.messages.length < this.diagram.messages.length) return;
    const key = JSON.stringify([name, diagram]);
    if (key === this.drawnKey) return;
    this.drawnKey = key;
    const oldHighlight = this.diagram?.messages[this.highlightIndex];
    this.diagram = diagram;
    this.selectionName = name;
    this.highlightIndex = oldHighlight
      ? diagram.messages.findIndex(({ mid, m }) => mid === oldHighlight.mid && m === oldHighlight.m)
      : -1;
    this.#draw();
    this.#fillTable();
  }

  #draw() {
    if (!this.diagram || this.frame.clientWidth === 0) return;
    const { nodes, points, messages } = this.diagram;
    if (points.length === 0) {
      this.frame.replaceChildren(make("p", { class: "empty muted" }, `No message of ${this.selectionName} was recorded.`));
      this.#describeHighlight();
      return;
    }
    const width = Math.max(WIDTH_MIN, this.frame.clientWidth);
    const height = TOP_PX + nodes.length * LANE_PX;
    this.scale = axis(points.map(({ ts }) => ts));
    const plotWidth = width - this.labelWidth - RIGHT_PX;
    this.x = (ts) => this.labelWidth + 8 + this.scale.at(ts) * plotWidth;
    this.y = (node) => TOP_PX + nodes.indexOf(node) * LANE_PX + LANE_PX / 2;
    const label = `Messages of ${this.selectionName}: ${messages.length} over ${millis(this.scale.ms)} ms; the table below has each`;
    const picture = svg("svg", { width, height, viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": label, class: "spacetime" });
    picture.append(
      ...this.#waitBands(plotWidth, height), ...this.#laneLines(width), ...messages.map((message, index) => this.#messageArrow(message, index)),
      ...points.map((point, index) => this.#pointMark(point, index)),
    );
    this.picture = picture;
    this.frame.replaceChildren(picture);
    this.#drawLegend();
    this.#highlight(this.highlightIndex);
  }

  /** Idle periods are compressed and labelled with their duration. */
  #waitBands(plotWidth, height) {
    return this.scale.waits.flatMap(({ from, to, ms }) => {
      const [left, right] = [this.labelWidth + 8 + from * plotWidth, this.labelWidth + 8 + to * plotWidth];
      const band = svg("rect", { class: "st-wait", x: left, y: TOP_PX - 6, width: right - left, height: height - TOP_PX + 2 });
      if (right - left < WAIT_PX) return [band];
      return [band, svg("text", { class: "st-tick", x: (left + right) / 2, y: 14, "text-anchor": "middle" }, `${millis(ms)} ms`)];
    });
  }

  #laneLines(width) {
    return this.diagram.nodes.flatMap((node) => [
      svg("line", { class: "st-lane", x1: this.labelWidth, x2: width, y1: this.y(node), y2: this.y(node) }),
      svg("text", { class: "st-name", x: 8, y: this.y(node) + 4 }, this.nodeNames.get(node)),
    ]);
  }

  #messageArrow(message, index) {
    const group = svg("g", { ...this.#styleOf(message.m, "st-message"), "data-message": index });
    const [senderY, receiverY] = [this.y(message.n), this.y(message.to)];
    const start = message.sent || message.got;
    // Draw only part of the line if a message was lost or only one end reported it.
    const hasBothEnds = message.sent > 0 && message.got > 0;
    const [x1, x2] = [this.x(start), this.x(hasBothEnds ? message.got : start)];
    const y1 = message.sent ? senderY : (senderY + receiverY) / 2;
    const y2 = hasBothEnds || !message.sent ? receiverY : senderY + (receiverY - senderY) * 0.4;
    const ends = { x1, y1, x2, y2 };
    group.append(svg("line", { class: "st-hit", ...ends }), svg("line", { class: hasBothEnds ? "st-line" : "st-line st-half", ...ends }));
    if (message.lost) group.append(svg("text", { class: "st-lost", x: x2, y: y2 + 4, "text-anchor": "middle" }, "×"));
    else if (message.got) group.append(svg("path", { class: "st-tip", d: arrowHead(x1, y1, x2, y2) }));
    group.append(svg("title", {}, this.#describe(message)));
    return group;
  }

  #pointMark({ node, ts, what: kind, label }, index) {
    const x = this.x(ts);
    if (!(kind in GLYPHS)) return svg("circle", { class: "st-point", "data-point": index, cx: x, cy: this.y(node), r: 2 });
    const y = this.y(node) + (kind === "applied" ? 19 : -9);
    return svg("text", { class: `st-event st-is-${kind}`, "data-point": index, x, y, "text-anchor": "middle" }, GLYPHS[kind],
      svg("title", {}, `${this.nodeNames.get(node)}: ${kind} ${label}`));
  }

  /** Class and colour of a message type. */
  #styleOf(type, baseClass) {
    if (type in MESSAGE_NAMES) return { class: `${baseClass} st-${type}` };
    const request = type.replace(REPLY_SUFFIX, "");
    if (!this.hues.has(request)) this.hues.set(request, (this.hues.size % HUE_COUNT) + 1);
    return { class: `${baseClass} st-other${REPLY_SUFFIX.test(type) ? " st-answer" : ""}`, "data-hue": this.hues.get(request) };
  }

  #describe({ m, n, to, s, b, sent, got, lost, body }) {
    const subject = `${s ? ` of slot ${s}` : ""}${body ? "" : `, ballot ${ballot(b)}`}`;
    let delivery = "its arrival was not recorded";
    if (lost) delivery = `lost: ${lost}`;
    else if (sent && got) delivery = `${millis((got - sent) / 1000)} ms on the way`;
    else if (got) delivery = "its sending was not recorded";
    const excerpt = body ? `. ${body.slice(0, EXCERPT_CHARS)}` : "";
    return `${MESSAGE_NAMES[m] ?? m}${subject}, ${this.nodeNames.get(n)} to ${this.nodeNames.get(to)}: ${delivery}${excerpt}`;
  }

  #drawLegend() {
    const usedTypes = [...new Set(this.diagram.messages.map(({ m }) => m))];
    const externalTypes = usedTypes.filter((m) => !(m in MESSAGE_NAMES)).sort();
    const legendTypes = [...Object.keys(MESSAGE_NAMES).filter((m) => usedTypes.includes(m)), ...externalTypes];
    this.legend.replaceChildren(...legendTypes.map((m) => {
      const line = svg("svg", { width: 28, height: 8, "aria-hidden": "true", ...this.#styleOf(m, "spacetime") },
        svg("line", { class: "st-line", x1: 0, x2: 28, y1: 4, y2: 4 }));
      return make("li", {}, line, MESSAGE_NAMES[m] ?? m);
    }));
  }

  // --- causes ---

  #onHover(event) {
    const group = event.target.closest("[data-message]");
    if (group) this.#highlight(Number(group.dataset.message));
  }

  #onKey(event) {
    const keySteps = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 };
    const lastIndex = (this.diagram?.messages.length ?? 0) - 1;
    const nextIndex = this.highlightIndex < 0 ? 0 : this.highlightIndex + keySteps[event.key];
    if (event.key in keySteps) this.#highlight(Math.min(lastIndex, Math.max(0, nextIndex)));
    else if (event.key === "Home") this.#highlight(0);
    else if (event.key === "End") this.#highlight(lastIndex);
    else if (event.key === "Escape") this.#highlight(-1);
    else return;
    event.preventDefault();
    event.stopPropagation();
  }

  /** Highlight a message with its causes and effects (its causal cone). An index of -1 clears the highlight. */
  #highlight(index) {
    if (!this.picture || !this.diagram) return;
    const message = this.diagram.messages[index];
    this.highlightIndex = message ? index : -1;
    attribute(this.picture, "data-lit", message ? "" : null);
    const causalCone = message ? cone(this.diagram, index) : null;
    for (const group of this.picture.querySelectorAll("[data-message]")) {
      const other = this.diagram.messages[Number(group.dataset.message)];
      const side = sideOf(causalCone, (points) => isIn(points, other));
      attribute(group, "data-cone", message && other === message ? "self" : side);
    }
    for (const point of this.picture.querySelectorAll("[data-point]")) {
      const pointIndex = Number(point.dataset.point);
      attribute(point, "data-cone", sideOf(causalCone, (points) => points.has(pointIndex)));
    }
    this.#describeHighlight(causalCone);
  }

  #describeHighlight(causalCone = null) {
    const { messages, points } = this.diagram;
    const message = messages[this.highlightIndex];
    if (!message) {
      const hint = points.length === 0 ? "" : "Point at a message, or use the arrow keys, to highlight its causes and effects.";
      text(this.caption, hint);
      return;
    }
    const others = messages.filter((other) => other !== message);
    const causeCount = others.filter((other) => isIn(causalCone.past, other)).length;
    const effectCount = others.filter((other) => isIn(causalCone.future, other)).length;
    text(this.caption, `${this.highlightIndex + 1} of ${messages.length}. ${this.#describe(message)}. `
      + `Messages that led to it: ${causeCount}. Messages that it led to: ${effectCount}.`);
  }

  #fillTable() {
    if (!this.table.open || !this.diagram) return;
    const { points, messages } = this.diagram;
    const start = points[0]?.ts ?? 0;
    const sinceStart = (ts) => (ts ? millis((ts - start) / 1000) : "–");
    this.tableBody.replaceChildren(...messages.map((message) => make("tr", {},
      make("td", { class: "num" }, sinceStart(message.sent)), make("td", { class: "num" }, sinceStart(message.got)),
      make("td", {}, `${this.nodeNames.get(message.n)} → ${this.nodeNames.get(message.to)}`),
      make("td", {}, MESSAGE_NAMES[message.m] ?? message.m),
      make("td", { class: "num" }, message.s ? String(message.s) : "–"), make("td", { class: "num" }, ballot(message.b)),
      make("td", {}, message.lost ? `lost: ${message.lost}` : (message.body ?? "")))));
  }
}

/** The half of the cone for which `contains` is true: "past" or "future". Null if there is none. */
function sideOf(causalCone, contains) {
  if (!causalCone) return null;
  if (contains(causalCone.past)) return "past";
  return contains(causalCone.future) ? "future" : null;
}

/** A small arrow head at the end of a line. */
function arrowHead(x1, y1, x2, y2) {
  const angle = Math.atan2(y2 - y1, x2 - x1);
  const wing = (radians) => `${x2 - 7 * Math.cos(angle + radians)},${y2 - 7 * Math.sin(angle + radians)}`;
  return `M${wing(0.42)} L${x2},${y2} L${wing(-0.42)}`;
}
