/**
 * The controls on the live map with which a visitor moves accounts, and adds, drains, rejoins or fills a cluster. The
 * site renders their forms (bankweb/redistribution/clusters/steering_pages.py), so they say what is true of the bank now.
 */

import { attribute, find, findAll, make, show, text } from "../base/dom.js";
import { queryParameter, writeToUrl } from "../base/query.js";
import { dotNear } from "../map/dots.js";
import { dotsIn, groupLabel, groupOf, rangesOf, textOf } from "../map/pick.js";
import { clustersToFill } from "../map/atrest.js";

const GAP_PX = 8;

/** Put a popover above or below its opener, where it has more room to grow. */
export function placeAt(menu, opener) {
  const { left, top, bottom } = opener.getBoundingClientRect();
  const x = Math.max(GAP_PX, Math.min(left, innerWidth - menu.offsetWidth - GAP_PX));
  const isAbove = top > innerHeight - bottom;
  menu.style.inset = `${isAbove ? `auto auto ${innerHeight - top + GAP_PX}px` : `${bottom + GAP_PX}px auto auto`} ${x}px`;
  menu.style.maxHeight = `${(isAbove ? top : innerHeight - bottom) - 2 * GAP_PX}px`;
}

/** From now on a popover grows downwards, so that a fold opens and closes without moving a button under the pointer. */
function pinTop(menu) {
  const { left, top } = menu.getBoundingClientRect();
  menu.style.inset = `${top}px auto auto ${left}px`;
  menu.style.maxHeight = `${innerHeight - top - GAP_PX}px`;
}

/** The form in an account's card. */
export class MoveForm {
  /** @param {import("../map/card.js").AccountCard} card */
  constructor(card) {
    this.card = card;
    this.ranges = [];
    this.details = find("[data-move]");
    this.form = find("form", this.details);
    this.field = this.form.elements.accounts;
    this.groupButton = find("[data-pick-group]", this.details);
    card.element.append(this.details);
    this.details.addEventListener("toggle", () => this.#onPick());
    this.form.addEventListener("refreshed", () => {
      this.ranges = JSON.parse(find("[data-ranges]", this.form)?.dataset.ranges ?? "[]");
      this.#mark();
    });
    this.groupButton.addEventListener("click", () => this.#pick(rangesOf(this.group)));
    card.addEventListener("choice", () => this.#onChoice());
    card.addEventListener("range", ({ detail: account }) => {
      const ends = [card.account, account].sort((a, b) => a - b);
      this.details.open = true;
      this.#pick([ends]);
    });
  }

  #onChoice() {
    const { account, picture } = this.card;
    if (!account) this.details.open = false;
    this.group = account ? groupOf(picture.scene.picture, dotNear(picture.scene.picture, account)) : [];
    show(this.groupButton, this.group.length > 1);
    if (account) text(this.groupButton, groupLabel(picture.scene.picture, this.group.length));
    find(".move-effect", this.form).replaceChildren();
    this.#pick([[account, account]]);
  }

  #pick(ranges) {
    this.ranges = ranges;
    this.field.value = textOf(ranges);
    this.#onPick();
  }

  #onPick() {
    this.#mark();
    if (this.details.open) this.form.dispatchEvent(new Event("picked"));
  }

  #mark() {
    const { picture } = this.card;
    picture.setPicked(this.details.open ? dotsIn(picture.scene.picture, this.ranges) : null);
  }
}

/** A cluster's name opens its menu, and a territory that lacks accounts offers to fill it. */
export class ClusterControls {
  constructor() {
    this.menu = find("#cluster-menu");
    this.loading = Promise.resolve();
    this.addButton = find("[data-add-cluster]");
    this.offers = find("[data-offers]");
    this.addButton?.addEventListener("click", (event) => {
      event.preventDefault();
      this.#openMenu("", this.addButton);
    });
    this.menu.addEventListener("toggle", ({ newState }) => {
      if (newState === "closed" && document.activeElement === document.body) this.opener.focus({ preventScroll: true });
    });
    this.menu.addEventListener("click", ({ target }) => target.closest("summary") && pinTop(this.menu));
    // The menu names the leader, so it is out of date once a fault has begun or ended.
    this.menu.addEventListener(
      "htmx:before:request",
      ({ target }) => target.matches("form") && this.menu.hidePopover(),
    );
    if (this.addButton && queryParameter("add")) this.addButton.click();
    writeToUrl({ add: "" });
  }

  nameOf(cluster) {
    const button = make("button", { type: "button", "aria-haspopup": "dialog" }, `Cluster ${cluster}`);
    button.addEventListener("click", () => this.#openMenu(`${cluster}/`, button));
    return button;
  }

  async #openMenu(path, opener) {
    const { menu } = this;
    this.opener = opener;
    // htmx resolves without a new menu after an error, and also while an earlier request is in flight.
    const load = () => {
      menu.hidePopover();
      menu.replaceChildren();
      return globalThis.htmx.ajax("GET", menu.dataset.url + path, { source: menu, target: menu });
    };
    const loading = Promise.allSettled([this.loading.then(load)]); // main.js reports failures
    this.loading = loading;
    await loading;
    if (loading !== this.loading || !menu.hasChildNodes()) return;
    menu.showPopover();
    placeAt(menu, opener);
    menu.focus({ preventScroll: true });
  }

  /** @param {object | null} now the body of /api/map/now/; null before the first */
  update(picture, now, canSteer) {
    // The picture of a redistribution may have a cluster that has retired since, and so has no menu.
    for (const name of now ? findAll(".map-names [data-cluster]", picture.root) : [])
      find("button", name).disabled = !now.clusters.includes(Number(name.dataset.cluster));
    const isIdle = canSteer && Boolean(now) && !now.redistribution && !now.adding;
    attribute(picture.root, "data-idle", isIdle && "");
    const needy = isIdle ? clustersToFill(now).filter((cluster) => picture.layout?.lands.has(cluster)) : [];
    if (needy.join() !== this.needy?.join()) {
      const offer = find("template", this.offers).content.firstElementChild;
      for (const button of findAll("button", this.offers)) button.remove();
      for (const cluster of needy) {
        const button = this.offers.appendChild(offer.cloneNode(true));
        button.setAttribute("formaction", `${this.menu.dataset.url}${cluster}/fill/`);
        button.setAttribute("aria-label", `${button.textContent}: cluster ${cluster}`);
      }
    }
    this.needy = needy;
    this.place(picture);
  }

  place(picture) {
    findAll("button", this.offers).forEach((button, index) => {
      const land = picture.lands?.get(this.needy[index]);
      if (!land) return;
      const { x, y, r } = picture.onScreen(land);
      const isNameOnLeft = picture.layout.lands.get(this.needy[index])?.open?.x > 0;
      const shift = isNameOnLeft ? Math.max(0, button.offsetWidth / 2 - r) : 0;
      Object.assign(button.style, { left: `${x + shift}px`, top: `${y}px` });
    });
  }
}
