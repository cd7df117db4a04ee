/**
 * Opens a node's details panel (its drawer) when its card is selected or the URL fragment refers to it. The panel docks
 * at the bottom of the window, as does the dialog for link faults (`#link-picker`). The page scrolls to keep the node's
 * cluster visible above whichever is open.
 */

import { attribute, find, findAll } from "../dom.js";

const NODE_FRAGMENT = /^#node-\d+$/;

const findOpenDrawer = () => (NODE_FRAGMENT.test(location.hash) ? find(location.hash) : null);

export function startDrawers() {
  const linkPicker = find("#link-picker");
  const makeRoomForPanel = (scrollToNode) => {
    const panel = linkPicker?.open ? linkPicker : findOpenDrawer();
    document.documentElement.style.setProperty("--dock", `${panel?.offsetHeight ?? 0}px`);
    if (!panel || !scrollToNode) return;
    const node = panel === linkPicker ? find("select", linkPicker).value : panel.dataset.drawer;
    reveal(node);
  };
  const syncCards = (movesFocus) => {
    const drawer = findOpenDrawer();
    for (const card of findAll("[data-node]")) {
      attribute(card, "aria-expanded", String(drawer?.dataset.drawer === card.dataset.node));
    }
    if (drawer && movesFocus) drawer.focus({ preventScroll: true });
    makeRoomForPanel(true);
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
  const observer = new ResizeObserver(() => makeRoomForPanel(linkPicker?.open || isCardInView()));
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
function isCardInView() {
  const drawer = findOpenDrawer();
  const cardBox = drawer && find(`[data-node="${drawer.dataset.drawer}"]`)?.getBoundingClientRect();
  return Boolean(cardBox) && cardBox.bottom > 0 && cardBox.top < innerHeight;
}

function reveal(node) {
  const card = find(`[data-node="${node}"]`);
  // If the cluster does not fit the window, show at least the node.
  card?.closest("[data-cluster]").scrollIntoView({ block: "nearest" });
  card?.scrollIntoView({ block: "nearest" });
}

/** Close the panel and give the focus back to the node's card. */
export function closeDrawer() {
  const drawer = findOpenDrawer();
  if (!drawer) return;
  setHash("");
  history.replaceState(null, "", location.pathname + location.search);
  find(`[data-node="${drawer.dataset.drawer}"]`)?.focus({ preventScroll: true });
}
