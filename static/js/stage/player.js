/**
 * The sentence below a picture, and stepping through beats. It knows nothing of what is drawn: a beat is
 * `{caption, phase?, note?, ms?, lasts?}` and whatever else `draw` needs. The markup is templates/partials/stage.html.
 */

import { attribute, find, findAll, iconAddress, make, show, text } from "../base/dom.js";
import { shortcutOf } from "../base/keys.js";
import { count } from "../base/format.js";

/** A caption with more letters than this is set smaller, so that the bar keeps its height. */
const LONG_CAPTION = 150;
/** Unless a beat says how long it `lasts`, that grows with its sentence, within these bounds. */
const BEAT_MS = { least: 1_300, most: 3_600, perLetter: 27 };

/** The time to read a sentence that is new to the reader, at 200 words a minute. */
export const readingMs = (caption) => Math.max(BEAT_MS.least, 300 * caption.split(" ").length);

const millis = ({ ms }) => (ms < 100 ? ms.toFixed(1) : count(ms));

/** The real time of a player's beat, such as "at 3.1 ms"; null if its beats have none. */
export const clockOf = ({ beats, index }) => ("ms" in beats[index] ? `at ${millis(beats[index])} ms` : null);

export class BeatPlayer extends EventTarget {
  /**
   * Dispatches "beat" after each beat is shown, and "close" when the beats are put away.
   * @param {(beat: object, isNext: boolean) => void} draw `isNext` is true if the beat follows the one on the screen
   */
  constructor(root, draw) {
    super();
    this.root = root;
    this.draw = draw;
    this.beats = [];
    this.index = 0;
    this.isPlaying = false;
    /** Whether more beats may come. */
    this.grows = false;
    /** Whether the beats are about to be replaced. Until then, playing does not move on. */
    this.isHeld = false;
    /** Runs a step. Whoever holds the player can put that off. */
    this.inTurn = (action) => action();
    /** Whether Space and the keys that step act on the beats. */
    this.hasKeys = true;
    this.parts = Object.fromEntries(findAll("[data-beat]", root).map((element) => [element.dataset.beat, element]));
    this.parts.phases?.replaceChildren(); // a saved page comes with buttons that do nothing
    this.actions = {
      back: () => this.step(-1),
      forward: () => this.step(1),
      play: () => this.#isLive || this.play(!this.isPlaying),
      close: () => this.close(),
    };
    for (const [name, action] of Object.entries(this.actions)) this.parts[name]?.addEventListener("click", action);
    const observer = new ResizeObserver(() => this.isOpen && this.#showPhase());
    if (this.parts.phases) for (const part of [root, this.parts.phases]) observer.observe(part);
    // Before the page's own shortcuts, which act on the time bar.
    addEventListener("keydown", (event) => this.#onKey(event), { capture: true });
  }

  get isOpen() {
    return this.beats.length > 0;
  }

  /** Whether the beat shows the bank's present, which the player cannot stop. */
  get #isLive() {
    return Boolean(this.beats[this.index]?.isLive);
  }

  /** Show a sentence that belongs to no beat. */
  say(caption, note = "") {
    const element = find("[data-caption]", this.root);
    text(element, caption);
    element.toggleAttribute("data-long", caption?.length > LONG_CAPTION);
    text(this.parts.note, note);
  }

  open(beats, { index = 0, plays = true, grows = false, travels = index === 0 } = {}) {
    Object.assign(this, { beats, grows, isPlaying: plays });
    this.#listPhases();
    this.goto(index, travels);
  }

  /** Replace the beats by a longer version of them, and stay at the same position. */
  extend(beats, grows) {
    const wasWaiting = this.isPlaying && !this.timer;
    Object.assign(this, { beats, grows, index: Math.min(this.index, beats.length - 1) });
    this.#listPhases();
    text(this.parts.note, beats[this.index].note ?? "");
    if (wasWaiting) this.#advance();
    else this.#showControls();
  }

  close() {
    if (!this.isOpen) return;
    clearTimeout(this.timer);
    Object.assign(this, { beats: [], isPlaying: false });
    this.#showControls();
    this.dispatchEvent(new Event("close"));
  }

  play(isPlaying) {
    this.isPlaying = isPlaying;
    if (!isPlaying || this.isHeld) this.#showControls();
    else if (this.index === this.beats.length - 1 && !this.grows) this.goto(0);
    else this.#advance();
  }

  /** @param {number} [from] the beat to count from, if not the one that is shown */
  step(direction, from) {
    this.play(false);
    this.inTurn(() => this.goto((from ?? this.index) + direction));
  }

  goto(index, isNext = index === this.index + 1) {
    this.index = Math.max(0, Math.min(this.beats.length - 1, index));
    const beat = this.beats[this.index];
    this.say(beat.caption, beat.note);
    this.draw(beat, isNext && index === this.index);
    clearTimeout(this.timer);
    const ms = beat.lasts ?? Math.max(BEAT_MS.least, Math.min(BEAT_MS.most, BEAT_MS.perLetter * beat.caption.length));
    this.timer = setTimeout(() => this.#advance(), ms);
    this.#showControls();
    this.dispatchEvent(new Event("beat"));
  }

  #advance() {
    clearTimeout(this.timer);
    this.timer = 0;
    if (this.isHeld) return;
    if (this.isPlaying && this.index < this.beats.length - 1) this.goto(this.index + 1);
    else if (!this.grows) this.play(false);
    else this.#showControls();
  }

  #listPhases() {
    if (!this.parts.phases) return;
    this.phaseStarts = this.beats.flatMap(({ phase }, index) =>
      phase && phase !== this.beats[index - 1]?.phase ? [index] : [],
    );
    // The buttons stay while the beats grow, since one of them may be in use.
    const { phases } = this.parts;
    for (const button of [...phases.children].slice(this.phaseStarts.length)) button.remove();
    for (const [position, index] of this.phaseStarts.entries()) {
      const button = phases.children[position] ?? phases.appendChild(this.#phaseButton(position));
      text(button, this.beats[index].phase);
      attribute(button, "title", this.beats[index].phase);
    }
  }

  #phaseButton(position) {
    const button = make("button", { type: "button", "data-phase": "" });
    button.addEventListener("click", () => this.step(this.phaseStarts[position], 0));
    return button;
  }

  #showControls() {
    const { parts, beats, index, root } = this;
    attribute(root, "data-following", this.isOpen ? (beats[index].kind ?? "") : null);
    attribute(root, "data-playing", this.isPlaying ? "" : null);
    attribute(root, "data-growing", this.isOpen && this.grows ? "" : null);
    attribute(root, "data-noted", beats.some(({ note }) => note) ? "" : null);
    show(parts.controls, this.isOpen);
    if (!this.isOpen) return;
    this.#showPlay();
    attribute(parts.back, "aria-disabled", index === 0 ? "true" : null);
    attribute(parts.forward, "aria-disabled", index === beats.length - 1 ? "true" : null);
    if (parts.phases) this.#showPhase();
  }

  #showPlay() {
    const { parts } = this;
    const isRunning = this.isPlaying || this.#isLive;
    attribute(parts.play, "aria-label", `${isRunning ? "Pause" : "Play"}${parts.play.dataset.what ?? " the beats"}`);
    attribute(find("use", parts.play), "href", iconAddress(isRunning ? "paused" : "play"));
    attribute(parts.play, "aria-disabled", this.#isLive ? "true" : null);
  }

  #showPhase() {
    const { parts, index } = this;
    const current = this.phaseStarts.findLastIndex((start) => start <= index);
    for (const [position, button] of [...parts.phases.children].entries()) {
      attribute(button, "aria-current", position === current ? "step" : null);
      attribute(button, "data-phase", position < current ? "past" : "");
    }
    const { phases } = parts;
    attribute(phases, "data-crowded", null);
    attribute(phases, "data-crowded", phases.scrollWidth > phases.clientWidth + 1 && "");
    const button = phases.children[current];
    if (button) phases.scrollLeft = button.offsetLeft - (phases.clientWidth - button.offsetWidth) / 2;
  }

  #onKey(event) {
    const within = (selector) => event.target instanceof Element && event.target.closest(selector);
    if (!this.isOpen || !this.hasKeys || within("input:not([type=range]), select, textarea, dialog, [role=menu]"))
      return;
    const keys = { ",": "back", ".": "forward", " ": !within("button, summary, a") && "play" };
    // A presenter's remote control sends these.
    if ("presenting" in document.documentElement.dataset)
      Object.assign(keys, { PageUp: "back", PageDown: "forward", ArrowLeft: "back", ArrowRight: "forward" });
    const action = keys[shortcutOf(event)];
    if (!action) return;
    event.preventDefault();
    event.stopPropagation();
    this.actions[action]();
  }
}
