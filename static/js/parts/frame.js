/** The status in each page's frame: badge, pause strip, faults, checks. */

import { attribute, find, icon, iconAddress, make, show, text } from "../dom.js";
import { age, ago, count } from "../format.js";
import { activeFaults, hasMajority } from "../select.js";

const MODES = { live: "LIVE", replay: "REPLAY", sim: "SIM" };
/** Label and tooltip of each check's chip. Other checks use their name. */
const CHECKS = {
  "Σ balances constant": ["money", "All balances, and what is on its way between clusters, add up to what the bank began with."],
  "replicas agree": ["copies", "No copy is wrong: after the same number of changes the nodes of a cluster have the same balances. A node that was away has older balances until it has caught up."],
  "2PC atomic": ["commits", "A transfer between clusters changed both sides or neither."],
  "locks drained": ["locks", "No account stays locked by a transfer that is over."],
};

const COPIES = "replicas agree";
const MAJORITY = "majority";
const STANDSTILL = "Fewer than a majority of its nodes are up and reach each other. Transfers on its accounts wait or are refused until Recover, Restart or Heal everything brings a majority back. Nothing that was decided is lost.";
/** States of a node in which it applies nothing. */
const AWAY = new Set(["failed", "down", "killed", "paused"]);

/** The check that has its own banner; each line of its detail is a sentence. */
const DISKS = "disks have room";

/** Keep `--frame` equal to the height of the sticky frame. */
export function startFrame() {
  const frame = find(".shell-top");
  new ResizeObserver(() => {
    const covers = getComputedStyle(frame).position === "sticky" ? frame.offsetHeight : 0;
    document.documentElement.style.setProperty("--frame", `${covers}px`);
  }).observe(frame);
}

/** The badge: what is shown, how old it is, how much is missing. */
export function showBadge(store, live) {
  const box = find("#live");
  const status = live ? live.status() : "replay";
  const words = {
    live: MODES.live, stale: "STALE", waiting: "CONNECTING", "signed-out": "SIGNED OUT",
    replay: store.view.src === "sim" ? MODES.sim : MODES.replay,
  };
  const isHeld = store.held && status === "live";
  attribute(box, "data-link", isHeld ? "paused" : status);
  text(find("[data-live=mode]"), isHeld ? (store.paused ? "PAUSED" : MODES.replay) : words[status]);
  text(find("[data-live=age]"), ageOf(store, live));
  const missed = store.view.lost + store.missing;
  const gaps = find("[data-live=gaps]");
  text(gaps, `not every step is shown (${count(missed)} left out)`);
  show(gaps, missed > 0);
  attribute(box, "data-live-ready", store.head.run ? "" : null);
  show(find("#signed-out"), status === "signed-out");
}

/** Live: seconds since the last frame. In a recording: how long ago its moment was; a simulated run has no date. */
function ageOf(store, live) {
  if (live) {
    const seconds = live.ageSeconds();
    return seconds === null ? "" : age(seconds);
  }
  return store.view.src === "sim" || !store.view.run ? "" : ago(store.timeline.clock);
}

/** The strip under the bar while the view is held. */
export function showHeld(store, narrate) {
  const { timeline, live } = store;
  show(find("#held"), store.held);
  const button = find("#live [data-do=pause]");
  attribute(button, "aria-pressed", String(store.paused));
  text(find("[data-live=pause-text]"), store.held ? "Resume" : "Pause");
  attribute(find("[data-live=pause-icon]"), "href", iconAddress(store.held ? "play" : "paused"));
  if (!timeline) return;
  text(find("[data-live=what]"), heldLabel(store));
  text(find("[data-live=new]"), `+${count(store.fresh)} new`);
  show(find("#held [data-do=live]"), live);
  const { at, view } = store;
  const told = at ? `at event ${count(at.q)}: ${narrate(at) ?? plain(at)}` : `at event ${count(view.q)}`;
  text(find("[data-live=where]"), timeline.error || (timeline.loading ? "Looking it up" : told));
}

function heldLabel({ timeline, live, paused, view }) {
  if (!live) return view.src === "sim" ? "Simulated run" : "Recording";
  if (paused) return "View paused, bank running";
  return `Playing what was, ${age((timeline.end - timeline.clock) / 1e6)} behind`;
}

/** A short text for an event without a sentence. */
export function plain(event) {
  const parts = [event.k];
  if (event.n) parts.push(`n${event.n}`);
  if (event.s) parts.push(`slot ${count(event.s)}`);
  return parts.join(" ");
}

export function showFaults(view, live) {
  const faults = activeFaults(view);
  const list = find("[data-faults]");
  // In a recording faults come and go by themselves: the banner stays, so that no button moves under the pointer.
  show(find("#faults"), faults.length > 0 || !live);
  attribute(find("#faults"), "data-none", faults.length > 0 ? null : "");
  show(find("#faults form"), live);
  const words = faults.length > 0 || live ? faults : ["none at this moment"];
  if (words.join("|") === list.dataset.shown) return;
  list.dataset.shown = words.join("|");
  list.replaceChildren(...words.map((word) => make("li", {}, word)));
}

/** The banner of disks that are full. */
export function showDisks(view) {
  const check = view.checks[DISKS];
  const list = find("[data-disks]");
  // Keep the server-rendered banner until the first check.
  if (!check || list.dataset.shown === check.detail) return;
  list.dataset.shown = check.detail;
  show(find("#disks"), !check.ok);
  list.replaceChildren(...check.detail.split("\n").map((words) => make("li", {}, words)));
}

/** Chips for the invariants that were really checked, and one for clusters that can decide nothing now. */
export function showChecks(view) {
  const box = find("[data-checks]");
  const away = Object.values(view.nodes).filter(({ up }) => AWAY.has(up)).map(({ id }) => `n${id}`).join(", ");
  const still = Object.values(view.clusters).filter(({ id }) => !hasMajority(view, id)).map(({ id }) => id).join(", ");
  const key = JSON.stringify([view.checks, away, still]);
  if (!box || box.dataset.shown === key) return;
  box.dataset.shown = key;
  const known = new Map([...box.children].map((element) => [element.dataset.check, element]));
  const chips = Object.entries(view.checks).filter(([name]) => name !== DISKS).map(([name, { ok, detail }]) => {
    // A chip under the pointer stays while its details change.
    const element = known.get(name)?.dataset.ok === String(ok) ? known.get(name) : chip(name, ok);
    if (name === COPIES && ok) text(find(".term", element), away ? `${CHECKS[name][0]}, without ${away}` : CHECKS[name][0]);
    find(".term", element).dataset.tip = [CHECKS[name]?.[1], ok ? "Last checked:" : "THIS DOES NOT HOLD:", detail].filter(Boolean).join(" ");
    return element;
  });
  if (still) {
    const element = known.get(MAJORITY) ?? chip(MAJORITY, false);
    text(find(".term", element), `no majority in cluster ${still}`);
    find(".term", element).dataset.tip = STANDSTILL;
    chips.unshift(element);
  }
  show(box, chips.length > 0);
  if (chips.length !== box.children.length || chips.some((element, index) => element !== box.children[index])) {
    box.replaceChildren(...chips);
  }
}

function chip(name, ok) {
  const words = make("span", { class: "term", tabindex: "0", "data-term": name }, ok ? (CHECKS[name]?.[0] ?? name) : `NOT ${name}`);
  return make("li", { class: `tag ${ok ? "tag-good" : "tag-bad"}`, "data-check": name, "data-ok": String(ok) },
    icon(ok ? "check" : "failed"), words, ...(ok ? [make("span", { class: "unseen" }, "holds")] : []));
}
