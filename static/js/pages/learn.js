/** Learn: each story's card shows its telling beat, and whether this browser has finished the story. A field filters the cards. */

import { attribute, find, findAll, loadScript, make, show, svg, text } from "../base/dom.js";
import { toast } from "../shell/toasts.js";
import { miniatureOf, storageMiniatureOf } from "../sandbox/dress.js";
import { engineAt } from "../sandbox/engine.js";
import { searchIn } from "../sandbox/filter.js";
import { oneValueCardOf } from "../sandbox/onevalue/blackboard.js";
import { seenNames, shownName } from "../sandbox/progress.js";
import { drawingOf } from "../stage/drawing.js";
import { patch } from "../stage/patch.js";

const [WIDTH, HEIGHT] = [350, 200];
/** A run of One value, or a hypergraph, needs more room than a cluster. */
const ONE_SCALE = 1.7;
const field = find("[data-filter]");
const items = findAll("[data-chapter] li");
let searching;

/** The marks that only this script ever shows. */
function addMarks() {
  const tickOf = (label) =>
    make("span", { class: "learn-tick", role: "img", "aria-label": label, "data-tick": "" }, "✓");
  for (const card of findAll("[data-story], [data-first-story]"))
    card.append(make("span", { class: "learn-answer", "data-answer": "" }), tickOf("done"));
  for (const link of findAll("[data-exercise] > a"))
    link.after(tickOf("solved"), make("span", { class: "muted small", "data-shown": "" }, "with help"));
}

function showProgress() {
  const seen = seenNames();
  for (const card of findAll("[data-story], [data-first-story], [data-exercise]")) {
    const name = card.dataset.story ?? card.dataset.firstStory ?? card.dataset.exercise;
    const isShown = !seen.has(name) && seen.has(shownName(name));
    const isSeen = seen.has(name) || isShown;
    if (card.dataset.exercise) show(find("[data-shown]", card), isShown);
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

/** A card is also found by the heading of its chapter, a puzzle by its task, and both it and an exercise by kind and level. */
const cards = findAll("[data-story], [data-exercise], [data-scenario]").map((element) => {
  const { answers = "", asks = "" } = element.dataset;
  const [item, section] = ["li", "[data-chapter]"].map((selector) => element.closest(selector));
  const title = find("strong", item) ?? find("a", item);
  const about = [find("strong + .muted", item)?.textContent, title.title, asks].join(" ");
  const kind = item.dataset.exercise && (item.closest(".learn-puzzles") ? "puzzle" : "exercise");
  const chapter = [find("h2", section).textContent, kind, kind && find(".small", item).textContent].join(" ");
  const texts = { title: title.textContent, about, chapter, answers: answers.split("|") };
  return { element, item, section, isStory: "story" in element.dataset, ...texts };
});

/** Put those of the `elements` that share a parent in this order. Moving one would take its focus, so only if needed. */
function arrange(elements) {
  for (const siblings of Map.groupBy(elements, ({ parentElement }) => parentElement).values())
    siblings.reduce((before, element) => {
      if (before.compareDocumentPosition(element) & Node.DOCUMENT_POSITION_PRECEDING) before.after(element);
      return element;
    });
}

/** @param {Map<object, string>} [found] The chapter with the best card comes first, and that card first in its row. */
function showFound(found) {
  const shown = found ? [...found.keys()] : cards;
  for (const card of cards) {
    show(card.item, shown.includes(card));
    if (card.isStory) text(find("[data-answer]", card.element), found?.get(card) ?? "");
  }
  arrange(found ? shown.map(({ item }) => item) : items);
  arrange([...new Set(shown.map(({ section }) => section))]);
  for (const part of findAll("[data-unfiltered]")) show(part, !found);
  for (const part of findAll("[data-chapter], [data-chapter] > :is(ol, ul)")) {
    show(part, Boolean(find("li:not([hidden])", part)));
    if (part.matches(".learn-puzzles")) show(part.previousElementSibling, !part.hidden);
  }
  const result = shown.length > 0 ? `${shown.length} found` : "Nothing matches. Try other words.";
  text(find("[data-found]"), found ? result : "");
}

/** The library loads with the first letter, so that the first story does not wait for it. */
async function filter() {
  try {
    if (field.value)
      searching ??= loadScript(field.dataset.filter, "its script").then(() => searchIn(window.lunr, cards));
    showFound((await searching)?.(field.value));
  } catch (error) {
    searching = undefined;
    text(find("[data-found]"), `The search does not work: ${error.message}.`);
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

/** A playground has each card's beat `prepared` in a file. */
function requestOf({ prepared, bank, one, map, rule, variant, moves, card }) {
  if (prepared) return { apart: prepared };
  return {
    bank,
    one,
    map,
    rule,
    variant,
    moves: moves.split(",").filter(Boolean),
    first: Number(card),
    last: Number(card),
  };
}

async function draw(engine, card) {
  const { one, map } = card.dataset;
  const { beats } = await engine(requestOf(card.dataset));
  const [{ scene }] = beats;
  const [width, height] = one ? [ONE_SCALE * WIDTH, ONE_SCALE * HEIGHT] : [WIDTH, HEIGHT];
  const picture = svg("svg", { viewBox: `0 0 ${width} ${height}`, "aria-hidden": "true" });
  const miniature = card.closest("[data-chapter=wal]") ? storageMiniatureOf : miniatureOf;
  const own = map ? (await import("../sandbox/sharding/smallmap.js")).smallMapCardOf : one && oneValueCardOf;
  patch(picture, own ? own(scene, width, height) : drawingOf(miniature(scene), width, height));
  find(".stage-picture", card).append(picture);
  // Pills may stack above the clusters.
  const top = Math.min(0, picture.getBBox().y);
  attribute(picture, "viewBox", `0 ${top} ${width} ${height - top}`);
}

addMarks();
// The way back from a story shows this page from the browser's cache.
addEventListener("pageshow", showProgress);
addEventListener("pageshow", filter);
field.addEventListener("input", filter);
showProgress();
const engine = engineAt(find("[data-engine]").dataset.engine);
// A card is drawn when it comes into sight, so that the first story does not wait for all the others.
const observer = new IntersectionObserver((entries) => {
  const inSight = entries.filter(({ isIntersecting }) => isIntersecting).map(({ target }) => target);
  for (const card of inSight) observer.unobserve(card);
  Promise.all(inSight.map((card) => (card.dataset.graph ? drawGraph(card) : draw(engine, card)))).catch((error) =>
    toast(`The pictures cannot be drawn: ${error.message}`, "warn"),
  );
});
for (const card of findAll("[data-story], [data-first-story]")) observer.observe(card);
