/** Choosing an account on the map, by pointer or keys, and the card that tells of it and its partners. */

import { make, show, text } from "../dom.js";
import { count } from "../format.js";
import { dotNear } from "./dots.js";
import { hueOf } from "./paint.js";

const PARTNERS_LISTED = 8;

export class AccountCard {
  /**
   * @param {import("./picture.js").MapPicture} picture
   * @param {object} [sources]
   * @param {(account: number) => Promise<{account: number, cluster: number}[]>} [sources.partners] more than the picture's ties show
   * @param {(account: number) => Element[]} [sources.links]
   * @param {(account: number | "") => void} [sources.onChoice]
   */
  constructor(root, picture, sources = {}) {
    Object.assign(this, { picture, sources, account: 0, zooms: false, more: [] });
    this.parts = { title: make("strong"), where: make("p"), partners: make("p", { class: "map-partners" }), links: make("p", { class: "map-links" }) };
    const close = make("button", { type: "button", class: "button button-s", "data-card": "close" }, "Show all");
    this.element = make("div", { class: "map-card", role: "status", hidden: "" }, make("p", { class: "map-card-head" }, this.parts.title, close), this.parts.where, this.parts.partners, this.parts.links);
    root.append(this.element);
    close.addEventListener("click", () => {
      this.choose(0);
      picture.surface.focus({ preventScroll: true });
    });
    picture.surface.addEventListener("click", ({ offsetX, offsetY }) => this.choose(picture.scene.picture.dots[picture.dotAt(offsetX, offsetY)] ?? 0, true));
    picture.surface.addEventListener("keydown", (event) => this.#onKey(event));
  }

  /** 0 chooses none. An account without a dot of its own gives the next dot. */
  async choose(wanted, zooms = false) {
    const { picture } = this.picture.scene;
    const account = wanted && picture.dots[dotNear(picture, wanted)];
    Object.assign(this, { account, zooms, more: [], failure: "", shown: null });
    this.sources.onChoice?.(account || "");
    show(this.element, account > 0);
    if (!account) {
      this.picture.setFocus(null);
      return;
    }
    this.parts.links.replaceChildren(...this.sources.links?.(account) ?? []);
    this.update();
    if (!this.sources.partners) return;
    const answer = await this.sources.partners(account).then((more) => ({ more }), ({ message }) => ({ failure: message }));
    if (account !== this.account) return;
    Object.assign(this, answer, { shown: null });
    this.update();
  }

  update() {
    const { picture, owners } = this.picture.scene;
    if (!this.account || (this.shown?.picture === picture && this.shown.owners === owners)) return;
    const dot = dotNear(picture, this.account);
    const tied = picture.ties.filter((ends) => ends.includes(dot)).map(([payer, payee]) => (payer === dot ? payee : payer));
    const drawn = this.more.map(({ account }) => dotNear(picture, account)).filter((other, index) => picture.dots[other] === this.more[index].account);
    this.partners = [...new Set([...drawn, ...tied])];
    if (this.shown?.picture !== picture) this.picture.setFocus({ dot, partners: this.partners }, this.zooms);
    this.shown = { picture, owners };
    const target = picture.targets?.[dot];
    let where = `In cluster ${owners[dot]}`;
    if (target && target !== picture.owners[dot]) where += target === owners[dot] ? `, moved from cluster ${picture.owners[dot]}` : `, to move to cluster ${target}`;
    const mates = picture.groups[dot] < 0 ? 0 : picture.groups.filter((group) => group === picture.groups[dot]).length;
    text(this.parts.title, `Account ${picture.dots[dot]}`);
    text(this.parts.where, `${where}.${mates ? ` Its group has ${count(mates)} ${picture.per_dot > 1 ? "dots" : "accounts"}.` : ""}`);
    const away = this.partners.filter((other) => owners[other] !== owners[dot]).length;
    const summary = this.partners.length ? `${count(away)} of ${count(this.partners.length)} partners elsewhere` : this.failure || "No partner is known.";
    const chips = this.partners.slice(0, PARTNERS_LISTED).map((other) => make("span", { class: "tag cluster-tag", "data-hue": hueOf(owners[other]) }, String(picture.dots[other])));
    this.parts.partners.replaceChildren(make("span", {}, summary), ...chips);
  }

  /** Left and right go by number, up and down to a partner. */
  #onKey(event) {
    const { picture } = this.picture.scene;
    const dot = this.account ? dotNear(picture, this.account) : -1;
    const others = this.account ? this.partners : [];
    const next = { ArrowLeft: dot - 1, ArrowRight: dot + 1, ArrowUp: others.at(-1) ?? dot, ArrowDown: others[0] ?? dot }[event.key];
    if (next !== undefined) this.choose(picture.dots[Math.max(0, Math.min(picture.dots.length - 1, next))], this.zooms);
    else if (event.key === "Enter" && this.account) this.choose(this.account, !this.zooms);
    else if (event.key === "Escape" && this.account) this.choose(0);
    else return;
    event.preventDefault();
    event.stopPropagation();
  }
}
