/**
 * Shows one transaction's steps as a waterfall chart and in slow motion (the microscope). It keeps both in sync with
 * each other and with the page's time bar.
 */

import { find, show, text } from "../dom.js";
import { waterfall } from "../waterfall.js";
import { Microscope } from "./microscope.js";
import { Waterfall } from "./waterfall.js";

export class Steps {
  /**
   * @param {HTMLElement} root the element that templates/partials/steps.html renders
   * @param {{store: import("../store.js").Store, narrate: Function, moves: import("../moves.js").Moves}} shell
   */
  constructor(root, { store, narrate, moves }) {
    this.root = root;
    this.store = store;
    this.began = Infinity;
    this.chart = null;
    this.picture = new Waterfall(root, narrate);
    this.microscope = new Microscope(find("[data-microscope]", root),
      (at, row) => this.picture.showTime(at, row), (playing) => this.picture.muteAnnouncements(playing));
    this.picture.onstep = (at) => this.microscope.showTime(at);
    this.moment = find("[data-steps-moment]", root);
    this.moment.addEventListener("click", () => moves.goto(this.began, null));
    // While the view is paused or replaying, the waterfall's cursor follows the time bar.
    this.clock = null;
    store.subscribe(() => {
      show(this.moment, store.source !== null && store.source.start <= this.began && this.began !== Infinity);
      const held = store.held ? store.timeline.clock : null;
      if (held !== null && held !== this.clock) this.picture.follow(held);
      this.clock = held;
    });
  }

  /** Show a transaction's known steps; returns the result of waterfall(). */
  update(steps, clusters) {
    this.chart = waterfall(steps, clusters);
    this.picture.update(this.chart);
    this.microscope.update(this.chart);
    this.began = Math.min(...steps.map(({ ts }) => ts));
    const clock = this.store.held ? this.store.timeline.clock : -Infinity;
    if (clock >= this.began && clock <= this.began + 1_000 * this.chart.span) this.picture.follow(clock);
    this.store.wake();
    return this.chart;
  }

  /** Show a note instead of the steps. An empty note shows the steps again. */
  say(words) {
    const note = find("[data-steps-note]", this.root);
    text(note, words);
    show(note, words !== "");
    show(find("[data-steps-body]", this.root), words === "");
  }

  /** Redraw after the detail level has changed. */
  redrawText() {
    if (this.chart) this.picture.update(this.chart);
  }

  /** Clear the current transaction. */
  clear() {
    this.microscope.leave();
    this.picture.leave();
    this.began = Infinity;
    this.chart = null;
    this.store.wake();
  }
}
