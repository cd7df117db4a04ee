/**
 * Opens a node's panel when its card is selected or the URL fragment names it. Like the link picker, the panel docks at
 * the bottom of the window; the page scrolls to keep the node's cluster visible above it.
 */

import { attribute, find, findAll } from "../dom.js";

const PATTERN = /^#node-\d+$/;

const opened = () => (PATTERN.test(location.hash) ? find(location.hash) : null);

export function startDrawers() {
  const links = find("#link-picker");
  const settle = (moves) => {
    const open = links?.open ? links : opened();
    document.documentElement.style.setProperty("--dock", `${open?.offsetHeight ?? 0}px`);
    if (open && moves) reveal(open === links ? find("select", links).value : open.dataset.drawer);
  };
  const mark = (focus) => {
    const open = opened();
    for (const card of findAll("[data-node]")) {
      attribute(card, "aria-expanded", String(open?.dataset.drawer === card.dataset.node));
    }
    if (open && focus) open.focus({ preventScroll: true });
    settle(true);
  };
  addEventListener("hashchange", () => mark(true));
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
  // A fault notice makes the frame taller; expanded metrics make the panel taller.
  const observer = new ResizeObserver(() => settle(links?.open || isInView()));
  for (const element of [find(".shell-top"), links, ...findAll("[data-drawer]")]) if (element) observer.observe(element);
  mark(false);
}

/** Set the URL fragment without scrolling. */
function setHash(hash) {
  const { scrollX, scrollY } = window;
  location.hash = hash;
  scrollTo(scrollX, scrollY);
}

/** Whether the open node's card is visible. A visitor who scrolled away is not pulled back. */
function isInView() {
  const open = opened();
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
  const open = opened();
  if (!open) return;
  setHash("");
  history.replaceState(null, "", location.pathname + location.search);
  find(`[data-node="${open.dataset.drawer}"]`)?.focus({ preventScroll: true });
}
