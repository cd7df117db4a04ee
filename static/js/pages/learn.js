/** Learn: each story's card shows its telling beat, and whether this browser has finished the story. */

import { attribute, find, findAll, svg, text } from "../base/dom.js";
import { toast } from "../shell/toasts.js";
import { miniatureOf } from "../sandbox/dress.js";
import { engineAt } from "../sandbox/engine.js";
import { oneValueCardOf } from "../sandbox/onevalue/blackboard.js";
import { seenNames } from "../sandbox/progress.js";
import { drawingOf } from "../stage/drawing.js";
import { patch } from "../stage/patch.js";

const [WIDTH, HEIGHT] = [350, 200];
/** A run of One value, or a hypergraph, needs more room than a cluster. */
const ONE_SCALE = 1.7;

function showProgress() {
  const seen = seenNames();
  for (const card of findAll("[data-story], [data-first-story], [data-exercise]")) {
    const isSeen = seen.has(card.dataset.story ?? card.dataset.firstStory ?? card.dataset.exercise);
    attribute(card, "data-seen", isSeen ? "" : null);
    find("[data-tick]", card).hidden = !isSeen;
  }
  const share = (kind) => `${findAll(`[data-${kind}][data-seen]`).length} of ${findAll(`[data-${kind}]`).length}`;
  text(find("[data-progress]"), `${share("story")} done, ${share("exercise")} solved`);
  for (const link of findAll(".learn-index a")) {
    const cards = findAll("[data-story], [data-exercise]", find(link.hash).parentElement);
    const done = cards.filter((card) => "seen" in card.dataset).length;
    text(find("[data-done]", link), `${done} of ${cards.length}`);
    link.style.setProperty("--done", done / cards.length);
  }
}

/** The partitioner's styles and script load with the first of its cards. */
async function drawGraph(card) {
  find("[data-graph-styles]").disabled = false;
  const { cardOf } = await import("../partitioner/board.js");
  const [width, height] = [ONE_SCALE * WIDTH, ONE_SCALE * HEIGHT];
  const picture = svg("svg", { class: "hand", viewBox: `0 0 ${width} ${height}`, "aria-hidden": "true" });
  patch(picture, cardOf(JSON.parse(card.dataset.graph), width, height));
  find(".stage-picture", card).append(picture);
}

async function draw(engine, card) {
  const { bank, one, rule, variant, moves, card: beat } = card.dataset;
  const [first, last] = [Number(beat), Number(beat)];
  const { beats } = await engine({ bank, one, rule, variant, moves: moves.split(",").filter(Boolean), first, last });
  const [{ scene }] = beats;
  const [width, height] = one ? [ONE_SCALE * WIDTH, ONE_SCALE * HEIGHT] : [WIDTH, HEIGHT];
  const picture = svg("svg", { viewBox: `0 0 ${width} ${height}`, "aria-hidden": "true" });
  patch(picture, one ? oneValueCardOf(scene, width, height) : drawingOf(miniatureOf(scene), width, height));
  find(".stage-picture", card).append(picture);
  // Pills may stack above the clusters.
  const top = Math.min(0, picture.getBBox().y);
  attribute(picture, "viewBox", `0 ${top} ${width} ${height - top}`);
}

// The way back from a story shows this page from the browser's cache.
addEventListener("pageshow", showProgress);
showProgress();
const engine = engineAt(find("[data-engine]").dataset.engine);
// A card is drawn when it comes into sight, so that the first story does not wait for all the others.
const observer = new IntersectionObserver((entries) => {
  const cards = entries.filter(({ isIntersecting }) => isIntersecting).map(({ target }) => target);
  for (const card of cards) observer.unobserve(card);
  Promise.all(cards.map((card) => (card.dataset.graph ? drawGraph(card) : draw(engine, card)))).catch((error) =>
    toast(`The pictures cannot be drawn: ${error.message}`, "warn"),
  );
});
for (const card of findAll("[data-story], [data-first-story]")) observer.observe(card);
