/** Where the time bar's marks and their labels stand. All places are pixels from the bar's beginning. */

import { VERBS } from "../base/declared.js";
import { MARK_WORDS } from "../feed/landmarks.js";

const MARK_WIDTH = 10;
const LETTER_WIDTH = 6.5;
/** Marks that are closer than this are one pile, and share a label. */
const PILE_GAP = 3 * MARK_WIDTH;
/** The marks of a larger pile stay where they are: side by side, they would be too far from their times. */
const SPREAD_MAX = 5;

/** With more marks, a recording's time runs evenly along the bar. */
const STRETCHED_MAX = 6;
/** This share of the bar is divided equally among the periods between marks, and the rest by their lengths. */
const EQUAL_SHARE = 0.8;

/**
 * Between times from `from` to `to` and shares of the bar from 0 to 1. A few `times` of marks get room between them, so
 * that a second's drama in an hour's recording can be seen and dragged through.
 */
export function axisOf(from, to, times = []) {
  const inner = times.length <= STRETCHED_MAX ? times.filter((time) => time > from && time < to) : [];
  const knots = [from, ...new Set(inner.sort((a, b) => a - b)), Math.max(to, from + 1)];
  const length = knots.at(-1) - from;
  const shares = knots.map((time, index) => (EQUAL_SHARE * index) / (knots.length - 1) + ((1 - EQUAL_SHARE) * (time - from)) / length);
  const between = (given, wanted) => (value) => {
    const index = Math.max(0, given.slice(0, -1).findLastIndex((knot) => knot <= value));
    return wanted[index] + ((wanted[index + 1] - wanted[index]) * (value - given[index])) / (given[index + 1] - given[index]);
  };
  return { shareOf: between(knots, shares), timeOf: between(shares, knots) };
}

function wordsOf({ kind, event, eventCount }) {
  if (kind === "mend") return event.k === "link.heal" ? "healed" : eventCount === 1 ? `n${event.n} is up` : "nodes up";
  if (kind === "epoch") return "moves";
  if (kind === "election") return event.k === "paxos.leader" || eventCount > 1 ? "election" : "";
  return event.k in VERBS && eventCount === 1 ? `n${event.n} ${VERBS[event.k]}` : MARK_WORDS[kind];
}

const namesOf = (pile) => [...new Set(pile.map(wordsOf).filter(Boolean))];

const choicesOf = (pile) => [3, 2, 1].map((most) => namesOf(pile).slice(0, most).join(", "));

/** Each name begins above the first mark of its pile, and ends before the next pile. */
const labelsAbove = (piles, width) => piles.flatMap((pile, index) => {
  const x = pile[0].x - MARK_WIDTH / 2;
  const words = choicesOf(pile).find(({ length }) => x + length * LETTER_WIDTH <= (piles[index + 1]?.[0].x - MARK_WIDTH || width));
  return words ? [{ words, x, side: "above" }] : [];
});

function pilesOf(marks) {
  const piles = [];
  for (const mark of marks.toSorted((a, b) => a.event.ts - b.event.ts)) {
    if (piles.length > 0 && mark.x - piles.at(-1).at(-1).x < PILE_GAP) piles.at(-1).push({ ...mark });
    else piles.push([{ ...mark }]);
  }
  return piles;
}

function spread(pile, width) {
  if (pile.length > SPREAD_MAX) return;
  for (let index = 1; index < pile.length; index += 1) pile[index].x = Math.max(pile[index].x, pile[index - 1].x + MARK_WIDTH);
  const excess = Math.max(0, pile.at(-1).x - width);
  for (const mark of pile) mark.x -= excess;
}

/**
 * Marks that would cover each other stand side by side. A pile is named on whichever side has room for it, and
 * more briefly if the next pile needs that room too. With `isAbove`, the names have a row of their own.
 * @param {{kind: string, event: object, eventCount: number, x: number}[]} marks
 */
export function layOutMarks(marks, width, isAbove = false) {
  const piles = pilesOf(marks);
  for (const pile of piles) spread(pile, width);
  if (isAbove) return { placed: piles.flat(), labels: labelsAbove(piles, width) };
  const labels = [];
  const endOfRoom = (index) => (index + 1 < piles.length ? piles[index + 1][0].x - MARK_WIDTH : width);
  const neededBefore = (index) => {
    const length = (namesOf(piles[index] ?? [])[0]?.length ?? 0) * LETTER_WIDTH;
    return length > 0 && length > endOfRoom(index) - piles[index].at(-1).x - MARK_WIDTH ? length + MARK_WIDTH : 0;
  };
  let freeFrom = 0;
  for (const [index, pile] of piles.entries()) {
    const [first, last] = [pile[0].x - MARK_WIDTH, pile.at(-1).x + MARK_WIDTH];
    const freeTo = endOfRoom(index);
    const choices = choicesOf(pile);
    const fitsUpTo = (end) => choices.find(({ length }) => length * LETTER_WIDTH <= Math.max(first - freeFrom, end - last));
    const givesWay = pile.every(({ kind }) => kind === "mend");
    const words = fitsUpTo(freeTo - neededBefore(index + 1)) ?? (givesWay ? undefined : fitsUpTo(freeTo));
    // A brief name is that of the first marks, and stands beside them if it can.
    const isBefore = words !== choices[0] && words?.length * LETTER_WIDTH <= first - freeFrom;
    const isAfter = words && !isBefore && words.length * LETTER_WIDTH <= freeTo - last;
    if (words) labels.push({ words, x: isAfter ? last : first, side: isAfter ? "after" : "before" });
    freeFrom = last + MARK_WIDTH + (isAfter ? words.length * LETTER_WIDTH : 0);
  }
  return { placed: piles.flat(), labels };
}
