/**
 * Lists the NEW-VIEW entries in a cluster's log, as the PrintView command does. Each starts a new leader's
 * ballot. They are fetched from the running bank when the list is opened, so a recording has no such list.
 */

import { find, make, text } from "../base/dom.js";
import { ballot, count } from "../base/format.js";
import { read } from "../base/rest.js";

export class ViewLog {
  /** @param {HTMLDetailsElement} root */
  constructor(root, cluster) {
    this.root = root;
    this.cluster = cluster;
    this.fetchedBallot = "";
    this.newestBallot = "";
    root.addEventListener("toggle", () => this.#refresh());
  }

  /** Pass the cluster's newest ballot. The list is fetched again when it changes. */
  update(newestBallot) {
    this.newestBallot = String(newestBallot);
    this.#refresh();
  }

  async #refresh() {
    if (!this.root.open || this.fetchedBallot === this.newestBallot) return;
    this.fetchedBallot = this.newestBallot;
    const note = find("[data-viewlog=note]", this.root);
    try {
      const { results } = await read("views/");
      const views = results.find(({ cluster }) => cluster === this.cluster)?.views ?? [];
      find("[data-viewlog=rows]", this.root).replaceChildren(...[...views].reverse().map(viewRow));
      text(note, views.length === 0 ? "None: the cluster still has its first leader." : "");
    } catch (error) {
      text(note, `The log could not be read: ${error.message}`);
    }
  }
}

function viewRow(view) {
  const reproposedSlots = view.slots.map((entry) =>
    (entry.bytes ? `${count(entry.slot)} of ${ballot(entry.ballot)}` : `${count(entry.slot)} no-op`));
  return make("tr", {}, make("th", { scope: "row", class: "num" }, ballot(view.ballot)), make("td", {}, `n${view.leader}`),
    make("td", { class: "num" }, count(view.slot)), make("td", { class: "num" }, count(view.watermark)),
    make("td", {}, reproposedSlots.join(", ") || "–"));
}
