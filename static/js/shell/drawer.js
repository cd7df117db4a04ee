/** A node's panel. It is open while the URL's fragment names it, which also works without scripts. */

import { find } from "../base/dom.js";
import { replaceAddress } from "../base/query.js";

const NODE_FRAGMENT = /^#node-\d+$/;
const GAP_PX = 12;

const findOpenDrawer = () => (NODE_FRAGMENT.test(location.hash) ? find(location.hash) : null);
const nodeOf = (drawer) => find(`[data-node="${drawer.dataset.drawer}"]`);

export function startDrawers() {
  addEventListener("hashchange", () => {
    const drawer = findOpenDrawer();
    if (!drawer) return;
    if (nodeOf(drawer)) placeBeside(drawer, nodeOf(drawer));
    drawer.focus({ preventScroll: true });
  });
  document.addEventListener("click", (event) => {
    const closes = event.target.closest("[data-do=close-drawer]");
    if (closes) event.preventDefault();
    if (closes || (event.target.closest("#stage") && !event.target.closest("[data-node]"))) closeDrawer(Boolean(closes));
  });
}

/** Put a fixed panel next to an element, inside the window. */
export function placeBeside(panel, element) {
  const { left, right, top } = element.getBoundingClientRect();
  const x = right + GAP_PX + panel.offsetWidth < innerWidth ? right + GAP_PX : left - GAP_PX - panel.offsetWidth;
  const y = Math.max(GAP_PX, Math.min(top, innerHeight - panel.offsetHeight - GAP_PX));
  panel.style.inset = `${y}px auto auto ${Math.max(GAP_PX, x)}px`;
  panel.style.maxHeight = `${innerHeight - y - GAP_PX}px`;
}

export function toggleDrawer(node) {
  if (location.hash === `#node-${node}`) closeDrawer();
  else location.hash = `#node-${node}`;
}

export function closeDrawer(returnsFocus = true) {
  const drawer = findOpenDrawer();
  if (!drawer) return;
  // Only a navigation changes `:target`, and one to an empty fragment would scroll to the top.
  location.replace("#-");
  replaceAddress(location.pathname + location.search);
  if (returnsFocus) nodeOf(drawer)?.focus({ preventScroll: true });
}
