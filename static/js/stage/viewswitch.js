/** Lets a button switch a stage of beats between its ring of nodes and the Messages view. The address keeps the choice. */

import { attribute } from "../base/dom.js";
import { queryParameter, writeToUrl } from "../base/query.js";
import { toast } from "../shell/toasts.js";

const VIEW = "messages";

/**
 * Returns a function that switches the view on or off.
 *
 * @param {import("./stage.js").Stage} stage
 */
export function offerMessagesView({ picture, player }, button) {
  picture.onPick.beat = (index) => player.step(Number(index), 0);
  picture.onPick.arrow = (_, element) => picture.tip.show(element);
  const isWanted = () => button.getAttribute("aria-pressed") === "true";
  const draw = async () => {
    const { playerDrawing } = await import("./rundiagram.js");
    picture.drawWith(...(isWanted() ? [playerDrawing(player), VIEW] : []));
  };
  const choose = (isOn) => {
    attribute(button, "aria-pressed", String(isOn));
    writeToUrl({ view: isOn ? VIEW : "" });
    draw().catch((error) => toast(`This view cannot be drawn: ${error.message}`, "bad"));
  };
  button.addEventListener("click", () => choose(!isWanted()));
  if (queryParameter("view") === VIEW) choose(true);
  return choose;
}
