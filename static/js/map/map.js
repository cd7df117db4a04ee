/**
 * The map: a picture of who owns which account and who pays whom, and one sentence, in six states. It shows a `Content`
 * (story.js), and needs no site and no store. Its markup is templates/partials/stage.html.
 */

import { attribute, find, make, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { BeatPlayer } from "../stage/player.js";
import { AccountCard } from "./card.js";
import { crossing, flippedAt, flippedBy, FLOWS_MAX, flowsBetween, frozenAt, ownersAfter, sizesAfter, tiesAfter, tiesBetween } from "./dots.js";
import { frameFigures } from "./divisionstory.js";
import { figuresOf } from "./figures.js";
import { hueOf } from "./paint.js";
import { MapPicture } from "./motion.js";
import { lastTrafficOf } from "./atrest.js";
import { beatsOf, drainedIn, factsOf, isOver, originalOf, PHASES, replayOf } from "./story.js";

const REPLAY_TICK_MS = 50;
const SLIDER_STEPS = 200;

/** The picture with its figures, the names of its clusters and the card of an account. */
export class MapView {
  /** @param {object} [sources] see `AccountCard`; `nameOf(cluster)` can give an element in place of a cluster's name */
  constructor(root, sources) {
    this.root = root;
    this.nameOf = sources?.nameOf ?? ((cluster) => `Cluster ${cluster}`);
    root.classList.add("map-picture");
    this.picture = new MapPicture(root);
    this.names = make("div", { class: "map-names" });
    this.figures = ["share", "rate"].map((name) => make("p", { class: "map-figure", "data-figure": name }, make("strong"), make("i", { class: "map-meter" }, make("i"), make("i")), make("span")));
    root.append(this.names, ...this.figures);
    this.card = new AccountCard(root, this.picture, sources);
    this.picture.addEventListener("layout", () => this.#placeNames());
    /** For the console, and for tests. */
    root.map = this.picture;
  }

  /** @param {import("./motion.js").Scene & {state: string, sizes: number[], labels?: string[]}} scene `sizes` count if dots are a sample */
  show(scene, { share = null, rate = null, meters = [] } = {}) {
    const { picture, owners, ties = picture.ties } = scene;
    attribute(this.root, "data-state", scene.state);
    attribute(this.root, "data-layout", scene.layout);
    const isWhole = picture.dots.length === picture.accounts;
    const sizes = isWhole ? picture.clusters.map((cluster) => owners.reduce((sum, owner) => sum + (owner === cluster), 0)) : scene.sizes;
    if ([...this.names.children].map(({ dataset }) => dataset.cluster).join() !== picture.clusters.join()) {
      this.names.replaceChildren(...picture.clusters.map((cluster) => make("p", { "data-cluster": cluster, "data-hue": hueOf(cluster) }, make("strong", {}, this.nameOf(cluster)), " ", make("span"))));
    }
    [...this.names.children].forEach((name, index) => {
      attribute(name, "data-accounts", String(sizes[index]));
      text(name.lastChild, scene.labels?.[index] ?? count(sizes[index]));
    });
    [share, rate].forEach((figure, index) => this.#showFigure(this.figures[index], figure, meters[index]));
    this.picture.show(scene);
    this.card.update();
    const owned = picture.clusters.map((cluster, index) => `cluster ${cluster} ${scene.small?.includes(cluster) ? "is drained" : `owns ${count(sizes[index])}`}`).join(", ");
    const crossed = ties.length ? ` Of ${count(ties.length)} transfers, ${count(crossing(ties, owners))} cross clusters.` : "";
    const range = find("[data-move]", this.card.element) ? " Shift with left or right picks a range." : "";
    attribute(this.picture.surface, "aria-label", `Map of ${count(picture.accounts)} accounts: ${owned}.${crossed} Arrow keys choose an account, Enter zooms.${range}`);
  }

  #showFigure(element, figure, meter) {
    show(element, figure !== null);
    if (!figure) return;
    const [number, bar, label] = element.children;
    if (number.textContent !== figure.values.join(" → ")) {
      number.replaceChildren(...(figure.values.length > 1 ? [make("span", {}, `${figure.values[0]} → `)] : []), make("b", {}, figure.values.at(-1)));
    }
    attribute(element, "data-predicted", figure.isPredicted ? "" : null);
    attribute(element, "data-share", meter ? "" : null);
    attribute(element, "data-of", figure.headline?.of ?? null);
    attribute(element, "data-pct", (figure.headline?.expected_pct ?? figure.headline?.cross_shard_pct)?.toString() ?? null);
    text(label, figure.label);
    if (meter) [meter.was, meter.value].forEach((share, index) => bar.children[index].style.setProperty("width", `${share}%`));
  }

  #placeNames() {
    const { layout, lands, scene } = this.picture;
    scene.picture.clusters.forEach((cluster, index) => {
      const land = lands.get(cluster);
      const isBeside = layout.lands.get(cluster)?.open?.x > 0;
      const at = land && this.picture.onScreen(isBeside ? { x: land.x - land.r, y: land.y } : { x: land.x, y: land.y + land.r });
      const name = this.names.children[index];
      name.toggleAttribute("data-beside", isBeside);
      Object.assign(name.style, { left: at ? `${at.x}px` : "", top: at ? `${at.y}px` : "" });
      name.style.setProperty("--across", `${2 * (land?.r ?? 0)}px`);
      name.toggleAttribute("data-upper", [...layout.lands.values()].some(({ y }) => y > land.y + land.r));
    });
  }
}

/** A map over the picture of the stage `root`. It is seen while the stage has `data-mapped`. */
export function overlay(root, sources) {
  const element = make("div", { class: "stage-picture map-over", "data-picture": "" });
  find("[data-picture]", root).after(element);
  return new MapView(element, sources);
}

/** The map with its sentence, stepped through the states of its content. */
export class BankMap {
  /** With `host`, the map lies over another stage, and draws those beats of its `player` that have a `content`. */
  constructor(root, sources, host) {
    this.root = root;
    root.classList.toggle("map", !host);
    this.view = host ? overlay(root, sources) : new MapView(find("[data-picture]", root), sources);
    this.player = host?.player ?? new BeatPlayer(root, (beat, isNext) => this.#onBeat(beat, isNext));
    for (const name of host ? ["beat", "close"] : []) this.player.addEventListener(name, () => this.#onHostBeat());
    /** `{owners, frozen}` of the bank's present, or of the moment shown. Null if it shows the past. */
    this.present = null;
    /** Is told the time up to which the moves are replayed, or Infinity. */
    this.onMoment = null;
    this.ahead = make("span", { class: "map-ahead", "aria-hidden": "true" });
    this.slider = make("input", { type: "range", name: "moment", max: SLIDER_STEPS, "aria-label": "Moment of the move", hidden: "" });
    this.facts = make("span", { class: "map-facts" });
    // A saved file has copies of these.
    while (this.player.parts.phases.nextSibling) this.player.parts.phases.nextSibling.remove();
    this.player.parts.controls.append(this.ahead, this.slider, this.facts);
    this.slider.addEventListener("input", () => {
      const share = this.slider.value / SLIDER_STEPS;
      this.player.play(false);
      this.#replayTo(share, false);
    });
    if (host) this.#onHostBeat();
  }

  get state() {
    return this.player.beats[this.player.index]?.kind;
  }

  /** Open `content` at `state`, or at the last one that it has. */
  open(content, { state = "", plays = false } = {}) {
    const beats = this.#take(content);
    const index = beats.findIndex(({ kind }) => kind === state);
    this.player.open(beats, { index: index < 0 ? beats.length - 1 : index, plays, grows: Boolean(content.run) && !isOver(content.run) });
  }

  /** The same content, with what has happened since. */
  update(content) {
    const { player, state } = this;
    const beats = this.#take(content);
    if (beats[player.index]?.kind !== state) {
      this.open(content, { state, plays: player.isPlaying });
      return;
    }
    // Moves that were watched as they happened have been seen.
    if (state === "move" && !this.replay) beats[player.index].lasts = player.beats[player.index].lasts;
    player.extend(beats, Boolean(content.run) && !isOver(content.run));
    player.say(beats[player.index].caption);
    this.draw();
  }

  #take(content) {
    if (content.picture !== this.content?.picture) this.original = originalOf(content);
    if (content.picture !== this.content?.picture || content.batches !== this.content.batches) this.flipped = null;
    // Other ties would be drawn anew.
    if (!this.flipped || !this.tiesAfter) this.tiesAfter = tiesAfter(content.picture, content.batches ?? []);
    this.content = content;
    const beats = beatsOf(content);
    const later = isOver(content.run) ? [] : Object.keys(PHASES).slice(Object.keys(PHASES).indexOf(beats.at(-1).kind) + 1);
    if (this.ahead.children.length !== later.length) this.ahead.replaceChildren(...later.map((state) => make("span", {}, PHASES[state])));
    return beats;
  }

  #onHostBeat() {
    const beat = this.player.beats[this.player.index];
    this.root.toggleAttribute("data-mapped", Boolean(beat?.content));
    clearTimeout(this.ticker);
    show(this.slider, false);
    text(this.facts, "");
    if (!beat?.content) return;
    this.#take(beat.content);
    this.#onBeat(beat, true);
  }

  #onBeat({ kind }, isNext) {
    const { run, batches } = this.content;
    clearTimeout(this.ticker);
    this.replay = kind === "move" && isOver(run) && batches.length ? { ...replayOf(batches), share: 0 } : null;
    show(this.slider, this.replay !== null);
    if (this.replay) this.#replayTo(0, true);
    else this.draw();
    if (!isNext && this.content.picture.ties.length && this.view.picture.box) this.view.picture.resetTies();
  }

  /** Show the moves up to `share` of their time, and with `goesOn` play the rest. Pausing the beats stops them too. */
  #replayTo(share, goesOn) {
    const { replay, player } = this;
    clearTimeout(this.ticker);
    replay.share = share;
    this.slider.value = share * SLIDER_STEPS;
    this.draw();
    if (!goesOn || share === 1) return;
    const [began, wasPlaying] = [performance.now(), player.isPlaying];
    this.ticker = setTimeout(() => {
      if (!wasPlaying || player.isPlaying) this.#replayTo(Math.min(1, share + (performance.now() - began) / replay.ms), true);
    }, REPLAY_TICK_MS);
  }

  /** The batches that have flipped by `time`, and the owners after them. The same arrays, until another flips. */
  #flippedBy(time) {
    const batches = flippedBy(this.content.batches ?? [], time);
    if (this.flipped?.batches.length !== batches.length) this.flipped = { batches, owners: ownersAfter(this.content.picture, batches) };
    return this.flipped;
  }

  #drawFrame(frame, layout) {
    const { content, content: { picture } } = this;
    const { owners, ties, kind } = frame;
    const small = drainedIn(content, "divide", owners);
    // Where the dots are a sample, the sizes in between are not known.
    const labels = picture.clusters.map((cluster) => (small.includes(cluster) ? "drained" : picture.dots.length < picture.accounts ? "" : null));
    const scene = { picture, frame, state: "divide", layout, owners, ties, small, labels, sizes: picture.sizes, isUndivided: kind === "contract" };
    this.onMoment?.(Infinity);
    this.view.show(scene, frameFigures(frame, picture.division));
    text(this.facts, factsOf(content, "divide", 0));
  }

  draw() {
    const { content, replay, present, state } = this;
    const { picture, run, now, batches = [] } = content;
    const { layout, frame } = this.player.beats[this.player.index];
    if (frame) {
      this.#drawFrame(frame, layout);
      return;
    }
    const isAfter = state === "move" || state === "result";
    const time = replay ? replay.from + replay.share * (replay.to - replay.from) : Infinity;
    this.onMoment?.(replay?.share < 1 ? time : Infinity);
    const flipped = this.#flippedBy(isAfter ? time : 0);
    const isPresent = present && !replay && (state === "move" || !run?.progress.total);
    const { owners, frozen } = isPresent ? present : {
      owners: flipped.owners, frozen: replay ? batches.filter((batch) => frozenAt(batch) <= time && time < flippedAt(batch)).flatMap(({ dots }) => dots) : [],
    };
    const sizes = (isPresent && now?.sizes) || sizesAfter(picture, flipped.batches);
    const seating = layout === "plan" ? this.original ?? picture : picture;
    const hasArrows = (state === "plan" || state === "move") && picture.verdict !== "few";
    const planned = hasArrows ? flowsBetween(picture.owners, picture.targets) : [];
    const left = planned.length <= FLOWS_MAX && planned.length > 0 ? flowsBetween(state === "move" ? owners : picture.owners, picture.targets) : [];
    const flows = left.length > 0 ? left.map((flow) => ({ ...flow, most: planned[0].count, isUnderWay: state === "move" })) : undefined;
    const small = drainedIn(content, state, owners);
    const labels = picture.clusters.map((cluster) => (small.includes(cluster) ? "drained" : null));
    const newerTies = state === "traffic" ? tiesBetween(picture, owners, lastTrafficOf(content)?.newer_ties ?? []) : [];
    this.view.show({ picture, newerTies, flows, seating, state, layout, owners, frozen, sizes, small, labels, ties: isAfter ? this.tiesAfter : undefined }, figuresOf(content, state, owners, time));
    text(this.facts, factsOf(content, state, flipped.batches.reduce((sum, batch) => sum + batch.count, 0)));
  }
}
