/**
 * The shard map of a recording at the playback position, with tables of its clusters, its moved accounts and its
 * busiest accounts. An account's "home" is its original cluster. The account is "away" if it is now in another one.
 */

import { queryParameter, writeToUrl } from "../base/query.js";
import { historyAt, hottestAt, RECENT_S } from "../map/busy.js";
import { attribute, find, make, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { OwnersMap } from "../map/owners.js";
import { drawHistory, ShardMap } from "../map/shardmap.js";
import { toast } from "../shell/toasts.js";

const AWAY_ROWS_MAX = 200;

const clusterTag = (cluster) => make("span", { class: "tag cluster-tag", "data-hue": String(cluster) }, `C${cluster}`);

/** Describe a map for screen readers. */
export function describeMap({ accounts, clusters, away, moving, full: isTruncated }) {
  const clusterSizes = clusters.map(({ id, accounts: accountCount }) => `C${id} ${count(accountCount)}`).join(", ");
  return `Map of ${count(accounts)} accounts at this moment: ${clusterSizes}. ${isTruncated ? "At least " : ""}`
    + `${count(away.length)} outside their original cluster, ${count(moving.length)} moving.`;
}

export class RecordedMap {
  constructor() {
    this.owners = new OwnersMap();
    this.canvas = find("[data-map=canvas]");
    this.shardMap = new ShardMap(this.canvas, find("[data-map=cursor]"));
    this.shownShards = null;
    this.awayPanel = find("[data-map=away-panel]");
    this.awayPanel.addEventListener("toggle", () => this.#listAwayAccounts());
  }

  draw() {
    this.shardMap.draw();
  }

  update(view) {
    const shards = this.owners.at(view);
    if (shards === this.shownShards) return;
    this.shownShards = shards;
    this.shardMap.update(shards);
    attribute(this.canvas, "aria-label", `${describeMap(shards)} Arrow keys move the cursor.`);
    find("[data-map=clusters]").replaceChildren(...shards.clusters.map(({ id, accounts, came, left }) => make("tr", {},
      make("th", { scope: "row" }, clusterTag(id)),
      ...[accounts, came, left].map((value) => make("td", { class: "num" }, count(value))))));
    const { full: isTruncated } = shards;
    text(find("[data-map=away-title]"), `${isTruncated ? "At least " : ""}${count(shards.away.length)} outside their original cluster`);
    this.#listAwayAccounts();
    this.#showActivity(view, shards.accounts);
  }

  #showActivity(view, accountCount) {
    const history = historyAt(view, accountCount);
    show(find("[data-map=busy]"), history !== null);
    drawHistory(find("[data-map=history]"), history, accountCount);
    const hottest = hottestAt(view).map(([account, accesses]) => `${account} (${count(accesses)})`).join(", ");
    text(find("[data-map=hottest]"), hottest ? `Busiest in the last ${RECENT_S} s (at least this many accesses): ${hottest}.` : "");
  }

  /** Fill the table of accounts that are away, but only while its panel is open. */
  #listAwayAccounts() {
    if (!this.awayPanel.open || !this.shownShards) return;
    const { away } = this.shownShards;
    find("[data-map=away]").replaceChildren(...away.slice(0, AWAY_ROWS_MAX).map(({ account, home, cluster }) => make("tr", {},
      make("th", { scope: "row", class: "num" }, String(account)),
      make("td", {}, clusterTag(home)), make("td", {}, clusterTag(cluster)))));
    const moreNote = find("[data-map=away-more]");
    show(moreNote, away.length > AWAY_ROWS_MAX);
    text(moreNote, `and ${count(away.length - AWAY_ROWS_MAX)} more`);
  }
}

/** The button that puts the map (momentmap.js) in place of a recording's stage. Its scripts are loaded on demand. */
export function startMomentMap({ store }, { root, player }) {
  const button = make("button", { type: "button", class: "button at-rest", "data-shards": "", "aria-pressed": "false" }, "Map of the accounts");
  find(".stage-actions", root).prepend(button);
  const stageCaption = find("[data-caption]", root);
  let isWanted = queryParameter("view") === "map";
  /** Null until it is wanted, and false while it loads. */
  let map = null;
  async function load() {
    map = false;
    const response = await fetch(`/shards/recorded/${document.body.dataset.replay.split("/").at(-2)}/tales`);
    if (!response.ok) throw new Error(`the site answered ${response.status}`);
    const { MomentMap } = await import("bank/panels/momentmap.js");
    map = new MomentMap(root, store, await response.json());
    store.wake();
  }
  button.addEventListener("click", () => {
    isWanted = !isWanted;
    writeToUrl({ view: isWanted ? "map" : "" });
    store.wake();
  });
  for (const name of ["beat", "close"]) player.addEventListener(name, store.wake);
  store.subscribe((view) => {
    attribute(button, "aria-pressed", String(isWanted));
    if (isWanted && map === null && view.run) load().catch((error) => toast(`No map: ${error.message}`, "bad"));
    if (!map) return;
    const isShown = isWanted && !player.isOpen;
    root.toggleAttribute("data-mapped", isShown);
    show(stageCaption, !isShown);
    show(map.caption, isShown);
    if (isShown) map.update(view);
  });
}
