/** Learn: each story's card shows its telling beat, and whether this browser has seen the story. */

import { attribute, find, findAll, svg, text } from "../base/dom.js";
import { toast } from "../shell/toasts.js";
import { miniatureOf } from "../sandbox/dress.js";
import { engineAt } from "../sandbox/engine.js";
import { seenNames } from "../sandbox/progress.js";
import { drawingOf } from "../stage/drawing.js";
import { patch } from "../stage/patch.js";

const [WIDTH, HEIGHT] = [350, 200];

function showProgress() {
  const seen = seenNames();
  for (const card of findAll("[data-story], [data-puzzle]")) {
    const isSeen = seen.has(card.dataset.story ?? card.dataset.puzzle);
    attribute(card, "data-seen", isSeen ? "" : null);
    find("[data-tick]", card).hidden = !isSeen;
  }
  text(
    find("[data-progress]"),
    `${findAll("[data-story][data-seen]").length} of ${findAll("[data-story]").length} seen`,
  );
}

async function draw(engine, { name, bank, moves, card }) {
  const { beats } = await engine({ bank, moves, first: card, last: card });
  const picture = svg("svg", { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, "aria-hidden": "true" });
  patch(picture, drawingOf(miniatureOf(beats[0].scene), WIDTH, HEIGHT));
  find(`[data-story="${name}"] .stage-picture`).append(picture);
  // Pills may stack above the clusters.
  const top = Math.min(0, picture.getBBox().y);
  attribute(picture, "viewBox", `0 ${top} ${WIDTH} ${HEIGHT - top}`);
}

// The way back from a story shows this page from the browser's cache.
addEventListener("pageshow", showProgress);
showProgress();
const engine = engineAt(find("[data-engine]").dataset.engine);
const { stories } = JSON.parse(find("#shelf").textContent);
Promise.all(stories.map((story) => draw(engine, story))).catch((error) =>
  toast(`The pictures cannot be drawn: ${error.message}`, "warn"),
);
