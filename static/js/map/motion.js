/**
 * The moving picture of the map. It is told what is true, and lets the dots travel there.
 *
 * @typedef {object} Scene
 * @property {object} picture see dots.js
 * @property {"traffic" | "homes" | "groups" | "plan" | "result" | "epoch"} layout
 * @property {(box: object) => object} [arrange] makes a layout that territories.js does not have
 * @property {Function} [annotate] writes on such a layout while no account is in focus, in place of the hubs' names
 * @property {number[]} owners
 * @property {import("./division.js").Frame} [frame] of the planner's steps; it has its own layout
 * @property {boolean} [isUndivided] the dots are vertices that have no cluster yet
 * @property {number[]} [frozen] the dots of batches that are under way
 * @property {number[][]} [ties] in place of the picture's
 * @property {number[][]} [newerTies] a few that are drawn wide, over the others
 * @property {object[]} [flows] arrows between the clusters, in place of the ties
 * @property {number[]} [small] the clusters that are drawn small
 * @property {object} [seating] the picture to lay out, if it is another: a rollback leaves the homes of its original
 */

import { easeCubicInOut, easeCubicOut, easeSinInOut } from "../../vendor/d3-ease/d3-ease.min.js";
import { make } from "../base/dom.js";
import { drawFlows, drawHubNames, drawLens, drawMovers } from "./annotations.js";
import { layoutOfFrame } from "./division.js";
import { dotNear, hubsOf } from "./dots.js";
import { dotsOf, membersOf, netsIn, NUMBERED_PX } from "./nets.js";
import { layoutOf } from "./territories.js";
import { along, Paint } from "./paint.js";
import { TieDrawing, TIES_MAX } from "./ties.js";

const REGROUP_MS = 1_200;
const FLIGHT_MS = 1_100;
/** The dots of a batch start within this time, so that they are seen one by one. */
const STAGGER_MS = 260;
const ZOOM_MS = 600;
const ZOOM_MAX = 14;
/** The width of a card (css/map.css). */
const CARD_UNITS = 18;
const GROW_MS = 800;
/** Dots that have come to the layout "traffic" or "homes" get proper seats once nothing has moved for this long. */
const SETTLE_MS = 2_500;
const AMBIENT_TIES_MAX = 24;
const TRAILS_MAX = 160;
/** So many accounts of a few transfers keep their numbers even where there is little room. */
const NUMBERED_MAX = 24;
/** In square pixels. A smaller picture has numbers only while an account is in focus. */
const NUMBERED_AREA = 130_000;
const DIMMED = 0.45;
const UNPICKED = 0.25;
/** So many of an account's partners are drawn large. */
const PARTNERS_MAX = 60;
/** While only ties grow, every other frame is enough, and leaves the processor to the bank. */
const TIES_FRAME_MS = 30;
/** While batches fly, the dots that stand are painted only this often. */
const DOTS_FRAME_MS = 140;
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

const clamp = (share) => Math.max(0, Math.min(1, share));
const mix = (a, b, t) => ({ x: a.x + (b.x - a.x) * t, y: a.y + (b.y - a.y) * t, r: a.r + (b.r - a.r) * t });
const duration = (ms) => (reducedMotion.matches ? 1e-6 : ms);
const newTies = (pairs, withinMs, from = performance.now()) =>
  pairs.map((ends, index) => ({ ends, born: reducedMotion.matches ? -Infinity : from + (index * withinMs) / pairs.length }));

export class MapPicture extends EventTarget {
  /** Dispatches "layout" when the territories have moved. */
  constructor(root) {
    super();
    this.root = root;
    this.paint = new Paint(root);
    /** For each dot: where it is drawn (`x`, `y`, `r`, `alpha`), its `owner`, its `seat`, and its `trip` there. */
    this.marks = [];
    /** `{ends: [dot, dot, …], born}`, oldest first. */
    this.ties = [];
    /** Likewise, of the ambient traffic. */
    this.ambientTies = [];
    this.airborne = [];
    /** `{dot, partners, nets}`: these stand out. */
    this.focus = null;
    /** The dots that the visitor has picked to move, or null. They stand out in place of the partners. */
    this.picked = null;
    this.surface = make("canvas", { class: "map-surface", "data-dots": "", role: "img", "aria-label": "Map", tabindex: "0", width: "1", height: "1" });
    this.paint.canvases.at(-1).after(this.surface);
    const refresh = () => this.#refresh();
    new ResizeObserver(refresh).observe(root);
    new MutationObserver(refresh).observe(document.documentElement, { attributeFilter: ["data-theme"] });
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", refresh);
    document.fonts.ready.then(() => this.#wake(true));
  }

  /** @param {Scene} scene */
  show(scene) {
    const before = this.scene;
    this.scene = scene;
    if (!this.box) return this.#refresh();
    if (scene.picture !== before?.picture) this.#takePicture(before?.picture);
    else if (scene.ties !== before.ties) this.resetTies();
    this.#chooseNumbered();
    if (scene.picture !== before?.picture || scene.layout !== before.layout || scene.frame !== before.frame || String(scene.small) !== String(before.small)) this.#lay(this.layout !== undefined, scene.layout === before?.layout && scene.layout === "traffic");
    else if (scene.owners !== before.owners) this.#fly();
    return this.#wake();
  }

  /** Draw `pairs` of dots as new ties, one after the other within `withinMs`. The oldest go. */
  addTies(pairs, withinMs, afterMs = 0) {
    this.ties = [...this.ties, ...newTies(pairs, withinMs, performance.now() + afterMs)].slice(-TIES_MAX);
    this.#wake();
  }

  /** Like `addTies`, in grey. Null removes them all. */
  showAmbient(pairs, withinMs) {
    if (!pairs && this.ambientTies.length === 0) return;
    this.ambientTies = pairs ? [...this.ambientTies, ...newTies(pairs, withinMs)].slice(-AMBIENT_TIES_MAX) : [];
    this.#wake();
  }

  /** Go back to the scene's own ties. */
  resetTies() {
    this.ties = (this.scene.ties ?? this.scene.picture.ties).slice(0, TIES_MAX).map((ends) => ({ ends, born: -Infinity }));
  }

  /** Let a dot and its partners stand out; with `zooms`, fill the picture with its group. Null shows everything again. */
  setFocus(focus, zooms = false) {
    this.focus = focus && { ...focus, tied: dotsOf(focus.nets).slice(0, PARTNERS_MAX), zooms };
    this.#aim();
    this.#wake(true);
  }

  /** The camera leaves the account in focus if a picked dot would be out of sight. */
  setPicked(dots) {
    this.picked = dots;
    this.#aim();
    this.#wake(true);
  }

  /** The visible dot that is nearest to a point of the picture; -1 if none is near. */
  dotAt(x, y) {
    for (const [dot, place] of this.inLens ?? []) if (Math.hypot(x - place.x, y - place.y) < 1.5 * place.r) return dot;
    let [nearest, least] = [-1, 1.5 * this.box.unit];
    this.marks.forEach((mark, dot) => {
      const at = this.onScreen(mark);
      const distance = Math.hypot(at.x - x, at.y - y) - this.radiusOf(dot, at.r) + (1 - mark.alpha) * this.box.unit;
      if (mark.r > 0 && distance < least) [nearest, least] = [dot, distance];
    });
    return nearest;
  }

  onScreen({ x, y, r = 0 }) {
    const { camera, box } = this;
    const scale = box.width / camera.r;
    return { x: box.width / 2 + (x - camera.x) * scale, y: box.height / 2 + (y - camera.y) * scale, r: r * scale };
  }

  #refresh() {
    const { clientWidth: width, clientHeight: height } = this.root;
    if (!this.scene || !width || !height) return;
    const isFirst = !this.box;
    this.box = { width, height, unit: parseFloat(getComputedStyle(this.root).fontSize) };
    this.paint.prepare(this.box);
    if (isFirst) this.#takePicture();
    this.#chooseNumbered();
    this.camera = { x: width / 2, y: height / 2, r: width };
    this.#lay(isFirst ? Boolean(this.scene.arrange) : Boolean(this.change));
    this.#draw(performance.now());
  }

  /** Dots and ties keep their identity from one picture to the next. */
  #takePicture(before) {
    const { picture } = this.scene;
    const { marks } = this;
    this.marks = picture.dots.map((account) => {
      const dot = before && dotNear(before, account);
      return before?.dots[dot] === account && marks[dot] ? marks[dot] : { x: 0.5, y: 0.5, r: 0.5, alpha: 0.5, owner: 0, seat: null, trip: null };
    });
    // A picture that lists its hubs has a layout that sizes them.
    const hubs = picture.hubs ?? hubsOf(picture);
    const sizeOf = (dot) => (picture.hubs ? 0 : Math.sqrt(picture.loads[dot] / picture.loads[hubs[0]]));
    this.hubSizes = new Map(hubs.map((dot) => [dot, sizeOf(dot)]));
    const areOtherDots = picture.dots.length !== before?.dots.length || picture.per_dot > 1 || picture.per_idle_dot > 1;
    if (areOtherDots) this.ambientTies = [];
    if (areOtherDots || picture.ties.length || before.ties.length) this.resetTies();
    Object.assign(this, { focus: null, picked: null, lensNets: netsIn(picture, picture.lens) });
  }

  #chooseNumbered() {
    const { picture, newerTies = [] } = this.scene;
    const trading = new Set(picture.verdict === "few" ? picture.ties.flat() : newerTies.length ? newerTies.flat() : picture.order);
    this.numbered = trading.size <= NUMBERED_MAX ? trading : new Set();
  }

  #lay(isAnimated, keepsTies = false) {
    const { picture, layout, owners, arrange, frame, small, seating = picture } = this.scene;
    const now = performance.now();
    clearTimeout(this.settling);
    const [before, box] = [this.layout, { ...this.box, small }];
    this.layout = arrange?.(box) ?? (frame ? layoutOfFrame(picture, frame, box) : layoutOf(layout, seating, box, owners));
    // From "plan" to "result" the same discs grow, and their dots must keep pace.
    const isRescaled = before?.discs.length > 0 && before.discs.length === this.layout.discs.length && before.lands.size === this.layout.lands.size;
    this.change = isAnimated ? { before, isRescaled, keepsTies: keepsTies || isRescaled, began: now } : null;
    this.marks.forEach((mark, dot) => {
      const seat = this.layout.seat(dot, owners[dot]);
      if (isAnimated && (mark.seat || arrange)) this.#send(mark, dot, seat, { now, isRescaled });
      else Object.assign(mark, seat, { alpha: seat.alpha ?? 1, trip: null });
      Object.assign(mark, { seat, owner: owners[dot] });
    });
    this.#aim();
    this.#wake(true);
  }

  #send(mark, dot, seat, { now, isRescaled }) {
    const usual = { from: mark, delay: isRescaled ? 0 : (STAGGER_MS * ((dot * 37) % 101)) / 101, ms: REGROUP_MS };
    const way = { ...usual, ...this.layout.tripOf?.(dot, mark, seat) };
    const { from, via = mix(from, seat, 0.5), delay, ms, flies } = way;
    const { x, y, r, alpha = 1 } = from;
    const trip = { from: { x, y, r, alpha }, via, began: now + duration(delay), ms: duration(ms), flies };
    Object.assign(mark, trip.from, { trip });
  }

  /** Send off the dots that have another owner. */
  #fly() {
    const { owners, layout } = this.scene;
    const now = performance.now();
    const flying = [...owners.keys()].filter((dot) => owners[dot] !== this.marks[dot].owner);
    for (const [index, dot] of flying.entries()) {
      const mark = this.marks[dot];
      const seat = this.layout.seat(dot, owners[dot]);
      const via = this.layout.bend(mark.owner, owners[dot], mark, seat);
      const trip = { from: { ...mark, trip: null }, via, began: now + duration((STAGGER_MS * index) / flying.length), ms: duration(FLIGHT_MS), flies: true };
      Object.assign(mark, { trip, seat, owner: owners[dot] });
    }
    if (flying.length === 0) return;
    this.areDotsStale = true;
    if (this.focus) this.#aim();
    clearTimeout(this.settling);
    if (layout === "traffic" || layout === "homes") this.settling = setTimeout(() => this.#lay(true), SETTLE_MS);
  }

  #discOf(dot) {
    const { owner } = this.marks[dot];
    return this.layout.discs.find(({ dots, cluster = owner }) => cluster === owner && dots.includes(dot));
  }

  /** The camera's `r` is the width that it shows. */
  #aim() {
    const { box, focus } = this;
    if (!box) return;
    let to = { x: box.width / 2, y: box.height / 2, r: box.width };
    // The card of a net must not hide one of its accounts, so the map makes way.
    const wider = box.width ** 2 / (box.width - CARD_UNITS * box.unit);
    if (focus?.dot < 0 && box.width > 2 * CARD_UNITS * box.unit) to = { ...to, x: wider / 2, r: wider };
    if (focus?.zooms && this.marks[focus.dot].owner) {
      const { seat } = this.marks[focus.dot];
      const { x, y, r } = this.#discOf(focus.dot) ?? { ...seat, r: 0 };
      const largest = (this.hubSizes.get(focus.dot) === 0 ? 3 : 1.15) * box.unit;
      const width = box.width * Math.max((2.7 * r) / Math.min(box.width, box.height), seat.r / largest, 1 / ZOOM_MAX);
      // The account's card takes the right side, or on a phone the bottom.
      const isNear = (dot) => Math.hypot(this.marks[dot].seat.x - x, this.marks[dot].seat.y - y) <= r + 1;
      if (width < box.width && (this.picked ?? []).every(isNear)) to = box.width > box.height ? { x: x + 0.08 * width, y, r: width } : { x, y: y + 0.25 * width, r: width };
    }
    this.zoom = { from: this.camera, to, began: performance.now() };
    this.root.toggleAttribute("data-zoomed", to.r < box.width);
  }

  #wake(isEverythingStale = false) {
    this.areDotsStale ||= isEverythingStale;
    this.isGroundStale ||= isEverythingStale;
    if (this.isScheduled || !this.layout) return;
    this.isScheduled = true;
    requestAnimationFrame((now) => {
      this.isScheduled = false;
      if (!this.areDotsStale && now - this.drawnAt < TIES_FRAME_MS) this.#wake();
      else this.#draw(performance.now());
    });
  }

  #draw(now) {
    this.drawnAt = now;
    const zoomed = this.zoom ? clamp((now - this.zoom.began) / duration(ZOOM_MS)) : 1;
    if (this.zoom) this.camera = mix(this.zoom.from, this.zoom.to, easeCubicInOut(zoomed));
    const changed = this.change ? clamp((now - this.change.began) / duration(REGROUP_MS)) : 1;
    if (this.isGroundStale) this.#drawGround(easeCubicInOut(changed));
    const { flies, regroups } = this.areDotsStale ? this.#travel(now) : {};
    if (this.areDotsStale && (this.isGroundStale || regroups || !flies || now - this.dotsDrawnAt > DOTS_FRAME_MS)) this.#drawDots(now);
    const isGrowing = this.#drawAir(now, changed);
    const isCameraMoving = zoomed < 1 && (this.zoom.from.r !== this.zoom.to.r || this.zoom.from.x !== this.zoom.to.x);
    this.isGroundStale = isCameraMoving || changed < 1;
    this.areDotsStale = isCameraMoving || Boolean(flies || regroups);
    if (changed === 1) this.change = null;
    if (this.isGroundStale || this.areDotsStale || isGrowing) this.#wake();
  }

  #drawGround(changed) {
    const { paint, layout } = this;
    const { before = layout, isRescaled = false } = this.change ?? {};
    const ground = paint.clear(paint.ground);
    const landShare = (layout.lands.size ? changed : 0) + (before.lands.size ? 1 - changed : 0);
    const landOf = (cluster, land) => mix(before.lands.get(cluster) ?? { ...land, r: before.lands.size ? 0 : land.r }, land, changed);
    /** The territories where they are drawn. They glide when the bank gains a cluster, or one is drained. */
    this.lands = new Map([...layout.lands].map(([cluster, land]) => [cluster, landOf(cluster, land)]));
    for (const [cluster, land] of layout.lands.size ? this.lands : before.lands) {
      paint.circle(ground, this.onScreen({ ...land, r: land.r + 3 }), { fill: paint.hue(cluster), alpha: 0.1 * landShare });
    }
    const drawDisc = (disc, cluster, alpha) => {
      if (this.scene.arrange) return;
      paint.circle(ground, this.onScreen(disc), { fill: paint.colours.surface, alpha });
      paint.circle(ground, this.onScreen(disc), { stroke: cluster ? paint.hue(cluster) : paint.colours.line, alpha: 0.6 * alpha });
    };
    if (isRescaled) layout.discs.forEach((disc, index) => drawDisc(mix(before.discs[index], disc, changed), disc.cluster, 1));
    else if (changed < 0.5) before.discs.forEach((disc) => drawDisc(disc, disc.cluster, 1 - 2 * changed));
    else layout.discs.forEach((disc) => drawDisc(disc, disc.cluster, 2 * changed - 1));
    if (changed === 1 && this.scene.layout === "plan") this.#drawFreeSeats(ground);
    this.dispatchEvent(new Event("layout"));
  }

  /** Where dots are large, the seat that each is bound for is outlined. */
  #drawFreeSeats(ground) {
    const { owners, targets } = this.scene.seating ?? this.scene.picture;
    ground.setLineDash([3, 4]);
    targets.forEach((target, dot) => {
      const seat = target !== owners[dot] && this.onScreen(this.layout.seat(dot, target));
      if (seat.r >= NUMBERED_PX) this.paint.circle(ground, { ...seat, r: seat.r - 2 }, { stroke: this.paint.hue(target), width: 1.5 });
    });
  }

  /** Move the dots along their trips. Returns whether any still flies, and whether any regroups. */
  #travel(now) {
    let [flies, regroups] = [false, false];
    for (const mark of this.marks) {
      const { trip, seat } = mark;
      if (!trip) continue;
      const share = clamp((now - trip.began) / trip.ms);
      const t = (trip.flies ? easeSinInOut : easeCubicInOut)(share);
      mark.x = along(trip.from.x, trip.via.x, seat.x, t);
      mark.y = along(trip.from.y, trip.via.y, seat.y, t);
      mark.r = trip.from.r + (seat.r - trip.from.r) * t + (trip.flies && share < 1 ? 1.4 * Math.sin(Math.PI * t) : 0);
      mark.alpha = trip.from.alpha + ((seat.alpha ?? 1) - trip.from.alpha) * t;
      trip.t = t;
      if (share === 1) Object.assign(mark, seat, { trip: null });
      flies ||= trip.flies && share < 1;
      regroups ||= !trip.flies;
    }
    return { flies, regroups };
  }

  /** All dots but those in flight, which are drawn in the air until the next time. */
  #drawDots(now) {
    const { paint, box, camera, focus } = this;
    const scale = box.width / camera.r;
    const lit = focus && new Set(this.picked ?? [focus.dot, ...focus.partners]);
    const dimmed = this.picked ? UNPICKED : DIMMED;
    Object.assign(this, { airborne: [], dotsDrawnAt: now });
    paint.beginDots();
    this.marks.forEach((mark, dot) => {
      const alpha = lit && !lit.has(dot) ? dimmed * mark.alpha : Math.max(mark.alpha, this.picked ? 1 : 0);
      if (mark.trip?.flies) this.airborne.push(mark);
      else if (mark.r > 0) paint.dot(box.width / 2 + (mark.x - camera.x) * scale, box.height / 2 + (mark.y - camera.y) * scale, mark.r * scale, this.#hueOf(mark), alpha);
    });
    paint.endDots();
  }

  get #hasNumbers() {
    return !this.scene.arrange && !this.scene.frame?.level && (this.focus || this.box.width * this.box.height > NUMBERED_AREA);
  }

  radiusOf(dot, radius) {
    const isInSmallFocus = this.focus?.tied.length <= NUMBERED_MAX && !this.focus.zooms && this.focus.tied.includes(dot);
    if ((this.numbered.has(dot) || isInSmallFocus || dot === this.focus?.dot) && this.#hasNumbers) return Math.max(radius, NUMBERED_PX + 1.5);
    const size = this.hubSizes.get(dot);
    return size ? Math.max(radius, Math.min(1.6 * this.box.unit, this.box.width / 26) * (0.3 + 0.7 * size)) : radius;
  }

  #hueOf(mark) {
    return this.scene.isUndivided && mark.seat.r > 0 ? 0 : mark.owner;
  }

  /** Returns whether a tie is still growing. */
  #drawAir(now, changed) {
    const { paint, marks, focus, ties, box } = this;
    const air = paint.clear(paint.air);
    // While the dots regroup, their ties would only blur the picture.
    const visible = this.change && !this.change.keepsTies ? clamp(4 * changed - 3) : 1;
    new TieDrawing(this).draw(visible, ({ born }) => easeCubicOut(clamp((now - born) / GROW_MS)));
    const flying = this.airborne.filter(({ trip }) => trip?.flies && trip.t > 0);
    for (let index = 0; index < flying.length; index += Math.ceil(flying.length / TRAILS_MAX)) {
      const { trip, seat, owner } = flying[index];
      const tail = { stroke: paint.hue(owner), alpha: 0.55, width: 1 / paint.ratio, start: Math.max(0, trip.t - 0.09 * Math.sin(Math.PI * trip.t)), end: trip.t };
      paint.way(this.onScreen(trip.from), this.onScreen(trip.via), this.onScreen(seat), tail);
    }
    for (const cluster of this.scene.picture.clusters) paint.flock(this.airborne.filter(({ owner }) => owner === cluster).map((mark) => this.onScreen(mark)), cluster);
    for (const dot of this.scene.frozen ?? []) {
      const at = this.onScreen(marks[dot]);
      paint.circle(air, { ...at, r: at.r + 0.8 }, { stroke: paint.colours.text, alpha: Math.min(1, at.r / 4), width: Math.min(3, Math.max(1, at.r / 5)) });
    }
    this.#drawLargeDots();
    if (this.scene.frame && !focus) drawMovers(paint, this.layout, this.scene.frame, marks);
    this.inLens = this.layout.lens && !focus ? this.#drawLens(changed === 1) : null;
    if (this.scene.flows && visible > 0 && !focus) drawFlows(paint, { ...this.layout, flows: this.scene.flows }, this.scene.picture, box);
    if (this.scene.annotate && !focus) this.scene.annotate(paint, this.layout, this.scene.picture, box);
    else drawHubNames(paint, this.#hubsInSight(), box);
    return [ties, this.ambientTies].some((some) => some.at(-1)?.born + GROW_MS > now);
  }

  /** While the dots regroup, it is tied to none. Returns the places of its dots. */
  #drawLens(isAtRest) {
    const { layout, lensNets: nets, scene } = this;
    const { members, outsiders } = membersOf(nets, scene.picture);
    const disc = isAtRest && this.#discOf(members[0]);
    return drawLens(this.paint, { ...layout.lens, disc, nets, members, outsiders }, scene, this.box);
  }

  #hubsInSight() {
    const { box, marks, scene: { picture } } = this;
    return [...this.hubSizes].flatMap(([dot, size]) => {
      const [name, at] = [picture.names?.[picture.dots[dot]], this.onScreen(marks[dot])];
      return name && (size || at.r >= 0.25 * box.unit) && at.x >= 0 && at.x <= box.width ? [{ ...at, r: this.radiusOf(dot, at.r), name }] : [];
    });
  }

  /** Hubs, the dots in focus and those with room for a number stand in front of the ties. */
  #drawLargeDots() {
    const { paint, focus, box } = this;
    const least = (NUMBERED_PX * this.camera.r) / box.width;
    const lit = new Set(this.picked?.length <= PARTNERS_MAX ? this.picked : !this.picked && focus ? focus.tied : []);
    const isLit = (dot) => dot === focus?.dot || lit.has(dot);
    const areAllAlike = !focus && this.hubSizes.size === 0 && this.numbered.size === 0;
    this.marks.forEach((mark, dot) => {
      if ((mark.r === 0 && dot !== focus?.dot) || (mark.r < least && (areAllAlike || (!this.hubSizes.has(dot) && !this.numbered.has(dot) && !isLit(dot))))) return;
      const at = this.onScreen(mark);
      at.r = Math.max(this.radiusOf(dot, at.r), isLit(dot) ? 4.5 : 0);
      if (at.x < -at.r || at.y < -at.r || at.x > box.width + at.r || at.y > box.height + at.r) return;
      if (!focus || isLit(dot)) paint.circle(paint.air, at, { fill: paint.hue(this.#hueOf(mark)), stroke: paint.colours.surface, width: 1.5, alpha: focus ? 1 : mark.alpha });
      if (dot === focus?.dot) paint.circle(paint.air, { ...at, r: at.r + 3 }, { stroke: paint.colours.text, width: 2.5 });
      if (at.r >= NUMBERED_PX && this.#hasNumbers) paint.number(dot === focus?.dot ? focus.account : this.scene.picture.dots[dot], at);
    });
  }
}
