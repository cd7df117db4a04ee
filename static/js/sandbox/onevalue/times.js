/**
 * Where the events stand on their lanes. Each is right of the last one on its lane, and of the one that sent its
 * message. None is left of an earlier one, answers apart, and each attempt begins a column of its own.
 */

import { DISC, NARROW, WIDE } from "./shapes.js";

const GAP = 8;
const HEADING_WIDTH = 96;
/** For the next message's offers, with their names and menus. */
const OFFERS_WIDTH = 74;
/** How far right of its sender an answer waits. */
export const ANSWER_REACH = 34;
const DOT = 4;
/** The room after an answer, for the head of the next. */
const HEAD = 9;
const ANSWERS = ["Promise", "Accepted", "Nack"];

export const isAnswer = (kind) => ANSWERS.includes(kind);

/** Events that have no width have no mark on a lane. */
function widthOf({ kind, message, damage }, form, prepares) {
  if (isAnswer(message)) return kind === "lose" ? 0 : DOT;
  const widths = {
    want: prepares ? form.promise : 1,
    promise: form.promise,
    propose: form.vote,
    accept: form.vote,
    refuse: 44,
    learn: 2 * DISC,
    decide: 2 * DISC,
    ignore: DOT,
    chosen: 4,
    crash: 44,
    restart: damage ? 44 : 1,
  };
  return widths[kind] ?? 0;
}

/** What an event must be right of, besides the last mark on its own lane. */
function boundsOf({ kind, node, cause, message, basis }, spans, form) {
  if (kind === "crash") {
    const asked = spans.findLastIndex((span) => span.node === node && /^(promise|accept|refuse)$/.test(span.kind));
    const isAnswered = asked < 0 || spans.some((span) => span.cause === asked && span.width > 0);
    return isAnswered ? [] : [spans[asked].right + ANSWER_REACH + 2 * DISC];
  }
  if (kind === "chosen") return basis.map((index) => spans[index].right + GAP);
  if (kind === "want") {
    const heading = spans.findLast((span) => span.kind === "want");
    return heading ? [heading.left + HEADING_WIDTH, ...spans.map(({ right, width }) => width && right + GAP)] : [];
  }
  const sent = cause === undefined ? [] : [spans[cause].right + (isAnswer(message) ? form.answer : form.arrow)];
  // The words below these two marks are wider than the marks.
  const proposal = kind === "learn" && spans.findLast((span) => span.node === node && span.kind === "propose");
  return proposal ? [...sent, proposal.right + 3 * GAP] : sent;
}

function spansOf({ events, nodes, flights, prepares }, form) {
  const free = new Map(nodes.map(({ id }) => [id, 0]));
  const spans = [];
  let [floor, last] = [0, ""];
  for (const event of events) {
    const { kind, node, message, ballot } = event;
    const width = widthOf(event, form, prepares);
    const isReply = isAnswer(message);
    // The copies of one message stand above each other.
    const sending = message ? `${message} ${ballot}` : `${spans.length}`;
    const step = sending === last || isReply || spans.length === 0 ? 0 : GAP;
    const left = Math.max(free.get(node), floor + step, ...boundsOf(event, spans, form));
    spans.push({ ...event, left, right: left + width, width });
    if (width === 0) continue;
    free.set(node, left + width + (isReply ? HEAD : GAP));
    if (!isReply && kind !== "decide") [floor, last] = [kind === "chosen" ? left + 2 * GAP : left, sending];
  }
  const heading = (spans.findLast(({ kind }) => kind === "want")?.left ?? 0) + HEADING_WIDTH;
  const next = flights.filter(({ isNext, kind }) => isNext && !isAnswer(kind));
  const offers = Math.max(floor, ...next.flatMap(({ to, cause }) => [free.get(to), spans[cause].right + form.arrow]));
  const ends = flights
    .filter(({ kind }) => isAnswer(kind))
    .map(({ cause, isNext }) => spans[cause].right + ANSWER_REACH + (isNext ? 110 : DISC));
  const length = Math.max(heading, ...free.values(), ...ends, next.length > 0 ? offers + OFFERS_WIDTH : 0);
  return { spans, offers, length };
}

/**
 * The run between `left` and `right`, at a scale between `least` and `most`. If it is too long even so, it `isCut`, and
 * its beginning is left of `left`.
 */
export function timesOf(scene, { left, right, least, most }) {
  const wide = spansOf(scene, WIDE);
  const form = (right - left) / wide.length >= 1 ? WIDE : NARROW;
  const { spans, offers, length } = form === WIDE ? wide : spansOf(scene, NARROW);
  const scale = Math.max(least, Math.min(most, (right - left) / length));
  const start = Math.min(left, right - length * scale);
  const x = (time) => start + time * scale;
  return {
    form,
    scale,
    isCut: start < left - 1,
    offers: x(offers),
    spans: spans.map((span) => ({ left: x(span.left), right: x(span.right), isDrawn: span.width > 0 })),
  };
}
