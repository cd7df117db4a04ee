/**
 * Finds the steps of a scenario in a recording.
 * Each step has two `mark` events: one with the step's caption, and then one with its result.
 */

/** The prefix of a mark that holds a result. It must equal RESULT_PREFIX in consensus/scenarios/runner.py. */
export const RESULT = "→ ";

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
