/** The switch between a picture's views. The first button's is the default, and each `data-layer` shows in its own. */

import { queryParameter, writeToUrl } from "../base/query.js";
import { attribute, findAll, show } from "../base/dom.js";

/** Calls `onView` with the name of each view that is chosen, now and later. Returns a function that chooses one. */
export function startViews(onView) {
  const buttons = findAll("[data-view]");
  const names = buttons.map((button) => button.dataset.view);
  const choose = (view) => {
    for (const button of buttons) attribute(button, "aria-pressed", String(button.dataset.view === view));
    for (const layer of findAll("[data-layer]")) show(layer, layer.dataset.layer === view);
    writeToUrl({ view: view === names[0] ? "" : view });
    onView(view);
  };
  for (const button of buttons) button.addEventListener("click", () => choose(button.dataset.view));
  // A link into a layer need not name its view.
  const layerOfTarget = document.getElementById(location.hash.slice(1))?.closest("[data-layer]")?.dataset.layer;
  const linked = queryParameter("view") || layerOfTarget || (queryParameter("tx") && "transfers");
  choose(names.includes(linked) ? linked : names[0]);
  return choose;
}
