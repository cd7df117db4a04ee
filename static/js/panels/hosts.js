/** Notices for hosts that are down. The server renders one per host, with its node ids in `data-host`. */

import { findAll, show } from "../base/dom.js";

/** @returns a function that shows the notice of each host whose nodes are all down */
export function startHosts(root = document) {
  const notices = findAll("[data-host]", root).map((element) => ({ element, nodes: element.dataset.host.split(" ") }));
  return (view) => {
    for (const { element, nodes } of notices) show(element, areAllDown(view, nodes));
  };
}

/** Whether all of the nodes are "down". Nodes stopped on purpose do not count: they have states such as "killed". */
export function areAllDown(view, nodes) {
  return nodes.every((node) => view.nodes[node]?.up === "down");
}
