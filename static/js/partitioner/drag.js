/** Dragging an account to the other cluster. */

import { find } from "../base/dom.js";

const DRAG_PX = 6;

/** @returns {{hasJustEnded: boolean}} true during the click that ends a drag, which is no move of its own */
export function followDrags({ picture, player }, onMove) {
  const drags = { hasJustEnded: false };
  const draggableAt = ({ target }) => picture.scene.sides && !picture.scene.depth && target.closest("[data-pick]");
  // Chromium ignores `touch-action` on a part of an SVG, and on the whole it would keep a finger from scrolling the page.
  picture.svg.addEventListener("touchmove", (touch) => draggableAt(touch) && touch.preventDefault(), {
    passive: false,
  });
  picture.svg.addEventListener("pointerdown", (down) => {
    if (down.button !== 0 || !draggableAt(down)) return;
    const account = Number(draggableAt(down).dataset.id);
    const isOver = new AbortController();
    const follow = (event) => {
      if (!picture.dragged && Math.hypot(event.x - down.x, event.y - down.y) < DRAG_PX) return;
      const { x, y } = new DOMPoint(event.x, event.y).matrixTransform(picture.svg.getScreenCTM().inverse());
      player.play(false);
      picture.dragged = { vertex: account, x, y };
      picture.svg.classList.add("is-dragged");
      picture.show(picture.scene);
    };
    const drop = ({ type, x }) => {
      isOver.abort();
      if (!picture.dragged) return;
      picture.dragged = null;
      picture.svg.classList.remove("is-dragged");
      picture.show(picture.scene);
      const side = Number(x > find(".ground", picture.svg).getBoundingClientRect().right);
      if (type === "pointerup" && side !== picture.scene.sides[account]) onMove(account);
      drags.hasJustEnded = true;
      setTimeout(() => (drags.hasJustEnded = false));
    };
    addEventListener("pointermove", follow, isOver);
    for (const type of ["pointerup", "pointercancel"]) addEventListener(type, drop, isOver);
  });
  return drags;
}
