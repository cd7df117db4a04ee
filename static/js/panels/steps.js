/** One transaction's steps as a waterfall chart, which stays in sync with the page's time bar. */

import { find, show, text } from "../base/dom.js";
import { afterPress } from "../base/press.js";
import { waterfall } from "../charts/lanes.js";
import { Waterfall } from "../charts/waterfall.js";

export class Steps {
  /**
   * @param {HTMLElement} root the element that templates/partials/steps.html renders
   * @param {{store: import("../feed/store.js").Store, narrate: Function, moves: import("../feed/playback.js").PlaybackControls}} shell
   */
  constructor(root, { store, narrate, moves: playback }) {
    this.root = root;
    this.store = store;
    /** The time of the first step in microseconds; Infinity while no transaction is shown. */
    this.startedAt = Infinity;
    this.chart = null;
    this.waterfall = new Waterfall(root, narrate);
    this.goToStartButton = find("[data-steps-moment]", root);
    this.goToStartButton?.addEventListener("click", () => playback.goto(this.startedAt, null));
    // While the view is paused or replaying (`store.held`), the waterfall's cursor follows the time bar.
    this.followedClock = null;
    store.subscribe(() => {
      const isRecorded = store.source !== null && store.source.start <= this.startedAt && this.startedAt !== Infinity;
      if (this.goToStartButton) show(this.goToStartButton, isRecorded);
      const heldClock = store.held ? store.timeline.clock : null;
      if (heldClock !== null && heldClock !== this.followedClock) this.waterfall.follow(heldClock);
      this.followedClock = heldClock;
    });
  }

  /** Show a transaction's known steps; returns the computed chart. */
  update(steps, clusters) {
    this.chart = waterfall(steps, clusters);
    afterPress(this.root, () => this.redrawText());
    this.startedAt = Math.min(...steps.map(({ ts }) => ts));
    const clock = this.store.held ? this.store.timeline.clock : -Infinity;
    const endedAt = this.startedAt + 1_000 * this.chart.span; // `span` is in ms
    if (clock >= this.startedAt && clock <= endedAt) this.waterfall.follow(clock);
    this.store.wake();
    return this.chart;
  }

  /** Show a note instead of the steps. An empty note shows the steps again. */
  showNote(message) {
    const note = find("[data-steps-note]", this.root);
    text(note, message);
    show(note, message !== "");
    for (const part of ["steps-body", "waterfall-back", "waterfall-on"]) {
      show(find(`[data-${part}]`, this.root), message === "");
    }
  }

  /** Redraw after the texts' level of detail has changed. */
  redrawText() {
    if (this.chart) this.waterfall.update(this.chart);
  }

  /** Clear the current transaction. */
  clear() {
    this.waterfall.clear();
    this.startedAt = Infinity;
    this.chart = null;
    this.store.wake();
  }
}
