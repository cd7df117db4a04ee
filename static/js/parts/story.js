/**
 * Shows a scenario (a "story" in the markup) next to the nodes on the Cluster page. On the running bank, this keeps the
 * server-rendered panel up to date and in view. In a recording, it shows each step's caption and controls playback.
 */

import { find, findAll, show, text } from "../dom.js";
import { age } from "../format.js";
import { nextPlaybackAction, playableUntil, stepAt, stepsOf } from "../recordedstory.js";

/** The maximum number of `mark` events to fetch. They hold the captions and results of the steps. */
const MARKS_MAX = 500;
const GAP_PX = 12;

/** The URL of the scenario running on the live bank; "" without one. @param {object} view the displayed state */
export function runningStory(view) {
  return (view.experiments ?? []).find(({ what }) => what === "scenario")?.path ?? "";
}

/** Scroll the panel's top out from under the sticky header, unless the visitor has scrolled past the panel. */
function keepInView(panel) {
  const headerBottom = find(".shell-top").getBoundingClientRect().bottom;
  const { top, bottom } = panel.getBoundingClientRect();
  if (top < headerBottom && bottom > headerBottom) scrollBy(0, top - headerBottom - GAP_PX);
}

/** If the URL points to the panel, keep its heading visible while the header grows, until the visitor interacts. */
function followAnchor(root) {
  if (location.hash !== `#${root.id}`) return;
  const headerObserver = new ResizeObserver(() => {
    const panel = find("#scenario-panel", root);
    if (panel) keepInView(panel);
  });
  headerObserver.observe(find(".shell-top"));
  for (const kind of ["wheel", "touchmove", "pointerdown", "keydown"]) {
    addEventListener(kind, () => headerObserver.disconnect(), { once: true, passive: true });
  }
}

/** Keep the panel in view after each step. */
function followSteps(root) {
  let previousText = "";
  root.addEventListener("htmx:afterSwap", () => {
    const panel = find("#scenario-panel", root);
    const stepText = panel?.dataset.say ?? "";
    if (!stepText || stepText === previousText) return;
    previousText = stepText;
    keepInView(panel);
  });
}

/** When another visitor starts a scenario, load its panel. A queued scenario on this page is not replaced. */
function followLive(root, store) {
  let loadedPath = "";
  store.subscribe((view) => {
    const path = runningStory(view);
    if (!path || path === loadedPath || find(".story-ahead", root)) return;
    loadedPath = path;
    const panelUrl = find("#scenario-panel", root)?.getAttribute("hx-get") ?? "";
    if (!panelUrl.startsWith(path)) window.htmx.ajax("GET", `${path}panel/`, { target: root, swap: "innerHTML" });
  });
}

class RecordedStory {
  constructor(root, { store, moves }) {
    this.root = root;
    this.store = store;
    this.moves = moves;
    this.steps = [];
    /** The index of the step after which playback stops, or -1 if all steps are played. */
    this.soloStep = -1;
    /** The last wait that was skipped: the index of the step after it, and its length in microseconds. */
    this.skipped = { before: -1, us: 0 };
    /** The step being shown, and when it first appeared. */
    this.shown = { index: -1, since: 0 };
    this.isSeeking = false;
    for (const button of findAll("[data-story-do]", root)) {
      button.addEventListener("click", () => this.#playAdjacent(button.dataset.storyDo === "next" ? 1 : -1));
    }
    this.#loadSteps();
    store.subscribe(() => this.#update());
  }

  async #loadSteps() {
    const response = await fetch(`${document.body.dataset.replay}events?kinds=mark&limit=${MARKS_MAX}`);
    if (!response.ok) return;
    this.steps = stepsOf((await response.json()).events);
    this.store.wake();
  }

  /** Play the next step, or the one before. */
  async #playAdjacent(direction) {
    const index = Math.max(0, stepAt(this.steps, this.store.timeline.clock) + direction);
    this.skipped = { before: -1, us: 0 };
    if (index < this.steps.length) await this.#playFrom(index, true);
  }

  async #playFrom(index, isSolo) {
    this.isSeeking = true;
    await this.moves.goto(this.steps[index].ts, null);
    this.soloStep = isSolo ? index : -1;
    this.isSeeking = false;
    this.moves.play(true);
  }

  /** Hold playback at the end of a step long enough to read it. */
  #allowReadingTime(timeline) {
    const index = stepAt(this.steps, timeline.clock);
    const now = performance.now();
    if (index !== this.shown.index || !timeline.playing) this.shown = { index, since: now };
    timeline.until = playableUntil(this.steps, index, now - this.shown.since, timeline.speed);
  }

  #note(timeline, index) {
    if (timeline.playing && timeline.clock >= timeline.until) return "Playback pauses for a moment, so that you can read this.";
    if (index < 0 || index !== this.skipped.before) return "";
    return `The wait of ${age(this.skipped.us / 1e6)} before this step was skipped.`;
  }

  /** Stop playback at the end of a step that is played alone. Otherwise, skip the wait until the next step. */
  #stopOrSkip(timeline) {
    if (!timeline.playing) this.soloStep = -1;
    const action = timeline.playing ? nextPlaybackAction(this.steps, timeline.clock, this.soloStep) : null;
    if (action?.stop) {
      this.moves.seek(action.stop);
    } else if (action) {
      this.skipped = { before: action.next, us: this.steps[action.next].ts - timeline.clock };
      this.#playFrom(action.next, false);
    }
  }

  #update() {
    const { timeline } = this.store;
    show(this.root, this.steps.length > 0);
    if (!timeline || this.isSeeking || this.steps.length === 0) return;
    this.#stopOrSkip(timeline);
    this.#allowReadingTime(timeline);
    const index = stepAt(this.steps, timeline.clock);
    const step = this.steps[index];
    text(find("[data-story-caption]", this.root), step?.caption ?? `First: ${this.steps[0].caption}`);
    text(find("[data-story-result]", this.root), step && timeline.clock >= step.over ? step.result : "");
    text(find("[data-story-note]", this.root), this.#note(timeline, index));
    text(find("[data-story-count]", this.root), `step ${index + 1} of ${this.steps.length}`);
    find("[data-story-do=before]", this.root).disabled = index < 0;
    find("[data-story-do=next]", this.root).disabled = index + 1 >= this.steps.length;
  }
}

/** @param {{store: import("../store.js").Store, moves: import("../moves.js").PlaybackControls}} shell */
export function startStory(shell) {
  const livePanel = find("[data-story]");
  const recordedPanel = find("[data-story-recorded]");
  if (livePanel) {
    followAnchor(livePanel);
    followSteps(livePanel);
    followLive(livePanel, shell.store);
  }
  if (recordedPanel) new RecordedStory(recordedPanel, shell);
}
