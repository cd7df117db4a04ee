/** The script of a file that save.js has made. */

import { find, make, text } from "../base/dom.js";
import { Asking } from "./asking.js";
import { clockOf } from "./player.js";
import { followPresentingKeys } from "./presenting.js";
import { Stage } from "./stage.js";

/** @param {Function} [drawing] draws the scenes, if not `drawingOf` */
export function start(root, beats, drawing = undefined) {
  const stage = new Stage(root);
  stage.picture.drawWith(drawing);
  new Asking(stage.player);
  const clock = make("span", { class: "stage-clock" });
  find(".stage-bar", root).append(clock);
  stage.player.addEventListener("beat", () => text(clock, clockOf(stage.player) ?? ""));
  followPresentingKeys();
  stage.play(beats, { plays: false });
  // In a deck of slides, the beats start when their slide is shown.
  const observer = new IntersectionObserver(([{ isIntersecting }]) => {
    if (!isIntersecting) return;
    observer.disconnect();
    stage.play(beats);
  });
  observer.observe(root);
}
