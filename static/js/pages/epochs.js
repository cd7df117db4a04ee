/** A replay in epochs: its curve and the map. It follows the run, and never gets ahead of it. */

import { queryParameter, writeToUrl } from "../base/query.js";
import { attribute, find, findAll, make, show, text } from "../base/dom.js";
import { drawFlows } from "../map/annotations.js";
import { drawCurve } from "../map/curve.js";
import { shortName } from "../map/dots.js";
import { startDrop } from "../map/drop.js";
import { beatsOf, DEPARTURES_MS, factsOf, flowsOf, isOver, linesOf, rivalsOf, RUN_MS, waitingCaption, workOf } from "../map/epochstory.js";
import { FLIGHT_MS, Seating } from "../map/flowers.js";
import { MapView } from "../map/map.js";
import { percent } from "../map/idioms.js";
import { markSlowMotion } from "../shell/frame.js";
import { read, repeat } from "../base/rest.js";
import { BeatPlayer } from "../stage/player.js";

const POLL_MS = 600;
/** Whoever steps through the beats waits only so long for the dots. */
const STEPPED_MS = 250;
/** So many transfers of an epoch are drawn. More would hide the accounts. */
const TIES_DRAWN = 45;
/** So few accounts need less room than the curve, and a name would cover too many of them. */
const FEW_MAX = 1_000;
const sampleOf = (ties) => ties.filter((_, index) => index % Math.ceil(ties.length / TIES_DRAWN) === 0);

/** Names the hub of each cluster's largest flower. */
function nameHubs(paint, { discs }, { dots, names }, { unit, width }) {
  if (width < 600) return;
  const bySize = discs.filter(({ r }) => r > 2 * unit && dots.length > FEW_MAX).sort((a, b) => b.r - a.r);
  const named = bySize.filter((disc) => disc === bySize.find(({ cluster }) => cluster === disc.cluster));
  for (const disc of named.slice(0, width / (20 * unit) + 1)) {
    const name = `hub ${shortName(names[dots[disc.dots[0]]])}`;
    paint.label(name, paint.labelBox(name, { ...disc, r: 0.9 * unit }, 0.85 * unit));
  }
}

class EpochsMap {
  constructor(root) {
    this.root = root;
    this.path = `map/epochs/${find("[data-run]", root).dataset.run}/`;
    this.replay = { frames: [] };
    this.seatings = [];
    this.curve = find(".epochs-curve", root);
    this.view = new MapView(find(".epochs-map", root), {
      partners: (account) => read(`${this.path}accounts/${account}/?epoch=${this.beat.epoch}`),
      period: "up to this epoch",
      onChoice: (account) => writeToUrl({ account }),
    });
    this.player = new BeatPlayer(root, (beat, isNext) => this.#draw(beat, isNext));
    this.facts = make("span", { class: "map-facts" });
    this.player.parts.controls.append(this.facts);
    this.baselines = find("#baselines", root);
    this.baselines.addEventListener("change", () => this.#drawCurve());
    new ResizeObserver(() => this.#drawCurve()).observe(this.curve);
  }

  #drawCurve() {
    const { beat, replay } = this;
    if (!beat) return;
    const epoch = beat.kind === "run" ? beat.epoch : undefined;
    drawCurve(this.curve, linesOf(replay, epoch).slice(0, this.baselines.checked ? Infinity : 2), replay.epoch_count, epoch);
  }

  async poll() {
    const { player, replay: { cast, frames } } = this;
    const news = await read(`${this.path}?after=${frames.length}`);
    const replay = { ...news, cast: cast ?? news.cast, frames: [...frames, ...news.frames] };
    if (news.epochs.length > 0) replay.baselines = rivalsOf(news);
    this.replay = replay;
    const isWaiting = replay.frames.length === 0;
    attribute(this.root, "data-waiting", isWaiting && !isOver(replay) ? "" : null);
    for (const link of findAll("[data-when=done]", this.root)) show(link, replay.status === "done");
    const wanted = Number(queryParameter("epoch"));
    if (isWaiting) player.say(waitingCaption(replay));
    else if (player.isOpen) player.extend(beatsOf(replay), !isOver(replay));
    else if (wanted <= replay.frames.length || replay.frames.length === replay.epochs.length) this.#open(wanted);
    this.#drawCurve();
    return !isOver(replay);
  }

  #open(epoch) {
    const { replay } = this;
    attribute(find(".epochs", this.root), "data-dense", replay.cast.dots.length > FEW_MAX ? "" : null);
    const beats = beatsOf(replay);
    const index = beats.findIndex((beat) => beat.kind === "run" && beat.epoch === epoch);
    const account = Number(queryParameter("account"));
    this.player.open(beats, { index: Math.max(0, index), plays: index < 0, grows: !isOver(replay) });
    if (account > 0) this.view.card.choose(account, true);
  }

  #seatingOf(epoch) {
    const { seatings, replay: { cast, frames } } = this;
    while (seatings.length < epoch) seatings.push(new Seating(cast, frames[seatings.length], seatings.at(-1)));
    return seatings[epoch - 1];
  }

  #sceneOf({ kind, epoch }, flows, timing) {
    const { cast, frames } = this.replay;
    const { owners, sizes, ties, hub_loads: hubLoads } = frames[epoch - 1];
    const picture = {
      ...cast, owners, clusters: sizes.map((_, index) => index + 1), ties: kind === "result" ? sampleOf(ties) : [],
      names: Object.fromEntries(cast.hubs.map((hub, rank) => [cast.dots[hub], cast.hub_names[rank]])),
      hubs: cast.hubs.map((hub, rank) => [hubLoads[rank], hub]).sort(([a], [b]) => b - a).map(([, hub]) => hub),
    };
    const arrange = (box) => this.#seatingOf(epoch).layout(picture, box, timing);
    const annotate = flows.length > 0 ? (paint, layout, ...rest) => drawFlows(paint, { ...layout, flows }, ...rest) : nameHubs;
    const labels = workOf(frames, kind, epoch).map((share) => `${percent(share)} of the work`);
    return { picture, owners, arrange, annotate, labels, state: kind, layout: "epoch", sizes };
  }

  /** An epoch begins with the moves that were planned for it. Its transfers run when those have landed. */
  #draw(beat, isNext) {
    const { view, replay, player } = this;
    const { kind, epoch, moves } = beat;
    this.beat = beat;
    const [departuresMs, spanMs] = isNext ? [DEPARTURES_MS, RUN_MS] : [STEPPED_MS, STEPPED_MS];
    const leadMs = moves ? departuresMs + FLIGHT_MS : 0;
    const flows = flowsOf(replay.frames, beat);
    view.show(this.#sceneOf(beat, flows, { departuresMs, leadMs, spanMs }));
    view.picture.resetTies();
    if (kind === "run") view.picture.addTies(sampleOf(replay.frames[epoch - 1].ties), spanMs, leadMs);
    this.#drawCurve();
    show(find("[data-key=moves]"), flows.length > 0);
    const { answer, when, share, ourNote } = beat;
    const [other, how] = epoch > 1 ? [beat.other, "with moves"] : [null, "before any move"];
    const said = { answer, when, how, ours: percent(share), other: other && percent(other.share), rival: other?.name, ourNote, rivalNote: other?.note };
    for (const part of findAll("[data-says]")) text(part, said[part.dataset.says] ?? "");
    text(this.facts, factsOf(replay, beat));
    writeToUrl({ epoch: player.isPlaying ? "" : epoch });
    view.card.reload();
  }
}

export function start() {
  const root = find("#stage");
  const map = new EpochsMap(root);
  startDrop(root);
  markSlowMotion("", find("[data-private]", root) ? "on a private bank" : "on the live bank");
  const showError = (error) => text(map.player.parts.note, `The map is not up to date: ${error.message}`);
  repeat(() => map.poll(), POLL_MS, showError);
}
