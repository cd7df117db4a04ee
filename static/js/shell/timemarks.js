/** Where the time bar's marks and their labels stand. All places are pixels from the bar's beginning. */

import { VERBS } from "../base/declared.js";
import { MARK_WORDS } from "../feed/landmarks.js";

const MARK_WIDTH = 10;
const LETTER_WIDTH = 7;
/** Marks that are closer than this are one pile, and share a label. */
const PILE_GAP = 3 * MARK_WIDTH;
/** The marks of a larger pile stay where they are: side by side, they would be too far from their times. */
const SPREAD_MAX = 5;

function wordsOf({ kind, event, eventCount }) {
  if (kind === "mend") return event.k === "link.heal" ? "healed" : eventCount === 1 ? `n${event.n} is up` : "nodes are up";
  if (kind === "election") return event.k === "paxos.leader" || eventCount > 1 ? "election" : "";
  return event.k in VERBS && eventCount === 1 ? `n${event.n} ${VERBS[event.k]}` : MARK_WORDS[kind];
}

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
 * Marks that would cover each other stand side by side. A pile is named on whichever side has room for it.
 * @param {{kind: string, event: object, eventCount: number, x: number}[]} marks
 */
export function layOutMarks(marks, width) {
  const piles = pilesOf(marks);
  for (const pile of piles) spread(pile, width);
  const labels = [];
  let freeFrom = 0;
  for (const [index, pile] of piles.entries()) {
    const [first, last] = [pile[0].x - MARK_WIDTH, pile.at(-1).x + MARK_WIDTH];
    const freeTo = index + 1 < piles.length ? piles[index + 1][0].x - 2 * MARK_WIDTH : width;
    const all = [...new Set(pile.map(wordsOf).filter(Boolean))];
    const room = Math.max(first - freeFrom, freeTo - last) / LETTER_WIDTH;
    const words = [3, 2, 1].map((most) => all.slice(0, most).join(", ")).find(({ length }) => length <= room);
    const isAfter = words && words.length * LETTER_WIDTH <= freeTo - last;
    if (words) labels.push({ words, x: isAfter ? last : first, side: isAfter ? "after" : "before" });
    freeFrom = last + MARK_WIDTH + (isAfter ? words.length * LETTER_WIDTH : 0);
  }
  return { placed: piles.flat(), labels };
}
