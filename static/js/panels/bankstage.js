/**
 * The stage on a page of the site. At rest it shows the store's view. It follows a subject (../stage/subject.js) in
 * beats when asked to, by a click on an element with `data-follow`, or by the URL's parameter `follow`. Both hold the
 * subject as a word: "tx:<id>", "slot:<cluster>.<slot>", "election:<cluster>.<round>.<node>", "node:<id>",
 * "cut:<cluster>", "heal:<cluster>", "move:<source>.<batch>" or "read:<id>", then "@" and any time at which the subject
 * is under way. "clip:<redistribution>.<batch>" is a batch that its redistribution has kept.
 */

import { VERBS } from "../base/declared.js";
import { queryParameter, writeToUrl } from "../base/query.js";
import { attribute, find, isEnteringSince, show } from "../base/dom.js";
import { afterPress } from "../base/press.js";
import { Paced } from "../base/paced.js";
import { sitePath } from "../base/site.js";
import { rangeWords } from "../feed/select.js";
import { Awaited } from "../stage/awaited.js";
import { clockOf } from "../stage/player.js";
import { instantScene, restScene } from "../stage/scene.js";
import { Stage } from "../stage/stage.js";
import { followWordOf, parseClipWord } from "../stage/address.js";
import { placeBeside, toggleDrawer } from "../shell/drawer.js";
import { fallbackText, markSlowMotion } from "../shell/frame.js";
import { replayActions } from "./replay.js";
import { isOffline, restCaption } from "./restcaption.js";
import { toast } from "../shell/toasts.js";

/** At rest the logs move on at most this often, so that they can be read. A change of a node is drawn sooner. */
const REST_MS = 900;
const CHANGE_MS = 200;
/** Nodes report up to this much later than one another. */
const REPORTS_MS = 450;
/** A live subject that has not ended by then is shown as far as it has come, and is given up after the second time. */
const PATIENCE_MS = [2_000, 30_000];
/** How many events before and after a paused view are searched for the messages that are on their way. */
const INSTANT_EVENTS = 600;

/** A recording opens a second before its first notable event. */
const NEAR_US = 1_500_000;

const loadBeats = async () => (await import("bank/stage/beats.js")).beatsOf;

/** The cards of a batch or a bulk stand for many accounts. */
const openStatement = (id) => location.assign(sitePath(/^\d+$/.test(id) ? `accounts/${id}/` : "accounts/"));

export class BankStage {
  /**
   * @param {object} shell what main.js passes to a page's `start`
   * @param {{onLink?: (a: string, b: string) => void, rests?: boolean}} [options] without `rests`, only beats are shown
   */
  constructor(shell, { onLink, rests = true } = {}) {
    this.shell = shell;
    this.store = shell.store;
    this.root = find("#stage");
    this.stage = new Stage(this.root, {
      ...(find("[data-drawer]") && { node: (id) => this.#actOn(() => toggleDrawer(id)) }),
      ...(onLink && { link: (ids) => this.#actOn(() => onLink(...ids.split(" "))) }),
      ...("live" in document.body.dataset && { account: openStatement }),
      ...(rests && { slot: (id, element) => this.#offerSlot(id, element) }),
    });
    this.player = this.stage.player;
    /** Set while a subject is being waited for or fetched. Its `stop` ends that. */
    this.pending = null;
    this.player.addEventListener("beat", () => markSlowMotion(clockOf(this.player)));
    Object.assign(shell.actions, replayActions(this.stage));
    if (!rests) return;
    this.store.ask("slots");
    this.paced = new Paced(() => afterPress(this.root, () => this.#rest()), REST_MS);
    this.changes = new Paced((view) => this.paced.update(view, true), CHANGE_MS);
    this.player.addEventListener("close", () => this.close());
    this.store.subscribe((view) => this.#onView(view));
    document.addEventListener("click", ({ target }) => {
      const word = target.closest("[data-follow]")?.dataset.follow;
      if (!word) return;
      target.closest("[popover]")?.hidePopover();
      this.root.scrollIntoView({ block: "nearest" });
      this.follow(word);
    });
    const goLive = shell.actions.live;
    shell.actions.live = () => {
      this.close();
      goLive();
    };
    this.wordToOpen = queryParameter("follow");
    this.introduces = !queryParameter("t");
  }

  /** Stop following, and show the view again. */
  close() {
    this.pending?.stop();
    this.pending = null;
    this.player.close();
    markSlowMotion(null);
    this.#leadBackTo("");
    writeToUrl({ follow: "" });
    this.#rest();
  }

  #leadBackTo(address) {
    const link = find("[data-back]", this.root);
    show(link, Boolean(address));
    if (address) attribute(link, "href", address);
  }

  sayWhenCalm(caption) {
    this.calmCaption = caption;
    this.#rest();
  }

  #onView(view) {
    const { store } = this;
    if (!view.run) return;
    attribute(this.root, "data-held", store.held ? "" : null);
    if (this.wordToOpen && store.source) {
      this.follow(this.wordToOpen, 0);
      this.wordToOpen = "";
    }
    const { cuts, nodes } = view;
    const key = JSON.stringify([cuts, Object.values(nodes).map(({ up, role }) => [up, role]), store.held, store.paused && view.q, store.isConnected]);
    if (key !== this.restKey) this.changes.update(view, store.paused);
    else this.paced.update(view);
    this.restKey = key;
  }

  #rest() {
    const { store, player } = this;
    const { view } = store;
    if (player.isOpen || !view.run || !this.paced) return;
    const opening = this.#openingCaption();
    const event = store.paused && !opening ? store.currentEvent : null;
    const around = event && view.src !== "judged" && store.timeline.player.around(INSTANT_EVENTS);
    const scene = around ? instantScene(around.state, around.events, event) : restScene(view);
    if (!around && view.src !== "judged") for (const cluster of scene.clusters) cluster.holds = rangeWords(view, view.clusters[cluster.id]);
    const caption = opening || this.#captionOf(event ?? (store.held && view.feed.at(-1)));
    if (isOffline(store)) scene.rates = {};
    const hasBand = Boolean(find("#transfer", this.root));
    this.stage.show({ ...scene, hasBand, hasForm: hasBand && !store.held }, this.pending?.caption ?? caption);
    attribute(this.root, "data-still", store.paused ? "" : null);
    const button = find("[data-follow-current]", this.root);
    attribute(button, "data-follow", event ? followWordOf(event, view) : "");
    show(button, Boolean(button.dataset.follow));
  }

  /** A bank's recording first says what there is to see, unless its link names a moment. Others open at a finding. */
  #openingCaption() {
    const { store } = this;
    if ("replayReady" in document.body.dataset) this.openedAt ??= store.timeline.clock;
    const isOfABank = !store.live && store.view.src === "live";
    if (!this.introduces || !isOfABank || !store.paused || store.timeline.clock !== (this.openedAt ?? store.timeline.clock)) return "";
    const fault = this.shell.moves.marks.next(store.view.q, 1, "fault");
    const isNear = fault?.k in VERBS && fault.ts - store.timeline.clock < NEAR_US;
    const what = isNear ? `A recording, just before n${fault.n} ${VERBS[fault.k]}` : `A recording: ${find("[data-replays]").textContent}`;
    return `${what}. Press Play, or a mark on its time line.`;
  }

  #captionOf(told) {
    const { store } = this;
    return told ? `${this.shell.narrate(told, "plain") ?? fallbackText(told)}.` : restCaption(store, this.calmCaption);
  }

  #begin(caption, stop = () => {}) {
    this.close();
    this.pending = { caption, stop };
    this.player.say(caption);
    this.root.dispatchEvent(new Event("following"));
    return this.pending;
  }

  /**
   * Play a subject of the past, or say why it cannot be played.
   * @param {number} [askedAt] when the visitor asked for it; 0 if by the page's address
   */
  async follow(word, askedAt = performance.now()) {
    const pending = this.#begin("Reading the recording…");
    if (!this.store.live) this.shell.moves.play(false);
    const { beats, problem } = await import("bank/panels/recall.js")
      .then(({ recall }) => recall(this.store, word))
      .catch((error) => ({ beats: [], problem: `The recording cannot be read: ${error.message}` }));
    if (this.pending !== pending) return;
    this.pending = null;
    if (beats.length === 0) {
      this.close();
      if (this.paced) toast(problem, "warn");
      else this.player.say(problem);
      return;
    }
    if (isEnteringSince(askedAt)) {
      this.close();
      toast("The replay was not started, because you were entering a transfer.");
      return;
    }
    if (this.paced) writeToUrl({ follow: word });
    this.#leadBackTo(parseClipWord(word)?.back);
    this.stage.play(beats);
  }

  /**
   * Play what is about to happen on the live bank, or say why it cannot be played. What takes only one beat, such as a
   * follower's death, is not played, since the live picture shows it. Nor is anything played once the visitor has begun
   * to enter a transfer.
   * @param {(event: object) => boolean} isFirst recognizes the subject's first event
   */
  async expect(caption, isFirst) {
    const awaited = new Awaited(this.store, isFirst);
    const pending = this.#begin(caption, awaited.stop);
    const started = performance.now();
    let [wasOver, isFinal, problem] = [false, false, ""];
    while (!isFinal) {
      await new Promise((resolve) => { setTimeout(resolve, REPORTS_MS); });
      if (this.pending !== pending) return;
      const waitedMs = performance.now() - started;
      const { beats, isOver, mayGoOn, isBehind } = await loadBeats().then((beatsOf) => awaited.look(beatsOf)).catch((error) => {
        problem = error.message;
        return { beats: [] };
      });
      if (this.pending !== pending) return;
      isFinal = wasOver || Boolean(problem) || (waitedMs > PATIENCE_MS[1] && !isBehind);
      wasOver = isOver && !mayGoOn;
      const isOneBeat = isFinal && isOver && beats.length === 1;
      if (!this.player.isOpen && (isOneBeat || isEnteringSince(started))) {
        this.close();
        return;
      }
      if (beats.length < (isFinal ? 1 : 2) || (!isFinal && waitedMs < PATIENCE_MS[0])) continue;
      if (isFinal && !isOver) beats.at(-1).note ||= `Its end had not reached the site after ${PATIENCE_MS[1] / 1e3} s.`;
      if (this.player.isOpen) this.player.extend(beats, !isFinal);
      else this.stage.play(beats, { grows: !isFinal });
      writeToUrl({ follow: awaited.word });
    }
    awaited.stop();
    if (this.player.isOpen) this.player.extend(this.player.beats, false);
    else this.close();
    if (problem || !this.player.isOpen) {
      toast(`Nothing ${this.player.isOpen ? "more " : ""}is played: ${problem || `no event of it has reached the site in ${PATIENCE_MS[1] / 1e3} s`}.`, "bad");
    }
  }

  #offerSlot(id, element) {
    const [cluster, slot] = id.split(" ");
    const { beats, index, isOpen } = this.player;
    const entry = this.store.view.paxos[cluster]?.slots.find(({ s }) => s === Number(slot));
    const menu = find("[data-slot-menu]", this.root);
    attribute(find("[data-follow]", menu), "data-follow", `slot:${cluster}.${slot}@${entry?.ts ?? (isOpen ? beats[index].ts : this.store.view.ts)}`);
    attribute(find("[data-why]", menu), "data-why", `slot ${id}`);
    menu.showPopover();
    placeBeside(menu, element);
    find("button", menu).focus();
  }

  /** What is seen in a replay is past, so a click on it must not reach the live bank. */
  #actOn(act) {
    if (!this.player.isOpen) return act();
    this.player.play(false);
    return toast("This is a replay. “What if?” lets you interfere with it; “Back to live” leads to the real bank.");
  }
}
