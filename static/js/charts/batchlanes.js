/**
 * Lays out the batches of a redistribution (`batches/` of the REST API) on a time line, with a lane for each pair of
 * clusters. The functions are pure. Times are UTC microseconds, and batchchart.js draws them.
 */

import { count, millis } from "../base/format.js";

const PHASES = { flipped: ["copy", "flip", "activate"], rolled_back: ["copy", "rollback"] };
/** The latency is shown for this share of the moves' time before and after them, but at least for `SIDE_US`. */
const SIDE_SHARE = 0.2;
const SIDE_US = 2e6;

export const laneNameOf = ({ from, to }) => `${from} → ${to}`;

/** In a bar, `from` is when the accounts froze, `to` when they were free again, and `parts` fill the time between. */
function barOf(batch, nowUs) {
  const { phase, began_us: asked, frozen_us: frozen, took_ms: tookMs, phases_ms: phasesMs } = batch;
  const from = frozen ?? asked;
  if (phase === "nothing_taken") return { batch, from, to: from, parts: [] };
  const whole =
    phase === "moving" ? { name: "moving", ms: Math.max(0, nowUs - from) / 1e3 } : { name: "unsplit", ms: tookMs };
  const parts = phasesMs.length > 0 ? phasesMs.map((ms, index) => ({ name: PHASES[phase][index], ms })) : [whole];
  return { batch, from, to: from + 1e3 * parts.reduce((sum, { ms }) => sum + ms, 0), parts };
}

/**
 * @param {number} nowUs where the bars of the batches in progress end
 * @returns {{bars: object[], lanes: {name: string, from: number, to: number, bars: object[]}[]}} `bars` are in the order
 *   of their batches, and each has the index of its `lane`
 */
export function layOut(batches, nowUs) {
  const bars = batches.map((batch) => barOf(batch, nowUs));
  const byName = new Map();
  for (const bar of bars) {
    const name = laneNameOf(bar.batch);
    if (!byName.has(name)) byName.set(name, { name, from: bar.batch.from, to: bar.batch.to, bars: [] });
    byName.get(name).bars.push(bar);
  }
  const lanes = [...byName.values()].sort((a, b) => a.from - b.from || a.to - b.to);
  for (const [index, lane] of lanes.entries()) for (const bar of lane.bars) bar.lane = index;
  return { bars, lanes };
}

/** `[from, to]` of the whole time line: the bars, and some of the latency before and after them. */
export function extentOf(bars, { latency, span_us: spanUs }) {
  const from = bars.reduce((least, bar) => Math.min(least, bar.from, bar.batch.began_us), Infinity);
  const to = bars.reduce((most, bar) => Math.max(most, bar.to), from + 1e3);
  const [margin, side] = [(to - from) / 50, Math.max(SIDE_US, SIDE_SHARE * (to - from))];
  const [first, last] = [latency[0]?.from_us ?? from, latency.length ? latency.at(-1).from_us + spanUs : to];
  return [Math.min(from - margin, Math.max(first, from - side)), Math.max(to + margin, Math.min(last, to + side))];
}

/** The part `[from, to]` of `extent` that is `width` wide, and as nearly around `middle` as it can be. */
export function viewAround(middle, width, [first, last]) {
  if (width > 0.999 * (last - first)) return null; // zooming in and out again is not exact
  const from = Math.max(first, Math.min(last - width, middle - width / 2));
  return [from, from + width];
}

export const distanceOf = ({ from, to }, time) => Math.max(0, from - time, time - to);

export const barNear = (bars, time) =>
  bars.reduce((best, bar) => (distanceOf(bar, time) < distanceOf(best, time) ? bar : best));

export const slowestOf = (bars) =>
  bars
    .filter(({ batch }) => batch.phase in PHASES)
    .reduce((best, bar) => (best?.batch.took_ms >= bar.batch.took_ms ? best : bar), null);

/** Rows of time, median and p99, two for each span so that it is level. Where nothing was answered, the line breaks. */
export function latencyRows({ latency, span_us: spanUs }) {
  return latency.flatMap(({ from_us: from, p50_ms: median, p99_ms: p99 }, index) => [
    [from, median, p99],
    [from + spanUs - 2, median, p99],
    ...(latency[index + 1]?.from_us === from + spanUs ? [] : [[from + spanUs - 1, null, null]]),
  ]);
}

/** What a part of a bar is called. A batch lacks phases if the source's leader changed, or an earlier release moved it. */
export function partWords({ name, ms }, { phase, frozen_us: frozenUs }, hasEnded) {
  if (name === "moving") return hasEnded ? "the plan ended before its outcome was known" : "under way";
  if (name !== "unsplit") return `${name} ${millis(ms)} ms`;
  const end = phase === "rolled_back" ? "rolled back" : "moved";
  return frozenUs
    ? `frozen for ${millis(ms)} ms, then ${end}; its leader changed`
    : `${end} within ${millis(ms)} ms; no node has timed it`;
}

export function titleOf(batch) {
  const accounts = `${count(batch.count)} account${batch.count === 1 ? "" : "s"}`;
  return `Batch ${batch.number}: ${accounts}, ${laneNameOf(batch)}${batch.phase === "nothing_taken" ? ", all locked" : ""}`;
}
