/** A story of Learn: steps of the planner's runs, with its own sentences (consensus/sandbox/fm/stories.py). */

import { readingMs } from "../stage/player.js";
import { beatsOf } from "./passes.js";
import { plannersTable } from "./table.js";

function withTable(scene, { flat }, hidesGains) {
  const { cuts, kept } = scene.curve;
  return { chosen: null, hidesGains, table: { ...plannersTable(flat.passes[0], cuts.length - 1), kept, hidesGains } };
}

const VIEWS = {
  nets: () => ({ chosen: null, cut: undefined, hidesGains: true, listsNets: true }),
  cut: () => ({ chosen: null, hidesGains: true, hasKey: true }),
  table: (scene, lesson) => withTable(scene, lesson, false),
  "open table": (scene, lesson) => withTable(scene, lesson, true),
};

/** @param {object[]} lessons one for each of the story's graphs */
export function storyBeats(story, lessons) {
  const steps = lessons.map(beatsOf);
  return story.beats.map(({ say, at = 0, graph = 0, show, pick, question }) => {
    const { scene } = steps[graph][at];
    const picked = pick && { chosen: scene.names.indexOf(pick), isExplained: true };
    return {
      kind: "story",
      phase: story.title,
      graph,
      question,
      caption: question ? `${say} ${question.ask}` : say,
      lasts: readingMs(say),
      scene: { ...scene, hasTerms: true, subject: story.name, ...VIEWS[show]?.(scene, lessons[graph]), ...picked },
    };
  });
}
