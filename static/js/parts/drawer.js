/**
 * Opens the drawer with a node's details when the node's card is clicked or the URL fragment names the node.
 *
 * Two kinds of panel dock at the bottom of the window: a drawer, and the dialog for link faults (`#link-picker`). The
 * page scrolls to keep the node's cluster visible above the open panel.
 */

import { attribute, find, findAll } from "../dom.js";

const NODE_FRAGMENT = /^#node-\d+$/;

const findOpenDrawer = () => (NODE_FRAGMENT.test(location.hash) ? find(location.hash) : null);

export function startDrawers() {
  const linkPicker = find("#link-picker");
  const makeRoomForPanel = (shouldScroll) => {
    const panel = linkPicker?.open ? linkPicker : findOpenDrawer();
    document.documentElement.style.setProperty("--dock", `${panel?.offsetHeight ?? 0}px`);
    if (!panel || !shouldScroll) return;
    const node = panel === linkPicker ? find("select", linkPicker).value : panel.dataset.drawer;
    scrollToCard(node);
  };
  const syncCards = (shouldFocus) => {
    const drawer = findOpenDrawer();
    for (const card of findAll("[data-node]")) {
      attribute(card, "aria-expanded", String(drawer?.dataset.drawer === card.dataset.node));
    }
    if (drawer && shouldFocus) drawer.focus({ preventScroll: true });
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

/** Whether the open drawer's card is visible. If not, the visitor has scrolled away and must not be pulled back. */
function isCardInView() {
  const drawer = findOpenDrawer();
  const cardBox = drawer && find(`[data-node="${drawer.dataset.drawer}"]`)?.getBoundingClientRect();
  return Boolean(cardBox) && cardBox.bottom > 0 && cardBox.top < innerHeight;
}

function scrollToCard(node) {
  const card = find(`[data-node="${node}"]`);
  // If the cluster does not fit the window, show at least the node.
  card?.closest("[data-cluster]").scrollIntoView({ block: "nearest" });
  card?.scrollIntoView({ block: "nearest" });
}

/** Close the drawer and give the focus back to the node's card. */
export function closeDrawer() {
  const drawer = findOpenDrawer();
  if (!drawer) return;
  setHash("");
  history.replaceState(null, "", location.pathname + location.search);
  find(`[data-node="${drawer.dataset.drawer}"]`)?.focus({ preventScroll: true });
}
