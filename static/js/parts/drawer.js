/**
 * Opens a node's details panel (its drawer) when its card is selected or the URL fragment refers to it. The panel docks
 * at the bottom of the window, as does the dialog for link faults (`#link-picker`). The page scrolls to keep the node's
 * cluster visible above whichever is open.
 */

import { attribute, find, findAll } from "../dom.js";

const NODE_FRAGMENT = /^#node-\d+$/;

const openDrawer = () => (NODE_FRAGMENT.test(location.hash) ? find(location.hash) : null);

export function startDrawers() {
  const linkPicker = find("#link-picker");
  const dock = (scrollToNode) => {
    const open = linkPicker?.open ? linkPicker : openDrawer();
    document.documentElement.style.setProperty("--dock", `${open?.offsetHeight ?? 0}px`);
    if (open && scrollToNode) reveal(open === linkPicker ? find("select", linkPicker).value : open.dataset.drawer);
  };
  const syncCards = (focus) => {
    const open = openDrawer();
    for (const card of findAll("[data-node]")) {
      attribute(card, "aria-expanded", String(open?.dataset.drawer === card.dataset.node));
    }
    if (open && focus) open.focus({ preventScroll: true });
    dock(true);
  };
  addEventListener("hashchange", () => syncCards(true));
  document.addEventListener("click", (event) => {
    const card = event.target.closest("a[data-node]");
    if (card && !event.ctrlKey && !event.metaKey && !event.shiftKey) {
      event.preventDefault();
      if (location.hash === card.hash) closeDrawer();
      else setHash(card.hash);
    } else if (event.target.closest("[data-do=close-drawer]")) {
      event.preventDefault();
      closeDrawer();
    }
  });
  // The page header grows when it shows a fault, and a panel grows when its metrics are expanded.
  const observer = new ResizeObserver(() => dock(linkPicker?.open || isInView()));
  for (const element of [find(".shell-top"), linkPicker, ...findAll("[data-drawer]")]) if (element) observer.observe(element);
  syncCards(false);
}

/** Set the URL fragment without scrolling. */
function setHash(hash) {
  const { scrollX, scrollY } = window;
  location.hash = hash;
  scrollTo(scrollX, scrollY);
}

/** Whether the open node's card is visible. A visitor who scrolled away is not pulled back. */
function isInView() {
  const open = openDrawer();
  const card = open && find(`[data-node="${open.dataset.drawer}"]`)?.getBoundingClientRect();
  return Boolean(card) && card.bottom > 0 && card.top < innerHeight;
}

function reveal(node) {
  const card = find(`[data-node="${node}"]`);
  // If the cluster does not fit the window, show at least the node.
  card?.closest("[data-cluster]").scrollIntoView({ block: "nearest" });
  card?.scrollIntoView({ block: "nearest" });
}

/** Close the panel and give the focus back to the node's card. */
export function closeDrawer() {
  const open = openDrawer();
  if (!open) return;
  setHash("");
  history.replaceState(null, "", location.pathname + location.search);
  find(`[data-node="${open.dataset.drawer}"]`)?.focus({ preventScroll: true });
}
