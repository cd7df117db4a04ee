/** A story: a title, and captions and questions on the beats of one branch. It asks the questions, and lets a teacher write all of it. */

import { attribute, find, make, show, text } from "../base/dom.js";
import { forkOf, pathOf } from "./branches.js";
import { parseQuestion } from "./link.js";

/** How long the right answer is shown before the beats go on. */
const ANSWER_MS = 1_500;

export class Telling {
  /** @param {() => void} onEdit */
  constructor(sandbox, onEdit) {
    this.sandbox = sandbox;
    this.choices = find("[data-choices]");
    this.editor = find("[data-editor]");
    this.begin({});
    sandbox.tell = (beats) => this.#told(beats);
    sandbox.addEventListener("beat", () => this.#onBeat());
    this.editor.addEventListener("input", () => {
      this.#edit();
      onEdit();
    });
    this.editor.addEventListener("submit", (event) => {
      event.preventDefault();
      this.toggleEditor(false);
    });
  }

  /** @param {string[]} [path] of the branch that the captions and questions belong to */
  begin({ title = "", about = "", captions = {}, questions = {} }, path = []) {
    Object.assign(this, {
      title,
      about,
      captions: { ...captions },
      questions: { ...questions },
      path,
      answered: new Set(),
    });
  }

  /** Once the visitor has done otherwise, the story's words no longer fit. */
  #told(beats) {
    const fork = forkOf(this.path, pathOf(beats));
    return beats.map((beat, index) => {
      const question = index <= fork && this.questions[index]?.choices.length > 0 ? this.questions[index] : undefined;
      const caption = (index <= fork && this.captions[index]) || beat.caption;
      return { ...beat, question, caption: question ? `${caption} ${question.ask}` : caption };
    });
  }

  #onBeat() {
    const { player } = this.sandbox;
    const { question } = player.beats[player.index];
    clearTimeout(this.timer);
    show(this.choices, Boolean(question));
    if (!this.editor.hidden && !this.isEditing) this.#fillEditor();
    if (!question) return;
    const goesOn = player.isPlaying;
    if (!this.answered.has(question)) player.play(false);
    this.choices.replaceChildren(
      ...question.choices.map((choice, index) => {
        const button = make("button", { type: "button", class: "button", "data-choice": "" }, choice);
        button.addEventListener("click", () => this.#answer(question, index, goesOn));
        return button;
      }),
    );
  }

  #answer(question, chosen, goesOn) {
    this.answered.add(question);
    for (const [index, button] of [...this.choices.children].entries()) {
      const verdict = index === question.answer ? "right" : index === chosen && question.answer >= 0 ? "wrong" : "";
      attribute(button, "data-choice", verdict);
      text(button, `${{ right: "✓ ", wrong: "✗ " }[verdict] ?? ""}${question.choices[index]}`);
    }
    clearTimeout(this.timer);
    if (goesOn) this.timer = setTimeout(() => this.sandbox.player.play(true), ANSWER_MS);
  }

  toggleEditor(isOpen) {
    this.sandbox.player.play(false);
    show(this.editor, isOpen);
    if (!isOpen) return;
    this.#fillEditor();
    this.editor.elements.caption.focus();
  }

  #fillEditor() {
    const { title, caption, ask, choices } = this.editor.elements;
    const { player, beat } = this.sandbox;
    const isTold = player.index <= forkOf(this.path, pathOf(player.beats));
    const question = isTold ? this.questions[player.index] : undefined;
    title.value = this.title;
    caption.value = (isTold && this.captions[player.index]) || beat.caption;
    ask.value = question?.ask ?? "";
    choices.value =
      question?.choices.map((choice, index) => (index === question.answer ? `*${choice}` : choice)).join(" | ") ?? "";
  }

  /** The story is now that of the branch that is shown. */
  #edit() {
    const { title, caption, ask, choices } = this.editor.elements;
    const { player, branches, beat } = this.sandbox;
    const path = pathOf(branches.current.beats);
    const fork = forkOf(this.path, path);
    const kept = (byBeat) =>
      Object.fromEntries(Object.entries(byBeat).filter(([index]) => index <= fork && Number(index) !== player.index));
    Object.assign(this, {
      path,
      title: title.value.trim(),
      captions: kept(this.captions),
      questions: kept(this.questions),
    });
    if (caption.value.trim() && caption.value !== beat.caption) this.captions[player.index] = caption.value.trim();
    if (ask.value.trim())
      this.questions[player.index] = parseQuestion(`${ask.value.replaceAll("|", "/")}|${choices.value}`);
    this.isEditing = true;
    this.sandbox.show(branches.current, player.index);
    this.isEditing = false;
  }
}
