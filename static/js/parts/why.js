/**
 * The "Why?" dialog, which shows a chain of causes computed by ../why.js. Clicking an element with `data-why` opens it.
 * The attribute's value is the question: "node <id>", "slot <cluster> <number>" or "tx <id>".
 */

import { find, make } from "../dom.js";
import { timeOfDay } from "../format.js";
import { read } from "../rest.js";
import { lockWords, whyNode, whySlot, whyTransaction } from "../why.js";
import { markTerms } from "./terms.js";

/** How many recent events are searched for the steps of a transaction. */
const LOOK_BACK = 20_000;
/**
 * The states in which a node cannot list its locks. A "failed" node still can: it only simulates a disconnection.
 */
const UNRESPONSIVE = new Set(["down", "paused"]);

export class Why {
  /**
   * @param {import("../store.js").Store} store
   * @param {Function} narrate
   * @param {string} page the URL of the page that shows a recording at a given time
   */
  constructor(store, narrate, page) {
    this.store = store;
    this.narrate = narrate;
    this.page = page;
    this.chain = null;
    this.dialog = find("#why-dialog");
    document.addEventListener("click", (event) => {
      const button = event.target.closest?.("[data-why]");
      if (!button) return;
      event.preventDefault();
      this.open(button.dataset.why);
    });
  }

  /** @param {string} what the question, in the format of `data-why` */
  open(what) {
    const [kind, ...rest] = what.split(" ");
    this.chain = this.#chain(kind, rest);
    if (!this.chain) return;
    this.#render();
    // Each question gets a new element, so that a late response to an earlier question is not shown.
    const locks = make("div");
    find("[data-why-locks]", this.dialog).replaceChildren(locks);
    const canListLocks = kind === "node" && !UNRESPONSIVE.has(this.store.view.nodes[rest[0]]?.up);
    if (canListLocks && this.store.live && !this.store.held) this.#locks(Number(rest[0]), locks);
    if (this.dialog.open) this.dialog.close();
    this.dialog.showModal();
  }

  /** Redraw the same chain at a new detail level, without reading the state again. */
  redrawText() {
    if (this.dialog.open) this.#render();
  }

  #render() {
    const { title, links } = this.chain;
    find("[data-why-title]", this.dialog).textContent = title;
    const list = find("[data-why-links]", this.dialog);
    list.replaceChildren(...links.map((link) => this.#link(link)));
    if (!links.length) list.append(make("li", { class: "muted" }, "The history on this page does not reach back that far."));
    delete list.dataset.focusing;
    markTerms(list);
  }

  #chain(kind, rest) {
    const { view } = this.store;
    if (kind === "node") return whyNode(view, Number(rest[0]));
    if (kind === "slot") return whySlot(view, Number(rest[0]), Number(rest[1]));
    if (kind === "tx") return whyTransaction(view, rest[0], this.store.recent(LOOK_BACK));
    return null;
  }

  #link(link) {
    const sentence = link.event ? this.narrate(link.event) : link.words;
    const ts = link.event?.ts ?? link.ts;
    return make("li", {}, make("p", {}, sentence), this.#moment(ts, link.event?.q));
  }

  #moment(ts, q) {
    const address = new URL(this.page, location.href);
    address.search = new URLSearchParams({ recording: this.store.view.run, t: ts, ...(q ? { q } : {}) });
    return make("a", { class: "small", href: address.href }, timeOfDay(ts));
  }

  async #locks(node, root) {
    try {
      const locks = lockWords(this.store.view, await read(`nodes/${node}/locks/`));
      if (!locks.length) return;
      root.append(make("h3", {}, "Locks it holds"), make("ul", {}, ...locks.map(({ words, tx }) => make("li", {}, words, " ",
        ...(tx ? [make("button", { class: "button button-s", type: "button", "data-why": `tx ${tx}` }, "Why?")] : [])))));
    } catch (error) {
      root.append(make("p", { class: "muted small" }, `Its locks could not be fetched: ${error.message}`));
    }
  }
}

/** A button that opens the dialog. */
export const whyButton = (what, label) => make("button", {
  class: "why-button", type: "button", "data-why": what, "aria-label": label,
}, "Why?");
