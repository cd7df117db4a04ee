/** Notices for hosts that are down. The server renders one per host of a multi-host bank. */

import { findAll, show } from "../dom.js";

/** @returns a function that shows the notice of each host whose nodes are all down */
export function startHosts(root = document) {
  const notices = findAll("[data-host]", root).map((element) => ({ element, nodes: element.dataset.host.split(" ") }));
  return (view) => {
    for (const { element, nodes } of notices) show(element, isGone(view, nodes));
  };
}

/** Whether all of the nodes are "down". A node that was stopped on purpose has another state, such as "killed". */
export function isGone(view, nodes) {
  return nodes.every((node) => view.nodes[node]?.up === "down");
}
