/** The Consensus page of one cluster: slots by replica, slot details, a space-time diagram, ballots. */

import { attribute, find, findAll, text } from "../dom.js";
import { ballot, count, rate } from "../format.js";
import { Ballots } from "../parts/ballots.js";
import { SlotDetail } from "../parts/slotdetail.js";
import { SlotGrid } from "../parts/slotgrid.js";
import { SpaceTime } from "../parts/spacetime.js";
import { ViewLog } from "../parts/viewlog.js";
import { leaderSentence } from "../select.js";
import { groupOf, replicasOf, slotRate } from "../slotgrid.js";
import { newestWhole } from "../spacetime.js";

/** The diagram moves on to a newer slot at most this often, so that it can be read. */
const FOLLOW_MS = 1_500;
/** How many messages the diagram shows when no slot or ballot is selected. */
const RECENT_MESSAGES = 30;
const RECENT_NAME = "the last moment";

/** The selection: the newest slot, the last messages, one slot, or one ballot. It is stored in the URL. */
class UrlSelection {
  constructor() {
    const parameters = new URLSearchParams(location.search);
    const slot = Number(parameters.get("slot"));
    const parts = (parameters.get("ballot") ?? "").split(".").map(Number);
    this.slot = Number.isSafeInteger(slot) && slot > 0 ? slot : 0;
    this.ballot = !this.slot && parts.length === 2 && parts.every(Number.isSafeInteger) ? parts : null;
    this.last = parameters.get("show") === "last";
  }

  set({ slot = 0, ballot = null, last = false }) {
    Object.assign(this, { slot, ballot, last });
    const address = new URL(location.href);
    for (const name of ["slot", "ballot", "show"]) address.searchParams.delete(name);
    if (slot) address.searchParams.set("slot", slot);
    if (ballot) address.searchParams.set("ballot", ballot.join("."));
    if (last) address.searchParams.set("show", "last");
    history.replaceState(history.state, "", address);
  }
}

/** @param {{store: import("../store.js").Store, narrate: Function, moves: import("../moves.js").PlaybackControls, onTheme: Function,
 *   onLevel: Function}} shell */
export function start({ store, narrate, moves, onTheme, onLevel }) {
  const page = new ConsensusPage(find("[data-consensus]"), { store, narrate, moves });
  onTheme(() => page.grid.recolour());
  onLevel(() => page.ballots.redrawText());
  store.subscribe(() => page.show());
}

class ConsensusPage {
  constructor(root, { store, narrate, moves }) {
    this.root = root;
    this.store = store;
    this.moves = moves;
    this.cluster = Number(root.dataset.consensus);
    this.selected = new UrlSelection();
    /** While no slot is selected, the page shows `slot` (since the time `at`). `newer` counts later chosen slots. */
    this.followed = { slot: 0, newer: 0, at: -FOLLOW_MS };
    /** A copy of the selected slot, because the state holds only the most recent slots and may drop it. */
    this.remembered = null;
    this.grid = new SlotGrid(find("[data-panel=grid]"), (slot) => this.select({ slot }));
    this.detail = new SlotDetail(find("[data-panel=slot]"), root.dataset.transaction);
    this.diagram = new SpaceTime(find("[data-panel=spacetime]"));
    this.ballots = new Ballots(find("[data-panel=views]"), narrate, (b) => this.select({ ballot: b }));
    for (const button of findAll("[data-show]")) {
      button.addEventListener("click", () => this.select({ last: button.dataset.show === "last" }));
    }
    const log = find("[data-viewlog]");
    this.log = log ? new ViewLog(log, this.cluster) : null;
    this.grid.point(this.selected.slot);
  }

  select(what) {
    this.selected.set(what);
    this.remembered = null;
    this.grid.point(this.selected.slot);
    this.show();
  }

  show() {
    const { view } = this.store;
    if (!view.run) return;
    const nodes = replicasOf(view, this.cluster);
    const group = groupOf(view, this.cluster);
    this.#follow(group, nodes);
    this.#showHeading(view, nodes);
    this.grid.update(view, this.cluster, this.store.paused);
    this.#showSlot(group, nodes);
    this.#showMessages(group, nodes);
    this.ballots.update(group, this.cluster, this.selected.ballot);
    this.log?.update(view.clusters[this.cluster]?.ballot);
    this.root.dataset.ready = "";
  }

  #follow(group, nodes) {
    const { followed } = this;
    const now = performance.now();
    if (!this.store.held && now - followed.at < FOLLOW_MS) return;
    const newest = newestWhole(group, nodes);
    if (newest !== followed.slot) followed.at = now;
    followed.slot = newest;
    followed.newer = newest ? Math.max(0, lastChosenSlot(nodes) - newest) : 0;
  }

  #showHeading(view, nodes) {
    this.#updateTabLinks();
    const cluster = view.clusters[this.cluster];
    text(find("[data-head=leader]"), cluster ? leaderSentence(view, cluster) : "there is no such cluster here");
    text(find("[data-head=rate]"), `${rate(slotRate(view, this.cluster))} slots/s, chosen up to slot ${count(lastChosenSlot(nodes))}`);
  }

  /** While the view is paused or replaying, make the tabs of the other clusters link to the same point in time. */
  #updateTabLinks() {
    const search = this.store.held ? new URL(this.moves.link()).search : "";
    for (const tab of findAll("[data-tab]")) attribute(tab, "href", `${tab.dataset.tab}${search}`);
  }

  /** Show the details of the selected slot, or else of the slot that the diagram follows. */
  #showSlot({ slots }, nodes) {
    const number = this.selected.slot || this.followed.slot;
    const found = slots.find(({ s }) => s === number) ?? null;
    if (found && this.selected.slot) this.remembered = found;
    this.detail.update(number, found ?? this.remembered, nodes, {
      isGone: found === null && this.remembered !== null, newer: this.selected.slot ? 0 : this.followed.newer,
    });
  }

  #showMessages(group, nodes) {
    const { slot, ballot: selectedBallot, last } = this.selected;
    for (const button of findAll("[data-show]")) {
      const isLastButton = button.dataset.show === "last";
      attribute(button, "aria-pressed", String(!slot && !selectedBallot && isLastButton === last));
    }
    const [filter, name] = this.#selection();
    text(find("[data-spacetime=title]"), name === RECENT_NAME ? "The last messages" : `Messages of ${name}`);
    const showsSlotOrBallot = filter.most === undefined;
    // The live state may drop a slot's messages while the slot is still shown. `grows` keeps them in the diagram.
    this.diagram.update(group, nodes, filter, { name, grows: !this.store.held && showsSlotOrBallot });
  }

  /** What the diagram shows, and its name. */
  #selection() {
    const { selected, followed } = this;
    if (selected.slot) return [{ slot: selected.slot }, `slot ${count(selected.slot)}`];
    if (selected.ballot) return [{ ballot: selected.ballot }, `ballot ${ballot(selected.ballot)}`];
    const recent = [{ most: RECENT_MESSAGES }, RECENT_NAME];
    if (selected.last) return recent;
    return followed.slot ? [{ slot: followed.slot }, `slot ${count(followed.slot)}, the newest reported`] : recent;
  }
}

/** The last slot that a node of the cluster has learned as chosen. */
const lastChosenSlot = (nodes) => Math.max(0, ...nodes.map((node) => node.watermark));
