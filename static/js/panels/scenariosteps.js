/** The steps of a scenario in a recording. Each plays in beats on the page's stage. */

import { attribute, find, findAll, show, text } from "../base/dom.js";
import { fetchJson } from "../base/rest.js";
import { stepAt, stepsOf } from "../feed/recordedstory.js";
import { toast } from "../shell/toasts.js";

/** The maximum number of `mark` events to fetch. They hold the captions and results of the steps. */
const MARKS_MAX = 500;

/** @param {import("./bankstage.js").BankStage} bankStage */
export async function startStory(bankStage) {
  const root = find("[data-story-recorded]");
  if (!root) return;
  const steps = await fetchJson(`${document.body.dataset.replay}events?kinds=mark&limit=${MARKS_MAX}`).then(
    ({ events }) => stepsOf(events),
    ({ message }) => {
      toast(`The steps of this recording cannot be read: ${message}.`, "bad");
      return [];
    },
  );
  if (steps.length === 0) return;
  const { store, shell, stage } = bankStage;
  const current = () => stepAt(steps, store.timeline.clock);

  async function play(index) {
    const { AFTERMATH_US, sentenceOf, slice, stepBeats, stillBeat } = await import("bank/stage/episodes.js");
    const { ts, over, result } = steps[index];
    await shell.moves.goto(ts, null);
    shell.moves.play(false);
    // What follows without a pause, such as the election after a kill, belongs to this step.
    const until = Math.min(steps.find((step, later) => later > index && step.ts > steps[later - 1].over + AFTERMATH_US / 10)?.ts ?? Infinity, store.timeline.end + 1);
    const trace = slice(await store.between(ts, until + AFTERMATH_US), ts, until);
    const { beats, after } = stepBeats(trace, over);
    bankStage.close();
    stage.root.dispatchEvent(new Event("following"));
    stage.play([...beats, stillBeat(slice(trace, ts, over), result ? sentenceOf(result) : "This step has no result.", { after })]);
  }

  for (const button of findAll("[data-story-do]", root)) {
    button.addEventListener("click", () => {
      const index = current() + (button.dataset.storyDo === "next" ? 1 : -1);
      if (steps[index]) play(index).catch((error) => toast(`The recording cannot be read: ${error.message}`, "warn"));
    });
  }
  store.subscribe(() => {
    if (!store.timeline) return;
    const index = current();
    show(root, true);
    text(find("[data-story-caption]", root), steps[index]?.caption ?? `First: ${steps[0].caption}`);
    text(find("[data-story-count]", root), `step ${index + 1} of ${steps.length}`);
    attribute(find("[data-story-do=before]", root), "aria-disabled", index < 1 ? "true" : null);
    attribute(find("[data-story-do=next]", root), "aria-disabled", index + 1 >= steps.length ? "true" : null);
  });
}
