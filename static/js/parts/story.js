/**
 * Shows a scenario next to the nodes on the Cluster page. A scenario, or "story", is a guided experiment in steps.
 * On the running bank, this module keeps the server-rendered panel up to date and in view. In a recording, it shows
 * each step's caption and controls playback.
 */

import { find, findAll, show, text } from "../dom.js";
import { age } from "../format.js";
import { nextPlaybackAction, playableUntil, stepAt, stepsOf } from "../recordedstory.js";

/** The maximum number of `mark` events to fetch. They hold the captions and results of the steps. */
const MARKS_MAX = 500;
const GAP_PX = 12;

/** The URL of the scenario running on the live bank; "" without one. @param {object} view the displayed state */
export function runningScenarioUrl(view) {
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

/** When another visitor starts a scenario, load its panel, unless this page shows a queued scenario (`.story-ahead`). */
function followLive(root, store) {
  let loadedPath = "";
  store.subscribe((view) => {
    const path = runningScenarioUrl(view);
    if (!path || path === loadedPath || find(".story-ahead", root)) return;
    loadedPath = path;
    const panelUrl = find("#scenario-panel", root)?.getAttribute("hx-get") ?? "";
    if (!panelUrl.startsWith(path)) window.htmx.ajax("GET", `${path}panel/`, { target: root, swap: "innerHTML" });
  });
}

class RecordedStory {
  constructor(root, { store, moves: playback }) {
    this.root = root;
    this.store = store;
    this.playback = playback;
    this.steps = [];
    /** The index of the step after which playback stops, or -1 if all steps are played. */
    this.soloStep = -1;
    /** The last wait that was skipped: the index of the step after it, and its length in microseconds. */
    this.skippedWait = { nextStep: -1, us: 0 };
    /** The step being shown, and when it first appeared. */
    this.shownStep = { index: -1, since: 0 };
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
    this.skippedWait = { nextStep: -1, us: 0 };
    if (index < this.steps.length) await this.#playFrom(index, true);
  }

  async #playFrom(index, isSolo) {
    this.isSeeking = true;
    await this.playback.goto(this.steps[index].ts, null);
    this.soloStep = isSolo ? index : -1;
    this.isSeeking = false;
    this.playback.play(true);
  }

  /** Give the visitor time to read the step. Playback does not pass `timeline.until`. */
  #allowReadingTime(timeline) {
    const index = stepAt(this.steps, timeline.clock);
    const now = performance.now();
    if (index !== this.shownStep.index || !timeline.playing) this.shownStep = { index, since: now };
    timeline.until = playableUntil(this.steps, index, now - this.shownStep.since, timeline.speed);
  }

  #noteText(timeline, index) {
    if (timeline.playing && timeline.clock >= timeline.until) return "Playback pauses for a moment, so that you can read this.";
    if (index < 0 || index !== this.skippedWait.nextStep) return "";
    return `The wait of ${age(this.skippedWait.us / 1e6)} before this step was skipped.`;
  }

  /** Stop playback at the end of a step that is played alone. Otherwise, skip the wait until the next step. */
  #stopOrSkip(timeline) {
    if (!timeline.playing) this.soloStep = -1;
    const action = timeline.playing ? nextPlaybackAction(this.steps, timeline.clock, this.soloStep) : null;
    if (action?.stop) {
      this.playback.seek(action.stop);
    } else if (action) {
      this.skippedWait = { nextStep: action.next, us: this.steps[action.next].ts - timeline.clock };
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
    const hasFinished = step && timeline.clock >= step.over;
    text(find("[data-story-result]", this.root), hasFinished ? step.result : "");
    text(find("[data-story-note]", this.root), this.#noteText(timeline, index));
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
