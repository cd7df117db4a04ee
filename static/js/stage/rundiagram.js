/** Beats as a space-time diagram: up to the one that is shown, or all of them in one picture. Both are drawings (drawing.js). */

import { diagramOf, sizeOf, stepsOf } from "./draw/diagram.js";
import { leastStepAfter, stacking } from "./draw/records.js";
import { pickerOf } from "./drawing.js";
import { group } from "./marks.js";
import { exchangeWithRecords } from "./plaincommit.js";
import { isPresenting } from "./presenting.js";

/** The room above the lanes, for the cards of the requests. */
const BAND = 66;
/** Many lanes are drawn smaller, down to this. */
const SCALE_MIN = 0.72;
/**
 * The scales of a diagram that is presented. Only a lack of height takes it below the least. Lanes of Paxos are full
 * of pills, so they grow only while they keep some `air`.
 */
const HALL = { least: 0.95, most: 1.3, air: 1.2 };
const NARROWINGS = Array.from({ length: 11 }, (_, tenths) => tenths / 10);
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
    const fit = isPresenting() && width >= 700 ? fitForAHall : fitForAScreen;
    const { scale, ...changes } = fit(exchange, lanes, width, height);
    const room = { ...lanes, width: width / scale, height: height / scale, top: Math.max(BAND, BAND / scale) };
    return [group("diagram", { x: 0, y: 0, scale }, {}, diagramOf({ ...exchange, ...changes }, room, pickerOf(picks)))];
  };

const wholeOf = (exchange) => ({ ...exchange, ...exchange.whole, first: 0 });

function fitForAScreen(exchange, lanes, width, height) {
  const size = sizeOf(wholeOf(exchange), lanes);
  const fit = exchange.whole && width >= 700 ? width / size.width : 1;
  return { scale: Math.max(SCALE_MIN, Math.min(1, fit, (height - BAND) / size.height)) };
}

/**
 * As large as the room allows. Lanes with height to spare can stack their pills, so their columns move closer together.
 * A run that is too long even then loses its first columns, rather than its size.
 */
function fitForAHall(exchange, lanes, width, height) {
  const scaleOf = (size) => {
    const fit = exchange.whole ? Math.max(HALL.least, width / size.width) : HALL.most;
    return Math.max(SCALE_MIN, Math.min(HALL.most, fit, height / (BAND + size.height)));
  };
  const whole = wholeOf(exchange);
  const sizeAt = (share) => sizeOf({ ...whole, ...narrowed(whole, share) }, lanes);
  const usual = sizeOf(whole, lanes);
  if (!exchange.whole) {
    const roomy = scaleOf({ height: usual.height * HALL.air });
    return { scale: Math.max(roomy, Math.min(1, scaleOf(usual))) };
  }
  const scale = scaleOf(sizeAt(1));
  if (scale < scaleOf(usual) || usual.width <= width / scale) return { scale: scaleOf(usual) };
  const share = NARROWINGS.find((each) => sizeAt(each).width <= width / scale) ?? 1;
  const { columns, manner } = narrowed(whole, share);
  return { scale, manner, columns: columns.slice(0, exchange.columns.length) };
}

/** The `columns` and the `manner` of an exchange, moved by that `share` from their usual distances to the least. */
function narrowed(exchange, share) {
  const steps = stepsOf(exchange);
  const columns = exchange.columns.map((column, index) => {
    const least = Math.min(steps[index], leastStepAfter(exchange.columns, index));
    return { ...column, step: steps[index] - share * (steps[index] - least) };
  });
  return { columns, manner: stacking(exchange.manner, share) };
}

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
