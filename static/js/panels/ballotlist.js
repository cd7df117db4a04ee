/**
 * Lists a cluster's ballots, newest first: the candidate, why it started the election, which nodes promised, and the
 * result. Each `view` here is one ballot's entry in `state.paxos[cluster].views`: `b` is the ballot,
 * `n` the candidate, `ts` the start, `why` the cause, and `led` the time of victory, or 0.
 */

import { stageAddress } from "../base/query.js";
import { attribute, find, findAll, make, show } from "../base/dom.js";
import { ballot, count, millis, timeOfDay } from "../base/format.js";
import { sameBallot } from "./spacetime.js";
import { ballotStatus, eventsOf, groupsOf } from "./views.js";

const TAG_CLASSES = { leads: "tag-good", open: "tag-warn" };

export class Ballots {
  /**
   * @param {HTMLElement} root
   * @param {(event: object) => string} narrate
   * @param {(b: number[]) => void} select called with a ballot when its Messages button is pressed
   */
  constructor(root, narrate, select) {
    this.list = find("[data-views=list]", root);
    this.emptyNotice = find("[data-views=empty]", root);
    this.narrate = narrate;
    this.select = select;
    this.views = null;
    this.shownSelection = "";
    this.list.addEventListener("click", (event) => {
      const button = event.target.closest("[data-ballot]");
      if (button) this.select(button.dataset.ballot.split(".").map(Number));
    });
  }

  /** Make the next update redraw. Called when the detail level changes. */
  redrawText() {
    this.views = null;
  }

  update({ views }, cluster, selectedBallot) {
    const selectionKey = JSON.stringify(selectedBallot);
    if (this.views === views && this.shownSelection === selectionKey) return;
    this.views = views;
    this.shownSelection = selectionKey;
    show(this.emptyNotice, views.length === 0);
    // Keep the focus when the list is rebuilt.
    const focusedBallot = this.list.contains(document.activeElement) ? document.activeElement.dataset.ballot : null;
    const openGroups = new Set(findAll("details[open]", this.list).map((group) => group.dataset.group));
    this.list.replaceChildren(...groupsOf(views).map((group) => {
      const rows = group.map((view) => this.#makeRow(view, views, cluster, selectedBallot));
      return rows.length === 1 ? rows[0] : collapsedGroup(group, rows, openGroups);
    }));
    if (focusedBallot) find(`[data-ballot="${focusedBallot}"]`, this.list)?.focus();
  }

  #makeRow(view, views, cluster, selectedBallot) {
    const outcome = ballotStatus(view, views);
    const duration = view.led && view.why ? `, ${millis((view.led - view.ts) / 1000)} ms from candidate to leader` : "";
    const button = make("button", { type: "button", class: "button button-s", "data-ballot": view.b.join(".") }, "Messages");
    attribute(button, "aria-pressed", String(selectedBallot !== null && sameBallot(selectedBallot, view.b)));
    attribute(button, "aria-label", `Messages of ballot ${ballot(view.b)}`);
    const play = view.why ? [make("a", { class: "button button-s", href: stageAddress(`election:${cluster}.${view.b.join(".")}`, view.ts) }, "Play")] : [];
    return make("li", { "data-view": view.b.join("."), "data-end": outcome },
      make("div", { class: "view-head" }, make("strong", {}, ballot(view.b)),
        make("span", { class: `tag ${TAG_CLASSES[outcome] ?? ""}` }, outcome),
        make("span", { class: "muted small" }, `n${view.n}, ${timeOfDay(view.ts)}${duration}`), button, ...play),
      make("ul", { class: "view-told" }, ...eventsOf(view, cluster).map((event) => make("li", {}, this.narrate(event)))));
  }
}

/** A collapsed group of failed elections. Its key is the oldest ballot, so an open group stays open as it grows. */
function collapsedGroup(views, rows, openGroups) {
  const key = views.at(-1).b.join(".");
  const nodes = [...new Set(views.map(({ n }) => `n${n}`))].join(", ");
  const summary = `${count(views.length)} elections in a row failed: ${nodes} had no majority`;
  const details = make("details", { "data-group": key }, make("summary", { class: "small" }, summary),
    make("ol", { class: "views" }, ...rows));
  details.open = openGroups.has(key);
  return make("li", {}, details);
}
