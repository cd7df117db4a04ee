/** The switch between the map and the other views that lie over it (templates/partials/stage_map.html). */

import { queryParameter, writeToUrl } from "../base/query.js";
import { attribute, find, findAll, show } from "../base/dom.js";

/** Calls `onView` with the name of each view that is chosen. Returns a function that chooses one. */
export function startViews(onView) {
  const buttons = findAll("[data-view]");
  const choose = (view) => {
    for (const button of buttons) attribute(button, "aria-pressed", String(button.dataset.view === view));
    for (const layer of findAll("[data-layer]")) show(layer, layer.dataset.layer === view);
    find(".map-surface").inert = view !== "map";
    writeToUrl({ view: view === "map" ? "" : view });
    onView(view);
  };
  for (const button of buttons) button.addEventListener("click", () => choose(button.dataset.view));
  if (buttons.some((button) => button.dataset.view === queryParameter("view"))) choose(queryParameter("view"));
  return choose;
}
