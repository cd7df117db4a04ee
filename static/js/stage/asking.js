/**
 * Asks the question of a beat. The beats wait, and the verdict on a choice takes the caption's place, which is a live region.
 *
 * @typedef {object} Question
 * @property {string} ask
 * @property {string[]} choices
 * @property {number} answer the index of the right choice, or -1 if the question only asks for an opinion
 * @property {string[]} [why] for each choice, why it is right or wrong
 */

import { attribute, find, findAll, make, show, text } from "../base/dom.js";

const SIGNS = { right: "✓ ", wrong: "✗ ", "": "" };

function verdictOn({ choices, answer, why = [] }, chosen) {
  if (answer < 0) return why[chosen] || `You chose “${choices[chosen]}”.`;
  const parts =
    chosen === answer ? ["Right.", why[chosen]] : ["Wrong.", why[chosen], `The answer is “${choices[answer]}”.`];
  return parts.filter(Boolean).join(" ");
}

/** Not from somebody who is typing or in a dialog, nor from the page around a frame. */
const mayTakeFocus = () =>
  (window.top === window || document.hasFocus()) && !document.activeElement?.closest("input, textarea, dialog");

export class Asking {
  /** @param {(beat: number) => void} [onAnswer] */
  constructor(player, onAnswer = undefined) {
    Object.assign(this, { player, onAnswer });
    this.group = make("div", { class: "stage-choices", role: "group", tabindex: -1, "data-choices": "", hidden: "" });
    this.onward = make("button", { type: "button", class: "button button-main", "data-onward": "" }, "Continue");
    this.onward.addEventListener("click", () => (this.wasPlaying ? player.play(true) : player.step(1)));
    find("[data-caption]", player.root).after(this.group);
    player.addEventListener("beat", () => this.#onBeat());
    player.addEventListener("close", () => this.#putAway());
  }

  #onBeat() {
    const { player, group } = this;
    const { question } = player.beats[player.index];
    this.#putAway();
    if (!question) return;
    this.wasPlaying = player.isPlaying;
    player.play(false);
    const buttons = question.choices.map((choice, index) => {
      const button = make("button", { type: "button", class: "button", "data-choice": "" }, choice);
      button.addEventListener("click", () => this.#answer(question, index));
      return button;
    });
    group.replaceChildren(...buttons, this.onward);
    attribute(group, "aria-label", question.ask);
    this.onward.disabled = true;
    show(group, true);
    this.focusBefore = document.activeElement;
    // Not the first choice, which a key that was meant for Play would pick.
    if (mayTakeFocus()) group.focus({ preventScroll: true });
  }

  #putAway() {
    const { group, focusBefore, player } = this;
    const hadFocus = group.contains(document.activeElement);
    show(group, false);
    if (!hadFocus) return;
    const canReturn = focusBefore.isConnected && focusBefore !== document.body;
    (canReturn ? focusBefore : player.parts.play).focus({ preventScroll: true });
  }

  #answer(question, chosen) {
    const { player } = this;
    for (const [index, button] of findAll("[data-choice]", this.group).entries()) {
      const isWrong = index === chosen && question.answer >= 0;
      const verdict = index === question.answer ? "right" : isWrong ? "wrong" : "";
      attribute(button, "data-choice", verdict);
      text(button, `${SIGNS[verdict]}${question.choices[index]}`);
    }
    player.say(verdictOn(question, chosen));
    this.onward.disabled = player.index === player.beats.length - 1;
    this.onAnswer?.(player.index);
  }
}
