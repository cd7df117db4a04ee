/** Two ways into the map: an account by its number, and the list of the heaviest cut nets. */

import { find, make, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { chipOf } from "../map/card.js";
import { netsIn } from "../map/nets.js";
import { placeAt } from "./steering.js";

function titleOf({ cut_nets: nets, targets, per_dot: perDot }) {
  const cut = targets ? "that the plan leaves cut" : "that are cut";
  const among = perDot > 1 ? ", among the accounts that have a dot" : "";
  const areTied = nets.length > 1 && nets[0].transactions === nets.at(-1).transactions;
  return areTied ? `Nets ${cut}${among}. None is heavier than these.` : `The heaviest nets ${cut}${among}`;
}

export class MapFinder {
  /** @param {import("../map/card.js").AccountCard} card */
  constructor(card) {
    Object.assign(this, { card, form: find(".map-finder"), menu: find("#cut-nets") });
    this.opener = find("[popovertarget=cut-nets]", this.form);
    this.form.addEventListener("submit", (event) => {
      event.preventDefault();
      event.stopPropagation();
      card.choose(this.form.elements.account.valueAsNumber, true);
    });
    this.menu.addEventListener("beforetoggle", ({ newState }) => newState === "open" && this.#list());
    this.menu.addEventListener("toggle", ({ newState }) => newState === "open" && placeAt(this.menu, this.opener));
  }

  update() {
    const { picture } = this.card.picture.scene;
    this.form.elements.account.max = picture.accounts;
    show(this.opener, netsIn(picture, picture.cut_nets).length > 0);
  }

  #list() {
    const { card, menu } = this;
    // The list would cover a part of the card.
    card.choose(0);
    const { picture, owners } = card.picture.scene;
    text(find("h2", menu), titleOf(picture));
    const buttons = netsIn(picture, picture.cut_nets).map((net) => {
      const chips = net.ends.map((dot) => chipOf(picture.dots[dot], (picture.targets ?? owners)[dot]));
      const button = make("button", { type: "button", class: "button", "data-net": "" }, ...chips);
      button.append(make("span", { class: "push muted" }, `${count(net.weight)}×`));
      button.addEventListener("click", () => {
        menu.hidePopover();
        card.chooseNet(net);
      });
      return button;
    });
    menu.replaceChildren(find("h2", menu), ...buttons);
  }
}
