/**
 * The step *Divide*: the planner's own steps (a picture's `division`) as frames, and where the dots stand in each. Pure.
 *
 * A vertex of a coarse level is several accounts. The first of its dots is drawn large, and the others vanish into it.
 *
 * @typedef {object} Frame
 * @property {"contract" | "place" | "unfold" | "refine" | "settle" | "choice"} kind
 * @property {number} level 0 for single accounts
 * @property {number[]} owners where the planner has each dot by now
 * @property {number[]} ownersBefore those of the frame before
 * @property {number[]} firsts for each dot, the first dot of its vertex
 * @property {number} vertices
 * @property {number} cut_pct the share of the plan's transactions that cross clusters with these owners
 * @property {number} moved the vertices that have just changed their cluster
 * @property {number[]} ringed the dots that FM is about to move, or has just moved
 * @property {number[][]} ties those that still join several vertices
 * @property {number} lasts
 */

import { besideLens, hasLens, layoutOf, polar, scatter } from "./territories.js";
import { TIES_MAX } from "./ties.js";

/** The frames of one kind share this time. Together they take ten seconds. */
const LASTS_MS = { contract: 2_000, place: 2_000, unfold: 1_600, refine: 1_600, settle: 800, choice: 2_000 };
const TRIP_MS = 1_100;
/** More rings than these would hide the map. */
const RINGED_MAX = 150;
const RINGED_PX = 5;
const memos = new WeakMap();

function memoOf(picture) {
  if (!memos.has(picture)) memos.set(picture, {});
  return memos.get(picture);
}

const contractionsOf = ({ division }) => division.steps.filter(({ kind }) => kind === "contract");

/** What the frames of each level share. */
function levelsOf(picture) {
  const single = { onto: picture.dots.map(() => -1), vertices: picture.division.accounts };
  return [single, ...contractionsOf(picture)].map(({ onto, vertices, nets }, level) => {
    const firstOf = new Map(onto.map((vertex, dot) => [vertex, dot]).reverse());
    const firsts = onto.map((vertex, dot) => (vertex < 0 ? dot : firstOf.get(vertex)));
    const ties = picture.ties.slice(0, TIES_MAX).map((ends) => [...new Set(ends.map((dot) => firsts[dot]))]);
    return { level, vertices, nets, firsts, ties: ties.filter((ends) => ends.length > 1) };
  });
}

/** A step that changes nothing is shown only once, to say that FM has found no move among single accounts. */
function isNews({ kind, level, moved }, before) {
  const isFirstOfSingles = kind === "refine" && level === 0 && before.kind !== "refine";
  return moved > 0 || kind === "place" || level < before.level || isFirstOfSingles;
}

function* replayed(picture) {
  const { steps, cut_pct, candidates } = picture.division;
  const levels = levelsOf(picture);
  let frame = { ...levels[0], owners: picture.owners, cut_pct };
  const next = (changes) => (frame = { ...frame, ownersBefore: frame.owners, moved: 0, ringed: [], ...changes });
  for (const level of levels.slice(1)) yield next({ kind: "contract", ...level });
  for (const step of steps.slice(levels.length - 1)) {
    const { kind, level, moves, moved, cut_pct: cut } = step;
    const ringed = level === 0 && kind !== "place" && moves.length <= RINGED_MAX ? moves.map(([dot]) => dot) : [];
    if (level === 0 && frame.level > 0) yield next({ kind: "unfold", ...levels[0], ringed });
    if (!isNews(step, frame)) continue;
    const owners = [...frame.owners];
    for (const [dot, cluster] of moves) owners[dot] = cluster;
    yield next({
      kind: kind === "refine" && level > 0 ? "unfold" : kind,
      ...levels[level],
      owners,
      moved,
      ringed,
      cut_pct: cut,
    });
  }
  if (candidates.length > 1) yield next({ kind: "choice" });
}

/** @returns {Frame[]} the same objects for the same picture; none if it has no steps */
export function framesOf(picture) {
  if (!picture.division) return [];
  const timed = (frame, _, all) => ({
    ...frame,
    lasts: LASTS_MS[frame.kind] / all.filter(({ kind }) => kind === frame.kind).length,
  });
  return (memoOf(picture).frames ??= [...replayed(picture)].map(timed));
}

/** Deal `places` to `dots` so that neighbours in the list stand together. */
function deal(dots, places, seats, axis = "x") {
  if (dots.length === 1) {
    [seats[dots[0]]] = places;
    return;
  }
  const [sorted, half] = [places.toSorted((a, b) => a[axis] - b[axis]), dots.length >> 1];
  for (const part of [[0, half], [half]])
    deal(dots.slice(...part), sorted.slice(...part), seats, axis === "x" ? "y" : "x");
}

/** A disc for each vertex of the coarsest level, in which the accounts of each finer vertex stand together. */
function groundOf(picture, box, isDivided) {
  const ontos = contractionsOf(picture)
    .map(({ onto }) => onto)
    .reverse();
  const coarse = { ...picture, groups: ontos[0] ?? picture.groups };
  const { lens, rest = box } = hasLens(picture) ? besideLens(box) : {};
  const owners = isDivided ? picture.targets : picture.owners;
  const layout = isDivided ? layoutOf("homes", coarse, rest, owners) : layoutOf("groups", coarse, box);
  const seats = owners.map((owner, dot) => layout.seat(dot, owner));
  const byDescent = (a, b) => ontos.reduce((order, onto) => order || onto[a] - onto[b], 0);
  for (const { dots } of ontos.length > 1 ? layout.discs : [])
    deal(
      dots.toSorted(byDescent),
      dots.map((dot) => seats[dot]),
      seats,
    );
  const discs = new Map(layout.discs.map((disc) => [`${coarse.groups[disc.dots[0]]} ${disc.cluster}`, disc]));
  /** A dot that will move on waits at the edge of the disc with which it was placed. */
  const seat = (dot, owner) => {
    if (!isDivided || owner === owners[dot]) return seats[dot];
    const disc = discs.get(`${coarse.groups[dot]} ${owner}`);
    return disc ? { ...seats[dot], ...polar(disc, disc.r, 2 * Math.PI * scatter(dot)) } : layout.seat(dot, owner);
  };
  return { ...layout, lens, seat };
}

/** @returns {import("./territories.js").Layout} */
export function layoutOfFrame(picture, { kind, firsts, owners, ownersBefore, ringed, lasts }, box) {
  const isDivided = kind !== "contract";
  const memo = memoOf(picture);
  if (memo.box !== JSON.stringify(box)) Object.assign(memo, { box: JSON.stringify(box), grounds: {} });
  const ground = (memo.grounds[isDivided] ??= groundOf(picture, box, isDivided));
  const seats = [];
  for (const [first, dots] of Map.groupBy(firsts.keys(), (dot) => firsts[dot])) {
    const staying = dots.filter((dot) => !isDivided || owners[dot] === picture.targets[dot]);
    const places = (staying.length ? staying : [first]).map((dot) => ground.seat(dot, owners[dot]));
    const mean = (axis) => places.reduce((sum, place) => sum + place[axis], 0) / places.length;
    const centre = { ...places[0], x: mean("x"), y: mean("y") };
    for (const dot of dots) seats[dot] = { ...centre, r: dot === first ? centre.r * Math.sqrt(dots.length) : 0 };
  }
  for (const dot of ringed) seats[dot].r = Math.max(seats[dot].r, RINGED_PX);
  const ms = Math.min(TRIP_MS, 0.9 * lasts);
  const tripOf = (dot, mark, seat) => {
    const flies = kind !== "place" && ringed.length > 0 && mark.owner !== owners[dot];
    return { ms, delay: 0, ...(flies && { flies, via: ground.bend(mark.owner, owners[dot], mark, seat) }) };
  };
  return { ...ground, seat: (dot) => seats[dot], seatBefore: (dot) => ground.seat(dot, ownersBefore[dot]), tripOf };
}
