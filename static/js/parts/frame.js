/**
 * Updates the status displays in the header of every page:
 * - the connection badge;
 * - the strip that appears while the view is "held" (paused or replaying);
 * - the banners for faults and full disks;
 * - a chip (a small label) for each invariant check.
 */

import { attribute, find, icon, iconAddress, make, show, text } from "../dom.js";
import { age, ago, count } from "../format.js";
import { activeFaults, hasMajority } from "../select.js";

const MODE_LABELS = { live: "LIVE", replay: "REPLAY", sim: "SIM" };
/** The chip's label and tooltip, by name of the check. A check that is not listed is labelled with its name. */
const CHIP_TEXTS = {
  "Σ balances constant": ["money", "All balances, plus the money in transit between clusters, add up to the initial total."],
  "replicas agree": ["copies", "Nodes that have applied the same slots have the same balances. A node that was down has older balances until it has caught up."],
  "2PC atomic": ["commits", "A transfer between clusters changed both sides or neither."],
  "locks drained": ["locks", "No account stays locked by a finished transfer."],
};

const REPLICAS_CHECK = "replicas agree";
const MAJORITY_CHIP = "majority";
const NO_MAJORITY_TIP = "Too few of its nodes are up and connected. Transfers on its accounts wait or are refused until a majority is back: press Recover, Restart or “Heal everything”. Nothing that was decided is lost.";
/** In these states (a node's `up` field), a node applies no log entries. */
const INACTIVE_STATES = new Set(["failed", "down", "killed", "paused"]);

/** This check gets a banner instead of a chip. Each line of its `detail` is one sentence. */
const DISKS_CHECK = "disks have room";

/** Keep the CSS property `--frame` equal to the height of the sticky header. */
export function startFrame() {
  const header = find(".shell-top");
  new ResizeObserver(() => {
    const coveredHeight = getComputedStyle(header).position === "sticky" ? header.offsetHeight : 0;
    document.documentElement.style.setProperty("--frame", `${coveredHeight}px`);
  }).observe(header);
}

/** Update the badge: whether the page is live or replaying, how old its data is, and how many events it missed. */
export function showBadge(store, connection) {
  const badge = find("#live");
  const status = connection ? connection.status() : "replay";
  const labels = {
    live: MODE_LABELS.live, stale: "STALE", waiting: "CONNECTING", "signed-out": "SIGNED OUT",
    replay: store.view.src === "sim" ? MODE_LABELS.sim : MODE_LABELS.replay,
  };
  const isHeld = store.held && status === "live";
  attribute(badge, "data-link", isHeld ? "paused" : status);
  const heldMode = store.paused ? "PAUSED" : MODE_LABELS.replay;
  text(find("[data-live=mode]"), isHeld ? heldMode : labels[status]);
  text(find("[data-live=age]"), dataAgeText(store, connection));
  const missedEvents = store.view.lost + store.missing;
  const gapNotice = find("[data-live=gaps]");
  text(gapNotice, `not every step is shown (${count(missedEvents)} left out)`);
  show(gapNotice, missedEvents > 0);
  attribute(badge, "data-live-ready", store.head.run ? "" : null);
  show(find("#signed-out"), status === "signed-out");
}

/**
 * The age of the displayed data. On a live page, it is the time since the last message from the site. In a recording,
 * it is the age of the moment being shown. A simulated run has no real time, so the result is "".
 */
function dataAgeText(store, connection) {
  if (connection) {
    const seconds = connection.ageSeconds();
    return seconds === null ? "" : age(seconds);
  }
  return store.view.src === "sim" || !store.view.run ? "" : ago(store.timeline.clock);
}

/** Update the Pause button, and the strip that shows the playback position while the view is held. */
export function showHeld(store, narrate) {
  const { timeline, live: isLive } = store;
  show(find("#held"), store.held);
  const button = find("#live [data-do=pause]");
  attribute(button, "aria-pressed", String(store.paused));
  text(find("[data-live=pause-text]"), store.held ? "Resume" : "Pause");
  attribute(find("[data-live=pause-icon]"), "href", iconAddress(store.held ? "play" : "paused"));
  if (!timeline) return;
  text(find("[data-live=what]"), heldLabel(store));
  text(find("[data-live=new]"), `+${count(store.eventsSincePause)} new`);
  show(find("#held [data-do=live]"), isLive);
  const { currentEvent, view } = store;
  const position = currentEvent
    ? `at event ${count(currentEvent.q)}: ${narrate(currentEvent) ?? fallbackText(currentEvent)}`
    : `at event ${count(view.q)}`;
  text(find("[data-live=where]"), timeline.error || (timeline.loading ? "Loading…" : position));
}

function heldLabel({ timeline, live, paused, view }) {
  if (!live) return view.src === "sim" ? "Simulated run" : "Recording";
  if (paused) return "View paused, bank running";
  return `Replaying, ${age((timeline.end - timeline.clock) / 1e6)} behind`;
}

/** A short fallback text for an event that has no sentence in sentences.json. */
export function fallbackText(event) {
  const parts = [event.k];
  if (event.n) parts.push(`n${event.n}`);
  if (event.s) parts.push(`slot ${count(event.s)}`);
  return parts.join(" ");
}

export function showFaults(view, isLive) {
  const faults = activeFaults(view);
  const list = find("[data-faults]");
  // In a recording the banner is always shown. Otherwise playback would shift buttons under the pointer whenever a
  // fault begins or ends.
  show(find("#faults"), faults.length > 0 || !isLive);
  attribute(find("#faults"), "data-none", faults.length > 0 ? null : "");
  show(find("#faults form"), isLive);
  const lines = faults.length > 0 || isLive ? faults : ["none at this moment"];
  if (lines.join("|") === list.dataset.shown) return;
  list.dataset.shown = lines.join("|");
  list.replaceChildren(...lines.map((line) => make("li", {}, line)));
}

/** Update the banner that lists full disks. */
export function showDisks(view) {
  const check = view.checks[DISKS_CHECK];
  const list = find("[data-disks]");
  // Keep the server-rendered banner until the first check.
  if (!check || list.dataset.shown === check.detail) return;
  list.dataset.shown = check.detail;
  show(find("#disks"), !check.ok);
  list.replaceChildren(...check.detail.split("\n").map((line) => make("li", {}, line)));
}

/** Show a chip for each invariant that has been checked, and one more if any cluster has no majority. */
export function showChecks(view) {
  const chipList = find("[data-checks]");
  const inactiveNodes = Object.values(view.nodes).filter(({ up }) => INACTIVE_STATES.has(up)).map(({ id }) => `n${id}`).join(", ");
  const stalledClusters = Object.values(view.clusters).filter(({ id }) => !hasMajority(view, id)).map(({ id }) => id).join(", ");
  const key = JSON.stringify([view.checks, inactiveNodes, stalledClusters]);
  if (!chipList || chipList.dataset.shown === key) return;
  chipList.dataset.shown = key;
  const existingChips = new Map([...chipList.children].map((chip) => [chip.dataset.check, chip]));
  const chips = Object.entries(view.checks).filter(([name]) => name !== DISKS_CHECK).map(([name, { ok, detail }]) => {
    // Reuse the chip while only its details change, so that its tooltip stays open.
    const oldChip = existingChips.get(name);
    const chip = oldChip?.dataset.ok === String(ok) ? oldChip : makeChip(name, ok);
    const [label, tooltip] = CHIP_TEXTS[name] ?? [];
    if (name === REPLICAS_CHECK && ok) text(find(".term", chip), inactiveNodes ? `${label}, without ${inactiveNodes}` : label);
    find(".term", chip).dataset.tip = [tooltip, ok ? "Last checked:" : "THIS DOES NOT HOLD:", detail].filter(Boolean).join(" ");
    return chip;
  });
  if (stalledClusters) {
    const chip = existingChips.get(MAJORITY_CHIP) ?? makeChip(MAJORITY_CHIP, false);
    text(find(".term", chip), `no majority in cluster ${stalledClusters}`);
    find(".term", chip).dataset.tip = NO_MAJORITY_TIP;
    chips.unshift(chip);
  }
  show(chipList, chips.length > 0);
  if (chips.length !== chipList.children.length || chips.some((chip, index) => chip !== chipList.children[index])) {
    chipList.replaceChildren(...chips);
  }
}

function makeChip(name, ok) {
  const label = make("span", { class: "term", tabindex: "0", "data-term": name }, ok ? (CHIP_TEXTS[name]?.[0] ?? name) : `NOT ${name}`);
  return make("li", { class: `tag ${ok ? "tag-good" : "tag-bad"}`, "data-check": name, "data-ok": String(ok) },
    icon(ok ? "check" : "failed"), label, ...(ok ? [make("span", { class: "unseen" }, "holds")] : []));
}
