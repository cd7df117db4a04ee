/**
 * The map of the running bank. It follows the redistribution that the page is about, or else the one that is in hand.
 * Owners come from the trace, so dots fly when their batches flip; figures and new ties are polled.
 *
 * `situationOf` (map/story.js) names the states that it can be in, and `#form` those of a form that was sent.
 */

import { queryParameter, writeToUrl } from "../base/query.js";
import { attribute, find, make, text } from "../base/dom.js";
import { dotNear, flippedBy, frozenIn, ownersAfter, ownersIn, plainPicture, tiesBetween } from "../map/dots.js";
import { BankMap } from "../map/map.js";
import { failoversIn, whatBecameOf } from "../map/since.js";
import { isOver, situationOf } from "../map/story.js";
import { when } from "../map/idioms.js";
import { fetchJson, post, read, repeat } from "../base/rest.js";
import { sitePath } from "../base/site.js";
import { hasMajority } from "../feed/select.js";
import { clipAddress } from "../stage/address.js";
import { markSlowMotion, OFFLINE_CAPTION } from "../shell/frame.js";
import { toast } from "../shell/toasts.js";
import { showAmbient } from "./ambient.js";
import { MapCommands } from "./mapcommands.js";
import { MapFinder } from "./mapfinder.js";
import { MapPictures } from "./mappictures.js";
import { ClusterControls, MoveForm } from "./steering.js";

/** By situation. Beside a result, only what has become of it is kept up to date. */
const POLL_MS = { rest: 1_000, refused: 2_000, result: 2_000 };
const UNDER_WAY_POLL_MS = 500;
const NEW_TIES_MAX = 70;
const PARTNERS_MAX = 100_000;

/** Whether a redistribution stands still, so that the bank may go on without it. */
const isPlanOrResult = (run) => ["waiting", "refused", "result"].includes(situationOf(run));
const showsPresent = (run, state) => state === "move" || (state === "traffic" && (!run || run.state === "traffic"));
const stepOf = (run) => `${run?.step} ${run?.status} ${run?.state}`;

export class LiveMap extends EventTarget {
  /** A form is "idle", "sending", "awaited", or has "begun" a redistribution, whose `key` the next poll turns to. */
  #form = { is: "idle" };
  /** What the address or a form has asked to see first: a `state`, an `account`, or that it `plays`. */
  #wanted;
  /** The newest body of /api/map/now/; null before the first. */
  #now = null;
  #pictures = new MapPictures();
  #polling = Promise.resolve();

  /** Dispatches "content" after each poll, and "step" when the redistribution has taken one. */
  constructor({ store, actions }) {
    super();
    this.store = store;
    this.root = find("#stage");
    const run = JSON.parse(find("#redistribution").textContent);
    this.isPlanPage = run !== null;
    this.content = { picture: null, now: null };
    this.#turnTo(run?.id ?? "");
    this.#wanted = {
      state: queryParameter("state"),
      account: Number(queryParameter("account")),
      plays: Boolean(queryParameter("play")),
    };
    this.content.run = run;
    this.shown.isWatched = !isOver(run) || this.#wanted.plays;
    writeToUrl({ play: "" });
    this.commands = new MapCommands(this.root);
    this.clusterControls = new ClusterControls();
    this.map = new BankMap(this.root, {
      nameOf: (cluster) => this.clusterControls.nameOf(cluster),
      partners: (account) =>
        read(`map/accounts/${account}/?limit=${PARTNERS_MAX}${this.key && `&redistribution=${this.key}`}`),
      links: (account) => this.#linksOf(account),
      onChoice: (account) => writeToUrl({ account }),
    });
    this.finder = new MapFinder(this.map.view.card);
    this.#listen(actions);
    // Every poll settles, so `repeat` has no error to report.
    repeat(
      () => this.#pollInTurn({ isShared: true }),
      () => this.#pollMs(),
      reportError,
    );
  }

  /** The id of the redistribution that is shown; "" for none. */
  get key() {
    return this.shown.key;
  }

  #listen(actions) {
    const { map, store, root } = this;
    const { card, picture } = map.view;
    if (find("[data-move]")) this.moveForm = new MoveForm(card);
    picture.addEventListener("layout", () => this.clusterControls.place(picture));
    root.addEventListener("submit", (event) => event.target.matches("[data-steers]") && this.#onSteer(event));
    find("#map-commands").addEventListener("submit", (event) => this.#onCommand(event));
    map.player.addEventListener("beat", () => {
      writeToUrl({ state: map.player.isPlaying || this.#isAtHome() ? "" : map.state });
      this.#showControls();
    });
    actions.save = () => this.#save().catch((error) => toast(`Not saved: ${error.message}`, "bad"));
    actions.again = () => map.open(map.content, { state: map.player.beats[0].kind, plays: true });
    const resume = actions.live;
    actions.live = () => (store.held ? resume() : this.#leaveRun());
    store.subscribe(() => this.#onView());
  }

  get #isOffline() {
    return !this.store.isConnected;
  }

  #pollMs() {
    return POLL_MS[situationOf(this.content.run)] ?? UNDER_WAY_POLL_MS;
  }

  /** Polls never overlap. One that follows the visitor's own action must not share an older answer. */
  #pollInTurn({ isShared = false } = {}) {
    this.#polling = this.#polling
      .then(() => this.#poll(isShared))
      .catch((error) => {
        if (!this.#isOffline) text(this.map.player.parts.note, `The map is not up to date: ${error.message}`);
        else if (this.map.content) this.#show();
      });
    return this.#polling;
  }

  /** From a plan or a result to the map of the present. */
  #leaveRun() {
    if (!isPlanOrResult(this.content.run)) return;
    if (this.isPlanPage) {
      location.assign(sitePath("shards/"));
      return;
    }
    this.#focusMap();
    this.#polling = this.#polling.then(() => this.#turnTo(""));
    this.#pollInTurn();
  }

  /** For when the control that has the focus is about to disappear. */
  #focusMap() {
    this.map.view.picture.surface.focus({ preventScroll: true });
  }

  /** Whether it shows the beat at which the page opens. */
  #isAtHome() {
    const { index, beats } = this.map.player;
    return index === (this.content.run ? beats.length - 1 : 0);
  }

  async #poll(isShared) {
    const now = await read(`map/now/${isShared ? "?shared=true" : ""}`);
    if (this.#form.is === "sending") return;
    const ofClusters = this.#clustersOf(now);
    if (!this.isPlanPage) this.#keepUp(now, ofClusters);
    const [before, isFirst] = [this.content.run, this.#now === null];
    const isFinal = isOver(before) && !isFirst && this.shown.incarnation === this.store.head.inc;
    const content = { ...(isFinal ? this.content : await this.#readContent(now)), ...ofClusters, polledAt: Date.now() };
    const fate = isPlanOrResult(content.run)
      ? whatBecameOf(content, now, this.store.head)
      : { since: "", isMovable: false };
    this.content = { ...content, ...fate, isOld: isOver(content.run) && (!this.shown.isWatched || fate.since !== "") };
    this.content.failovers = failoversIn(content, this.store.head);
    this.#now = now;
    if (content.picture) this.#show();
    this.dispatchEvent(new Event("content"));
    if (isFirst || stepOf(content.run) !== stepOf(before)) this.dispatchEvent(new Event("step"));
  }

  #clustersOf({ clusters, states, change }) {
    const { head } = this.store;
    return {
      change,
      drained: clusters.filter((_, index) => states[index] === "drained"),
      down: clusters.filter((cluster) => cluster in head.clusters && !hasMajority(head, cluster)),
    };
  }

  /** The Shards page follows each new redistribution. It shows a plan or a result until the bank changes again. */
  #keepUp(now, ofClusters) {
    const active = now.redistribution?.id;
    if (this.#form.is === "begun") {
      this.#turnTo(this.#form.key);
      this.#form = { is: "idle" };
    } else if (active && active !== this.key) this.#turnTo(active);
    else if (!active && isPlanOrResult(this.content.run) && this.#hasBankChanged(now, ofClusters)) this.#turnTo("");
  }

  #hasBankChanged({ clusters, states, adding }, { drained, down }) {
    const { run, picture, down: wasDown = [] } = this.content;
    // A cluster that is resized retires while its drain still plays.
    if (picture?.clusters.some((cluster) => !clusters.includes(cluster))) return !this.map.player.isPlaying;
    const { inc, moves } = this.store.head;
    const bank = JSON.stringify([inc, states.map((state) => state === "active"), Boolean(adding)]);
    const haveOthersMoved = moves.some(
      ({ plan, ts }) => plan !== this.key && ts > 1_000 * Date.parse(run.ended ?? run.created),
    );
    const hasDrainedStopped = down.some((cluster) => drained.includes(cluster) && !wasDown.includes(cluster));
    return haveOthersMoved || hasDrainedStopped || bank !== (this.shown.restingBank ??= bank);
  }

  #turnTo(key) {
    /** What is known of the redistribution that is shown. It `isWatched` if the visitor has seen it happen. */
    this.shown = { key, nextBatch: 0, isWatched: true };
    this.content = { ...this.content, run: null, batches: [], series: [], timeline: null };
    this.#pictures.forget();
  }

  async #readContent(now) {
    const { map, store } = this;
    this.shown.incarnation = store.head.inc;
    const { run = null, batches = [], readUs } = this.key ? await this.#readRun(now) : {};
    const content = { ...this.content, run, batches, readUs, now: isOver(run) ? null : now };
    const isInUse = !map.view.card.element.hidden || store.held;
    content.picture = await this.#pictures.pictureFor(content, { head: store.head, state: map.state, isInUse });
    if (run?.started && (this.isPlanPage || isOver(run)))
      content.timeline = await read(`redistributions/${this.key}/timeline/`);
    if (!isOver(run) || !run.started) return content;
    content.series = (await read(`redistributions/${this.key}/`)).series;
    // The picture stays the same object, so that nothing is laid out again.
    if (run.observed) content.picture.ties_after ??= (await read(`redistributions/${this.key}/picture/`)).ties_after;
    return content;
  }

  async #readRun(now) {
    const { shown } = this;
    if (now.redistribution?.id === shown.key && !now.redistribution.started) return { run: now.redistribution };
    let { batches } = this.content;
    for (;;) {
      const page = await read(`redistributions/${shown.key}/batches/?after=${shown.nextBatch}`);
      if (page.batches.length) batches = [...batches.filter(({ number }) => number < shown.nextBatch), ...page.batches];
      const hasMore = page.next > shown.nextBatch && page.batches.length > 0 && isOver(page.redistribution);
      shown.nextBatch = page.next;
      if (!hasMore) return { run: page.redistribution, batches, readUs: page.now_us };
    }
  }

  #show() {
    const { map, root } = this;
    const content = this.#shownContent();
    // It hides the banner of experiments for good, which would push the picture aside just as the result comes.
    if (content.run && !isOver(content.run)) attribute(find("#map-commands"), "data-under-way", "");
    attribute(root, "data-resting", content.run ? null : "");
    map.player.hasKeys = Boolean(content.run) || "presenting" in document.documentElement.dataset;
    this.#readPresent(content);
    this.#tell(content);
    this.#addTies(content);
    this.#showControls();
  }

  /** Another redistribution opens anew, and so does the first answer if something is wanted. */
  #tell(content) {
    const { map } = this;
    const { state, plays, account } = this.#wanted;
    const { run, picture } = content;
    const isAnswered = this.#now !== null;
    const isAnother = !map.player.isOpen || run?.id !== map.content.run?.id;
    if (isAnother || (isAnswered && (state || plays))) map.open(content, openingOf(run, this.#wanted));
    else map.update(content);
    if (!isAnswered) return;
    if (account > 0 && account <= picture.accounts) map.view.card.choose(account, true);
    this.#wanted = {};
  }

  /** The traffic and figures of the present say nothing about an earlier moment. */
  #shownContent() {
    const { store } = this;
    const content = { ...this.content, meanwhile: this.#form.meanwhile };
    if (!store.held) {
      this.heldPicture = null;
      return this.#isOffline && !isOver(content.run) ? { ...content, offlineCaption: OFFLINE_CAPTION } : content;
    }
    this.heldPicture ??= plainPicture(store.view);
    return {
      ...content,
      now: null,
      drained: [],
      failovers: [],
      picture: content.run ? content.picture : this.heldPicture,
    };
  }

  /** A poll has the transfers of the last seconds, so it repeats those of the polls before. */
  #addTies({ picture, run, now, offlineCaption }) {
    const { map } = this;
    const isLive = now && showsPresent(run, map.state) && !offlineCaption;
    const { ties, ambient_ties: ambient } = isLive ? now : { ties: [], ambient_ties: [] };
    const seen = this.seenTies ?? new Set();
    this.seenTies = new Set([...ties, ...ambient].map(String));
    const { owners } = map.present ?? picture;
    const fresh = (some) =>
      tiesBetween(picture, owners, some.filter((tie) => !seen.has(String(tie))).slice(0, NEW_TIES_MAX));
    const withinMs = 1.3 * this.#pollMs();
    map.view.picture.showAmbient(!run && ambient.length ? fresh(ambient) : null, withinMs);
    for (const tie of ambient) seen.add(String(tie));
    if (isLive && now.headline.of === "flowing" && picture.verdict !== "few")
      map.view.picture.addTies(fresh(ties), withinMs);
  }

  #onView() {
    const { map, store } = this;
    if (!store.view.run) return;
    if (!this.isPlanPage) showAmbient(store.head);
    attribute(this.root, "data-held", store.held && !this.isPlanPage ? "" : null);
    this.content.picture ??= this.#earlyPicture();
    // The dots of a move wait for its plan, so that they fly once.
    if (!this.content.picture || this.#form.is === "sending" || this.#wanted.plays) return;
    const clock = store.held ? "held" : this.#isOffline ? "stopped" : "running";
    if (!map.player.isOpen || clock !== this.clock) {
      this.clock = clock;
      this.#show();
    } else if (this.#readPresent(map.content)) {
      map.draw();
      this.#showControls();
    }
  }

  /** The dots need not wait for the site's answer, unless they have moved, and so may stand in groups. */
  #earlyPicture() {
    const { view } = this.store;
    const { run } = this.content;
    const isPlain = run ? run.step === "observing" : Object.keys(view.owners ?? {}).length === 0;
    return isPlain ? plainPicture(view) : null;
  }

  /** Returns whether an owner or a batch has changed. */
  #readPresent({ picture, batches, run }) {
    const { view, held } = this.store;
    const inputs = [picture, batches.length && batches, view.owners, view.moves, isOver(run)];
    if (!view.run || inputs.every((input, index) => input === this.inputs?.[index])) return false;
    this.inputs = inputs;
    // The trace lacks the flip of a leader that died, until the site has read the shard map.
    const flipped = held || !run ? [] : flippedBy(batches);
    // A picture lacks the clusters that were added after it.
    const drawable = (owner, dot) => (picture.clusters.includes(owner) ? owner : picture.owners[dot]);
    const owners = ownersAfter({ owners: ownersIn(view, picture, picture.owners).map(drawable) }, flipped);
    this.map.present = isOver(run) ? null : { owners, frozen: frozenIn(view, picture) };
    return true;
  }

  #showControls() {
    const { map, store, content } = this;
    this.commands.update(content, map.state);
    this.finder.update();
    const showsBank = !this.isPlanPage && this.#isAtHome() && (!content.run || isOver(content.run));
    const canSteer = showsBank && !store.held && !this.#isOffline && this.#form.is !== "sending";
    this.clusterControls.update(map.view.picture, this.#now, canSteer);
    this.#markTime();
  }

  /** The header says LIVE only while the map shows the present. */
  #markTime() {
    const { run, since } = this.content;
    if (isOver(run)) markSlowMotion("", `ended ${when(Date.parse(run.ended))}`);
    else if (run && since) markSlowMotion("", `planned ${when(Date.parse(run.created))}`);
    else markSlowMotion(null);
  }

  #linksOf(account) {
    const why = make(
      "a",
      { href: sitePath(`redistributions/${this.key && `${this.key}/`}?account=${account}#why`) },
      "Why?",
    );
    if (this.isPlanPage) {
      why.addEventListener("click", (event) => {
        event.preventDefault();
        globalThis.htmx.ajax("GET", why.href.replace("#why", ""), { target: "#why", swap: "outerMorph show:top" });
      });
    }
    const { picture, batches, timeline } = this.content;
    const hasPartners =
      !["few", "too_little"].includes(picture.verdict) && picture.loads[dotNear(picture, account)] > 0;
    const isKept = ({ number }) => timeline?.clips.some((clip) => clip.number === number);
    const batch = batches.filter(isKept).findLast(({ dots }) => dots.some((dot) => picture.dots[dot] === account));
    return [
      why,
      make("a", { href: sitePath(`accounts/${account}/`) }, "Balance"),
      ...(hasPartners ? [make("a", { href: sitePath(`shards/by-hand/?account=${account}`) }, "Divide by hand")] : []),
      ...(batch ? [make("a", { href: clipAddress(this.key, batch.number) }, "Its batch")] : []),
    ];
  }

  /** These commands leave the page as it is, so that the dots stay where they are. */
  async #onCommand(event) {
    const { command } = event.submitter.dataset;
    if (!["apply", "pause", "resume", "abort"].includes(command)) return;
    event.preventDefault();
    event.stopPropagation();
    try {
      await post(`redistributions/${this.key}/${command}/`, event.target);
      const { player } = this.map;
      player.goto(player.beats.length - 1);
      player.play(true);
    } catch (error) {
      toast(error.message, "bad");
    }
  }

  /** The Shards page stays too. The page of another redistribution gives way to the result. */
  async #onSteer(event) {
    if (this.isPlanPage) return;
    event.preventDefault();
    event.stopPropagation();
    if (this.#form.is === "sending") return;
    const { target: form, submitter } = event;
    form.closest("[popover]")?.hidePopover();
    if (!form.closest(".map-card")) this.#focusMap();
    const { steers, meanwhile = "The site is working on it…" } = form.dataset;
    // The polls report on a form that takes long, and until they do, the caption is `meanwhile`.
    this.#form = steers === "slowly" ? { is: "awaited", meanwhile } : { is: "sending" };
    attribute(find("#map-commands"), "data-under-way", "");
    this.#showControls();
    this.map.player.say(meanwhile);
    const key = await this.#send(form, submitter?.getAttribute("formaction") ?? form.action);
    this.#form = key ? { is: "begun", key } : { is: "idle" };
    if (key) {
      if (form.closest(".map-card")) this.#focusMap();
      this.map.view.card.choose(0);
      this.#wanted = { plays: true };
    } else this.#show();
    await this.#pollInTurn();
  }

  /** Returns the id of the redistribution that the form has begun, if any. */
  async #send(form, address) {
    try {
      const { redistribution } = await fetchJson(address, {
        method: "POST",
        body: new FormData(form),
        headers: { accept: "application/json" },
      });
      await this.#polling;
      this.store.resume();
      return redistribution;
    } catch (error) {
      toast(error.message, "bad");
      return null;
    }
  }

  async #save() {
    const { save } = await import("bank/stage/save.js");
    const content = { ...this.content, now: null, down: [], change: null, since: "", isOld: false, isMovable: false };
    await save(this.root, [{ caption: "Redistribution", content }], "../map/savedmap.js", ["map"]);
  }
}

function openingOf(run, { state, plays }) {
  if (!run) return { state: state || "traffic" };
  return plays ? { state: "plan", plays } : { state, plays: !isOver(run) && !state };
}
