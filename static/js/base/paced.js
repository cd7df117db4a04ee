/** Throttles drawing. The first update after a quiet period is drawn immediately, and the last one is never skipped. */

export class Paced {
  /**
   * @param {(view: object) => void} draw
   * @param {number} everyMs the minimum interval between draws; `this.everyMs` may be changed at any time
   * @param {{now?: () => number, later?: typeof setTimeout}} [testDoubles]
   */
  constructor(draw, everyMs, testDoubles = {}) {
    this.draw = draw;
    this.everyMs = everyMs;
    this.now = testDoubles.now ?? (() => performance.now());
    this.schedule = testDoubles.later ?? ((callback, ms) => setTimeout(callback, ms));
    this.drawnAt = -Infinity;
    this.pendingView = null;
    this.isScheduled = false;
  }

  /** @param {boolean} [atOnce] draw now, ignoring the throttle */
  update(view, atOnce = false) {
    this.pendingView = view;
    const waitMs = this.drawnAt + this.everyMs - this.now();
    if (atOnce || waitMs <= 0) {
      this.#draw();
    } else if (!this.isScheduled) {
      this.isScheduled = true;
      this.schedule(() => {
        this.isScheduled = false;
        // An immediate update may have drawn the newest view while the timer was running.
        if (this.pendingView) this.#draw();
      }, waitMs);
    }
  }

  #draw() {
    const view = this.pendingView;
    this.pendingView = null;
    this.drawnAt = this.now();
    this.draw(view);
  }
}
