/**
 * The marks on the time bar. A mark points to a notable trace event: a fault, a recovery, an election, a move of
 * accounts, a benchmark phase or a note. An event's `q` is its sequence number and `k` its kind.
 *
 * A "judged" recording shows a test of an external program, such as a student's. Its notes point to the places where
 * the program failed.
 */

import { FAULTS, RETURNS } from "../base/declared.js";

/** The class of mark for each kind of event. "mend" is the end of a fault. */
const CLASS_OF = {
  ...Object.fromEntries([...Object.keys(FAULTS), "link.cut"].map((kind) => [kind, "fault"])),
  ...Object.fromEntries([...RETURNS, "link.heal"].map((kind) => [kind, "mend"])),
  "paxos.ballot": "election", "paxos.leader": "election",
  "map.epoch": "epoch",
  "bench.phase": "benchmark",
  "cluster.add": "note",
  "cluster.remove": "note",
  mark: "note",
};
export const MARKED_KINDS = Object.keys(CLASS_OF);
/** The label of each class, in the order of the legend. */
export const MARK_WORDS = {
  fault: "fault", mend: "end of a fault", election: "election", epoch: "accounts moved", benchmark: "benchmark", note: "note",
};

/**
 * The class of an event's mark, or "" if it gets none. Several nodes report an election, but only the candidate's
 * events are marked: one when the election starts, and one when the candidate wins.
 */
export function markOf(event) {
  const cls = event.planned ? "" : (CLASS_OF[event.k] ?? "");
  if (cls !== "election") return cls;
  // `b` is a ballot, [round, node]. `n` is the reporting node.
  const candidate = event.k === "paxos.ballot" ? event.b[1] : event.leader;
  return candidate === event.n ? cls : "";
}

/** The class of marks that the previous/next buttons jump to: elections, or notes in a judged recording. */
export const landmarkOf = (state) => (state.src === "judged" ? "note" : "election");

/**
 * The page's word for the marks that `landmarkOf` selects. A failure of an external program is called a "finding" if
 * the recording names its nodes. Otherwise it is a "lost mark", where "mark" means a point in grading.
 */
export function landmarkWord(state) {
  if (landmarkOf(state) !== "note") return "election";
  return Object.values(state.clusters).some((cluster) => "names" in cluster) ? "finding" : "lost mark";
}

/** Older marks of one class are merged if they are this close. On a bar that spans ten minutes, they would overlap. */
const MERGE_WITHIN_US = 5_000_000;
/** How many marks are kept for a finished recording, which may be hours long. */
export const RECORDED_MARKS_MAX = 5_000;

/**
 * @typedef {object} Mark
 * @property {string} cls
 * @property {object} first the first event that the mark covers
 * @property {object} last the last such event; usually the same
 * @property {number} eventCount how many events the mark covers
 */

/**
 * The marks of one run, in order. The newest stay separate. Older ones are merged if they are close together, and the
 * oldest are dropped when there are too many.
 */
export class Marks {
  /**
   * @param {number} newestMax how many of the newest marks are never merged
   * @param {number} olderMax how many older marks are stored
   */
  constructor(newestMax = 100, olderMax = 600) {
    this.newestMax = newestMax;
    this.olderMax = olderMax;
    /** In the order of `q`. @type {Mark[]} */
    this.marks = [];
    /** Once there are more marks than this, older ones are merged. */
    this.mergeAbove = 2 * newestMax;
    /** Incremented on each change, so that callers can tell when to redraw. */
    this.version = 0;
  }

  /** Add marks for `events`, which may include duplicates and older events. */
  add(events) {
    const incoming = [];
    for (const event of events) {
      const cls = markOf(event);
      if (cls !== "") incoming.push({ cls, first: event, last: event, eventCount: 1 });
    }
    if (incoming.length === 0) return;
    this.version += 1;
    const highestQ = this.marks.reduce((highest, { last }) => Math.max(highest, last.q), -1);
    const previousQ = (index) => (index === 0 ? highestQ : incoming[index - 1].first.q);
    const allNewAndInOrder = incoming.every((mark, index) => mark.first.q > previousQ(index));
    if (allNewAndInOrder) {
      this.marks = [...this.marks, ...incoming];
    } else {
      const seenQs = new Set();
      const newMarks = incoming.filter(({ cls, first: { q } }) => {
        const coversEvent = (mark) => mark.cls === cls && mark.first.q <= q && q <= mark.last.q;
        const isDuplicate = seenQs.has(q) || this.marks.some(coversEvent);
        seenQs.add(q);
        return !isDuplicate;
      });
      this.marks = [...this.marks, ...newMarks].sort((a, b) => a.first.q - b.first.q);
    }
    if (this.marks.length > this.mergeAbove) this.#mergeAndTrim();
  }

  /** How many events of each class the marks cover. @returns {Record<string, number>} */
  get counts() {
    const counts = {};
    for (const { cls, eventCount } of this.marks) counts[cls] = (counts[cls] ?? 0) + eventCount;
    return counts;
  }

  clear() {
    this.marks = [];
    this.mergeAbove = 2 * this.newestMax;
    this.version += 1;
  }

  /**
   * The marks to draw between the times `from` and `to`, as `[class, event, event count]`. The period is divided into
   * `intervals` equal parts, and marks of one class in the same part are combined.
   */
  between(from, to, intervals = 100) {
    const width = Math.max(1, (to - from) / intervals);
    const combined = new Map();
    for (const { cls, first, eventCount } of this.marks) {
      if (first.ts < from || first.ts > to) continue;
      const key = `${cls} ${Math.floor((first.ts - from) / width)}`;
      const mark = combined.get(key);
      if (mark) mark[2] += eventCount;
      else combined.set(key, [cls, first, eventCount]);
    }
    return [...combined.values()];
  }

  /** The nearest marked event of a class after (`direction` 1) or before (-1) sequence number `q`, or null. */
  next(q, direction, cls) {
    if (direction > 0) {
      const mark = this.marks.find((other) => other.cls === cls && other.last.q > q);
      if (!mark) return null;
      return mark.first.q > q ? mark.first : mark.last;
    }
    const mark = this.marks.findLast((other) => other.cls === cls && other.first.q < q);
    if (!mark) return null;
    return mark.last.q < q ? mark.last : mark.first;
  }

  /** Merge older marks that are close together, and drop the oldest. */
  #mergeAndTrim() {
    const merged = [];
    const latestByClass = {};
    for (const mark of this.marks.slice(0, -this.newestMax)) {
      const previous = latestByClass[mark.cls];
      if (previous && mark.last.ts - previous.first.ts < MERGE_WITHIN_US) {
        previous.last = mark.last;
        previous.eventCount += mark.eventCount;
      } else {
        latestByClass[mark.cls] = { ...mark };
        merged.push(latestByClass[mark.cls]);
      }
    }
    this.marks = [...merged.slice(-this.olderMax), ...this.marks.slice(-this.newestMax)];
    this.mergeAbove = this.marks.length + this.newestMax;
  }
}
