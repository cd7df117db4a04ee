/** The sandbox: the stage with the visitor's hand on it. It keeps the branches, and asks the engine for their beats. */

import { attribute, find } from "../base/dom.js";
import { Stage } from "../stage/stage.js";
import { allowedOffers, allowsTransfers } from "./allowed.js";
import { Branches, movesOf, pathOf } from "./branches.js";
import { dressed } from "./dress.js";
import { Menu, TransferForm } from "./menu.js";
import { offersOn, pointedAt } from "./offers.js";
import { oneValueOf } from "./onevalue/blackboard.js";
import { menuOf, pointedInOneValue } from "./onevalue/choices.js";
import { TimeLine } from "./timeline.js";

/** What follows a move is asked for after this long, so that it does not hold up a second move. */
const LOOK_AHEAD_MS = 120;
const RETRY_MS = 1_500;
const MOVES_AT_ONCE = "[data-pick=offer], [data-pick=deed], [data-pick=crash]";
const ONE_VALUE = { drawing: oneValueOf, menuOf, pointed: pointedInOneValue };

/** The picture of a setup without a bank. That of a small map loads only when it is needed. */
async function ownPictureOf({ one, map }) {
  if (map) return (await import("./sharding/smallmap.js")).SMALL_MAP;
  return one ? ONE_VALUE : undefined;
}

export class Sandbox extends EventTarget {
  /**
   * Dispatches "beat" whenever it shows another beat, or the branches have changed.
   * @param {(request: object) => Promise<object>} engine see engine.js
   * @param {(problem: string) => void} onProblem
   */
  constructor(root, engine, onProblem) {
    super();
    Object.assign(this, { root, engine, onProblem });
    const kinds = ["node", "link", "arc", "message", "account", "fate", "choice"];
    const picks = Object.fromEntries(kinds.map((kind) => [kind, (id, element) => this.offer(kind, id, element)]));
    this.stage = new Stage(root, {
      ...picks,
      adder: (_, element) => this.#offerTransfer(element),
      slot: (_, element) => this.stage.picture.tip.show(element),
      deed: (move) => this.make(move),
      offer: (id) => this.make(`deliver ${id}`),
      crash: (id) => this.make(`restart ${id}`),
    });
    this.stage.picture.svg.addEventListener("contextmenu", (event) => {
      const offer = event.target.closest("[data-pick=offer]");
      if (!offer) return;
      event.preventDefault();
      this.offer("fate", offer.dataset.id, offer);
    });
    // The second click of a double click would repeat the move, or hit the offer that has taken its place.
    const dropRepeat = (event) => event.detail > 1 && event.target.closest(MOVES_AT_ONCE) && event.stopPropagation();
    root.addEventListener("click", dropRepeat, { capture: true });
    this.player = this.stage.player;
    this.player.inTurn = (action) => this.inTurn(action);
    this.menu = new Menu(find("[data-offers]"), (move) => this.make(move));
    this.form = new TransferForm(find("[data-new-transfer]"), (move) => this.make(move));
    this.timeLine = new TimeLine(find("[data-timeline]", root), (...place) => this.#goTo(...place));
    this.branches = new Branches(this.onProblem);
    /** Changes the beats of a branch before they are played: a story writes its captions on them. */
    this.tell = (beats) => beats;
    this.player.addEventListener("beat", () => this.#onBeat());
  }

  get beat() {
    return this.branches.current.beats[this.player.index];
  }

  /** The moves up to the beat that is shown. */
  get path() {
    return pathOf(this.branches.current.beats).slice(0, this.player.index);
  }

  /**
   * The fields of a link that plays all branches again, in another setup, and opens at the same place. In One value, a
   * rule changes how many beats a move takes, so there the place is the end of the moves that lead to it.
   */
  get played() {
    const { branches, player, setup } = this;
    const path = setup.one ? this.path : pathOf(branches.current.beats);
    const tried = branches.all
      .map(({ beats }) => movesOf(pathOf(beats)))
      .filter((moves) => String(moves) !== String(movesOf(path)));
    return { moves: movesOf(path, Boolean(setup.one)), tried, at: setup.one || this.beat.end ? "end" : player.index };
  }

  /**
   * @param {{bank?: string, one?: string, map?: string, rule?: string, kept?: boolean}} setup and an exercise's `start`, `allowed` and `goal`
   * @param {string[][]} lists the moves of each branch
   * @returns {Promise<object[] | null>} the branches; null if another opening has overtaken this one
   */
  async open(setup, lists) {
    const opening = (this.opening = {});
    const [own, ...answers] = await Promise.all([
      ownPictureOf(setup),
      ...lists.map((moves) => this.engine({ ...setup, moves })),
    ]);
    if (this.opening !== opening) return null;
    const refused = answers.find((answer) => answer.refused)?.refused;
    if (answers.some(({ beats }) => beats.length === 0)) throw new Error(refused);
    if (refused) this.onProblem(refused);
    this.#setUp(setup, own);
    this.branches = new Branches(this.onProblem);
    this.stage.picture.opened = null;
    return answers.map(({ beats }) => this.branches.add(beats));
  }

  /** Show no picture, but why there is none. */
  refuse(reason) {
    this.#setUp({});
    this.#clearPicture();
    this.timeLine.clear();
    this.player.close();
    this.player.say(reason);
  }

  /** Draw a bank in another way from now on, or as a ring again. Other setups keep their own picture. */
  drawBankWith(drawing, view) {
    this.ofBank = { drawing, view };
    if (!this.own) this.stage.picture.drawWith(drawing, view);
  }

  #clearPicture() {
    this.stage.picture.scene = null;
    const { drawing, view, subject } = this.own ?? this.ofBank ?? {};
    this.stage.picture.drawWith(drawing, view);
    this.stage.picture.name(subject);
  }

  #setUp(setup, own = undefined) {
    const isOtherMode = own !== this.own;
    Object.assign(this, { setup, own });
    attribute(this.stage.picture.root, "data-chosen", null);
    if (isOtherMode) this.#clearPicture();
  }

  show(branch, index, { plays = false, travels = false } = {}) {
    this.branches.current = branch;
    this.player.open(this.#beats(), { index, plays, grows: !isWhole(branch), travels });
    if (!isWhole(branch)) setTimeout(() => this.#lookAhead(branch), LOOK_AHEAD_MS);
  }

  /** The beats of the current branch as the stage plays them. */
  #beats() {
    const { beats } = this.branches.current;
    if (this.setup.one) return this.tell(beats.map((beat) => ({ ...beat, kind: "sandbox" })));
    if (this.setup.map) return this.own.beatsOf(this.tell(beats), this.setup);
    const scenes = dressed(beats.map(({ scene }) => scene));
    const canAdd =
      allowsTransfers(this.setup) && !beats[0].offers && beats[0].scene.clusters.flatMap(({ owns }) => owns).length > 1;
    return this.tell(beats.map((beat, index) => ({ ...beat, kind: "sandbox", scene: { ...scenes[index], canAdd } })));
  }

  /** Mark the thing that offers `move`, until the next beat. */
  point(move) {
    const pointed = this.own?.pointed ?? pointedAt;
    this.stage.picture.show(pointed(this.player.beats[this.player.index].scene, move));
  }

  offer(kind, id, element) {
    this.player.play(false);
    // While messages land, the picture still has things of the beat before.
    if (this.stage.picture.settle() && !element.isConnected) return;
    const { beat, setup } = this;
    const offers = this.own?.menuOf(beat.scene, kind, id) ?? offersOn(beat, kind, id, Boolean(setup.rule));
    const allowed = allowedOffers(offers, setup);
    if (allowed.length > 0) this.menu.open(allowed, element);
    else if (offers.length > 0) this.onProblem("The exercise allows no move on what you clicked.");
  }

  #offerTransfer(element) {
    this.player.play(false);
    this.form.open(this.beat.scene, element);
  }

  /** Make a move at the beat that is shown. Moves that come faster than their answers are made in turn. */
  make(move) {
    this.player.play(false);
    this.making = this.#enqueue(async () => {
      await this.#make(move);
      this.#focusNextOffer();
    }, "The move was not made");
    return this.making;
  }

  /** Use a control now, or on the run that the pending moves or the pending link will bring. */
  inTurn(action) {
    if (!this.pending) return action();
    return this.#enqueue(async () => {
      if (!this.player.isOpen) return;
      await this.#lookAhead(this.branches.current);
      action();
    }, "That did not work");
  }

  /** Let the controls wait until a link is `opened`. Those that still wait for the run before are dropped. */
  awaitLink(opened) {
    this.player.play(false);
    Object.assign(this, { opened, making: null });
    return this.#holdUntil(opened);
  }

  #enqueue(action, failure) {
    const { opened } = this;
    return this.#holdUntil(
      Promise.resolve(this.pending)
        .then(() => this.opened === opened && action())
        .catch((error) => this.onProblem(`${failure}: ${error.message}`)),
    );
  }

  async #holdUntil(done) {
    const { player } = this;
    this.#setPending(done);
    await done;
    if (this.pending !== done) return;
    this.#setPending(null);
    if (player.isPlaying && !player.timer) player.play(true);
  }

  #setPending(promise) {
    this.pending = promise;
    this.player.isHeld = Boolean(promise);
    attribute(this.root, "aria-busy", promise && "true");
  }

  /** A place on the current branch means that beat of the run which a pending move makes of it. */
  #goTo(branch, index, { plays }) {
    const isOther = branch !== this.branches.current;
    this.player.isPlaying = plays;
    this.inTurn(() => {
      const { all, current } = this.branches;
      this.show(isOther && all.includes(branch) ? branch : current, index, { plays: this.player.isPlaying });
    });
  }

  /** Play may have been pressed since the move was chosen. */
  async #make(move) {
    const { branches, player } = this;
    const [{ index }, { current }] = [player, branches];
    const showMove = (branch) => this.show(branch, index + 1, { travels: true, plays: player.isPlaying });
    const known = branches.find(index, move);
    if (known) return showMove(known);
    if (this.setup.goal && this.beat.reached === undefined)
      return this.onProblem("The start of the exercise is given. Go forward to your turn.");
    const moves = [...movesOf(this.path, true), move];
    const { beats, refused } = await this.engine({ ...this.setup, moves, first: index + 1, ahead: 0 });
    if (this.branches !== branches) return undefined;
    if (refused) return this.onProblem(refused);
    branches.current = current;
    branches.fork(index, beats);
    return showMove(branches.current);
  }

  /** In One value, the keyboard follows the attempt from one message to the next. */
  #focusNextOffer() {
    const { svg } = this.stage.picture;
    if (svg.contains(document.activeElement)) find(".is-next [data-pick=offer]", svg)?.focus({ preventScroll: true });
  }

  async #lookAhead(branch) {
    if (branch === this.branches.current && !isWhole(branch)) await (branch.asked ??= this.#askAhead(branch));
  }

  async #askAhead(branch) {
    try {
      const { beats, refused } = await this.engine({
        ...this.setup,
        moves: movesOf(pathOf(branch.beats), true),
        first: branch.beats.length,
      });
      branch.beats = [...branch.beats, ...beats];
      if (refused) branch.beats.push({ ...branch.beats.pop(), end: "limit", note: refused });
    } catch (error) {
      branch.asked = null;
      if (!branch.hasFailed) this.onProblem(`The next beats have not come: ${error.message}.`);
      branch.hasFailed = true;
      setTimeout(() => this.#lookAhead(branch), RETRY_MS);
      return;
    }
    if (branch !== this.branches.current) return;
    this.player.extend(this.#beats(), false);
    this.#showPlace();
  }

  #onBeat() {
    const { current } = this.branches;
    current.seen = Math.max(current.seen, this.player.index);
    attribute(this.root, "data-end", this.beat.end ?? null);
    if (this.setup.one) attribute(this.stage.picture.root, "data-chosen", this.beat.scene.chosen.join(" "));
    this.menu.close();
    this.#showPlace();
    this.dispatchEvent(new Event("beat"));
  }

  #showPlace() {
    this.timeLine.show(this.branches, this.player.index);
  }
}

/** A board has no beats but its moves. */
const isWhole = ({ beats }) => Boolean(beats.at(-1).end || beats.at(-1).offers);
