/**
 * Keeps the server-rendered parts of a live page up to date. A part has an id and the attribute `data-fresh`. The page is
 * fetched again while a part is in sight, and when a node comes or goes; the parts that differ get their new content.
 * A part with `data-fresh="nodes"` changes only with the nodes' states and leaders, one with `data-fresh="topology"`
 * only when the bank has gained a cluster, and one with `data-fresh="reset"` only with a reset or a restore.
 */

import { findAll } from "../base/dom.js";
import { morph } from "../base/morph.js";
import { ask, repeat } from "../base/rest.js";

const PAUSE_MS = 2_000;
/** The pause is at least this many times as long as the last fetch took, to spare a busy site. */
const PAUSE_FACTOR = 5;

/** Django masks the CSRF token anew in each response. */
const contentOf = (part) => part.innerHTML.replaceAll(/name="csrfmiddlewaretoken" value="\w+"/g, "");
const addressNow = () => location.pathname + location.search;

const statesOf = ({ nodes }) =>
  Object.values(nodes)
    .map(({ up, role }) => `${up} ${role === "leader"}`)
    .join();

function isInSight(part) {
  const { top, bottom, height } = part.getBoundingClientRect();
  return part.checkVisibility() && height > 0 && bottom > 0 && top < innerHeight;
}

function fill(part, fresh) {
  if (fresh.hasAttribute("viewBox")) part.setAttribute("viewBox", fresh.getAttribute("viewBox"));
  morph(part, fresh.cloneNode(true).childNodes);
}

export class FreshParts {
  /** Create it before any script has changed a part. */
  constructor() {
    this.contents = new Map(findAll("[data-fresh]").map((part) => [part.id, contentOf(part)]));
    this.tookMs = 0;
    /** What the parts show: the ids of the clusters, the states of the nodes, and the incarnation once it is known. */
    this.shown = { clusters: document.body.dataset.clusters, nodes: "", inc: 0 };
  }

  /** @param {() => boolean} isConnected the header says when the site cannot be reached, so nothing is asked then */
  start(store, isConnected) {
    store.subscribe(() => {
      this.shown.nodes ||= statesOf(store.head);
    });
    repeat(
      async () => {
        if (isConnected()) await this.#refresh(store.head);
      },
      () => Math.max(PAUSE_MS, PAUSE_FACTOR * this.tookMs),
      (error) => console.info(`the page is not up to date: ${error.message}`),
    );
  }

  async #refresh(head) {
    const nodes = statesOf(head);
    const bank = { clusters: Object.keys(head.clusters).join(), nodes, inc: head.inc };
    const hasOtherClusters = bank.clusters !== "" && bank.clusters !== this.shown.clusters;
    const hasChanged = hasOtherClusters || nodes !== this.shown.nodes;
    const isDue = { "": true, nodes: hasChanged, topology: hasOtherClusters, reset: bank.inc !== this.shown.inc };
    const parts = () => findAll("[data-fresh]").filter(({ dataset }) => isDue[dataset.fresh]);
    if (!parts().some((part) => hasChanged || isInSight(part))) return;
    const [address, began] = [addressNow(), performance.now()];
    const response = await ask(address, { headers: { "X-Refresh": "parts" } });
    if (!response.ok) throw new Error(`the site answered ${response.status}`);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    this.tookMs = performance.now() - began;
    if (address !== addressNow()) return;
    this.shown = bank;
    for (const fresh of parts().flatMap(({ id }) => page.getElementById(id) ?? [])) {
      const content = contentOf(fresh);
      if (content !== this.contents.get(fresh.id)) fill(document.getElementById(fresh.id), fresh);
      this.contents.set(fresh.id, content);
    }
  }
}
