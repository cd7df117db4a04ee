/** Lists migrating accounts under their source and target clusters. A move's status is in its field `is`. */

import { attribute, find, make, show } from "../dom.js";
import { count } from "../format.js";

/** How long a finished move stays listed. */
const LISTED_FOR_US = 6_000_000;
const ROWS_MAX = 24;
const STATUS_LABELS = { moving: "on its way", moved: "arrived", back: "went back" };

/**
 * For each cluster, the accounts that are leaving or arriving, or did so in the last few seconds, newest first.
 * @param {object} view the displayed state
 * @returns {{id: number, leaving: object[], arriving: object[]}[]}
 */
export function movesByCluster(view) {
  const recentMoves = (view.moves ?? []).filter((move) => move.is === "moving" || view.ts - move.ts < LISTED_FOR_US);
  const rows = recentMoves.toReversed().flatMap((move) => move.accounts.map((account) => ({ ...move, account })));
  return Object.values(view.clusters).map(({ id }) => ({
    id,
    leaving: rows.filter(({ from }) => from === id),
    arriving: rows.filter(({ to }) => to === id),
  }));
}

function accountList(rows, otherClusterOf, plansUrl) {
  const items = rows.slice(0, ROWS_MAX).map((row) => {
    const status = STATUS_LABELS[row.is];
    const label = plansUrl
      ? make("a", { href: `${plansUrl}${row.plan}/?account=${row.account}#why`, title: `${status}. Why?` }, String(row.account))
      : make("span", { title: status }, String(row.account));
    return make("li", { "data-is": row.is }, label, " ",
      make("span", { class: "tag cluster-tag", "data-hue": String(otherClusterOf(row)) }, `C${otherClusterOf(row)}`));
  });
  if (rows.length > ROWS_MAX) items.push(make("li", { class: "muted" }, `and ${count(rows.length - ROWS_MAX)} more`));
  return make("ul", { class: "move-list" }, ...items);
}

/**
 * The list in the element `root`. Its `data-redistributions` attribute is the base URL of the redistribution
 * pages. Without it, accounts are not linked.
 */
export class MoveList {
  constructor(root) {
    this.root = root;
    this.shownKey = "";
  }

  update(view) {
    const clusters = movesByCluster(view);
    const hasMoves = clusters.some(({ leaving }) => leaving.length);
    show(find("[data-moves=none]"), !hasMoves);
    const key = JSON.stringify(clusters.map(({ leaving, arriving }) => [leaving, arriving].map((rows) =>
      rows.slice(0, ROWS_MAX + 1).map(({ account, is, batch }) => `${account}${is}${batch}`))));
    if (key === this.shownKey) return;
    this.shownKey = key;
    const { redistributions: plansUrl } = this.root.dataset;
    const listedClusters = hasMoves ? clusters : [];
    this.root.replaceChildren(...listedClusters.map(({ id, leaving, arriving }) => make("section", { class: "move-end" },
      make("h3", {}, make("span", { class: "tag cluster-tag", "data-hue": String(id) }, `C${id}`)),
      make("div", {}, make("h4", {}, `leaving ${count(leaving.length)}`), accountList(leaving, ({ to }) => to, plansUrl)),
      make("div", {}, make("h4", {}, `arriving ${count(arriving.length)}`), accountList(arriving, ({ from }) => from, plansUrl)),
    )));
    attribute(this.root, "data-any", hasMoves ? "" : null);
  }
}
