/**
 * Keeps an SVG equal to a scene, and moves from one scene to the next: first the messages arrive, then the nodes change
 * and new messages leave. Everything but the messages' trips is a CSS transition (css/stage.css).
 */

import { attribute, findAll, svg } from "../base/dom.js";
import { storageScaleOf } from "./draw/memoryanddisk.js";
import { drawingOf } from "./drawing.js";
import { ringScaleOf, scaleOf } from "./layout.js";
import { markOf, patch } from "./patch.js";
import { Tip } from "./tip.js";
import { pointOn } from "./ways.js";

const ARRIVE_MS = 380;
const LEAVE_MS = 520;
const TRIP_POINTS = 8;
const DIRECTIONS = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

export class Picture {
  /**
   * @param {HTMLElement} root the picture fills it
   * @param {Record<string, (id: string, element: Element) => void>} onPick what a click does, by kind of thing. A `tip`
   *   only shows its title
   */
  constructor(root, onPick) {
    this.root = root;
    this.onPick = { cluster: (id) => this.toggle(Number(id)), tip: (_, element) => this.tip.show(element), ...onPick };
    this.svg = svg("svg", { role: "group" });
    this.name();
    this.tip = new Tip(root);
    this.scene = null;
    this.drawing = drawingOf;
    /** The cluster that the viewer has opened. */
    this.opened = null;
    this.reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");
    this.svg.addEventListener("click", ({ target }) => this.#pick(target.closest("[data-pick]")));
    this.svg.addEventListener("keydown", (event) => this.#onKey(event));
    // The dots move 15 times a second. In step with each other, they leave the other frames without painting.
    this.svg.addEventListener("animationstart", ({ target }) => {
      if (target.matches(".dots"))
        for (const animation of target.getAnimations().filter(({ playState }) => playState === "running"))
          animation.startTime = 0;
    });
    // In Chromium, an SVG element that listens for the focus becomes a stop for the Tab key itself.
    root.addEventListener("focusin", ({ target }) => {
      if (this.svg.contains(target) && target.dataset.pick) this.#placeCursor(target);
    });
    new ResizeObserver(([{ contentRect }]) => {
      this.size = contentRect;
      root.classList.add("is-resizing");
      this.#draw(false);
      this.svg.getBoundingClientRect(); // so that the new places take effect without a transition
      root.classList.remove("is-resizing");
    }).observe(root);
  }

  /** @param {boolean} travels whether messages travel from the last scene to this one */
  show(scene, travels = false) {
    if (travels) this.tip.hide();
    this.scene = scene;
    clearTimeout(this.arrival);
    this.arrival = 0;
    const staying = new Set(scene.messages?.map(({ id }) => id));
    const isMoving = travels && !this.reducedMotion.matches && this.drawing === drawingOf;
    const arriving = isMoving ? findAll(".pill", this.svg).filter((pill) => !staying.has(markOf(pill).key)) : [];
    for (const pill of arriving) {
      const { trip } = markOf(pill);
      pill.animate(trip.lost ? { opacity: 0 } : framesOf(trip, 1), {
        duration: ARRIVE_MS,
        easing: "ease-in",
        fill: "forwards",
      });
    }
    if (arriving.length > 0) this.arrival = setTimeout(() => this.#draw(true), ARRIVE_MS);
    else this.#draw(isMoving);
  }

  /** Draw the scene now, if messages are still arriving from the one before. Returns whether they were. */
  settle() {
    if (!this.arrival) return false;
    this.#draw(true);
    return true;
  }

  /** Draw scenes in another way from now on. `drawing` is called as `drawingOf` is. `view` is named in viewdrawings.js. */
  drawWith(drawing = drawingOf, view = undefined) {
    Object.assign(this, { drawing, view });
    this.svg.replaceChildren();
    this.#draw(false);
  }

  name(subject = "The nodes, their messages and their logs") {
    attribute(this.svg, "aria-label", `${subject}. The arrow keys go from one thing to the next.`);
  }

  /** Open a cluster large, or go back to all. */
  toggle(cluster) {
    this.opened = this.opened === cluster ? null : cluster;
    this.#draw(false);
    this.root.dispatchEvent(new Event("opened", { bubbles: true }));
  }

  /** The marks of the scene in a room of this size, and the size that they take. A picture of other things overrides it. */
  describe(width, height) {
    const picks = new Set(Object.keys(this.onPick));
    return { width, height, marks: this.drawing(this.scene, width, height, { opened: this.opened, picks }) };
  }

  #scaleFor({ width, height }) {
    const scale = scaleOf(width, height, innerWidth);
    const { scene } = this;
    if (this.drawing !== drawingOf || !scene.clusters || scene.isMiniature) return scale;
    const ofRings = ringScaleOf(scale, width, height);
    return scene.clusters[0]?.storage ? storageScaleOf(scene, ofRings, width, height) : ofRings;
  }

  #draw(travels) {
    clearTimeout(this.arrival);
    this.arrival = 0;
    if (!this.scene || !this.size?.width || !this.size.height) return;
    if (!this.svg.isConnected) this.root.prepend(this.svg);
    const scale = this.#scaleFor(this.size);
    const { width, height, marks } = this.describe(this.size.width / scale, this.size.height / scale);
    attribute(this.svg, "viewBox", `0 0 ${width} ${height}`);
    if (scale !== this.scale) this.root.style.setProperty("--unit", `${scale}px`);
    this.scale = scale;
    const hadFocus = this.svg.contains(document.activeElement);
    this.#replaceMarks(marks, travels);
    this.#keepCursor(hadFocus);
    this.tip.refresh();
  }

  #replaceMarks(marks, travels) {
    const old = new Set(findAll(".pill", this.svg));
    for (const pill of old) for (const animation of pill.getAnimations()) animation.cancel();
    patch(this.svg, marks);
    for (const pill of travels ? findAll(".pill", this.svg).filter((other) => !old.has(other)) : []) {
      pill.animate(framesOf(markOf(pill).trip, 0), { duration: LEAVE_MS, easing: "ease-in", direction: "reverse" });
    }
  }

  #keepCursor(hadFocus) {
    const kept = this.cursor?.isConnected && this.cursor.dataset.pick ? this.cursor : null;
    this.#placeCursor(kept ?? this.svg.querySelector("[data-pick=node]") ?? this.svg.querySelector("[data-pick]"));
    if (hadFocus && !this.svg.contains(document.activeElement)) this.cursor?.focus({ preventScroll: true });
  }

  #pick(element) {
    if (!element) return;
    this.#placeCursor(element);
    this.onPick[element.dataset.pick](element.dataset.id, element);
  }

  /** The picture is one stop for the Tab key. */
  #placeCursor(element) {
    this.cursor = element;
    for (const other of findAll("[data-pick]", this.svg)) attribute(other, "tabindex", other === element ? 0 : -1);
  }

  #onKey(event) {
    if (event.key === "Enter") this.#pick(event.target.closest("[data-pick]"));
    else if (event.key in DIRECTIONS) {
      const [dx, dy] = DIRECTIONS[event.key];
      const from = centreOf(event.target);
      const distanceTo = (element) => {
        const { x, y } = centreOf(element);
        const ahead = (x - from.x) * dx + (y - from.y) * dy;
        return ahead > 1 ? ahead + 2 * Math.abs((x - from.x) * dy + (y - from.y) * dx) : Infinity;
      };
      const [next] = findAll("[data-pick]", this.svg)
        .map((element) => [element, distanceTo(element)])
        .sort((a, b) => a[1] - b[1]);
      if (next[1] < Infinity) {
        this.#placeCursor(next[0]);
        next[0].focus();
      }
    } else return;
    event.preventDefault();
  }
}

function centreOf(element) {
  const { x, y, width, height } = (element.querySelector(".cluster-name, .body") ?? element).getBoundingClientRect();
  return { x: x + width / 2, y: y + height / 2 };
}

/** The frames of a pill from where it rests to the start (0) or the end (1) of its way. */
function framesOf({ way, share, place }, end) {
  const rest = pointOn(way, share);
  return Array.from({ length: TRIP_POINTS + 1 }, (_, index) => {
    const progress = index / TRIP_POINTS;
    const { x, y } = pointOn(way, share + (end - share) * progress);
    const [dx, dy] = [(place.x - rest.x) * (1 - progress), (place.y - rest.y) * (1 - progress)];
    return {
      transform: `translate(${x + dx}px, ${y + dy}px) scale(${1 - 0.4 * progress ** 3})`,
      opacity: 1 - progress ** 6,
    };
  });
}
