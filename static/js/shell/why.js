/**
 * The "Why?" dialog, which shows a chain of causes computed by ../feed/causes.js. Clicking an element with `data-why` opens it.
 * The attribute's value is the question: "node <id>", "slot <cluster> <number>" or "tx <id>".
 */

import { REPORTED_STATES } from "../base/declared.js";
import { find, make } from "../base/dom.js";
import { timeOfDay } from "../base/format.js";
import { read } from "../base/rest.js";
import { markTerms } from "./terms.js";
import { toast } from "./toasts.js";

/** How many recent events are searched for the steps of a transaction. */
const SEARCHED_EVENTS = 20_000;

export class Why {
  /**
   * @param {import("../feed/store.js").Store} store
   * @param {Function} narrate turns a trace event into a sentence
   * @param {string} replayUrl the URL of the page that shows a recording at a given time
   */
  constructor(store, narrate, replayUrl) {
    this.store = store;
    this.narrate = narrate;
    this.replayUrl = replayUrl;
    this.chain = null;
    this.dialog = find("#why-dialog");
    document.addEventListener("click", (event) => {
      const button = event.target.closest?.("[data-why]");
      if (!button) return;
      event.preventDefault();
      this.open(button.dataset.why).catch((error) => toast(`No answer: ${error.message}`, "bad"));
    });
  }

  /** @param {string} question in the format of `data-why` */
  async open(question) {
    this.causes = await import("../feed/causes.js");
    const [kind, ...ids] = question.split(" ");
    this.chain = this.#computeChain(kind, ids);
    if (!this.chain) return;
    this.#render();
    // Each question gets a new element, so that a late response to an earlier question is not shown.
    const locksBox = make("div");
    find("[data-why-locks]", this.dialog).replaceChildren(locksBox);
    const canListLocks = kind === "node" && REPORTED_STATES.has(this.store.view.nodes[ids[0]]?.up);
    const showsPresent = this.store.live && !this.store.held;
    if (canListLocks && showsPresent) this.#showLocks(Number(ids[0]), locksBox);
    if (this.dialog.open) this.dialog.close();
    this.dialog.showModal();
  }

  /** Redraw the same chain after the texts' level of detail has changed. */
  redrawText() {
    if (this.dialog.open) this.#render();
  }

  #render() {
    const { title, links } = this.chain;
    find("[data-why-title]", this.dialog).textContent = title;
    const list = find("[data-why-links]", this.dialog);
    list.replaceChildren(...links.map((cause) => this.#chainItem(cause)));
    if (!links.length) list.append(make("li", { class: "muted" }, "The history on this page does not reach back that far."));
    // The items are new, so markTerms() must assign the tab stops again.
    delete list.dataset.tabStops;
    markTerms(list);
  }

  #computeChain(kind, ids) {
    const { view } = this.store;
    const { whyNode, whySlot, whyTransaction } = this.causes;
    if (kind === "node") return whyNode(view, Number(ids[0]));
    if (kind === "slot") return whySlot(view, Number(ids[0]), Number(ids[1]));
    if (kind === "tx") return whyTransaction(view, ids[0], this.store.recent(SEARCHED_EVENTS));
    return null;
  }

  /** A `cause` has either a trace `event`, or a finished sentence in `words`. */
  #chainItem(cause) {
    const sentence = cause.event ? this.narrate(cause.event) : cause.words;
    const ts = cause.event?.ts ?? cause.ts;
    return make("li", {}, make("p", {}, sentence), this.#replayLink(ts, cause.event?.q));
  }

  /** A link to the recording at the time `ts`. `q` is the event's sequence number. */
  #replayLink(ts, q) {
    const url = new URL(this.replayUrl, location.href);
    url.search = new URLSearchParams({ recording: this.store.view.run, t: ts, ...(q ? { q } : {}) });
    return make("a", { class: "small", href: url.href }, timeOfDay(ts));
  }

  async #showLocks(node, root) {
    try {
      const locks = this.causes.lockWords(this.store.view, await read(`nodes/${node}/locks/`));
      if (!locks.length) return;
      const txButton = (tx) => make("button", { class: "button button-s", type: "button", "data-why": `tx ${tx}` }, "Why?");
      const items = locks.map(({ words, tx }) => make("li", {}, words, " ", ...(tx ? [txButton(tx)] : [])));
      root.append(make("h3", {}, "Locks it holds"), make("ul", {}, ...items));
    } catch (error) {
      root.append(make("p", { class: "muted small" }, `Its locks could not be fetched: ${error.message}`));
    }
  }
}

/** A button that opens the dialog. */
export const whyButton = (question, label) => make("button", {
  class: "why-button", type: "button", "data-why": question, "aria-label": label,
}, "Why?");
