/**
 * Keeps the server-rendered parts of a live page up to date. A part has an id and the attribute `data-fresh`. The page is
 * fetched again while a part is in sight, and when a node comes or goes; the parts that differ get their new content.
 * A part with `data-fresh="nodes"` is fetched only for the second reason.
 */

import { find, findAll } from "../base/dom.js";
import { repeat } from "../base/rest.js";

const PAUSE_MS = 2_000;
/** The pause is at least this many times as long as the last fetch took, to spare a busy site. */
const PAUSE_FACTOR = 5;
const CONTROLS = "a[href], button, input, select, summary";

/** Django masks the CSRF token anew in each response. */
const contentOf = (part) => part.innerHTML.replaceAll(/name="csrfmiddlewaretoken" value="\w+"/g, "");
const wordsOf = (control) => `${control.id} ${control.getAttribute("href")} ${control.textContent}`;

function isInSight(part) {
  const { top, bottom, height } = part.getBoundingClientRect();
  return part.dataset.fresh !== "nodes" && part.checkVisibility() && height > 0 && bottom > 0 && top < innerHeight;
}

/** Dispatches "refreshed" on the part. The focus stays on its control, if that is still there. */
function fill(part, fresh) {
  const focused = part.contains(document.activeElement) && wordsOf(document.activeElement);
  part.replaceChildren(...fresh.childNodes);
  globalThis.htmx?.process(part);
  if (focused)
    findAll(CONTROLS, part)
      .find((control) => wordsOf(control) === focused)
      ?.focus({ preventScroll: true });
  part.dispatchEvent(new Event("refreshed", { bubbles: true }));
}

export class FreshParts {
  /** Create it before any script has changed a part. */
  constructor() {
    this.contents = new Map(findAll("[data-fresh]").map((part) => [part.id, contentOf(part)]));
    this.tookMs = 0;
  }

  /** @param {() => boolean} isConnected the header says when the site cannot be reached, so nothing is asked then */
  start(store, isConnected) {
    store.subscribe(() => {
      const { run, nodes } = store.head;
      const key =
        run &&
        Object.values(nodes)
          .map(({ id, up }) => `${id} ${up}`)
          .join();
      this.isDue ||= Boolean(this.nodesKey) && key !== this.nodesKey;
      this.nodesKey = key;
    });
    const isWanted = () => isConnected() && findAll("[data-fresh]").some((part) => this.isDue || isInSight(part));
    const showError = (error) => console.info(`the page is not up to date: ${error.message}`);
    repeat(
      async () => {
        if (isWanted()) await this.#refresh();
      },
      () => Math.max(PAUSE_MS, PAUSE_FACTOR * this.tookMs),
      showError,
    );
  }

  async #refresh() {
    const [address, began, nodesKey] = [location.pathname + location.search, performance.now(), this.nodesKey];
    const response = await fetch(address, { headers: { "X-Refresh": "parts" } });
    if (!response.ok) throw new Error(`the site answered ${response.status}`);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    this.tookMs = performance.now() - began;
    // Replacing a control between press and release would swallow the click.
    if (address !== location.pathname + location.search || find("[data-fresh] :active")) return;
    this.isDue = nodesKey !== this.nodesKey;
    for (const part of findAll("[data-fresh]")) {
      const fresh = page.getElementById(part.id);
      if (!fresh || contentOf(fresh) === this.contents.get(part.id)) continue;
      this.contents.set(part.id, contentOf(fresh));
      fill(part, fresh);
    }
  }
}
