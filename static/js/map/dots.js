/**
 * What the map knows about its dots. A `picture` is the body of /api/map/ or of a redistribution's picture: arrays with
 * an entry for each dot. An `owners` array holds the id of each dot's cluster. A tie is one transaction, as a list of dots.
 */

import { OWNERS_MAX } from "../feed/fold/moves.js";
import { homeIn, homeRanges } from "../feed/select.js";

const DOTS_MAX = 20_000;
const SAMPLED_DOTS = 12_000;
/** A hub is used this many times as often as the median account. */
const HUB_FACTOR = 12;
const HUBS_MAX = 12;
const NAME_MAX = 14;

/** The owner of an account in a state of reducer.js; undefined if the state has lost count of the moves. */
export function ownerReader(state) {
  const ranges = homeRanges(state);
  const moved = state.owners ?? {};
  const isFull = Object.keys(moved).length >= OWNERS_MAX;
  return (account) => moved[account]?.[0] ?? (isFull ? undefined : homeIn(ranges, account));
}

/** The owners of a picture's dots in `state`. Where it does not know, those of `known` count. */
export function ownersIn(state, { dots }, known) {
  const ownerOf = ownerReader(state);
  return dots.map((account, dot) => ownerOf(account) ?? known[dot]);
}

/** The picture of a bank whose traffic is not known. */
export function plainPicture(state) {
  const [clusters, ranges] = [Object.values(state.clusters), homeRanges(state)];
  const accounts = Math.max(...ranges.map(({ last }) => last));
  const perDot = accounts <= DOTS_MAX ? 1 : Math.ceil(accounts / SAMPLED_DOTS);
  const dots = Array.from({ length: Math.ceil(accounts / perDot) }, (_, dot) => dot * perDot + 1);
  const homeOf = (account) => homeIn(ranges, account);
  const sizes = new Map();
  for (const { id, first, last } of ranges) sizes.set(id, (sizes.get(id) ?? 0) + last - first + 1);
  for (const [account, [owner]] of Object.entries(state.owners ?? {})) {
    const home = homeOf(Number(account));
    sizes.set(home, sizes.get(home) - 1).set(owner, sizes.get(owner) + 1);
  }
  return {
    accounts, dots, clusters: clusters.map(({ id }) => id), sizes: clusters.map(({ id }) => sizes.get(id)), per_dot: perDot, per_idle_dot: perDot,
    owners: ownersIn(state, { dots }, dots.map(homeOf)), targets: null, groups: dots.map(() => -1), loads: dots.map(() => 0), ties: [],
    group_count: 0, transactions: 0, cross_shard_pct: null, verdict: "too_little",
  };
}

/** The dot of `account`, or the next one above it. */
export function dotNear({ dots }, account) {
  let [low, high] = [0, dots.length - 1];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (dots[middle] < account) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The dot that is, or stands for, an account of `cluster`. */
export function dotOf(picture, owners, account, cluster) {
  const near = dotNear(picture, account);
  if (picture.dots[near] === account) return near;
  const next = owners.indexOf(cluster, near);
  return next < 0 ? Math.max(0, owners.lastIndexOf(cluster)) : next;
}

/** Transactions as the site measures them, `[...accounts, ...their clusters]`, as lists of dots. */
export const tiesBetween = (picture, owners, measured) =>
  measured.map((row) => row.slice(0, row.length / 2).map((account, index) => dotOf(picture, owners, account, row[row.length / 2 + index])));

export const frozenAt = (batch) => batch.frozen_us ?? batch.began_us;
export const flippedAt = (batch) => frozenAt(batch) + 1_000 * batch.took_ms;

/** The batches that had flipped at the time `until`. */
export const flippedBy = (batches, until = Infinity) => batches.filter((batch) => batch.phase === "flipped" && flippedAt(batch) <= until);

export function ownersAfter(picture, flipped) {
  const owners = [...picture.owners];
  for (const { dots, to } of flipped) for (const dot of dots) owners[dot] = to;
  return owners;
}

/** The transfers that measured a plan, or undefined. Those that it was made from cross less often. */
export const tiesAfter = (picture, batches) => (picture.ties_after?.length ? tiesBetween(picture, ownersAfter(picture, flippedBy(batches)), picture.ties_after) : undefined);

/** The number of accounts in each cluster. */
export function sizesAfter({ clusters, sizes }, flipped) {
  const change = (cluster, { from, to, count }) => (to === cluster ? count : 0) - (from === cluster ? count : 0);
  return clusters.map((cluster, index) => flipped.reduce((size, batch) => size + change(cluster, batch), sizes[index]));
}

export const isCut = (ends, owners) => ends.some((dot) => owners[dot] !== owners[ends[0]]);
export const crossing = (ties, owners) => ties.filter((ends) => isCut(ends, owners)).length;

/** The number of dots that are not in their group's main cluster. */
export function straysOf({ groups }, owners) {
  const tallies = new Map();
  groups.forEach((group, dot) => {
    if (group < 0) return;
    if (!tallies.has(group)) tallies.set(group, new Map());
    tallies.get(group).set(owners[dot], (tallies.get(group).get(owners[dot]) ?? 0) + 1);
  });
  const atHome = [...tallies.values()].reduce((sum, tally) => sum + Math.max(...tally.values()), 0);
  return groups.filter((group) => group >= 0).length - atHome;
}

/** The share of the groups' accounts that are in their group's main cluster; NaN without groups. */
export const shareAtHome = (picture, owners) => 1 - straysOf(picture, owners) / picture.groups.filter((group) => group >= 0).length;

/** The dots that are used far more than the others, busiest first. */
export function hubsOf({ loads }) {
  const used = [...loads.keys()].filter((dot) => loads[dot] > 0).sort((a, b) => loads[b] - loads[a]);
  return used.slice(0, HUBS_MAX).filter((dot) => loads[dot] >= HUB_FACTOR * loads[used[used.length >> 1]]);
}

export function shortName(name) {
  return name.length > NAME_MAX ? `${name.slice(0, name.startsWith("0x") ? 8 : NAME_MAX - 1)}…` : name;
}

/** The dots of the batches that are under way in a state of reducer.js. */
export function frozenIn({ moves = [] }, picture) {
  const accounts = moves.filter(({ is }) => is === "moving").flatMap((move) => move.accounts);
  return accounts.map((account) => dotNear(picture, account)).filter((dot, index) => picture.dots[dot] === accounts[index]);
}

/** So many arrows fit on a map. */
export const FLOWS_MAX = 6;

/** How many dots go `from` one cluster `to` another between two lists of owners, most first. */
export function flowsBetween(before, after) {
  const routes = [];
  before.forEach((from, dot) => {
    const to = after[dot];
    if (from && to && from !== to) ((routes[from] ??= [])[to] ??= { from, to, count: 0 }).count += 1;
  });
  return routes.flat().sort((a, b) => b.count - a.count);
}
