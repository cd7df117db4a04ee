/**
 * The map's two large figures, as pure functions of a `Content` (story.js).
 *
 * @typedef {object} Figure
 * @property {string[]} values one value, or the value before and the value after
 * @property {string} label
 * @property {boolean} [isPredicted]
 * @property {object} [headline] that of /api/map/now/, if it shows that
 *
 * @typedef {{share: ?Figure, rate: ?Figure, meters: {was: number, value: number}[]}} Figures `meters` are the shares as bars
 */

import { count } from "../base/format.js";
import { crossing } from "./dots.js";
import { isForBalance, isOver, sawNothing } from "./story.js";
import { accounts, LAST_TRANSFERS, percent, unbroken, when } from "./idioms.js";

/** A narrower range of a prediction is not worth telling. */
const SURE_POINTS = 8;
const NOTHING = { share: null, rate: null, meters: [] };

const meterOf = (shares) => ({ was: shares[0], value: shares.at(-1) });
const crossIn = ({ isOld }) => (isOld ? "had to cross" : "cross");

function withShares(shares, label, more = {}) {
  const known = shares.filter(Number.isFinite);
  return known.length
    ? { ...NOTHING, share: { values: known.map(percent), label, ...more }, meters: [meterOf(known)] }
    : NOTHING;
}

function withCounts(counts, total, verb, more = {}) {
  const label =
    total === 1
      ? `of 1 transfer ${verb.replace(/^cross/, "crosses")} clusters`
      : `of these ${count(total)} transfers ${verb} clusters`;
  const meter = meterOf(counts.map((crossed) => (100 * crossed) / total));
  return { ...NOTHING, share: { values: counts.map(count), label, ...more }, meters: [meter] };
}

const withAccounts = (picture, label, more = {}) => ({
  ...NOTHING,
  share: { values: [count(picture.accounts)], label, ...more },
});

function withDrawnShares(content, ...placements) {
  const { picture } = content;
  if (picture.ties.length === 0) return withAccounts(picture, "accounts");
  const shares = placements.map((owners) => (100 * crossing(picture.ties, owners)) / picture.ties.length);
  return withShares(shares, `of the transfers drawn ${crossIn(content)} clusters`);
}

const rateOf = (...rates) =>
  rates.at(-1) ? { values: rates.filter(Boolean).map(count), label: "transfers a second" } : null;

/** A benchmark that has made the plan gives these rates itself, of its whole phases. */
const planRateOf = (run, ...rates) => (run?.options?.benchmark ? null : rateOf(...rates));

/** For each subject of the headline of /api/map/now/. */
const HEADLINES = {
  flowing({ now: { headline, throughput_tps: rate } }, state) {
    const figures = withShares([headline.cross_shard_pct], "of transfers cross clusters", { headline });
    return { ...figures, rate: state === "groups" ? null : rateOf(rate) };
  },
  last_traffic({ now: { headline, last_traffic: last }, polledAt }) {
    if (headline.expected_pct !== undefined) {
      const label = `of new transfers are predicted to cross (${unbroken(percent(headline.cross_shard_pct))} of those planned for)`;
      return withShares([headline.expected_pct], label, { headline, isPredicted: true });
    }
    const age = unbroken(`(sent ${when(polledAt - 1_000 * last.age_s)})`);
    const label = `of ${LAST_TRANSFERS[last.origin]} would cross clusters ${age}`;
    return withShares([headline.cross_shard_pct], label, { headline });
  },
  few({ now: { headline } }) {
    const crossed = Math.round((headline.cross_shard_pct * headline.transactions) / 100);
    return withCounts([crossed], headline.transactions, "cross", { headline });
  },
  ambient: ({ now: { headline } }) =>
    withShares([headline.cross_shard_pct], "of the ambient transfers cross clusters", { headline }),
  none: ({ picture, now: { headline } }) => withAccounts(picture, "accounts, and no recent transfer", { headline }),
};

/** The measurement of a finished redistribution that was taken last before `time` (µs); null without traffic. */
function measuredAt({ run, series = [] }, time) {
  const second = (time / 1_000 - Date.parse(run.started)) / 1_000;
  const earlier = series.filter(([at]) => at <= second);
  const rate = earlier.at(-1)?.[3];
  // A busy site may have no share for a second. The one before the moves would then be far too high.
  const share = earlier.findLast(([, measured]) => measured !== null)?.[1];
  // Where nothing was observed after the moves, the series has only ambient transfers.
  return rate && run.observed ? { share, rate } : null;
}

function predictionLabel({ run, isOld }) {
  if (run.status === "refused") return `would ${isOld ? "have had to " : ""}cross clusters with the best plan`;
  const { low_pct: low, high_pct: high } = run.predicted;
  const range = high - low > SURE_POINTS ? `: likely ${Math.round(low)} to ${percent(high)}` : "";
  // A longer label would reach the plan's arrows.
  if (isOver(run)) return `across clusters, ${range ? `predicted${range}` : "before and as predicted"}`;
  return `would cross clusters${range || ", says the plan"}`;
}

/** The load on the busiest cluster, for a plan that only evens it out; else null. */
function loadFigure(run, after, isPredicted) {
  if (!(run.progress.total > 0 && isForBalance(run))) return null;
  const values = [run.before, after].map(({ load_imbalance_pct: above }) => `+${percent(above)}`);
  return { values, label: "load on the busiest cluster", isPredicted };
}

const shareBefore = ({ run, picture }) => run?.before?.cross_shard_pct ?? picture.cross_shard_pct;

/** For each kind that `kindOf` names. */
const KINDS = {
  present: (content, { state }) => HEADLINES[content.now.headline.of](content, state),

  few({ picture, isOld }, { state, owners }) {
    const placements = { plan: [picture.owners, picture.targets], result: [picture.owners, owners] }[state] ?? [owners];
    const counts = placements.map((some) => crossing(picture.ties, some));
    const isPredicted = state === "plan";
    return withCounts(counts, picture.ties.length, isPredicted && !isOld ? "would cross" : crossIn({ isOld }), {
      isPredicted,
    });
  },

  unseen: ({ picture, run }) =>
    withAccounts(picture, run.status === "refused" ? "accounts, and no recent transfer" : "accounts"),

  before(content, { state }) {
    // A plan for changing traffic, and an uploaded one, are judged on the newest transfers of their window.
    const isOfNewest = content.run?.before && Math.abs(shareBefore(content) - content.picture.cross_shard_pct) > 0.01;
    const whose = isOfNewest && content.picture.transactions ? "the newest transfers" : "transfers";
    const figures = withShares([shareBefore(content)], `of ${whose} ${crossIn(content)} clusters`);
    return {
      ...figures,
      rate: state === "groups" ? null : planRateOf(content.run, content.run?.before?.throughput_tps),
    };
  },

  moving(content, { owners, time }) {
    const { picture, run, now } = content;
    if (!isOver(run) && now?.headline.of === "flowing") return HEADLINES.flowing(content, "move");
    const measured = isOver(run) && measuredAt(content, time);
    if (measured) {
      const figures = withShares(
        [measured.share ?? picture.cross_shard_pct],
        `of transfers ${crossIn(content)} clusters`,
      );
      return { ...figures, rate: rateOf(measured.rate) };
    }
    return withDrawnShares(content, owners);
  },

  cutShort: (content, { owners }) => withDrawnShares(content, content.picture.owners, owners),

  effect({ run }) {
    const { origin, before_pct: before, after_pct: after, expected_pcts: expected } = run.last_traffic;
    if (expected) {
      return withShares(expected, "of new transfers across clusters, before and as predicted", { isPredicted: true });
    }
    const verb = isOver(run) ? "across clusters, before and after" : "would cross clusters";
    return withShares([before, after], `of ${LAST_TRANSFERS[origin]} ${verb}`, { isPredicted: !isOver(run) });
  },

  /** Two good partitions differ by less than a percentage point, so these figures have a decimal. */
  contest(content) {
    const { predicted, ours } = content.run;
    const [share, load] = [
      (plan) => `${plan.cross_shard_pct.toFixed(1)} %`,
      (plan) => `imbalance ${percent(plan.load_imbalance_pct)}`,
    ];
    const was = shareBefore(content);
    return {
      share: {
        values: [percent(was), share(predicted)],
        label: `would cross clusters with yours; ${load(predicted)}`,
        isPredicted: true,
      },
      rate: {
        values: [share(ours)],
        label: `with our plan, which moves ${accounts(ours.moves)}; ${load(ours)}`,
        isPredicted: true,
      },
      meters: [predicted, ours].map((plan) => ({ was, value: plan.cross_shard_pct })),
    };
  },

  predicted(content, { state }) {
    const { run } = content;
    const figures = withShares([shareBefore(content), run.predicted.cross_shard_pct], predictionLabel(content), {
      isPredicted: true,
    });
    return {
      ...figures,
      rate:
        loadFigure(run, run.predicted, true) ?? (state === "plan" ? planRateOf(run, run.before?.throughput_tps) : null),
    };
  },

  measured(content) {
    const { before, observed, speedup } = content.run;
    const figures = withShares(
      [shareBefore(content), observed.cross_shard_pct],
      `of transfers ${crossIn(content)} clusters`,
    );
    // Two rates read as the gain of the moves, so the site must have ascribed it to them.
    const rate = planRateOf(content.run, speedup && before.throughput_tps, observed.throughput_tps);
    return { ...figures, rate: loadFigure(content.run, observed, false) ?? rate };
  },
};

/** Then its prediction is for all moves, and its effect on the last traffic for those that were made. */
const isCutShort = (run) => isOver(run) && run.started && run.progress.moved < run.progress.total;

const outcomeOf = (run) => (run.observed ? "measured" : isCutShort(run) && "cutShort");

/** The states "plan" and "result" compare two placements. */
function comparisonOf(run, state) {
  const isOfAllMoves = state === "plan" && run.predicted && isCutShort(run);
  if (run.last_traffic && !run.observed && !isOfAllMoves) return "effect";
  if (sawNothing(run)) return "unseen";
  if (state === "plan" && run.ours) return "contest";
  return (state === "result" && outcomeOf(run)) || (run.predicted ? "predicted" : "before");
}

function kindOf({ picture, run, now }, state) {
  if (now && !run) return "present";
  if (picture.verdict === "few") return "few";
  if (state === "move") return "moving";
  if (state === "plan" || state === "result") return comparisonOf(run, state);
  if (now && !run.before) return "present";
  return sawNothing(run) ? "unseen" : "before";
}

/**
 * @param {number[]} owners those that are drawn
 * @param {number} [time] the real time (µs) that is shown of moves that play again
 * @returns {Figures}
 */
export const figuresOf = (content, state, owners, time) =>
  KINDS[kindOf(content, state)](content, { state, owners, time });
