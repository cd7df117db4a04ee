/**
 * Updates the "stage", the page's picture of all nodes. Each node has a card and a details panel (a drawer), both
 * rendered by the server. This module fills them in, and draws the links between the cards.
 *
 * Below, `parts` holds an element's children by their `data-f` name.
 */

import { attribute, fields, find, findAll, iconAddress, show, text } from "../dom.js";
import { ballot, count } from "../format.js";
import {
  actionsFor, faultOf, isElecting, lagOf, leaderNews, leaderOf, leaderSentence, linkRates, rangeWords, stateWord,
} from "../select.js";

const SVG_NS = "http://www.w3.org/2000/svg";
/** Free space between a card and the end of its lines. */
const LINE_GAP_PX = 3;

export class Stage {
  /**
   * @param {((a: string, b: string) => void) | null} onPick called with the two nodes of a link when the visitor
   *   selects it. If it is null, links cannot be selected.
   */
  constructor(root, onPick = null) {
    this.root = root;
    this.onPick = onPick;
    this.reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");
    this.clusters = findAll("[data-cluster]", root).map((element) => ({
      id: element.dataset.cluster, parts: { ...fields(find(".cluster-head", element)), news: find("[data-f=news]", element) },
    }));
    this.cards = new Map(findAll("[data-node]", root).map((element) => [
      element.dataset.node, { element, parts: fields(element) },
    ]));
    this.drawers = findAll("[data-drawer]").map((element) => ({
      id: element.dataset.drawer, element, parts: fields(element), actionForms: findAll("[data-act]", element),
    }));
    this.svg = document.createElementNS(SVG_NS, "svg");
    this.svg.setAttribute("class", "stage-links");
    if (onPick) {
      attribute(this.svg, "role", "group");
      attribute(this.svg, "aria-label", "Links between the nodes");
    } else {
      attribute(this.svg, "aria-hidden", "true");
    }
    root.append(this.svg);
    this.links = new Map();
    /** The centre and size of each card, by node id. */
    this.boxes = new Map();
    this.listeners = [];
    new ResizeObserver(() => this.#layOutLinks()).observe(root);
  }

  /** `listener(stage)` runs whenever cards have moved. */
  onLayout(listener) {
    this.listeners.push(listener);
    if (this.boxes.size) listener(this);
  }

  update(view) {
    for (const { id, parts } of this.clusters) {
      const cluster = view.clusters[id];
      if (!cluster) continue;
      text(parts.watermark, count(cluster.watermark));
      text(parts.leader, leaderSentence(view, cluster));
      attribute(parts.leader, "data-election", isElecting(view, cluster) ? "" : null);
      if (view.owners !== this.owners) text(parts.range, rangeWords(view, cluster));
      text(parts.news, leaderNews(view, cluster));
    }
    this.owners = view.owners;
    for (const [id, card] of this.cards) {
      if (view.nodes[id]) this.#updateCard(view, view.nodes[id], card);
    }
    for (const drawer of this.drawers) {
      if (view.nodes[drawer.id]) this.#updateDrawer(view, view.nodes[drawer.id], drawer);
    }
    this.#updateLinks(view);
  }

  #updateCard(view, node, { element, parts }) {
    const status = stateWord(view, node);
    attribute(element, "data-state", node.up);
    attribute(element, "data-role", node.role);
    attribute(element, "data-lead", node.id === leaderOf(view, node.cluster) ? "" : null);
    attribute(parts.icon, "href", iconAddress(status === "up" ? "check" : status));
    text(parts.role, status);
    text(parts.ballot, ballot(node.ballot));
    text(parts.applied, count(node.applied));
    text(parts.lag, count(lagOf(view, node)));
    text(parts.queue, count(node.queue));
  }

  #updateDrawer(view, node, { element, parts, actionForms }) {
    const status = stateWord(view, node);
    attribute(element, "data-state", node.up);
    text(parts["state-tag"], status);
    attribute(parts["state-tag"], "class", `tag ${node.up === "up" ? "tag-good" : "tag-bad"}`);
    text(parts.ballot, ballot(node.ballot));
    text(parts.follows, node.leader ? `n${node.leader}` : "no node");
    for (const name of ["watermark", "applied", "proposed", "checkpoint", "queue", "in_flight"]) {
      text(parts[name], count(node[name]));
    }
    text(parts.lag, count(lagOf(view, node)));
    const actions = actionsFor(node);
    const losesFocus = actionForms.some((form) =>
      !form.hidden && !actions.includes(form.dataset.act) && form.contains(document.activeElement));
    for (const form of actionForms) show(form, actions.includes(form.dataset.act));
    // The pressed button is now hidden; keep the focus in the node's panel.
    if (losesFocus) element.focus({ preventScroll: true });
  }

  #updateLinks(view) {
    // With reduced motion, messages are not animated, so each link shows its message rate.
    const rates = this.reducedMotion.matches ? linkRates(view) : null;
    for (const [key, { group, line, label, a, b }] of this.links) {
      const hasDownEnd = [a, b].some((id) => view.nodes[id] && view.nodes[id].up !== "up");
      const faults = [faultOf(view, a, b), faultOf(view, b, a)];
      const faultText = describeFaults(...faults);
      attribute(line, "data-off", hasDownEnd ? "" : null);
      attribute(line, "data-cut", faultText ? "" : null);
      attribute(label, "data-cut", faultText ? "" : null);
      const labelText = faultText || (rates ? this.#rateText(rates, key, `${b}>${a}`) : "");
      text(label, labelText);
      if (this.onPick) attribute(group, "aria-label", `Link n${a} to n${b}${labelText ? `: ${labelText}` : ""}`);
    }
  }

  #rateText(rates, forwardKey, backwardKey) {
    const sumOf = (rateByClass) => Object.values(rateByClass ?? {}).reduce((sum, rate) => sum + rate, 0);
    const total = sumOf(rates[forwardKey]) + sumOf(rates[backwardKey]);
    return total ? `${count(total)}/s` : "";
  }

  #layOutLinks() {
    const origin = this.root.getBoundingClientRect();
    this.boxes = new Map();
    for (const [id, { element }] of this.cards) {
      const box = element.getBoundingClientRect();
      this.boxes.set(id, {
        x: box.left - origin.left + box.width / 2, y: box.top - origin.top + box.height / 2,
        halfWidth: box.width / 2 + LINE_GAP_PX, halfHeight: box.height / 2 + LINE_GAP_PX,
      });
    }
    this.svg.replaceChildren();
    this.links.clear();
    for (const cluster of findAll("[data-cluster]", this.root)) {
      const ids = findAll("[data-node]", cluster).map((element) => element.dataset.node);
      ids.forEach((a, index) => ids.slice(index + 1).forEach((b) => this.#drawLink(a, b)));
    }
    this.listeners.forEach((listener) => listener(this));
  }

  #drawLink(a, b) {
    const [from, to] = this.segment(a, b);
    const [group, clickTarget, line, label] = ["g", "line", "line", "text"].map((name) => document.createElementNS(SVG_NS, name));
    for (const stroke of [clickTarget, line]) {
      for (const [name, value] of [["x1", from.x], ["y1", from.y], ["x2", to.x], ["y2", to.y]]) {
        stroke.setAttribute(name, value.toFixed(1));
      }
    }
    label.setAttribute("x", ((from.x + to.x) / 2).toFixed(1));
    label.setAttribute("y", ((from.y + to.y) / 2 + 4).toFixed(1));
    attribute(group, "data-link", `${a}-${b}`);
    group.append(line, label);
    if (this.onPick) this.#makePickable(group, clickTarget, a, b);
    this.svg.append(group);
    this.links.set(`${a}>${b}`, { group, line, label, a, b });
  }

  /** Make a link selectable by mouse and keyboard. `clickTarget` is a wide, invisible line. */
  #makePickable(group, clickTarget, a, b) {
    attribute(clickTarget, "class", "link-hit");
    group.prepend(clickTarget);
    for (const [name, value] of [["role", "button"], ["tabindex", "0"], ["aria-label", `Link n${a} to n${b}`]]) {
      group.setAttribute(name, value);
    }
    group.addEventListener("click", () => this.onPick(a, b));
    group.addEventListener("keydown", (event) => {
      if (event.key !== "Enter" && event.key !== " ") return;
      event.preventDefault();
      event.stopPropagation();
      this.onPick(a, b);
    });
  }

  /** The two end points of the line between the cards of nodes `a` and `b`. */
  segment(a, b) {
    const from = this.boxes.get(String(a));
    const to = this.boxes.get(String(b));
    return [borderPoint(from, to), borderPoint(to, from)];
  }
}

/** Describe the faults of a link's two directions. An argument is "" if its direction has no fault. */
function describeFaults(forward, backward) {
  if (forward === backward) return forward;
  if (forward && backward) return `${forward}, one way; ${backward}, the other`;
  return `${forward || backward}, one way`;
}

/** The point on the border of `box` towards the centre of `other`. */
function borderPoint(box, other) {
  const dx = other.x - box.x;
  const dy = other.y - box.y;
  const fraction = Math.min(
    dx === 0 ? Infinity : box.halfWidth / Math.abs(dx),
    dy === 0 ? Infinity : box.halfHeight / Math.abs(dy),
    0.5, // never past the midpoint
  );
  return { x: box.x + dx * fraction, y: box.y + dy * fraction };
}
