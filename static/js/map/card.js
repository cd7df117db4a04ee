/** Choosing an account on the map, by pointer or keys, and the card that tells of it and its partners. */

import { attribute, make, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { dotNear, dotOf, shortName } from "./dots.js";
import { dotsOf, netsIn, weighed } from "./nets.js";
import { hueOf } from "./paint.js";

const PARTNERS_LISTED = 8;

const transfers = (number) => `${count(number)} transfer${number === 1 ? "" : "s"}`;

export const chipOf = (name, cluster) => make("span", { class: "tag cluster-tag", "data-hue": hueOf(cluster) }, shortName(String(name)));

function whereabouts(picture, dot, owner) {
  if (!owner) return "Not opened yet.";
  const [home, target] = [picture.owners[dot], picture.targets?.[dot]];
  let where = `In cluster ${owner}`;
  if (target && target !== home) {
    where += target === owner ? `, moved from cluster ${home}` : `, planned for cluster ${target}`;
  }
  const own = picture.groups?.[dot];
  const mates = own >= 0 ? picture.groups.filter((group) => group === own).length : 0;
  return `${where}.${mates ? ` Its group has ${count(mates)} ${picture.per_dot > 1 ? "dots" : "accounts"}.` : ""}`;
}

export class AccountCard extends EventTarget {
  /**
   * Dispatches "choice" after each choice, and "range", with the other end as its detail, for one with Shift.
   * @param {import("./motion.js").MapPicture} picture
   * @param {object} [sources]
   * @param {(account: number) => Promise<object>} [sources.partners] all of them, as from /api/map/accounts/N/
   * @param {string} [sources.period] when those were counted, if not as by that route
   * @param {(account: number) => Element[]} [sources.links]
   * @param {(account: number | "") => void} [sources.onChoice]
   */
  constructor(root, picture, sources = {}) {
    super();
    Object.assign(this, { picture, sources, account: 0, zooms: false, told: null });
    this.parts = { title: make("strong"), where: make("p"), partners: make("p", { class: "map-partners" }), links: make("p", { class: "map-links" }) };
    const close = make("button", { type: "button", class: "button button-s", "data-card": "close" }, "Show all");
    this.element = make("div", { class: "map-card", hidden: "" }, make("div", { role: "status" }, make("p", { class: "map-card-head" }, this.parts.title, close), this.parts.where, this.parts.partners, this.parts.links));
    root.append(this.element);
    close.addEventListener("click", () => {
      this.choose(0);
      picture.surface.focus({ preventScroll: true });
    });
    picture.surface.addEventListener("click", ({ offsetX, offsetY, shiftKey }) => {
      const account = picture.scene?.picture.dots[picture.dotAt(offsetX, offsetY)] ?? 0;
      if (shiftKey && account && this.account) this.#reach(account);
      else this.choose(account, true);
    });
    picture.surface.addEventListener("keydown", (event) => picture.scene && this.#onKey(event));
  }

  /** 0 chooses none. */
  async choose(account, zooms = false) {
    Object.assign(this, { account, net: null, end: account, zooms, told: null, failure: "", shown: null });
    this.sources.onChoice?.(account || "");
    show(this.element, account > 0);
    this.dispatchEvent(new Event("choice"));
    if (!account) {
      this.picture.setFocus(null);
      return;
    }
    this.parts.links.replaceChildren(...this.sources.links?.(account) ?? []);
    this.update();
    await this.reload();
  }

  /** Show one `Net` (nets.js) in place of an account. */
  chooseNet(net) {
    this.choose(0);
    this.net = net;
    show(this.element, true);
    this.parts.links.replaceChildren();
    this.picture.setFocus({ dot: -1, partners: net.ends, nets: [net] });
    this.shown = { picture: this.picture.scene.picture };
    this.update();
  }

  #tellOfNet({ ends, weight }) {
    const { picture, owners } = this.picture.scene;
    const clusters = new Set(ends.map((dot) => owners[dot])).size;
    const state = clusters > 1 ? `It is cut: its accounts are in ${clusters} clusters.` : "Here it is whole, in one cluster.";
    const groups = new Set(ends.map((dot) => picture.groups[dot]).filter((group) => group >= 0)).size;
    const cause = clusters > 1 && groups > 1 ? ` They belong to ${groups} different groups.` : "";
    text(this.parts.title, `A net of ${ends.length}`);
    text(this.parts.where, `${transfers(weight)} had exactly these accounts. ${state}${cause}`);
    this.parts.partners.replaceChildren(make("span"), ...ends.map((dot) => chipOf(picture.dots[dot], owners[dot])));
  }

  #reach(end) {
    this.end = end;
    this.dispatchEvent(new CustomEvent("range", { detail: end }));
  }

  /** Ask for the partners again. */
  async reload() {
    if (!this.account || !this.sources.partners) return;
    const asked = this.sources.partners(this.account)
      .then((told) => ({ told }), ({ message }) => ({ failure: message }));
    this.asked = asked;
    const answer = await asked;
    if (asked !== this.asked || !this.account) return;
    Object.assign(this, answer, { shown: null });
    this.update();
  }

  update() {
    const { picture, owners } = this.picture.scene;
    attribute(this.element, "data-net", this.net && "");
    if (this.net && this.shown.picture !== picture) this.choose(0);
    if (this.net) this.#tellOfNet(this.net);
    if (!this.account || (this.shown?.picture === picture && this.shown.owners === owners)) return;
    const { account, told } = this;
    const dot = told ? dotOf(picture, owners, account, told.cluster) : dotNear(picture, account);
    const isOwnDot = picture.dots[dot] === account;
    // The picture's ties are only a sample, so they count only where the site knows no partner.
    const drawn = isOwnDot ? weighed(picture.ties.filter((ends) => ends.includes(dot))) : [];
    const partners = this.#partnersOf(dotsOf(drawn).filter((other) => other !== dot));
    this.partners = partners.filter((partner) => owners[partner.dot]).map((partner) => partner.dot);
    const focus = { dot, account, partners: this.partners, nets: told?.nets.length ? netsIn(picture, told.nets) : drawn };
    if (this.shown?.picture !== picture) this.picture.setFocus(focus, this.zooms);
    this.shown = { picture, owners };
    text(this.parts.title, this.told?.name ?? picture.names?.[this.account] ?? `Account ${this.account}`);
    this.parts.title.classList.toggle("is-long", this.parts.title.textContent.length > 20);
    text(this.parts.where, isOwnDot ? whereabouts(picture, dot, owners[dot]) : `${told ? `In cluster ${told.cluster}. ` : ""}The map has too few dots for all, so another stands for it.`);
    if (isOwnDot && focus.nets.length < told?.nets.length) this.parts.where.append(" Nets with accounts that have no dot are not drawn.");
    const chips = partners.slice(0, PARTNERS_LISTED).map((partner) => chipOf(partner.name ?? partner.account, partner.cluster));
    this.parts.partners.replaceChildren(make("span", {}, this.#summaryOf(partners, owners[dot])), ...chips);
  }

  #partnersOf(tied) {
    const { picture, owners } = this.picture.scene;
    const drawn = tied.map((other) => ({ account: picture.dots[other] }));
    const known = this.told?.partners.length ? this.told.partners : drawn;
    return known.map((partner) => {
      const near = dotNear(picture, partner.account);
      return picture.dots[near] === partner.account ? { ...partner, dot: near, cluster: owners[near] } : partner;
    });
  }

  #summaryOf(partners, owner) {
    if (this.sources.partners && !this.told) return this.failure || "Counting its partners…";
    const period = this.told?.is_of_plan ? "in the plan's traffic" : this.sources.period ?? "in the last ten minutes";
    if (partners.length === 0) return this.told ? `No transfer ${period} has this account.` : "It is in none of the transfers drawn.";
    const elsewhere = partners.filter(({ cluster }) => cluster !== owner);
    const away = `${count(elsewhere.length)} of ${count(partners.length)} partners elsewhere`;
    if (!this.told?.partners.length) return `In the transfers drawn, ${away}`;
    if (this.told.partner_count > partners.length) return `${count(this.told.partner_count)} partners`;
    return `${transfers(this.told.transactions)} ${period}; ${away}`;
  }

  /** Left and right go by number, and with Shift span a range. Up and down go to a partner. */
  #onKey(event) {
    const { picture } = this.picture.scene;
    const dot = this.account ? dotNear(picture, this.account) : -1;
    const others = this.account ? this.partners : [];
    const next = { ArrowLeft: dot - 1, ArrowRight: dot + 1, ArrowUp: others.at(-1) ?? dot, ArrowDown: others[0] ?? dot }[event.key];
    const accountAt = (index) => picture.dots[Math.max(0, Math.min(picture.dots.length - 1, index))];
    const step = event.shiftKey && this.account && { ArrowLeft: -1, ArrowRight: 1 }[event.key];
    if (step) this.#reach(accountAt(dotNear(picture, this.end) + step));
    else if (next !== undefined) this.choose(accountAt(next), this.zooms);
    else if (event.key === "Enter" && this.account) this.choose(this.account, !this.zooms);
    else if (event.key === "Escape" && (this.account || this.net)) this.choose(0);
    else return;
    event.preventDefault();
    event.stopPropagation();
  }
}
