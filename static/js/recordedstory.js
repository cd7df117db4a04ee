/**
 * Finds the steps of a scenario (a guided experiment) in a recording, and decides when playback pauses or skips ahead.
 * Each step has two `mark` events: one with the step's caption, and then one with its result.
 */

/** The prefix of a mark that holds a result. It must equal RESULT in consensus/scenarios/runner.py. */
export const RESULT = "→ ";
/** After a step's result appears, playback continues for this long and then skips to the next step. */
export const SHOW_RESULT_US = 3_000_000;
/** Minimum wall-clock time for which each step is shown. */
export const READ_MS = 3_000;

/**
 * @param {{ts: number, text: string}[]} marks in the order of their time
 * @returns {{ts: number, caption: string, over: number, result: string}[]} `over` is when the step finished, or
 *   Infinity if its result is missing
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

/**
 * The latest time that playback may reach, given that step `index` has been shown for `shownMs`. Playback waits just
 * before the next step until the visitor has had time to read this one. After that, the result is Infinity.
 */
export function playableUntil(steps, index, shownMs, speed) {
  const hadTimeToRead = shownMs >= READ_MS / Math.max(1, speed);
  return index < 0 || hadTimeToRead || index + 1 >= steps.length ? Infinity : steps[index + 1].ts - 1;
}

/**
 * What playback should do at `time`:
 * - null: continue.
 * - `{next}`: skip ahead to the step with that index.
 * - `{stop}`: stop at that time, because step `soloStep` is over. The time is always before the next step.
 * @param {number} soloStep the index of the only step to play, or -1 to play all steps
 */
export function nextPlaybackAction(steps, time, soloStep) {
  const index = soloStep < 0 ? stepAt(steps, time) : soloStep;
  if (index < 0) return null;
  const nextStep = steps[index + 1];
  const skipAt = steps[index].over + SHOW_RESULT_US;
  if (soloStep >= 0) {
    const stop = nextStep ? Math.min(skipAt, nextStep.ts - 1) : skipAt;
    return time < stop ? null : { stop };
  }
  return nextStep && time >= skipAt ? { next: index + 1 } : null;
}
