/**
 * What the map says. Pure functions of a tale.
 *
 * @typedef {object} Tale
 * @property {object} picture see dots.js
 * @property {object | null} [run] the summary of a redistribution
 * @property {object[]} [batches] its batches so far
 * @property {(number | null)[][]} [series] its measurements
 * @property {object | null} [now] the body of /api/map/now/, while the tale is of the present
 * @property {number[]} [drained] the clusters that are drained now; `down` are those without a majority
 */

import { count } from "../base/format.js";
import { crossing, flippedAt, flippedBy, ownersAfter } from "./dots.js";

export const PHASES = { traffic: "Traffic", groups: "Groups", plan: "Plan", move: "Move", result: "Result" };
const STATES = Object.keys(PHASES);
const LASTS_MS = { traffic: 2_400, groups: 3_400, plan: 3_000, result: 3_000 };
/** Moves that are over play again in their real time, within these bounds. */
const REPLAY_MS = { least: 1_200, most: 9_000 };
const LANDING_MS = 1_700;
/** Groups are whole, or nearly, if these shares of their accounts are in their group's main cluster. */
const AT_HOME = { whole: 0.99, nearly: 0.9 };
/** A plan that saves fewer percentage points than these across clusters was accepted for another reason. */
const SAVED_MIN = 3;
/** A narrower range of a prediction is not worth telling, nor a smaller share of unseen accounts. */
const SURE_POINTS = 8;
const UNSEEN_TOLD_PCT = 10;
/** So few transfers are no traffic to plan for. */
const FEW_MAX = 100;
/** Below this share, transfers across clusters are called few. */
const RARE_PCT = 15;
const REFUSALS = {
  too_little: "Nothing moves: there were too few transfers to learn from.",
  no_groups: "Nothing moves: where everybody pays everybody, no placement is better than another.",
  hubs: "Nothing moves: wherever a hub lives, most of its partners live elsewhere.",
  together: "Nothing needs to move: those who trade already share a cluster.",
};

export const percent = (value) => `${value > 0 && value < 0.95 ? value.toFixed(1) : Math.round(value)} %`;
const accounts = (number) => `${count(number)} account${number === 1 ? "" : "s"}`;
const unbroken = (words) => words.replaceAll(" ", "\u00a0");
const sentence = (words) => `${words[0].toUpperCase()}${words.slice(1)}${words.endsWith(".") ? "" : "."}`;
export const isOver = (run) => run?.step === "over";
/** Whether a user has decided what moves, and not the planner. */
const isSteered = (run) => ["move", "drain", "fill"].includes(run?.purpose);

/** The active clusters that own less than half of their share, by the body of /api/map/now/. */
export function clustersToFill({ clusters, sizes, states }) {
  const share = sizes.reduce((sum, size) => sum + size, 0) / states.filter((state) => state === "active").length;
  return clusters.filter((_, index) => states[index] === "active" && sizes[index] < share / 2);
}

/** The drained clusters that are empty in the picture too. Before its result, a drain keeps its territory. */
export function drainedIn({ picture, drained = [] }, state, owners) {
  const isEmpty = (cluster) => ![owners, picture.targets, state === "result" ? null : picture.owners].some((some) => some?.includes(cluster));
  return drained.filter(isEmpty);
}

/** Whether the plan moves accounts only to even out the load of the clusters. */
function isForBalance(run) {
  const { before, predicted, method } = run;
  if (!before || !predicted || isSteered(run) || ["uploaded", "rollback", "exact"].includes(method)) return false;
  return before.cross_shard_pct - predicted.cross_shard_pct < SAVED_MIN && before.load_imbalance_pct - predicted.load_imbalance_pct >= SAVED_MIN;
}

const wouldSlow = ({ before, predicted }) => predicted?.cross_shard_pct > before?.cross_shard_pct;

/** The first of `words` if the groups are whole, the second if they nearly are, or else the third. */
function byWholeness({ groups }, owners, words) {
  const tallies = new Map();
  groups.forEach((group, dot) => {
    if (group < 0) return;
    if (!tallies.has(group)) tallies.set(group, new Map());
    tallies.get(group).set(owners[dot], (tallies.get(group).get(owners[dot]) ?? 0) + 1);
  });
  const atHome = [...tallies.values()].reduce((sum, tally) => sum + Math.max(...tally.values()), 0);
  const share = atHome / groups.filter((group) => group >= 0).length;
  return words[share >= AT_HOME.whole ? 0 : share >= AT_HOME.nearly ? 1 : 2];
}

function scaleOf({ per_dot: each, per_idle_dot: idle, transactions }) {
  if (!transactions) return `A dot stands for ${accounts(idle)}`;
  if (each === 1) return `A pale dot stands for ${count(idle)} idle accounts`;
  return `A dot stands for ${accounts(each)}${idle > each ? `, a pale one for ${count(idle)}` : ""}`;
}

/** Its shares are 0 %, but of no transfer. */
const sawNothing = (run) => (run?.before ?? run?.predicted)?.window === 0;

/** What there is to say of the clusters, before the traffic; "" if nothing. */
function clustersCaption({ now, drained = [], down = [] }) {
  if (now.adding) return `A cluster is being added: ${now.adding}.`;
  if (down.length > 0 && down.every((cluster) => drained.includes(cluster))) return `Cluster ${down[0]} is down. It is drained, so no account is affected.`;
  const [needy] = clustersToFill(now);
  const size = now.sizes[now.clusters.indexOf(needy)];
  return needy ? `Cluster ${needy} owns ${size ? `only ${accounts(size)}` : "no account"}. A plan can fill it with accounts that pay each other.` : "";
}

function trafficCaption(tale) {
  const { picture, run, now } = tale;
  if (!run && now?.states && clustersCaption(tale)) return clustersCaption(tale);
  const dots = picture.dots.length < picture.accounts ? `${scaleOf(picture)}.` : "Each dot is an account.";
  if (picture.clusters.length === 1) return `${dots} The bank has one cluster, so no transfer crosses clusters.`;
  if (run?.own_traffic && run.step === "observing") {
    return "The bank sends trial transfers. That changes balances, except those you have just used.";
  }
  if (picture.verdict === "few") {
    const crossed = crossing(picture.ties, picture.owners);
    return crossed ? "A red transfer crosses clusters, and needs two-phase commit." : "Each of these transfers stays inside one cluster.";
  }
  const share = run?.before?.cross_shard_pct ?? now?.cross_shard_pct ?? picture.cross_shard_pct;
  if (share === null || sawNothing(run)) return `${dots} ${run || !now ? "Its colour is the cluster that owns it" : "Redistribute moves those who pay each other into one cluster"}.`;
  if (!run && now && share >= RARE_PCT) return `${dots} Red transfers need two-phase commit. Redistribute tries to make them rare.`;
  if (!run && now) return `${dots} Most who pay each other share a cluster: only the red transfers cross.`;
  return `${dots} ${share < RARE_PCT ? "Only the few red transfers cross" : "Red transfers cross"} clusters, and need two-phase commit.`;
}

function groupsCaption({ picture }) {
  if (picture.group_count === 0) {
    if (picture.verdict === "too_little") return "So few transfers show no groups yet.";
    return picture.verdict === "hubs" ? "There are no groups. A few hubs trade with everybody." : "There are no groups. Everybody pays everybody alike.";
  }
  const groups = picture.group_count === 1 ? "one group" : `${count(picture.group_count)} groups`;
  const where = byWholeness(picture, picture.owners, ["Each lives in one cluster.", "Nearly all members live together.", "Their members are scattered over the clusters."]);
  return `Sorted by who pays whom, the accounts form ${groups}. ${where}`;
}

function planCaption({ picture, run }) {
  const { total } = run.progress;
  const waiting = `${accounts(total)} will move, from the outer rings along the arrows.`;
  if (isSteered(run)) {
    const from = `${run.purpose === "drain" ? "leave" : "move to"} cluster ${run.cluster}`;
    const how = { move: "", drain: picture.transactions ? ", each for the cluster of its partners" : "", fill: picture.group_count ? ", in whole groups. No other account moves" : "" }[run.purpose];
    return `${accounts(total)} will ${from}${how}.`;
  }
  const yours = run.remarks?.length ? "Your partition is not balanced, so it is no win." : "Under your partition,";
  if (run.method === "uploaded") return `${yours} ${waiting}`;
  if (run.status === "planned" && !run.continues && wouldSlow(run)) {
    return `This plan ${isForBalance(run) ? "evens out the load, but " : ""}is expected to slow the bank. Move ${accounts(total)} anyway?`;
  }
  if (isForBalance(run)) return `This plan only evens out the load. ${waiting}`;
  return `The plan ${byWholeness(picture, picture.targets, ["gives each group one home", "brings the groups together", "is made"])}. ${waiting}`;
}

function moveCaption({ run }) {
  if (run.reason && !isOver(run)) return sentence(run.reason);
  if (run.status === "paused") return "Paused. What has moved stays moved, and the bank keeps serving.";
  if (run.step === "measuring") return "The last batch is committed. The bank measures what it has gained.";
  if (isSteered(run)) return `${run.purpose === "drain" ? `Cluster ${run.cluster} hands its accounts over` : `Cluster ${run.cluster} takes over ${accounts(run.progress.total)}`}, while the bank keeps serving.`;
  return run.origin === "rollback" ? "The accounts go back in batches, while the bank keeps serving." : "The accounts at the rim move in batches, while the bank keeps serving.";
}

function resultCaption({ picture, run, batches, drained = [] }) {
  const { moved, total } = run.progress;
  if (run.status === "refused") return REFUSALS[run.cause] ?? sentence(run.reason);
  if (run.status === "failed" || !run.started) return sentence(run.reason ?? `it has ${run.status}`);
  const isMeasured = run.before && !sawNothing(run) && run.observed && picture.verdict !== "few";
  const change = isMeasured ? `: ${unbroken(`${percent(run.before.cross_shard_pct)} → ${percent(run.observed.cross_shard_pct)}`)} across clusters.` : ".";
  if (moved < total) return `${run.status === "aborted" ? "Stopped after" : "The bank could move"} ${count(moved)} of ${accounts(total)}${change}`;
  if (run.origin === "rollback") return `${accounts(moved)} went back${change}`;
  if (run.purpose === "drain") return `Cluster ${run.cluster} ${drained.includes(run.cluster) ? "is drained" : `has handed over ${accounts(moved)}`}${change}`;
  if (isSteered(run)) return `${accounts(moved)} moved to cluster ${run.cluster}${change}${run.purpose === "move" ? ` Automatic mode may move ${moved === 1 ? "it" : "them"} again.` : ""}`;
  if (isForBalance(run)) return `${accounts(moved)} moved to even out the load${change}`;
  return byWholeness(picture, ownersAfter(picture, flippedBy(batches)), ["Each group now lives in one cluster", "The groups have come together", `${accounts(moved)} moved`]) + change;
}

/** The real times (µs) of the first and the last batch, and how long they take to play again. */
export function replayOf(batches) {
  const from = batches.reduce((least, batch) => Math.min(least, batch.began_us), Infinity);
  const to = batches.reduce((most, batch) => Math.max(most, flippedAt(batch)), 0);
  return { from, to, ms: Math.max(REPLAY_MS.least, Math.min(REPLAY_MS.most, (to - from) / 1_000)) };
}

/** A rollback leaves the homes that its original has filled, so it is laid out as that one. Null for other tales. */
export function originalOf({ picture, run }) {
  if (run?.origin !== "rollback" || !picture.targets || crossing(picture.ties, picture.targets) < crossing(picture.ties, picture.owners)) return null;
  return { ...picture, owners: picture.targets, targets: picture.owners, order: undefined };
}

/** The states that the tale has come to. */
function statesOf({ picture, run }) {
  const hasGroups = picture.transactions > 0 && picture.verdict !== "too_little";
  if (!run) return hasGroups ? ["traffic", "groups"] : ["traffic"];
  const isPlanned = Boolean(picture.targets) && run.progress.total > 0;
  const has = {
    traffic: run.origin !== "rollback" && !isSteered(run),
    groups: run.origin !== "rollback" && !isSteered(run) && hasGroups && run.state !== "traffic",
    plan: run.origin !== "rollback" && isPlanned,
    move: isPlanned && Boolean(run.started),
    result: isOver(run),
  };
  return STATES.filter((state) => has[state]);
}

/** One beat of stage/player.js for each state so far. */
export function beatsOf(tale) {
  const { picture, run, batches = [] } = tale;
  const captions = { traffic: trafficCaption, groups: groupsCaption, plan: planCaption, move: moveCaption, result: resultCaption };
  const moveMs = isOver(run) && batches.length ? replayOf(batches).ms + LANDING_MS : LANDING_MS;
  const isHomeless = !picture.targets || !run?.progress.moved || originalOf(tale);
  const layouts = { move: "plan", result: isHomeless ? "traffic" : run.progress.moved < run.progress.total ? "plan" : "result" };
  // Without groups there are no homes to show, and the dots leave from where they stand.
  const isPlain = !picture.group_count && (isSteered(run) || run?.origin === "rollback");
  return statesOf(tale).map((state) => ({
    kind: state, phase: PHASES[state], caption: captions[state]({ batches, ...tale }), layout: isPlain ? "traffic" : layouts[state] ?? state, lasts: LASTS_MS[state] ?? moveMs,
  }));
}

function predictionLabel({ low_pct: low, high_pct: high }) {
  const certainty = high - low > SURE_POINTS ? `: likely ${Math.round(low)} to ${percent(high)}` : ", says the plan";
  return `would cross clusters${certainty}`;
}

/** What the prediction cannot know, and when the moves pay off. */
function planFacts({ predicted: { unseen_pct: unseen, paid_after: paidAfter } }) {
  if (unseen >= UNSEEN_TOLD_PCT) return `${percent(unseen)} of the newest transfers had an account not seen before`;
  return paidAfter ? `the moves pay off after ${count(paidAfter)} transfers` : "";
}

function restingFacts({ picture, now }) {
  if (picture.clusters.length === 1 || !["ambient", "none", "other"].includes(now?.source)) return "";
  return now.own_window || picture.transactions <= FEW_MAX
    ? "Redistribute first sends trial transfers, which change balances"
    : `Redistribute plans for your ${count(picture.transactions)} transfers`;
}

/** The measurement of a finished redistribution that was taken last before `time` (µs). */
function measuredAt({ run, series = [] }, time) {
  const second = (time / 1_000 - Date.parse(run.started)) / 1_000;
  const [, share = null, , rate = null] = series.findLast(([at]) => at <= second) ?? [];
  return { cross_shard_pct: share, throughput_tps: rate };
}

/**
 * The two large figures. Each is null or `{values, label}`: one value, or the value before and the value after.
 * `meters` are the same shares as bars. `time` is the real time shown of moves that play again.
 */
export function figuresOf(tale, state, owners, time) {
  const { picture, run, now } = tale;
  const isPredicted = state === "plan" || (state === "result" && !run.observed);
  const after = isPredicted ? run.predicted : run?.observed;
  const isCompared = state === "plan" || state === "result";
  let measured = run?.before ?? now ?? picture;
  if (state === "move") measured = isOver(run) ? measuredAt(tale, time) : now ?? {};
  const figures = { share: null, rate: null, meters: [] };
  if (picture.verdict === "few" || (state === "move" && (!measured.throughput_tps || now?.source === "ambient") && picture.ties.length)) {
    const counts = [...(isCompared ? [picture.owners] : []), state === "plan" ? picture.targets : owners].map((some) => crossing(picture.ties, some));
    const shares = counts.map((crossed) => (100 * crossed) / picture.ties.length);
    const verb = state === "plan" ? "would cross" : "cross";
    figures.share = picture.verdict === "few"
      ? { values: counts.map(count), label: picture.ties.length === 1 ? `of 1 transfer ${verb.replace(/^cross/, "crosses")} clusters` : `of these ${count(picture.ties.length)} transfers ${verb} clusters`, isPredicted: state === "plan" }
      : { values: shares.map(percent), label: "of the plan's transfers cross clusters" };
    return { ...figures, meters: [{ was: shares[0], value: shares.at(-1) }] };
  }
  const shares = [measured.cross_shard_pct ?? picture.cross_shard_pct, isCompared ? after?.cross_shard_pct : null].filter(Number.isFinite);
  const isGuess = isPredicted && shares.length > 1;
  if (shares.length && !sawNothing(run)) {
    const guess = run?.status === "refused" ? "would cross clusters with the best plan" : predictionLabel(after ?? {});
    figures.share = { values: shares.map(percent), label: isGuess ? guess : "of transfers cross clusters", isPredicted: isGuess };
    figures.meters = [{ was: shares[0], value: shares.at(-1) }];
  } else if (run ? sawNothing(run) : now) figures.share = { values: [count(picture.accounts)], label: run && run.status !== "refused" ? "accounts" : "accounts, and no recent transfer" };
  if (run?.ours && state === "plan") {
    // Two good partitions differ by less than a percentage point.
    const [yours, ours] = [run.predicted, run.ours].map((plan) => `${plan.cross_shard_pct.toFixed(1)} %`);
    figures.share.values[1] = yours;
    const [yourLoad, ourLoad] = [run.predicted, run.ours].map((plan) => `imbalance ${percent(plan.load_imbalance_pct)}`);
    figures.rate = { values: [ours], label: `with our plan, which moves ${accounts(run.ours.moves)}; ${ourLoad}`, isPredicted: true };
    figures.share.label = `would cross clusters with yours; ${yourLoad}`;
    figures.meters.push({ was: shares[0], value: run.ours.cross_shard_pct });
    return figures;
  }
  if (isCompared && run.progress.total > 0 && isForBalance(run)) {
    const values = [run.before, after].map(({ load_imbalance_pct: above }) => `+${percent(above)}`);
    return { ...figures, rate: { values, label: "load on the busiest cluster", isPredicted } };
  }
  // Throughputs under different loads cannot be compared.
  const rates = state === "result"
    ? [run.before?.load === run.observed?.load && run.before?.throughput_tps, run.observed?.throughput_tps] : [measured.throughput_tps];
  // Trial transfers begin with bulks, whose rate does not compare with the later ones.
  const isFilling = run?.own_traffic && run.step === "observing";
  if (rates.at(-1) && state !== "groups" && !isFilling) figures.rate = { values: rates.filter(Boolean).map(count), label: "transfers a second" };
  return figures;
}

/** The small print beside the phases. */
export function factsOf({ picture, run, now }, state, moved) {
  const facts = {
    traffic: () => (run?.observing
      ? `${count(run.observing.transactions)} of about ${count(run.observing.needed)} transfers seen`
      : !run && restingFacts({ picture, now })),
    groups: () => (run?.step === "searching" ? "searching for a plan…" : picture.group_count > 0 && picture.inside_pct !== null && `with whole groups, at most ${percent(100 - picture.inside_pct)} would cross`),
    plan: () => planFacts({ ...run, predicted: run.predicted ?? {} }),
    move: () => `${count(moved)} of ${count(run.progress.total)} moved`,
    result: () => run.started
      && `${count(run.progress.moved)} moved${run.own_traffic ? "; trial transfers changed balances" : ""}`,
  };
  const isScaleSaid = state === "traffic" && !(run?.own_traffic && run.step === "observing");
  return [facts[state](), picture.dots.length < picture.accounts && !isScaleSaid && scaleOf(picture)].filter(Boolean).join(" · ");
}
