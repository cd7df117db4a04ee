/**
 * The map of the running bank. It follows the redistribution that the page is about, or else the one that is in hand.
 * Owners come from the trace, so dots fly when their batches flip; figures and new ties are polled.
 */

import { queryParameter, writeToUrl } from "../base/query.js";
import { attribute, find, findAll, make, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { dotNear, flippedBy, frozenIn, ownersAfter, ownersIn, plainPicture, tiesBetween } from "../map/dots.js";
import { BankMap } from "../map/map.js";
import { Sightings } from "../map/sightings.js";
import { isOver } from "../map/story.js";
import { fetchJson, post, read, repeat } from "../base/rest.js";
import { hasMajority } from "../feed/select.js";
import { followWordOfMove, isTracedMove } from "../stage/address.js";
import { markSlowMotion } from "../shell/frame.js";
import { toast } from "../shell/toasts.js";
import { ClusterControls, MoveForm } from "./steering.js";

const POLL_MS = 500;
/** Each poll asks every node for its traffic, so there are fewer while no redistribution is shown. */
const REST_POLL_MS = 1_000;
/** Beside a result, only the clusters' states are kept up to date. */
const RESULT_POLL_MS = 2_000;
const NEW_TIES_MAX = 70;
const PARTNERS_MAX = 100_000;
/** The picture of the present traffic costs the site much more than its figures do. */
const PICTURE_MS = 15_000;

const isPlanOrResult = (run) => isOver(run) || run?.status === "planned";

/** The buttons for a redistribution, or for none. */
function buttonsFor(run, now) {
  if (!run) return ["terms", "plan", "redistribute", now?.few && "few"];
  if (run.status === "planning") return ["abort"];
  if (run.status === "planned") return run.continues ? [] : ["save", "apply"];
  if (run.step === "measuring") return [];
  if (!isOver(run)) return { running: ["pause"], paused: ["abort", "resume"] }[run.status] ?? [];
  if (run.status === "refused" && !run.own_traffic && run.cause !== "down") return ["save", "again", "own"];
  return ["save", "again", run.progress.moved > 0 && "rollback", "redistribute"];
}

export class LiveMap extends EventTarget {
  /** Dispatches "step" when the redistribution has taken one. */
  constructor({ store, actions }) {
    super();
    this.store = store;
    this.root = find("#stage");
    this.form = find("#map-commands");
    const run = JSON.parse(find("#redistribution").textContent);
    this.key = run?.id ?? "";
    this.isPlanPage = this.key !== "";
    this.tale = { picture: null, run, batches: [], series: [], now: null };
    this.next = 0;
    this.wanted = { state: queryParameter("state"), account: Number(queryParameter("account")) };
    if (queryParameter("play")) this.wanted.plays = true;
    writeToUrl({ play: "" });
    this.clusterControls = new ClusterControls();
    this.map = new BankMap(this.root, {
      nameOf: (cluster) => this.clusterControls.nameOf(cluster),
      partners: (account) => read(`map/accounts/${account}/?limit=${PARTNERS_MAX}`),
      links: (account) => this.#linksOf(account),
      onChoice: (account) => writeToUrl({ account }),
    });
    const { card, picture } = this.map.view;
    if (find("[data-move]")) this.moveForm = new MoveForm(card);
    picture.addEventListener("layout", () => this.clusterControls.place(picture));
    this.root.addEventListener("submit", (event) => event.target.matches("[data-steers]") && this.#onSteer(event));
    this.map.player.addEventListener("beat", () => {
      writeToUrl({ state: this.map.player.isPlaying || this.map.player.index === this.#home() ? "" : this.map.state });
      markSlowMotion(isOver(this.tale.run) && this.map.player.index < this.#home() ? "" : null, "an earlier step");
      this.#showButtons();
    });
    actions.save = () => this.#save().catch((error) => toast(`Not saved: ${error.message}`, "bad"));
    actions.again = () => this.map.open(this.tale, { state: this.map.player.beats[0].kind, plays: true });
    const resume = actions.live;
    actions.live = () => (store.held || this.isPlanPage ? resume() : this.#leaveRun());
    this.form.addEventListener("submit", (event) => this.#onCommand(event));
    this.sightings = new Sightings();
    store.onEvents((events) => this.sightings.note(events, store.head));
    store.subscribe(() => this.#onView());
    const showError = (error) => text(this.map.player.parts.note, `The map is not up to date: ${error.message}`);
    this.polling = Promise.resolve();
    /** Polls never overlap. */
    this.pollInTurn = () => {
      this.polling = this.polling.then(() => this.#poll()).catch(showError);
      return this.polling;
    };
    repeat(this.pollInTurn, () => this.#pollMs(), showError);
  }

  #pollMs() {
    if (isOver(this.tale.run)) return RESULT_POLL_MS;
    return this.tale.run ? POLL_MS : REST_POLL_MS;
  }

  /** From a plan or a result to the map of the present. */
  #leaveRun() {
    if (!isPlanOrResult(this.tale.run)) return;
    this.#focusMap();
    this.polling = this.polling.then(() => this.#turnTo(""));
    this.pollInTurn();
  }

  /** For when the control that has the focus is about to disappear. */
  #focusMap() {
    this.map.view.picture.surface.focus({ preventScroll: true });
  }

  /** The index of the beat at which the page opens. */
  #home() {
    return this.tale.run ? this.map.player.beats.length - 1 : 0;
  }

  async #poll() {
    const now = await read("map/now/");
    if (this.isSending) return;
    if (!this.isPlanPage) this.#keepUp(now);
    const before = this.tale.run;
    this.now = now;
    const clusters = this.#clustersOf(now);
    if (isOver(before) && this.hasPolled) {
      text(this.map.player.parts.note, "");
      const isSame = String(clusters.drained) === String(this.tale.drained);
      Object.assign(this.tale, clusters);
      if (isSame) this.#showButtons();
      else this.#show(false);
      return;
    }
    const { run = null, batches = [] } = this.key ? await this.#readRun(now) : {};
    const hasStepped = !this.hasPolled || run?.step !== before?.step || run?.status !== before?.status || run?.state !== before?.state;
    const tale = { ...this.tale, ...clusters, run, batches, now: isOver(run) ? null : now };
    if (isOver(run) && run.started) tale.series = (await read(`redistributions/${this.key}/`)).series;
    tale.picture = await this.#readPicture(tale) || this.tale.picture;
    // The picture stays the same object, so that nothing is laid out again.
    if (isOver(run) && run.observed && !isOver(before)) tale.picture.ties_after = (await read(`redistributions/${this.key}/picture/`)).ties_after;
    Object.assign(this, { tale, hasPolled: true });
    if (tale.picture) this.#show((run?.id ?? "") !== (this.map.tale?.run?.id ?? ""));
    if (hasStepped) this.dispatchEvent(new Event("step"));
  }

  #clustersOf({ clusters, states }) {
    const { head } = this.store;
    return {
      drained: clusters.filter((_, index) => states[index] === "drained"),
      down: clusters.filter((cluster) => cluster in head.clusters && !hasMajority(head, cluster)),
    };
  }

  /** The Shards page follows each new redistribution. It shows a plan or a result until the bank changes again. */
  #keepUp(now) {
    const { redistribution, states, adding } = now;
    const { run } = this.tale;
    const active = redistribution?.id;
    if (this.begun) this.#turnTo(this.begun);
    else if (active && active !== this.key) this.#turnTo(active);
    else if (!active && isPlanOrResult(run)) {
      const { inc, moves } = this.store.head;
      const bank = JSON.stringify([inc, states.map((state) => state === "active"), Boolean(adding)]);
      const haveOthersMoved = moves.some(({ plan, ts }) => plan !== this.key && ts > 1_000 * Date.parse(run.ended ?? run.created));
      const { drained, down } = this.#clustersOf(now);
      const hasDrainedStopped = down.some((cluster) => drained.includes(cluster) && !this.tale.down?.includes(cluster));
      if (haveOthersMoved || hasDrainedStopped || bank !== (this.restingBank ??= bank)) this.#turnTo("");
    }
  }

  #turnTo(key) {
    Object.assign(this, { key, begun: "", next: 0, restingBank: null, pictureOf: "", tale: { ...this.tale, run: null, batches: [], series: [] } });
  }

  async #readRun(now) {
    if (now.redistribution?.id === this.key && !now.redistribution.started) return { run: now.redistribution };
    let { batches } = this.tale;
    for (;;) {
      const page = await read(`redistributions/${this.key}/batches/?after=${this.next}`);
      if (page.batches.length) batches = [...batches.filter(({ number }) => number < this.next), ...page.batches];
      const hasMore = page.next > this.next && page.batches.length > 0 && isOver(page.redistribution);
      this.next = page.next;
      if (!hasMore) return { run: page.redistribution, batches };
    }
  }

  /** A redistribution has a picture from its state "groups" on, and targets from "plan" on. */
  async #readPicture({ run, now, picture }) {
    const { head } = this.store;
    if (run?.state === "traffic" && !isOver(run)) {
      const isPlain = this.pictureOf === "plain";
      this.pictureOf = head.run ? "plain" : "";
      return isPlain ? picture : head.run && plainPicture(head);
    }
    const wanted = run ? `${run.id} ${run.state === "groups"}` : `${now.few?.transfers.length} ${this.map.state === "groups" || picture?.per_idle_dot > 1 ? now.epoch : ""}`;
    const isOld = !this.pictureOf || performance.now() - this.picturedAt > (wanted === this.pictureOf ? PICTURE_MS : PICTURE_MS / 5);
    // A picture that is being looked into stays.
    const isInUse = !run && this.pictureOf && (this.map.view.card.account || this.store.held || (this.map.state === "groups" && wanted === this.pictureOf));
    const hasGrown = !run && picture?.clusters.length < now.clusters.length;
    if (picture && !hasGrown && (isInUse || (run ? wanted === this.pictureOf : !isOld))) return picture;
    const fresh = await read(run ? `redistributions/${run.id}/picture/` : "map/");
    Object.assign(this, { pictureOf: wanted, picturedAt: performance.now() });
    return fresh;
  }

  #show(isNewRun) {
    const { map, store, wanted } = this;
    const { run, now } = this.tale;
    const tale = this.#shownTale();
    // It hides the banner of experiments for good, which would push the picture aside just as the result comes.
    if (run && !isOver(run)) attribute(this.form, "data-under-way", "");
    attribute(this.root, "data-resting", run ? null : "");
    map.player.hasKeys = Boolean(run) || "presenting" in document.documentElement.dataset;
    this.#readPresent(tale);
    if (!map.player.isOpen || isNewRun || (this.hasPolled && (wanted.state || wanted.plays))) {
      const { state, plays } = wanted;
      map.open(tale, { state: plays ? "plan" : state || (run ? "" : "traffic"), plays: Boolean(run) && (plays || (!isOver(run) && !state)) });
    } else map.update(tale);
    if (this.hasPolled) {
      if (wanted.account > 0 && wanted.account <= tale.picture.accounts) map.view.card.choose(wanted.account, true);
      this.wanted = {};
    }
    const isPresent = map.state === "traffic" ? !run || run.state === "traffic" : map.state === "move" && now?.source !== "ambient";
    if (now && isPresent && !store.held && tale.picture.verdict !== "few") this.#addTies(tale);
    this.#showButtons();
  }

  /** The traffic and figures of the present say nothing about an earlier moment. */
  #shownTale() {
    const { store, tale } = this;
    if (!store.held) {
      this.heldPicture = null;
      return tale;
    }
    this.heldPicture ??= plainPicture(store.view);
    return { ...tale, now: null, drained: [], picture: tale.run ? tale.picture : this.heldPicture };
  }

  /** A poll has the transfers of the last seconds, so it repeats those of the polls before. */
  #addTies({ picture, now }) {
    const seen = this.seenTies;
    this.seenTies = new Set(now.ties.map(String));
    const { owners } = this.map.present ?? picture;
    const fresh = now.ties.filter((tie) => !seen?.has(String(tie))).slice(0, NEW_TIES_MAX);
    this.map.view.picture.addTies(tiesBetween(picture, owners, fresh), 1.3 * this.#pollMs());
  }

  #onView() {
    const { map, store } = this;
    if (!store.view.run) return;
    attribute(this.root, "data-held", store.held && !this.isPlanPage ? "" : null);
    // The dots need not wait for the site's answer.
    if (!this.tale.picture && (!this.tale.run || this.tale.run.step === "observing")) this.tale.picture = plainPicture(store.view);
    // The dots of a move wait for its plan, so that they fly once.
    if (!this.tale.picture || this.isSending || this.wanted.plays) return;
    if (!map.player.isOpen || store.held !== this.wasHeld) {
      this.wasHeld = store.held;
      this.#show(false);
    } else if (this.#readPresent(map.tale)) {
      map.draw();
      this.#showButtons();
    }
  }

  /** Returns whether an owner or a batch has changed. */
  #readPresent({ picture, batches, run }) {
    const { view, held } = this.store;
    const inputs = [picture, batches.length && batches, view.owners, view.moves];
    if (!view.run || inputs.every((input, index) => input === this.inputs?.[index])) return false;
    this.inputs = inputs;
    // The trace lacks the flip of a leader that died, until the site has read the shard map.
    const flipped = held || !run ? [] : flippedBy(batches);
    // A picture lacks the clusters that were added after it.
    const drawable = (owner, dot) => (picture.clusters.includes(owner) ? owner : picture.owners[dot]);
    const owners = ownersAfter({ owners: ownersIn(view, picture, picture.owners).map(drawable) }, flipped);
    this.map.present = { owners, frozen: isOver(run) ? [] : frozenIn(view, picture) };
    return true;
  }

  /** Where the stage plays the newest batch that `isWanted`; "" if the trace has none any more. */
  #stageAddress(isWanted) {
    const move = this.store.view.moves?.findLast((entry) => entry.plan === this.key && isWanted(entry));
    return move ? `/?follow=${followWordOfMove(move)}` : "";
  }

  #showButtons() {
    const { run, now } = this.tale;
    const names = buttonsFor(run, now);
    const seen = this.sightings.bestOf(this.key);
    const followed = run && ["move", "result"].includes(this.map.state)
      && (seen ? `/?follow=${followWordOfMove(seen)}` : this.#stageAddress(isTracedMove) || this.#stageAddress(() => true));
    if (!this.isPlanPage && (isOver(run) || names.includes("apply"))) names.push("live");
    if (followed) names.push("follow");
    if (this.map.state === "groups") names.push("by-hand");
    const isAtHome = !this.store.held && !this.isSending && this.map.player.index === this.#home() && (!run || isOver(run));
    this.clusterControls.update(this.map.view.picture, isAtHome ? this.now : null);
    for (const button of findAll("[data-command]", this.root)) {
      const { command } = button.dataset;
      show(button, names.includes(command));
      if (command === "follow" && followed) attribute(button, "href", followed);
      if (command === "few" && now?.few) text(button, `Move only my ${count(new Set(now.few.transfers.flat()).size)} accounts`);
      if (command === "rollback" && run) attribute(button, "formaction", `/redistributions/${run.id}/rollback/`);
    }
  }

  #linksOf(account) {
    const why = make("a", { href: `/redistributions/${this.key && `${this.key}/`}?account=${account}#why` }, "Why?");
    if (this.isPlanPage) {
      why.addEventListener("click", (event) => {
        event.preventDefault();
        globalThis.htmx.ajax("GET", why.href.replace("#why", ""), { target: "#why", swap: "outerHTML show:#why:top" });
      });
    }
    const { picture } = this.tale;
    const hasPartners = !["few", "too_little"].includes(picture.verdict) && picture.loads[dotNear(picture, account)] > 0;
    const batch = this.key && this.#stageAddress(({ accounts }) => accounts.includes(account));
    return [
      why, make("a", { href: `/accounts/${account}/` }, "Balance"),
      ...(hasPartners ? [make("a", { href: `/shards/by-hand/?account=${account}` }, "Divide by hand")] : []),
      ...(batch ? [make("a", { href: batch }, "Its batch")] : []),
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
    if (this.isSending) return;
    const { target: form, submitter } = event;
    form.closest("[popover]")?.hidePopover();
    if (!form.closest(".map-card")) this.#focusMap();
    // The polls report on a form that takes long.
    this.isSending = form.dataset.steers !== "slowly";
    attribute(this.form, "data-under-way", "");
    this.#showButtons();
    this.map.player.say("The site is working on it…");
    try {
      const address = submitter?.getAttribute("formaction") ?? form.action;
      const { redistribution } = await fetchJson(address, { method: "POST", body: new FormData(form), headers: { accept: "application/json" } });
      await this.polling;
      this.store.resume();
      if (redistribution) {
        if (form.closest(".map-card")) this.#focusMap();
        this.map.view.card.choose(0);
        Object.assign(this, { begun: redistribution, wanted: { plays: true } });
      }
    } catch (error) {
      toast(error.message, "bad");
    }
    this.isSending = false;
    if (!this.begun) this.#show(false);
    await this.pollInTurn();
  }

  async #save() {
    const { save } = await import("bank/stage/save.js");
    await save(this.root, [{ caption: "Redistribution", tale: { ...this.tale, now: null, down: [] } }], "../map/savedmap.js", ["map"]);
  }
}
