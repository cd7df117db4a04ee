/** Throttles drawing. The first update after a quiet period is drawn immediately, and the last one is never skipped. */

export class Paced {
  /**
   * @param {(view: object) => void} draw
   * @param {number} everyMs the minimum interval between draws; `this.everyMs` may be changed at any time
   * @param {{now?: () => number, later?: typeof setTimeout}} [parts] replaced in tests
   */
  constructor(draw, everyMs, parts = {}) {
    this.draw = draw;
    this.everyMs = everyMs;
    this.now = parts.now ?? (() => performance.now());
    this.later = parts.later ?? ((callback, ms) => setTimeout(callback, ms));
    this.drawnAt = -Infinity;
    this.view = null;
    this.scheduled = false;
  }

  /** @param {boolean} [atOnce] draw now, ignoring the throttle */
  update(view, atOnce = false) {
    this.view = view;
    const wait = this.drawnAt + this.everyMs - this.now();
    if (atOnce || wait <= 0) {
      this.#draw();
    } else if (!this.scheduled) {
      this.scheduled = true;
      this.later(() => {
        this.scheduled = false;
        // An update with `atOnce` may have drawn the newest view while the timer was running.
        if (this.view) this.#draw();
      }, wait);
    }
  }

  #draw() {
    const { view } = this;
    this.view = null;
    this.drawnAt = this.now();
    this.draw(view);
  }
}
