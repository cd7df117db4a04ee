/** The menu beside a thing in the sandbox, and the form for a transfer. */

import { attribute, find, findAll, make } from "../base/dom.js";
import { placeBeside } from "../shell/drawer.js";
import { amountFor, leaderOf, ownerOf } from "./offers.js";

export class Menu {
  /** @param {(move: string) => void} onMove */
  constructor(root, onMove) {
    this.root = root;
    this.onMove = onMove;
    root.addEventListener("keydown", (event) => {
      const items = findAll("button", root);
      const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
      if (!step) return;
      event.preventDefault();
      items.at((items.indexOf(event.target) + step) % items.length).focus();
    });
  }

  /** @param {object[]} offers see offers.js */
  open(offers, element, showsAll = false) {
    const shown = offers.filter(({ isRare }) => showsAll || !isRare);
    const items = shown.map(({ label, move, isHarmful }) =>
      this.#item(label, { "data-move": move, class: isHarmful ? "is-harmful" : "" }, () => {
        this.close();
        this.onMove(move);
      }),
    );
    if (shown.length < offers.length)
      items.push(this.#item("More…", { class: "is-more" }, () => this.open(offers, element, true)));
    attribute(this.root, "aria-label", find(":scope > title", element)?.textContent ?? "Moves");
    if (!showsAll) element.focus({ preventScroll: true });
    this.root.replaceChildren(...items);
    this.root.togglePopover(true);
    placeBeside(this.root, find(".body, :scope > rect", element) ?? element);
    items[showsAll ? offers.findIndex(({ isRare }) => isRare) : 0].focus();
  }

  close() {
    this.root.togglePopover(false);
  }

  #item(label, attributes, onClick) {
    const item = make("button", { type: "button", role: "menuitem", ...attributes }, label);
    item.addEventListener("click", onClick);
    return item;
  }
}

export class TransferForm {
  constructor(form, onMove) {
    this.form = form;
    const { payer, payee, amount, node } = form.elements;
    payer.addEventListener("change", () => this.#suggestNode());
    form.addEventListener("submit", (event) => {
      event.preventDefault();
      form.hidePopover();
      onMove(`pay ${node.value} ${payer.value}-${payee.value} ${amount.valueAsNumber}`);
    });
  }

  /** The first transfer that it suggests crosses clusters. The second meets the first one's lock. */
  open(scene, element) {
    const { payer, payee, amount, node } = this.form.elements;
    const groups = (items, text) =>
      scene.clusters.map((cluster) =>
        make(
          "optgroup",
          { label: `Cluster ${cluster.id}` },
          ...items(cluster).map((id) => make("option", { value: id }, text(id))),
        ),
      );
    for (const select of [payer, payee]) select.replaceChildren(...groups(({ owns }) => owns, String));
    node.replaceChildren(
      ...groups(
        ({ nodes }) => nodes.map(({ id }) => id),
        (id) => `n${id}`,
      ),
    );
    const [first, second] = scene.clusters.filter(({ owns }) => owns.length > 0);
    payee.value = (scene.requests.length === 0 ? second?.owns[0] : undefined) ?? first.owns[1] ?? second.owns[0];
    amount.value = amountFor(scene);
    this.scene = scene;
    this.#suggestNode();
    element.focus({ preventScroll: true });
    this.form.togglePopover(true);
    placeBeside(this.form, element);
    find("button", this.form).focus();
  }

  #suggestNode() {
    const { payer, node } = this.form.elements;
    node.value = leaderOf(ownerOf(this.scene, Number(payer.value))).id;
  }
}
