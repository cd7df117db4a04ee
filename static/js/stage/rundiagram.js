/** Beats as a space-time diagram: up to the one that is shown, or all of them in one picture. Both are drawings (drawing.js). */

import { diagramOf, sizeOf } from "./draw/diagram.js";
import { pickerOf } from "./drawing.js";
import { group } from "./marks.js";
import { exchangeWithRecords } from "./plaincommit.js";

/** The room above the lanes, for the cards of the requests. */
const BAND = 66;
/** Many lanes are drawn smaller, down to this. */
const SCALE_MIN = 0.72;
const LINES_MAX = 4;
const LINE_GAP = 10;

const hasClient = (beats) => beats.some(({ scene }) => scene.requests?.length > 0);

export const playerDrawing =
  (player) =>
  (scene, width, height, { picks }) => {
    if (!player.isOpen) return [];
    // The scene may be marked, to point at a move.
    const beats = player.beats.with(player.index, { ...player.beats[player.index], scene });
    const exchange = exchangeWithRecords(beats, player.index);
    const lanes = { hasClient: hasClient(beats), opens: false };
    const size = sizeOf({ ...exchange, ...exchange.whole, first: 0 }, lanes);
    const fit = exchange.whole && width >= 700 ? width / size.width : 1;
    const scale = Math.max(SCALE_MIN, Math.min(1, fit, (height - BAND) / size.height));
    const room = { ...lanes, width: width / scale, height: height / scale, top: BAND / scale };
    return [group("diagram", { x: 0, y: 0, scale }, {}, diagramOf(exchange, room, pickerOf(picks)))];
  };

/** The columns of an exchange from `first` up to before `end`, as one line of a long diagram. */
function partOf(exchange, first, end) {
  const columns = exchange.columns.slice(0, end);
  const arrows = exchange.arrows
    .filter(({ start }) => start < columns.length)
    .map((arrow) =>
      arrow.end > columns.length ? { ...arrow, end: columns.length, isFlying: true, lost: false } : arrow,
    );
  const requests = first === 0 ? exchange.requests : [];
  return { ...exchange, columns, arrows, requests, first, clusters: columns.at(-1).clusters };
}

/** A long run goes on over several lines, as many as leave its letters largest. */
export const wholeRunDrawing = (beats) => (_, width, height) => {
  const exchange = { ...exchangeWithRecords(beats, beats.length - 1), isByHand: false, canAdd: false };
  const room = { hasClient: hasClient(beats), opens: false, isWhole: true };
  const layouts = Array.from({ length: LINES_MAX }, (__, index) => {
    const perLine = Math.ceil(beats.length / (index + 1));
    const lines = Array.from({ length: Math.ceil(beats.length / perLine) }, (___, line) =>
      partOf(exchange, line * perLine, (line + 1) * perLine),
    );
    const sizes = lines.map((line) => sizeOf(line, room));
    const needed = BAND + lines.length * (sizes[0].height + LINE_GAP) - LINE_GAP;
    return { lines, scale: Math.min(1, height / needed, ...sizes.map((size) => width / size.width)) };
  });
  const { lines, scale } = layouts.reduce((best, other) => (other.scale > best.scale ? other : best));
  const pitch = (height / scale - BAND + LINE_GAP) / lines.length;
  return lines.map((line, index) => {
    const top = BAND + index * pitch;
    const own = { ...room, top, width: width / scale, height: top + pitch - LINE_GAP };
    return group(index, { x: 0, y: 0, scale }, {}, diagramOf(line, own, pickerOf(new Set())));
  });
};
