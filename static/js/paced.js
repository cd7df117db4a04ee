/** Throttles drawing. It draws at once when idle, and always ends with the newest view. */

export class Paced {
  /**
   * @param {(view: object) => void} draw
   * @param {number} everyMs may be changed at any time
   * @param {{now?: () => number, later?: typeof setTimeout}} [parts]
   */
  constructor(draw, everyMs, parts = {}) {
    this.draw = draw;
    this.everyMs = everyMs;
    this.now = parts.now ?? (() => performance.now());
    this.later = parts.later ?? ((callback, ms) => setTimeout(callback, ms));
    this.drawnAt = -Infinity;
    this.view = null;
    this.due = false;
  }

  /** @param {boolean} [atOnce] draw now, ignoring the throttle */
  update(view, atOnce = false) {
    this.view = view;
    const wait = this.drawnAt + this.everyMs - this.now();
    if (atOnce || wait <= 0) {
      this.#draw();
    } else if (!this.due) {
      this.due = true;
      this.later(() => {
        this.due = false;
        // The newest view may have been drawn at once meanwhile.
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
