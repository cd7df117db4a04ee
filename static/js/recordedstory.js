/** The steps of a scenario in a recording, from its marks: one has the caption of a step, the next its result. */

/** A mark with the result of a step begins with this; twin of RESULT in consensus/scenarios/runner.py. */
export const RESULT = "→ ";
/** Time to read a step's result; playback then skips to the next step. */
export const REST_US = 3_000_000;
/** Minimum wall-clock time for which each step is shown. */
export const READ_MS = 3_000;

/**
 * @param {{ts: number, text: string}[]} marks in the order of their time
 * @returns {{ts: number, caption: string, over: number, result: string}[]} `over`: Infinity where the end is missing
 */
export function stepsOf(marks) {
  const steps = [];
  for (const { ts, text } of marks) {
    const step = steps.at(-1);
    if (!text.startsWith(RESULT)) steps.push({ ts, caption: text, over: Infinity, result: "" });
    else if (step) Object.assign(step, { over: ts, result: text.slice(RESULT.length) });
  }
  return steps;
}

/** Index of the step that a time belongs to; -1 before the first. */
export const stepAt = (steps, time) => steps.findLastIndex(({ ts }) => ts <= time);

/** The playback limit after a step was shown for `shownMs`; Infinity once there was time to read it. */
export function playableUntil(steps, index, shownMs, speed) {
  const isRead = shownMs >= READ_MS / Math.max(1, speed);
  return index < 0 || isRead || index + 1 >= steps.length ? Infinity : steps[index + 1].ts - 1;
}

/**
 * Where a playing view goes next: null to play on, `{next}` to skip the wait before that step, `{stop}` to stop at that
 * time, the end of a step that is played alone. That is always before the next step begins.
 * @param {number} alone index of the step that is played alone; -1 while all are played
 */
export function onward(steps, time, alone) {
  const index = alone < 0 ? stepAt(steps, time) : alone;
  if (index < 0) return null;
  const next = steps[index + 1];
  const rested = steps[index].over + REST_US;
  if (alone >= 0) {
    const stop = next ? Math.min(rested, next.ts - 1) : rested;
    return time < stop ? null : { stop };
  }
  return next && time >= rested ? { next: index + 1 } : null;
}
