/** The Consensus page of one cluster: slots by replica, slot details, a space-time diagram, ballots. */

import { attribute, find, findAll, text } from "../base/dom.js";
import { ballot, count, rate } from "../base/format.js";
import { Ballots } from "../panels/ballotlist.js";
import { SlotDetail } from "../panels/slotdetail.js";
import { SlotGrid } from "../panels/slotcanvas.js";
import { SpaceTime } from "../panels/lanecanvas.js";
import { ViewLog } from "../panels/viewlog.js";
import { leaderSentence } from "../feed/select.js";
import { groupOf, replicasOf, slotRate } from "../panels/slotgrid.js";
import { newestCompleteSlot } from "../panels/spacetime.js";

/** The diagram moves on to a newer slot at most this often, so that it can be read. */
const FOLLOW_MS = 1_500;
/** How many messages the diagram shows in the "last messages" mode. */
const RECENT_MESSAGES = 30;
const RECENT_LABEL = "the last moment";

/**
 * What the visitor has selected: a slot, a ballot, or the last messages (`last`). It is stored in the URL.
 * Without a selection, the page follows the newest slot.
 */
class UrlSelection {
  constructor() {
    const parameters = new URLSearchParams(location.search);
    const slot = Number(parameters.get("slot"));
    const ballotParts = (parameters.get("ballot") ?? "").split(".").map(Number);
    this.slot = Number.isSafeInteger(slot) && slot > 0 ? slot : 0;
    this.ballot = !this.slot && ballotParts.length === 2 && ballotParts.every(Number.isSafeInteger) ? ballotParts : null;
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

/** @param {{store: import("../feed/store.js").Store, narrate: Function, moves: import("../feed/playback.js").PlaybackControls, onTheme: Function,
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
    this.playback = moves;
    this.cluster = Number(root.dataset.consensus);
    this.selected = new UrlSelection();
    /** The slot that is shown while none is selected, and how many later slots are already chosen. */
    this.followed = { slot: 0, newerCount: 0, shownSince: -FOLLOW_MS };
    /** A copy of the selected slot, because the state holds only the most recent slots and may drop it. */
    this.slotCopy = null;
    this.grid = new SlotGrid(find("[data-panel=grid]"), (slot) => this.select({ slot }));
    this.detail = new SlotDetail(find("[data-panel=slot]"), root.dataset.transaction);
    this.diagram = new SpaceTime(find("[data-panel=spacetime]"));
    this.ballots = new Ballots(find("[data-panel=views]"), narrate, (b) => this.select({ ballot: b }));
    for (const button of findAll("[data-show]")) {
      button.addEventListener("click", () => this.select({ last: button.dataset.show === "last" }));
    }
    const log = find("[data-viewlog]");
    this.log = log ? new ViewLog(log, this.cluster) : null;
    this.grid.moveCursorToSlot(this.selected.slot);
  }

  select(selection) {
    this.selected.set(selection);
    this.slotCopy = null;
    this.grid.moveCursorToSlot(this.selected.slot);
    this.show();
  }

  show() {
    const { view } = this.store;
    if (!view.run) return;
    const nodes = replicasOf(view, this.cluster);
    const group = groupOf(view, this.cluster);
    this.#followNewestSlot(group, nodes);
    this.#showHeading(view, nodes);
    this.grid.update(view, this.cluster, this.store.paused);
    this.#showSlot(group, nodes);
    this.#showMessages(group, nodes);
    this.ballots.update(group, this.cluster, this.selected.ballot);
    this.log?.update(view.clusters[this.cluster]?.ballot);
    this.root.dataset.ready = "";
  }

  #followNewestSlot(group, nodes) {
    const { followed } = this;
    const now = performance.now();
    if (!this.store.held && now - followed.shownSince < FOLLOW_MS) return;
    const newest = newestCompleteSlot(group, nodes);
    if (newest !== followed.slot) followed.shownSince = now;
    followed.slot = newest;
    followed.newerCount = newest ? Math.max(0, lastChosenSlot(nodes) - newest) : 0;
  }

  #showHeading(view, nodes) {
    this.#updateTabLinks();
    const cluster = view.clusters[this.cluster];
    text(find("[data-head=leader]"), cluster ? leaderSentence(view, cluster) : "there is no such cluster here");
    text(find("[data-head=rate]"), `${rate(slotRate(view, this.cluster))} slots/s, chosen up to slot ${count(lastChosenSlot(nodes))}`);
  }

  /** While the view is paused or replaying, make the tabs of the other clusters link to the same point in time. */
  #updateTabLinks() {
    const search = this.store.held ? new URL(this.playback.link()).search : "";
    for (const tab of findAll("[data-tab]")) attribute(tab, "href", `${tab.dataset.tab}${search}`);
  }

  /** Show the details of the selected slot, or else of the slot that the diagram follows. */
  #showSlot({ slots }, nodes) {
    const slotNumber = this.selected.slot || this.followed.slot;
    const slotInState = slots.find(({ s }) => s === slotNumber) ?? null;
    if (slotInState && this.selected.slot) this.slotCopy = slotInState;
    this.detail.update(slotNumber, slotInState ?? this.slotCopy, nodes, {
      isGone: slotInState === null && this.slotCopy !== null, newer: this.selected.slot ? 0 : this.followed.newerCount,
    });
  }

  #showMessages(group, nodes) {
    const { slot, ballot: selectedBallot, last } = this.selected;
    for (const button of findAll("[data-show]")) {
      const isLastButton = button.dataset.show === "last";
      const isPressed = !slot && !selectedBallot && isLastButton === last;
      attribute(button, "aria-pressed", String(isPressed));
    }
    const [filter, name] = this.#diagramFilter();
    text(find("[data-spacetime=title]"), name === RECENT_LABEL ? "The last messages" : `Messages of ${name}`);
    const showsSlotOrBallot = filter.most === undefined;
    // The live state may drop a slot's messages while the slot is still shown. `grows` keeps them in the diagram.
    this.diagram.update(group, nodes, filter, { name, grows: !this.store.held && showsSlotOrBallot });
  }

  /** Which messages the diagram shows, and their name. */
  #diagramFilter() {
    const { selected, followed } = this;
    if (selected.slot) return [{ slot: selected.slot }, `slot ${count(selected.slot)}`];
    if (selected.ballot) return [{ ballot: selected.ballot }, `ballot ${ballot(selected.ballot)}`];
    const recent = [{ most: RECENT_MESSAGES }, RECENT_LABEL];
    if (selected.last) return recent;
    return followed.slot ? [{ slot: followed.slot }, `slot ${count(followed.slot)}, the newest reported`] : recent;
  }
}

/** The last slot that a node of the cluster has learned as chosen. */
const lastChosenSlot = (nodes) => Math.max(0, ...nodes.map((node) => node.watermark));
