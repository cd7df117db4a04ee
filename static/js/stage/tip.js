/** Shows a thing's title beside it. The browser does so only for a pointer that rests, and never for keys or fingers. */

import { make } from "../base/dom.js";

const GAP_PX = 6;

export class Tip {
  constructor(root) {
    this.root = root;
    // A screen reader has the title already.
    this.element = make("div", { class: "stage-tip", "aria-hidden": "true" });
    root.addEventListener("focusin", ({ target }) => target.matches("[data-pick]:focus-visible") && this.show(target));
    root.addEventListener("focusout", () => this.hide());
    root.addEventListener("keydown", ({ key }) => key === "Escape" && this.hide());
  }

  show(thing) {
    const { element, root } = this;
    this.thing = thing;
    element.textContent = thing.querySelector(":scope > title").textContent;
    root.append(element);
    const [room, box] = [root, thing].map((each) => each.getBoundingClientRect());
    const { offsetWidth: width, offsetHeight: height } = element;
    const top = box.top - height - GAP_PX > room.top ? box.top - height - GAP_PX : box.bottom + GAP_PX;
    const left = Math.max(room.left, Math.min(room.right - width, box.left + (box.width - width) / 2));
    element.style.translate = `${left - room.left}px ${top - room.top}px`;
  }

  /** After a new drawing, the tip stays only on a thing that still has the focus. */
  refresh() {
    const { element, thing } = this;
    if (element.isConnected && thing === document.activeElement && thing.querySelector(":scope > title"))
      this.show(thing);
    else this.hide();
  }

  hide() {
    this.element.remove();
  }
}
