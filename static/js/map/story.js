/**
 * What the map says. Pure functions of its content.
 *
 * @typedef {object} Content
 * @property {object} picture see dots.js
 * @property {object | null} [run] the summary of a redistribution
 * @property {object[]} [batches] its batches so far
 * @property {(number | null)[][]} [series] its measurements
 * @property {object | null} [now] the body of /api/map/now/, while the content is of the present
 * @property {number} [polledAt] when `now` came, on the browser's clock
 * @property {number[]} [drained] the clusters that are drained now; `down` are those without a majority
 * @property {{cluster: number, leader: number}[]} [failovers] see `failoversIn` (since.js)
 * @property {{cluster: number, text: string} | null} [change] the resize or retirement that is under way, or just over
 * @property {boolean} [isOld] it is told in the past
 * @property {"" | "moved" | "opened" | "reset"} [since] what has become of its accounts (since.js)
 * @property {boolean} [isMovable] it can be applied, or undone
 * @property {string} [offlineCaption] what to say in place of anything about the present
 */

import { count } from "../base/format.js";
import { crossing, flippedAt, flippedBy, FLOWS_MAX, flowsBetween, frozenAt, ownersAfter, shareAtHome, straysOf } from "./dots.js";
import { fewCaption, isGrouped, lastTrafficOf, oneClusterCaption, presentCaption, presentFacts, RARE_PCT } from "./atrest.js";
import { framesOf } from "./division.js";
import { frameCaption, frameFacts } from "./divisionstory.js";
import { aboutDots, aboutNets, accounts, hasHulls, percent, scaleOf, unbroken } from "./idioms.js";

export const PHASES = { traffic: "Traffic", groups: "Groups", divide: "Divide", plan: "Plan", move: "Move", result: "Result" };
const STATES = Object.keys(PHASES);
const LASTS_MS = { traffic: 2_400, groups: 3_400, plan: 3_000, result: 3_000 };
/** Moves that are over play again in their real time, within these bounds. */
const REPLAY_MS = { least: 1_200, most: 9_000 };
const LANDING_MS = 1_700;
/** Groups are nearly whole if this share of their accounts is in their group's main cluster. */
const NEARLY_WHOLE = 0.9;
/** A plan that saves fewer percentage points than these across clusters was accepted for another reason. */
const SAVED_MIN = 3;
/** A smaller share of unseen accounts is not worth telling. */
const UNSEEN_TOLD_PCT = 10;
const REFUSALS = {
  too_little: "Nothing moved: there were too few transfers to learn from.",
  no_groups: "Nothing moved: the transfers showed no groups to bring together.",
  hubs: "Nothing moved: wherever a hub lives, most of its partners live elsewhere.",
  together: "Nothing needed to move: those who traded shared a cluster already.",
};
const SINCE = { moved: "Accounts have moved since.", opened: "Accounts have been opened since.", reset: "The bank has been reset since." };

const sentence = (words) => `${words[0].toUpperCase()}${words.slice(1)}${words.endsWith(".") ? "" : "."}`;
export const isOver = (run) => run?.step === "over";
/** Whether a user has decided what moves, and not the planner. */
const isSteered = (run) => ["move", "drain", "fill"].includes(run?.purpose);

/**
 * Where a redistribution stands. A plan is "starting" by itself, or "waiting" for a click. After its last batch it is
 * "ending" until it has measured its effect.
 * @returns {"rest" | "planning" | "starting" | "waiting" | "moving" | "paused" | "ending" | "refused" | "result"}
 */
export function situationOf(run) {
  if (!run) return "rest";
  if (isOver(run)) return run.status === "refused" ? "refused" : "result";
  if (run.status === "planned") return run.continues ? "starting" : "waiting";
  if (run.step === "measuring" || run.status === "aborted") return "ending";
  return { planning: "planning", running: "moving", paused: "paused" }[run.status];
}

/** The drained clusters that are empty in the picture too. Before its result, a drain keeps its territory. */
export function drainedIn({ picture, drained = [] }, state, owners) {
  const isEmpty = (cluster) => ![owners, picture.targets, state === "result" ? null : picture.owners].some((some) => some?.includes(cluster));
  return drained.filter(isEmpty);
}

/** Whether the plan moves accounts only to even out the load of the clusters. */
export function isForBalance(run) {
  const { before, predicted, method } = run;
  if (!before || !predicted || isSteered(run) || ["uploaded", "rollback", "exact"].includes(method)) return false;
  return before.cross_shard_pct - predicted.cross_shard_pct < SAVED_MIN && before.load_imbalance_pct - predicted.load_imbalance_pct >= SAVED_MIN;
}

const wouldSlow = ({ before, predicted }) => predicted?.cross_shard_pct > before?.cross_shard_pct;

/** The first of `words` if the groups are whole, the second if they nearly are, or else the third. A sample cannot show the first. */
function byWholeness(picture, owners, words) {
  const share = shareAtHome(picture, owners);
  return words[share === 1 && picture.per_dot === 1 ? 0 : share >= NEARLY_WHOLE ? 1 : 2];
}

/** Its shares are 0 %, but of no transfer. */
export const sawNothing = (run) => (run?.before ?? run?.predicted)?.window === 0;

/** Each caption below gets a function that chooses between a present and a past wording. */
const tenseOf = ({ isOld, since }) => (present, past) => (isOld || since ? past : present);

function trafficCaption(content, tense) {
  const { picture, run, now } = content;
  if (!run && now) return presentCaption(content);
  if (picture.clusters.length === 1) return oneClusterCaption(picture);
  if (run?.own_traffic && run.step === "observing") {
    return "The bank sends trial transfers of 0, so that there is traffic to plan for. Each is one net of a hypergraph.";
  }
  if (picture.verdict === "few") {
    const crossed = crossing(picture.ties, picture.owners);
    return tense(fewCaption(crossed), crossed ? "The red transfers crossed clusters." : "Each of these transfers stayed inside one cluster.");
  }
  const share = run?.before?.cross_shard_pct ?? now?.headline.cross_shard_pct ?? picture.cross_shard_pct;
  if (share === null || sawNothing(run)) return `${aboutDots(picture)} Its colour is the cluster that ${tense("owns", "owned")} it.`;
  if (hasHulls(picture)) return aboutNets(picture, tense("are cut, and need", "were cut, and needed"));
  return `${aboutDots(picture)} ${share < RARE_PCT ? "Only the few red" : "Red"} transfers ${tense("cross clusters, and need", "crossed clusters, and needed")} two-phase commit.`;
}

function groupsCaption({ picture }, tense) {
  if (picture.group_count === 0) {
    if (picture.verdict === "too_little") return `So few transfers ${tense("show no groups yet", "showed no groups")}.`;
    const hubs = picture.verdict === "hubs" ? ` A few hubs ${tense("trade", "traded")} with everybody.` : "";
    return `These transfers ${tense("show", "showed")} no clear groups.${hubs}`;
  }
  const groups = picture.group_count === 1 ? "one group" : `${count(picture.group_count)} groups`;
  const where = byWholeness(picture, picture.owners, [
    `Each ${tense("lives", "lived")} in one cluster.`, `Nearly all members ${tense("live", "lived")} together.`, `Their members ${tense("are", "were")} scattered over the clusters.`,
  ]);
  return `Sorted by who ${tense("pays whom, the accounts form", "paid whom, the accounts formed")} ${groups}. ${where}`;
}

/** The cluster that gets all accounts of a drain. If the drain is part of a resize, with its size. */
const heirOf = ({ options: { into, nodes } }) => `cluster ${into}${nodes ? `, which has ${nodes} node${nodes === 1 ? "" : "s"}` : ""}`;

function planCaption({ picture, run }, tense) {
  const { total } = run.progress;
  const willMove = `${accounts(total)} ${tense("will", total === 1 ? "was to" : "were to")}`;
  // A few accounts stand on no ring, and many routes get no arrows.
  const hasArrows = picture.verdict !== "few" && flowsBetween(picture.owners, picture.targets).length <= FLOWS_MAX;
  const waiting = `${willMove} move${hasArrows ? ", from the outer rings along the arrows" : ""}.`;
  if (run.options?.into) return `${run.options.nodes ? `Cluster ${run.cluster} ${tense("is being", "was being")} resized: its ` : ""}${willMove} move to ${heirOf(run)}.`;
  if (isSteered(run)) {
    const from = `${run.purpose === "drain" ? "leave" : "move to"} cluster ${run.cluster}`;
    // Without traffic of its own, it is drawn with groups that it was not planned for.
    const how = { move: "", drain: picture.transactions ? ", each to join its partners" : "", fill: picture.group_count ? ", in whole groups" : "" }[run.purpose];
    return `${willMove} ${from}${sawNothing(run) ? "" : how}.${run.purpose === "fill" ? tense(" No other account moves.", "") : ""}`;
  }
  const yours = run.remarks?.length ? `Your partition ${tense("is unbalanced, so its share across misleads", "was unbalanced, so its share across misled")}.` : "Under your partition,";
  if (run.method === "uploaded") return `${yours} ${waiting}`;
  if (run.status === "planned" && !run.continues && wouldSlow(run)) {
    return `This plan ${isForBalance(run) ? "evens out the load, but " : ""}is expected to slow the bank. Move ${accounts(total)} anyway?`;
  }
  if (isForBalance(run)) return `This plan only ${tense("evens", "evened")} out the load. ${waiting}`;
  const does = [`${tense("gives", "gave")} each group one cluster`, `${tense("brings", "brought")} the groups together`, `${tense("is", "was")} made`];
  const made = `The plan ${byWholeness(picture, picture.targets, does)}`;
  // The step before has shown the cut of the plan's own transfers, which is another figure.
  const predicts = picture.division && (run.observed || !run.last_traffic);
  return predicts ? `${made}, and ${tense("predicts", "predicted")} the cut of new transfers. ${willMove} move.` : `${made}. ${waiting}`;
}

function failoverCaption(failovers) {
  const { cluster, leader } = failovers.find((each) => !each.leader) ?? failovers[0];
  return leader
    ? `Cluster ${cluster} lost its leader. Now that n${leader} is elected, its moves can go on.`
    : `Cluster ${cluster} has lost its leader. Its moves go on once another is elected.`;
}

function moveCaption({ picture, run, failovers = [] }, tense) {
  const loss = failovers.length > 0 ? `Cluster ${failovers[0].cluster} lost its leader. ` : "";
  if (run.reason && !isOver(run)) return loss + sentence(run.reason);
  if (run.status === "paused") return "Paused. What has moved stays moved, and the bank keeps serving.";
  if (run.step === "measuring") return "The last batch is committed. The bank measures what it has gained.";
  if (failovers.length > 0 && !isOver(run)) return failoverCaption(failovers);
  const meanwhile = `while the bank ${tense("keeps", "kept")} serving.`;
  if (run.purpose === "drain") return `Cluster ${run.cluster} ${tense("hands", "handed")} its accounts over, ${meanwhile}`;
  if (isSteered(run)) return `Cluster ${run.cluster} ${tense("takes", "took")} over ${accounts(run.progress.total)}, ${meanwhile}`;
  return `The accounts ${run.origin === "rollback" ? tense("go back", "went back") : `${picture.verdict === "few" ? "" : "at the rim "}${tense("move", "moved")}`} in batches, ${meanwhile}`;
}

function refusalCaption({ cause, reason }) {
  const mayHideGroups = cause === "no_groups" && reason.endsWith("more traffic may show groups");
  return (REFUSALS[cause] ?? sentence(reason)) + (mayHideGroups ? " More traffic may show some." : "");
}

function stayingSentence({ options, progress }) {
  const staying = options?.not_undone;
  return staying ? ` The other ${count(staying)} of the plan's ${count(staying + progress.total)} stayed.` : "";
}

function groupsOutcome(picture, owners, moved, tense) {
  const except = picture.per_dot === 1 ? `, except for ${accounts(straysOf(picture, owners))}` : "";
  return byWholeness(picture, owners, [
    tense("Each group now lives in one cluster", "Each group got one cluster"), `The groups ${tense("have come", "came")} together${except}`, `${accounts(moved)} moved`,
  ]);
}

function resultCaption({ picture, run, batches, drained = [], since, change: clusterChange }, tense) {
  const { moved, total } = run.progress;
  if (run.status === "refused") return refusalCaption(run);
  if (run.status === "failed" || !run.started) return sentence(run.reason ?? `it has ${run.status}`);
  const isMeasured = run.before && !sawNothing(run) && run.observed && picture.verdict !== "few";
  const change = isMeasured ? `: ${unbroken(`${percent(run.before.cross_shard_pct)} → ${percent(run.observed.cross_shard_pct)}`)} across clusters, as measured.` : ".";
  if (moved < total) return `${run.status === "aborted" ? "Stopped after" : "The bank could move"} ${count(moved)} of ${accounts(total)}${change}`;
  if (run.origin === "rollback") return `${accounts(moved)} went back${change}${stayingSentence(run)}`;
  if (run.purpose === "drain" && run.cluster === clusterChange?.cluster) return clusterChange.text;
  if (run.options?.nodes) return `In its resize, cluster ${run.cluster} handed ${accounts(moved)} over to ${heirOf(run)}.`;
  if (run.purpose === "drain") return `Cluster ${run.cluster} ${drained.includes(run.cluster) && !since ? "is drained" : `handed over ${accounts(moved)}`}${change}`;
  if (isSteered(run)) return `${accounts(moved)} moved to cluster ${run.cluster}${change}${run.purpose === "move" && !since ? ` Automatic mode may move ${moved === 1 ? "it" : "them"} again.` : ""}`;
  if (isForBalance(run)) return `${accounts(moved)} moved to even out the load${change}`;
  return groupsOutcome(picture, ownersAfter(picture, flippedBy(batches)), moved, tense) + change;
}

/** The real times (µs) of the first and the last batch, and how long they take to play again. */
export function replayOf(batches) {
  const from = batches.reduce((least, batch) => Math.min(least, batch.began_us, frozenAt(batch)), Infinity);
  const to = batches.reduce((most, batch) => Math.max(most, flippedAt(batch)), 0);
  return { from, to, ms: Math.max(REPLAY_MS.least, Math.min(REPLAY_MS.most, (to - from) / 1_000)) };
}

/** A rollback leaves the homes that its original has filled, so it is laid out as that one. Null for anything else. */
export function originalOf({ picture, run }) {
  if (run?.origin !== "rollback" || !picture.targets || crossing(picture.ties, picture.targets) < crossing(picture.ties, picture.owners)) return null;
  return { ...picture, owners: picture.targets, targets: picture.owners, order: undefined };
}

/** The states that the content has come to. */
function statesOf({ picture, run }) {
  const hasGroups = picture.transactions > 0 && picture.verdict !== "too_little";
  if (!run) return hasGroups ? ["traffic", "groups"] : ["traffic"];
  const isPlanned = Boolean(picture.targets) && run.progress.total > 0;
  const has = {
    traffic: run.origin !== "rollback" && !isSteered(run),
    groups: run.origin !== "rollback" && !isSteered(run) && hasGroups && run.state !== "traffic",
    divide: run.origin !== "rollback" && isPlanned && framesOf(picture).length > 0,
    plan: run.origin !== "rollback" && isPlanned,
    move: isPlanned && Boolean(run.started),
    result: isOver(run),
  };
  return STATES.filter((state) => has[state]);
}

/** One beat of stage/player.js for each state so far, and in the state "divide" one for each `frame`. */
export function beatsOf(content) {
  const { picture, run, batches = [] } = content;
  const captions = { traffic: trafficCaption, groups: groupsCaption, plan: planCaption, move: moveCaption, result: resultCaption };
  const moveMs = isOver(run) && batches.length ? replayOf(batches).ms + LANDING_MS : LANDING_MS;
  const isHomeless = !picture.targets || !run?.progress.moved || originalOf(content);
  const layouts = { move: "plan", result: isHomeless ? "traffic" : run.progress.moved < run.progress.total ? "plan" : "result" };
  if (!run && content.now && isGrouped(picture)) layouts.traffic = "homes";
  // Without groups there are no homes to show, and the dots leave from where they stand.
  const isPlain = !picture.group_count && (isSteered(run) || run?.origin === "rollback");
  const beatOfFrame = (frame) => ({
    kind: "divide", phase: PHASES.divide, frame, caption: frameCaption(frame, picture.division), layout: frame.kind === "contract" ? "groups" : "homes", lasts: frame.lasts,
  });
  return statesOf(content).flatMap((state, index, { length }) => {
    if (state === "divide") return framesOf(picture).map(beatOfFrame);
    const told = [captions[state]({ batches, ...content }, tenseOf(content)), index === length - 1 && SINCE[content.since]].filter(Boolean).join(" ");
    return { kind: state, phase: PHASES[state], caption: content.offlineCaption ?? told, layout: isPlain ? "traffic" : layouts[state] ?? state, lasts: LASTS_MS[state] ?? moveMs, isLive: state === "move" && !isOver(run) };
  });
}

/** What the prediction cannot know, and when the moves pay off. */
function planFacts({ predicted: { unseen_pct: unseen, paid_after: paidAfter } }) {
  if (unseen >= UNSEEN_TOLD_PCT) return `${percent(unseen)} of the newest transfers had an account not seen before`;
  return paidAfter ? `the moves pay off after ${count(paidAfter)} transfers` : "";
}

/** If every net reaches outside its group, as with a fee, this bound says nothing. */
function groupsFacts({ inside_pct: inside, cross_shard_pct: share }) {
  return inside > 0 && 100 - inside < share ? `if no group is split, at most ${percent(100 - inside)} would cross` : "";
}

/** The small print beside the phases. */
export function factsOf(content, state, moved) {
  const { picture, run, now } = content;
  const facts = {
    traffic: () => (run?.observing
      ? `${count(run.observing.transactions)} of about ${count(run.observing.needed)} transfers seen`
      : !run && now && presentFacts(content)),
    groups: () => (run?.step === "searching" ? "searching for a plan…" : groupsFacts(picture)),
    divide: () => frameFacts(picture.division),
    plan: () => planFacts({ ...run, predicted: run.predicted ?? {} }),
    move: () => `${count(moved)} of ${count(run.progress.total)} moved`,
    result: () => run.started && `${count(run.progress.moved)} moved`,
  };
  const isScaleSaid = state === "traffic" && !lastTrafficOf(content) && !(run?.own_traffic && run.step === "observing");
  return [facts[state](), picture.dots.length < picture.accounts && !isScaleSaid && scaleOf(picture)].filter(Boolean).join(" · ");
}
