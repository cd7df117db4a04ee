/**
 * Break Paxos: a board on the stage. Every position is a URL, and the server says what it looks like and which moves it
 * offers. This module fetches positions without a reload, so that the messages are seen to travel.
 */

import { attribute, find, findAll, make } from "../dom.js";
import { placeBeside } from "../parts/drawer.js";
import { toast } from "../parts/toasts.js";
import { Stage } from "../stage/stage.js";
import { grow, placesOf } from "../stage/tries.js";

const PARTS = ["#step-head", "#step-actions", "#step-moves"];

class Board {
  constructor(root) {
    this.root = root;
    this.menu = find("[data-menu]");
    const offer = (kind) => (id, element) => this.#offer(`${kind} ${id}`, element);
    this.stage = new Stage(root, { node: offer("node"), message: offer("message") });
    this.position = null;
    this.#show();
    document.addEventListener("click", (event) => {
      const link = event.target.closest("[data-offer], [data-try], #step-actions a:not(#step-next)");
      if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      this.#go(link.href, true);
    });
    root.addEventListener("dblclick", ({ target }) => {
      const deliver = find(`[data-offers="message ${target.closest(".pill")?.dataset.id}"] a`);
      if (deliver && !root.hasAttribute("aria-busy")) this.#go(deliver.href, true);
    });
    addEventListener("popstate", () => location.search !== this.search && this.#go(location.href, false));
    this.menu.addEventListener("keydown", (event) => {
      const step = { ArrowDown: "nextElementSibling", ArrowUp: "previousElementSibling" }[event.key];
      if (!step) return;
      event.preventDefault();
      event.target[step]?.focus();
    });
  }

  #offer(key, element) {
    const offers = find(`[data-offers="${key}"]`);
    if (!offers || this.root.hasAttribute("aria-busy")) return;
    this.menu.replaceChildren(...[...offers.children].map((link) => link.cloneNode(true)));
    attribute(this.menu, "aria-label", offers.previousElementSibling.textContent);
    element.focus();
    this.menu.showPopover();
    placeBeside(this.menu, find(".body", element) ?? element);
    this.menu.firstElementChild.focus();
  }

  async #go(url, isNew) {
    this.menu.hidePopover();
    this.wanted = url;
    attribute(this.root, "aria-busy", "true");
    let response;
    let page;
    try {
      response = await fetch(url);
      page = new DOMParser().parseFromString(await response.text(), "text/html");
    } catch (error) {
      toast(`The site cannot be reached, so the move was not made: ${error.message}`, "bad");
    }
    if (this.wanted !== url) return;
    attribute(this.root, "aria-busy", null);
    if (!page) return;
    if (!find("#step-picture", page)) {
      location.assign(url); // its page says what is wrong
      return;
    }
    if (isNew && response.url !== location.href) history.pushState(null, "", url);
    const focused = document.activeElement;
    for (const fallback of findAll("noscript", page)) fallback.remove();
    for (const part of PARTS) find(part).replaceWith(find(part, page));
    this.#show();
    if (focused.isConnected) return;
    const heir = focused.matches("[data-try]") ? find("[data-try][aria-current]") : document.getElementById(focused.id);
    (heir ?? find("#step-actions .button-main") ?? find("[data-pick][tabindex='0']")).focus();
  }

  #show() {
    const [before, now] = [this.position, JSON.parse(find("#step-picture").textContent)];
    Object.assign(this, { position: now, search: location.search });
    const isNext = before !== null && now.moves.length > 0 && now.moves.slice(0, -1).join() === before.moves.join();
    const { caption, note } = now;
    if (isNext && now.moves.at(-1).startsWith("drop ")) {
      const staying = new Set(now.scene.messages.map(({ id }) => id));
      this.stage.show({ ...before.scene, messages: before.scene.messages.map((pill) => ({ ...pill, lost: !staying.has(pill.id) })) }, caption);
    }
    for (const [kind, things] of [["message", now.scene.messages], ["node", now.scene.clusters.flatMap(({ nodes }) => nodes)]]) {
      for (const thing of things) if (`${kind} ${thing.id}` === now.pointed) thing.tone = "pointed";
    }
    for (const pill of now.end === "broken" ? now.scene.messages : []) pill.isOld = !pill.tone;
    attribute(this.root, "data-end", now.end || null);
    this.stage.show(now.scene, caption, { travels: isNext, note });
    this.#showTries();
  }

  #showTries() {
    const { start, moves, labels, end } = this.position;
    const key = `tries ${start}`;
    this.tries ??= JSON.parse(sessionStorage.getItem(key)) ?? { label: "start", next: [] };
    const way = grow(this.tries, moves, labels, end === "broken" ? end : null);
    const list = find("[data-tries]");
    list.replaceChildren(...placesOf(this.tries).map(({ attempt, moves: itsMoves, row, drop }) => {
      const url = new URL(start, location.href);
      if (itsMoves.length > 0) url.searchParams.set("moves", itsMoves.join());
      const link = make("a", { "data-try": "", href: url }, attempt.label);
      attribute(link, "data-end", attempt.end ?? null);
      attribute(link, "data-on-way", way.includes(attempt) ? "" : null);
      attribute(link, "aria-current", attempt === way.at(-1) ? "step" : null);
      link.style.gridArea = `${row + 1} / ${itsMoves.length + 1}`;
      link.style.setProperty("--drop", drop);
      return link;
    }));
    const current = find("[aria-current]", list);
    list.scrollTo(current.offsetLeft + 1.5 * current.offsetWidth - list.clientWidth, current.offsetTop + current.offsetHeight + 4 - list.clientHeight);
    sessionStorage.setItem(key, JSON.stringify(this.tries));
  }
}

export function start({ actions }) {
  const root = find("#stage");
  if (!root) return;
  new Board(root);
  actions.back = () => find("#step-undo")?.click();
  actions.forward = () => find("#step-go-on, #step-hint")?.click();
}
