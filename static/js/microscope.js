/**
 * Computes the slow-motion playback of one transaction: how its few milliseconds are stretched over several seconds,
 * and what is visible at each point. parts/microscope.js draws the result.
 *
 * The functions are pure. Their input is the chart from waterfall(), which has a lane for the client and for each node.
 * Clients report no events, so the travel time of the request and the reply is unknown. It is estimated.
 */

import { MARKS } from "./waterfall.js";

/** The assumed travel time between client and leader, as a fraction of the transaction's duration. */
const CLIENT_TRAVEL = 0.06;
/**
 * The steps in protocol order. A lane shows the furthest step that it has reached rather than the one reported last,
 * because a leader reports its decision only after applying it.
 */
const STEP_ORDER = Object.keys(MARKS);
/** Playback takes this long for each moment at which something happens, within the two limits below. */
const MOMENT_S = 0.35;
const PLAYBACK_MIN_S = 6;
const PLAYBACK_MAX_S = 24;
/** The intervals between moments get equal parts of this share of the playback. The rest is split by real duration. */
const EQUAL_SHARE = 0.7;

/**
 * Map the transaction's real time to playback time.
 *
 * @param {object} chart from waterfall()
 * @returns {{start: number, answer: number, end: number, seconds: number, points: {at: number, play: number}[]}}
 *   `answer` is when the client receives the reply, and `seconds` is the length of the playback. Each point pairs a
 *   real time in milliseconds (`at`) with a playback position from 0 to 1 (`play`). Time is linear between points.
 */
export function pace(chart) {
  const travelMs = chart.span * CLIENT_TRAVEL;
  const reply = chart.arrows.find((arrow) => arrow.m === "reply");
  const start = -travelMs;
  const answer = reply ? reply.sent + travelMs : 0;
  const end = Math.max(chart.span, answer);
  const times = [start, 0, answer, end, ...chart.marks.map(({ at }) => at), ...chart.rows.map(({ at }) => at)];
  for (const arrow of chart.arrows) times.push(arrow.sent, arrow.got);
  const moments = [...new Set(times)].filter((at) => at >= start && at <= end).sort((a, b) => a - b);
  const equalFraction = 1 / (moments.length - 1);
  let play = 0;
  const points = moments.map((at, index) => {
    if (index > 0) {
      const realFraction = (at - moments[index - 1]) / (end - start);
      play += EQUAL_SHARE * equalFraction + (1 - EQUAL_SHARE) * realFraction;
    }
    return { at, play };
  });
  points.at(-1).play = 1;
  const seconds = Math.min(PLAYBACK_MAX_S, Math.max(PLAYBACK_MIN_S, moments.length * MOMENT_S));
  return { start, answer, end, seconds, points };
}

/** The real time, in milliseconds, that is shown at a playback position (0 to 1). */
export const realTimeAt = (timing, play) => interpolate(timing.points, "play", "at", play);

/** The playback position (0 to 1) at which a real time is shown. */
export const playbackPositionAt = (timing, at) => interpolate(timing.points, "at", "play", at);

function interpolate(points, inputKey, outputKey, value) {
  const next = points.findIndex((point) => point[inputKey] >= value);
  if (next === -1) return points.at(-1)[outputKey];
  if (next === 0) return points[0][outputKey];
  const [a, b] = [points[next - 1], points[next]];
  const fraction = (value - a[inputKey]) / (b[inputKey] - a[inputKey]);
  return a[outputKey] + fraction * (b[outputKey] - a[outputKey]);
}

/**
 * What the picture shows at one point in time.
 *
 * @param {object} chart from waterfall()
 * @param {object} timing from pace()
 * @param {number} at the moment, in milliseconds since the first event
 * @returns {{lanes: {mark: string, no: boolean, locked: boolean, phase: string}[], flights: {from: number,
 *   to: number, m: string, part: number, guessed: boolean}[], row: number}}
 *   - `lanes`: `mark` is the lane's furthest step, or "". `no` is true if that step was a "no" vote or an abort.
 *   - `flights`: the messages in transit. `m` is the type, and `part` the fraction travelled. `guessed` is true if the
 *     travel time is an estimate.
 *   - `row`: the index in `chart.rows` of the last step reached.
 */
export function sceneAt(chart, timing, at) {
  const lanes = chart.lanes.map(() => ({ mark: "", no: false, locked: false, phase: "" }));
  for (const { lane, at: reportedAt, mark, no } of chart.marks) {
    const shownAt = mark === "reply" ? timing.answer : reportedAt;
    const isFurther = STEP_ORDER.indexOf(mark) > STEP_ORDER.indexOf(lanes[lane].mark);
    if (shownAt <= at && isFurther) Object.assign(lanes[lane], { mark, no });
  }
  for (const { lane, phase, from, to } of chart.bars) {
    if (from > at || at >= to) continue;
    if (phase === "locks") lanes[lane].locked = true;
    else lanes[lane].phase = phase;
  }
  return {
    lanes,
    flights: chart.arrows.flatMap((arrow) => flightOf(arrow, timing, at)),
    row: chart.rows.findLastIndex((row) => row.at <= at),
  };
}

function flightOf(arrow, timing, at) {
  const guessed = arrow.m === "submit" || arrow.m === "reply";
  const sentAt = arrow.m === "submit" ? timing.start : arrow.sent;
  const arrivesAt = arrow.m === "reply" ? timing.answer : Math.max(arrow.got, sentAt);
  if (at < sentAt || at >= arrivesAt) return [];
  const [playSent, playNow, playArrival] = [sentAt, at, arrivesAt].map((moment) => playbackPositionAt(timing, moment));
  const part = (playNow - playSent) / (playArrival - playSent);
  return [{ from: arrow.from, to: arrow.to, m: arrow.m, part, guessed }];
}
