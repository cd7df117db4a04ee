/** Swagger UI is twice a page's budget of script, so it loads when its list is opened. It follows the site's theme. */

import { find, findAll, loadScript, text } from "../base/dom.js";

async function listRoutes({ target }) {
  const note = find("#swagger-ui p");
  text(note, "Loading the routes…");
  // Each route's button holds a link, which a screen reader cannot reach. The button sets the address too.
  const unlink = () => findAll("button a[href]", target).forEach((link) => link.removeAttribute("href"));
  new MutationObserver(unlink).observe(target, { childList: true, subtree: true });
  try {
    for (const address of [target.dataset.bundle, target.dataset.setup]) await loadScript(address, "The routes");
  } catch (error) {
    text(note, `${error.message}. Reload the page to try again.`);
  }
}

export function start({ onTheme }) {
  const { classList, dataset } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)");
  const follow = () => classList.toggle("dark-mode", dataset.theme ? dataset.theme === "dark" : system.matches);
  onTheme(follow);
  follow();
  const routes = find("#routes");
  routes.open ||= location.hash.startsWith("#/");
  if (routes.open) listRoutes({ target: routes });
  else routes.addEventListener("toggle", listRoutes, { once: true });
}
