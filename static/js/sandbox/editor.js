/** The form in which a teacher writes a story's title, and the caption and the question of one beat. */

import { find, findAll, make, show } from "../base/dom.js";

/** As many as fit the field of a link at their longest. */
const CHOICES_MAX = 4;
const LETTERS_MAX = { choice: 48, why: 160 };

/** In a link, bars separate the parts of a question, and a star marks the right choice. */
const partIn = ({ value }) => value.trim().replaceAll("|", "/").replace(/^\*/, "∗");

function rowOf(number, choice = "", why = "", isRight = false) {
  const field = (name, value, label, placeholder) =>
    make("input", { name, value, "aria-label": label, placeholder, maxlength: LETTERS_MAX[name] });
  const right = make("input", { type: "radio", name: "answer", "aria-label": `Choice ${number} is right` });
  right.checked = isRight;
  return make(
    "div",
    {},
    field("choice", choice, `Choice ${number}`, `Choice ${number}`),
    make("label", {}, right, "right"),
    field("why", why, `Reason for choice ${number}`, "Why it is right or wrong"),
  );
}

export class Editor {
  /** @param {(words: {title: string, caption: string, question?: object}) => void} onEdit */
  constructor(form, onEdit) {
    this.form = form;
    this.rows = find("[data-choice-rows]", form);
    form.addEventListener("input", () => {
      this.#offerRows();
      onEdit(this.#words());
    });
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      show(form, false);
      this.opener.focus();
    });
  }

  get isOpen() {
    return !this.form.hidden;
  }

  /** @param {Element} opener gets the focus back */
  open(opener) {
    this.opener = opener;
    show(this.form, true);
    this.form.elements.caption.focus();
  }

  fill({ title, caption, question: { ask = "", choices = [], why = [], answer } = {} }) {
    for (const [name, value] of Object.entries({ title, caption, ask })) this.form.elements[name].value = value;
    this.rows.replaceChildren(
      ...choices.map((choice, index) => rowOf(index + 1, choice, why[index], index === answer)),
    );
    this.#offerRows();
  }

  /** A question has an empty row for its next choice. */
  #offerRows() {
    const choices = findAll("[name=choice]", this.rows);
    if (choices.length < CHOICES_MAX && choices.every(partIn)) this.rows.append(rowOf(choices.length + 1));
    show(this.rows, Boolean(partIn(this.form.elements.ask)));
  }

  #words() {
    const { title, caption, ask } = this.form.elements;
    const rows = [...this.rows.children].filter((row) => partIn(find("[name=choice]", row)));
    const column = (name) => rows.map((row) => partIn(find(`[name=${name}]`, row)));
    const answer = rows.findIndex((row) => find(":checked", row));
    return {
      title: title.value.trim(),
      caption: caption.value.trim().replaceAll("\n", " "),
      question: partIn(ask) ? { ask: partIn(ask), choices: column("choice"), answer, why: column("why") } : undefined,
    };
  }
}
