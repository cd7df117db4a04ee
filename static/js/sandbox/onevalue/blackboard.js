/**
 * The picture of One value: a lane for each node, time to the right, and the present beside it.
 *
 * @typedef {[number, number]} Ballot its round and its node
 * @typedef {[Ballot, string]} Vote an accepted value
 * @typedef {object} Scene from consensus/sandbox/one_value/play.py
 * @property {{id: number, state: "up" | "down", promised?: Ballot, vote?: Vote, knows: string}[]} nodes each
 *   `accepts`, `proposes` or both. If the scene `isHasty`, a node has `decided` what it accepted first
 * @property {object[]} events all so far; world.py describes them
 * @property {{id: string, from: number, to: number, kind: string, ballot: Ballot, cause: number, isNext: boolean}[]} flights the
 *   messages under way, sent by the event `cause`. Those that Play would deliver are next
 * @property {string[]} chosen likewise `possible`, which is null if a rule is off, and in an exercise
 * @property {{title: string, without: string}[]} off the rules that are off, and what happens instead
 * @property {boolean} prepares false if proposers skip phase 1
 */

import { laneOf } from "../../stage/draw/lane.js";
import { pickerOf } from "../../stage/drawing.js";
import { box, group, mark, words } from "../../stage/marks.js";
import { answerNamesOf, arrowsOf, bracketsOf, eventsOf, headingsOf } from "./history.js";
import { offersOf } from "./choices.js";
import { PHONE_WIDTH, TABLE, stateText, tableBelow, tableBeside, verdictOf } from "./present.js";
import { eventAreasOf } from "./routes.js";
import { timesOf } from "./times.js";

const VERDICT_HEIGHT = 58;
const HEADINGS_HEIGHT = 34;
/** The distance between lanes that the shapes need at their own size. */
const [PITCH, PITCH_WITH_REPORTS] = [74, 80];
const SCALE = { least: 0.68, leastOnPhone: 0.74, most: 1.25 };

/** A crash is a break in the lane. */
function stretchesOf(id, { scene, spans, left, right }) {
  const stretches = [{ from: left - 16, to: right, state: "up" }];
  for (const [index, { kind, node }] of scene.events.entries()) {
    if (node !== id || (kind !== "crash" && kind !== "restart")) continue;
    const x = Math.max(left - 16, kind === "crash" ? spans[index].left : spans[index].right);
    stretches.at(-1).to = x;
    stretches.push({ from: x, to: right, state: kind === "crash" ? "down" : "up" });
  }
  return stretches;
}

/** @param {{top: number, bottom: number, left: number, right: number, least: number}} room */
function lanesOf(scene, room, picks) {
  const { top, bottom, left } = room;
  const pitch = (bottom - top - HEADINGS_HEIGHT - 8) / scene.nodes.length;
  const y = (id) => top + HEADINGS_HEIGHT + (id - 0.5) * pitch;
  const most = Math.min(SCALE.most, pitch / (scene.events.some(({ vote }) => vote) ? PITCH_WITH_REPORTS : PITCH));
  const times = timesOf(scene, { ...room, most, least: Math.min(most, room.least) });
  const areas = eventAreasOf({ scene, ...times, y });
  const grid = { scene, ...room, ...times, areas, y, pitch, picks, pick: pickerOf(picks) };
  const isApart = scene.nodes.some(({ accepts }) => !accepts);
  const r = Math.min(left * 0.31, pitch / 2 - 4, isApart ? Math.max(12, pitch / 2 - 9) : Infinity);
  const roleOf = ({ id, accepts }) =>
    words("role", left - 14 - r, y(id) + r + 12, accepts ? "acceptor" : "proposer", "centred note", 12);
  const lanes = scene.nodes.map((node) =>
    laneOf(
      {
        id: node.id,
        y: y(node.id),
        hue: node.accepts ? 1 : 2,
        r,
        nodeX: left - 14 - r,
        node,
        picks: { ...grid.pick("node", node.id, stateText(node)), "data-node": node.id },
        stretches: stretchesOf(node.id, grid),
      },
      isApart && pitch > 2 * r + 12 && roleOf(node),
    ),
  );
  const [brackets, headings, events] = [bracketsOf, headingsOf, eventsOf].map((draw) => draw(grid));
  const { arrows, crossings } = arrowsOf(grid);
  const history = [arrows, crossings, brackets, headings, events].flat();
  const answers = answerNamesOf(grid, history);
  const { ways, offers } = offersOf(grid, [...history, ...answers]);
  const layers = { lanes, ways, arrows, brackets, headings, events, crossings, answers, offers };
  const marks = Object.entries(layers).map(([key, layer]) => mark("g", key, {}, layer));
  return { marks, y, isCut: times.isCut };
}

const zoomOf = (isWhole, top, pick) =>
  group(
    "zoom",
    { x: 6, y: top + 5 },
    { class: "one-zoom", ...pick("cluster", 1, isWhole ? "Show the latest part larger" : "Show the whole run") },
    box("box", 0, 0, 48, 24, 12, "body"),
    words("word", 24, 16.5, isWhole ? "end ›" : "‹ all", "centred strong", 14),
  );

/** On a phone the table stands below the lanes, if that leaves them enough height. */
function roomOf({ nodes, off }, width, height) {
  const top = VERDICT_HEIGHT;
  if (width >= PHONE_WIDTH)
    return { top, bottom: height, left: 78, right: width - TABLE.width - 16, least: SCALE.least };
  const room = { top: off.length > 0 ? top : 38, left: 60, least: SCALE.leastOnPhone };
  const bottom = height - TABLE.height - 6;
  if (nodes.length > TABLE.columnsMax || bottom - room.top - HEADINGS_HEIGHT < nodes.length * PITCH * room.least)
    return { ...room, bottom: height, right: width - TABLE.narrow - 12 };
  return { ...room, bottom, right: width - 6, isTableBelow: true };
}

/** The whole run is shown if the viewer has `opened` it, or if nothing can be clicked, as on a slide. */
export function oneValueOf(scene, width, height, { opened = null, picks = new Set() } = {}) {
  const { isTableBelow, ...room } = roomOf(scene, width, height);
  const { top, bottom, right } = room;
  const isWhole = opened !== null || !picks.has("cluster");
  const { marks, y, isCut } = lanesOf(scene, { ...room, least: isWhole ? 0 : room.least }, picks);
  const table = isTableBelow
    ? tableBelow(scene, { top: bottom + 6, width })
    : tableBeside(scene, { x: right + 8, top: top + 8, bottom: bottom - 8, isNarrow: width < PHONE_WIDTH }, y);
  return [
    mark(
      "g",
      "one",
      { class: "one", "data-hue": 1 },
      verdictOf(scene, width),
      mark("g", "ground", { class: "ground" }, box("box", 0, top, width, bottom - top, 12)),
      marks,
      mark("g", "table", {}, table),
      (isCut || opened !== null) && zoomOf(isWhole, top, pickerOf(picks)),
    ),
  ];
}

/** For a card of Learn: only what has happened. */
export function oneValueCardOf(scene, width, height) {
  const room = { top: 0, bottom: height, left: 66, right: width - 10, least: 0 };
  const { marks } = lanesOf({ ...scene, flights: [] }, room, new Set());
  const ground = mark("g", "ground", { class: "ground" }, box("box", 0, 0, width, height, 16));
  return [mark("g", "one", { class: "one", "data-hue": 1 }, ground, marks)];
}
