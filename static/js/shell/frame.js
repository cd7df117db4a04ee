/** The frame of every page: the mark (LIVE, REPLAY, ...), and the strip of a view that is held. */

import { attribute, find, show, text } from "../base/dom.js";
import { age, ago, count } from "../base/format.js";

const MODE_LABELS = { live: "LIVE", replay: "REPLAY", sim: "SIMULATED" };
/** The sentence below a live picture while the connection is lost. */
export const OFFLINE_CAPTION = "No connection to the bank. This is how it was when it last answered.";

/** Keep the CSS property `--frame` equal to the height of the sticky header. */
export function startFrame() {
  const header = find(".shell-top");
  new ResizeObserver(() => {
    const coveredHeight = getComputedStyle(header).position === "sticky" ? header.offsetHeight : 0;
    document.documentElement.style.setProperty("--frame", `${coveredHeight}px`);
  }).observe(header);
}

/** Hide or show everything above the page. Without an argument, toggle. */
export function present(isOn) {
  document.documentElement.toggleAttribute("data-presenting", isOn);
}

let slowMotionNote = null;

/** Let the mark say REPLAY, its `pace`, and `note`, such as "3.1 of 9.4 ms". Null ends that. */
export function markSlowMotion(note, pace = "slow motion") {
  slowMotionNote = note === null ? null : [pace, note].filter(Boolean).join(", ");
  drawMark();
}

let mark = { label: "CONNECTING", note: "", isSound: false };

function drawMark() {
  // A lost connection matters more than the speed of the picture.
  const isSlowed = slowMotionNote !== null && mark.isSound;
  attribute(find("#live"), "data-slowed", isSlowed && "");
  text(find("[data-live=mode]"), isSlowed && mark.label !== MODE_LABELS.sim ? MODE_LABELS.replay : mark.label);
  text(find("[data-live=note]"), isSlowed ? slowMotionNote : mark.note);
}

/** Update the mark: whether the page is live or replaying, how old its data is, and how many events it missed. */
export function showBadge(store, connection) {
  const badge = find("#live");
  const status = connection ? connection.status() : "replay";
  const labels = {
    live: find("[data-simulated]") ? MODE_LABELS.sim : MODE_LABELS.live,
    stale: "STALE", waiting: "CONNECTING", "signed-out": "SIGNED OUT",
    replay: store.view.src === "sim" ? MODE_LABELS.sim : MODE_LABELS.replay,
  };
  const isHeld = store.held && status === "live";
  attribute(badge, "data-link", isHeld ? "paused" : status);
  const heldMode = store.paused ? "PAUSED" : MODE_LABELS.replay;
  mark = {
    label: isHeld ? heldMode : labels[status],
    note: status === "live" ? "" : dataAgeText(store, connection),
    isSound: status === "live" || status === "replay",
  };
  drawMark();
  const missedEvents = store.view.lost + store.missing;
  const gapNotice = find("[data-live=gaps]");
  text(gapNotice, `${count(missedEvents)} events were left out of this page. The bank has lost nothing.`);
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

/** Update the strip that shows the playback position while the view is held. */
export function showHeld(store, narrate) {
  const { timeline, live: isLive } = store;
  show(find("#held"), store.held);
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
