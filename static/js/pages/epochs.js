/** A replay in epochs: two bars and the map. It follows the run, and never gets ahead of it. */

import { queryParameter, writeToUrl } from "../base/query.js";
import { attribute, find, findAll, make, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { drawCurve } from "../map/curve.js";
import { shortName } from "../map/dots.js";
import { startDrop } from "../map/drop.js";
import { beatsOf, DEPARTURES_MS, factsOf, isOver, plural, rivalsOf, RUN_MS, waitingCaption } from "../map/epochstory.js";
import { FLIGHT_MS, Seating } from "../map/flowers.js";
import { MapView } from "../map/map.js";
import { percent } from "../map/story.js";
import { markSlowMotion } from "../shell/frame.js";
import { read, repeat } from "../base/rest.js";
import { BeatPlayer } from "../stage/player.js";

const POLL_MS = 600;
/** Whoever steps through the beats waits only so long for the dots. */
const STEPPED_MS = 250;
/** So many transfers of an epoch are drawn. More would hide the accounts. */
const TIES_DRAWN = 45;
const sampleOf = (ties) => ties.filter((_, index) => index % Math.ceil(ties.length / TIES_DRAWN) === 0);

/** Names the hub of each cluster's largest flower, and the largest account that has landed in each. */
function annotate(paint, { discs, lands }, { dots, names, movers, hubs }, { unit, width }, marks) {
  const name = (label, mark) => paint.label(label, paint.labelBox(label, mark, 0.85 * unit));
  if (width < 600) return;
  if (movers.length > 0) {
    const landed = movers.map((dot) => marks[dot]).filter(({ trip }) => !trip);
    const lowest = (cluster) => landed.filter(({ owner }) => owner === cluster).sort((a, b) => b.r - a.r || b.y - a.y)[0];
    for (const mark of [...lands.keys()].map(lowest).filter(Boolean)) name("just moved here", mark);
    if (hubs.length > 0 && !movers.includes(hubs[0])) name("a busy account", marks[hubs[0]]);
    return;
  }
  const bySize = discs.filter(({ r }) => r > 2 * unit).sort((a, b) => b.r - a.r);
  const named = bySize.filter((disc) => disc === bySize.find(({ cluster }) => cluster === disc.cluster));
  for (const disc of named.slice(0, width / (20 * unit) + 1)) name(`busy account ${shortName(names[dots[disc.dots[0]]])}`, { ...disc, r: 0.9 * unit });
}

class EpochsMap {
  constructor(root) {
    this.root = root;
    this.path = `map/epochs/${find("[data-run]", root).dataset.run}/`;
    this.replay = { frames: [] };
    this.seatings = [];
    this.curve = find(".epochs-curve svg", root);
    this.view = new MapView(find(".epochs-map", root), {
      partners: (account) => read(`${this.path}accounts/${account}/?epoch=${this.epochsRun}`),
      onChoice: (account) => writeToUrl({ account }),
    });
    this.player = new BeatPlayer(root, (beat, isNext) => this.#draw(beat, isNext));
    this.facts = make("span", { class: "map-facts" });
    this.player.parts.controls.append(this.facts);
    new ResizeObserver(() => this.beat && drawCurve(this.curve, this.replay, this.epochsRun, false)).observe(this.curve);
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
    return !isOver(replay);
  }

  #open(epoch) {
    const { replay } = this;
    text(find("[data-size]", this.root), `, cut into ${replay.epoch_count} epochs of about ${count(replay.cast.transfers / replay.epoch_count)} transfers`);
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

  #sceneOf({ kind, epoch }, timing) {
    const { cast, frames } = this.replay;
    const { owners, sizes, ties, hub_loads: hubLoads } = frames[epoch - 1];
    const picture = {
      ...cast, owners, clusters: sizes.map((_, index) => index + 1), ties: kind === "result" ? sampleOf(ties) : [],
      names: Object.fromEntries(cast.hubs.map((hub, rank) => [cast.dots[hub], cast.hub_names[rank]])),
      movers: timing.leadMs ? [...this.#seatingOf(epoch).movers] : [],
      hubs: cast.hubs.map((hub, rank) => [hubLoads[rank], hub]).sort(([a], [b]) => b - a).map(([, hub]) => hub),
    };
    const arrange = (box) => this.#seatingOf(epoch).layout(picture, box, timing);
    const arrivals = picture.movers.map((dot) => owners[dot]);
    const labels = sizes.map((size, index) => (timing.leadMs && cast.dots.length === cast.accounts
      ? `took in ${plural(arrivals.filter((owner) => owner === index + 1).length, "account")}` : plural(size, "account")));
    return { picture, owners, arrange, annotate, labels, state: kind, layout: "epoch", sizes };
  }

  /** An epoch begins with the moves that were planned for it. Its transfers run when those have landed. */
  #draw(beat, isNext) {
    const { view, replay, player } = this;
    const { kind, epoch, moves } = beat;
    Object.assign(this, { beat, epochsRun: epoch });
    const [departuresMs, spanMs] = isNext ? [DEPARTURES_MS, RUN_MS] : [STEPPED_MS, STEPPED_MS];
    const leadMs = moves ? departuresMs + FLIGHT_MS : 0;
    view.show(this.#sceneOf(beat, { departuresMs, leadMs, spanMs }));
    view.picture.resetTies();
    if (kind === "run") view.picture.addTies(sampleOf(replay.frames[epoch - 1].ties), spanMs, leadMs);
    drawCurve(this.curve, replay, this.epochsRun, isNext && kind === "run");
    for (const [role, bar] of [["other", beat.other], ["ours", { ...beat, name: beat.label }]]) {
      const [name, figure, drawing] = find(`[data-${role}]`, this.root).children;
      text(name, bar?.name ?? "");
      attribute(drawing.firstElementChild, "width", `${bar?.share ?? 0}%`);
      text(figure, bar ? percent(bar.share) : "");
    }
    attribute(find(".epochs", this.root), "data-shows", kind);
    text(this.facts, factsOf(replay, beat));
    writeToUrl({ epoch: player.isPlaying ? "" : epoch });
    view.card.reload();
  }
}

export function start() {
  const root = find("#stage");
  const map = new EpochsMap(root);
  startDrop(root);
  markSlowMotion("", "on a private bank");
  const showError = (error) => text(map.player.parts.note, `The map is not up to date: ${error.message}`);
  repeat(() => map.poll(), POLL_MS, showError);
}
