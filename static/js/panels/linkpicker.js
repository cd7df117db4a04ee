/** The dialog that injects a fault into the network link between two nodes, or heals the link. */

import { find, findAll, show, text } from "../base/dom.js";
import { faultOf } from "../feed/select.js";

export class LinkPicker {
  /** @param {HTMLDialogElement} dialog */
  constructor(dialog) {
    this.dialog = dialog;
    this.form = find("[data-link-form]", dialog);
    this.view = null;
    for (const button of findAll("[data-link-act]", dialog)) {
      button.addEventListener("click", () => this.#submit(button.dataset.linkAct));
    }
    find("[data-link-close]", dialog).addEventListener("click", () => dialog.close());
    this.form.addEventListener("change", () => this.#showStatus());
    this.form.addEventListener("htmx:after:request", ({ detail }) => {
      if (detail.ctx.response.raw.ok) dialog.close();
    });
    for (const button of findAll("[data-do=links]")) {
      show(button, true);
      button.addEventListener("click", () => this.open());
    }
  }

  /** Open the dialog for the link between two nodes. Without arguments, the previous choice stays. */
  open(sourceId = null, targetId = null) {
    const { source, target } = this.form.elements;
    if (sourceId !== null) source.value = sourceId;
    if (targetId !== null) target.value = targetId;
    if (source.value === target.value) target.selectedIndex = source.selectedIndex === 0 ? 1 : 0;
    this.#showStatus();
    this.dialog.showModal();
  }

  update(view) {
    this.view = view;
    if (this.dialog.open) this.#showStatus();
  }

  #showStatus() {
    const { source, target } = this.form.elements;
    const directions = this.view ? [[source.value, target.value], [target.value, source.value]] : [];
    const faults = directions
      .map(([from, to]) => [from, to, faultOf(this.view, from, to)])
      .filter(([, , fault]) => fault)
      .map(([from, to, fault]) => `n${from} → n${to} ${fault}`);
    text(find("[data-link-now]", this.dialog), faults.length ? faults.join("; ") : "The link works.");
  }

  /** Submit one action: a kind of fault, or "heal". The fields of all other actions are disabled, so they are not sent. */
  #submit(action) {
    for (const { dataset } of findAll("[data-link-act]", this.dialog)) {
      const field = this.form.elements[dataset.linkAct];
      if (field) field.disabled = dataset.linkAct !== action;
    }
    // Convert each visible input from its displayed unit to the unit of the submitted field.
    for (const { dataset, value } of findAll("[data-link-value]", this.dialog)) {
      this.form.elements[dataset.linkValue].value = String(Number(value) / Number(dataset.scale));
    }
    this.form.requestSubmit();
  }
}
