/**
 * The marks on the time bar. A mark points to a notable trace event: a fault, a recovery, an election, a move of
 * accounts, a benchmark phase or a note. An event's `q` is its sequence number and `k` its kind.
 *
 * A "judged" recording shows a test of an external program, such as a student's. Its notes point to the places where
 * the program failed.
 */

/** The class of mark for each kind of event. "mend" is the end of a fault. */
const CLASS_OF = {
  "node.down": "fault", "node.fail": "fault", "node.pause": "fault", "link.cut": "fault",
  "node.up": "mend", "node.recover": "mend", "link.heal": "mend",
  "paxos.ballot": "election", "paxos.leader": "election",
  "map.epoch": "epoch",
  "bench.phase": "benchmark",
  mark: "note",
};
export const MARKED_KINDS = Object.keys(CLASS_OF);
/** The label of each class, in the order of the legend. */
export const MARK_WORDS = {
  fault: "fault", mend: "end of a fault", election: "election", epoch: "accounts moved", benchmark: "benchmark", note: "note",
};

/**
 * The class of an event's mark, or "" if it gets none. An election gets two marks, both from the candidate's own
 * events: one when it starts and one when it wins.
 */
export function markOf(event) {
  const cls = CLASS_OF[event.k] ?? "";
  if (cls !== "election") return cls;
  const candidate = event.k === "paxos.ballot" ? event.b[1] : event.leader;
  return candidate === event.n ? cls : "";
}

/** The class of marks that the previous/next buttons jump to: elections, or notes in a judged recording. */
export const landmarkOf = (state) => (state.src === "judged" ? "note" : "election");

/**
 * The page's word for the marks that `landmarkOf` selects. A failure of an external program is a "finding" if the
 * recording has node names, and otherwise a "lost mark" (points lost in grading).
 */
export function landmarkWord(state) {
  if (landmarkOf(state) !== "note") return "election";
  return Object.values(state.clusters).some((cluster) => "names" in cluster) ? "finding" : "lost mark";
}

/** Older marks of one class are merged if they are this close, because a ten-minute bar cannot separate them. */
const MERGE_WITHIN_US = 5_000_000;
/** How many marks are kept when a finished recording is played. It may be hours long. */
export const RECORDED_MAX = 5_000;

/**
 * @typedef {object} Mark
 * @property {string} cls
 * @property {object} first the first event that it covers
 * @property {object} last the last one; usually the same
 * @property {number} eventCount how many events the mark stands for
 */

/**
 * The marks of one run, in order. The newest stay separate. Older ones are merged if they are close together, and the
 * oldest are dropped when there are too many.
 */
export class Marks {
  /**
   * @param {number} newest how many of the newest marks are never merged
   * @param {number} older how many more marks are stored
   */
  constructor(newest = 100, older = 600) {
    this.newest = newest;
    this.older = older;
    /** In the order of `q`. @type {Mark[]} */
    this.marks = [];
    /** Once there are more marks than this, older ones are merged. */
    this.limit = 2 * newest;
    /** Incremented on each change, so that callers can tell when to redraw. */
    this.version = 0;
  }

  /** Add marks for `events`, which may include duplicates and older events. */
  add(events) {
    const fresh = [];
    for (const event of events) {
      const cls = markOf(event);
      if (cls !== "") fresh.push({ cls, first: event, last: event, eventCount: 1 });
    }
    if (fresh.length === 0) return;
    this.version += 1;
    const highestQ = this.marks.reduce((highest, { last }) => Math.max(highest, last.q), -1);
    const previousQ = (index) => (index === 0 ? highestQ : fresh[index - 1].first.q);
    const allNewAndInOrder = fresh.every((mark, index) => mark.first.q > previousQ(index));
    if (allNewAndInOrder) {
      this.marks = [...this.marks, ...fresh];
    } else {
      const seen = new Set();
      const unknown = fresh.filter(({ cls, first: { q } }) => {
        const known = seen.has(q) || this.marks.some((mark) => mark.cls === cls && mark.first.q <= q && q <= mark.last.q);
        seen.add(q);
        return !known;
      });
      this.marks = [...this.marks, ...unknown].sort((a, b) => a.first.q - b.first.q);
    }
    if (this.marks.length > this.limit) this.#thin();
  }

  /** How many events of each class the marks cover. @returns {Record<string, number>} */
  get counts() {
    const counts = {};
    for (const { cls, eventCount } of this.marks) counts[cls] = (counts[cls] ?? 0) + eventCount;
    return counts;
  }

  clear() {
    this.marks = [];
    this.limit = 2 * this.newest;
    this.version += 1;
  }

  /**
   * The marks to draw between the times `from` and `to`, as `[class, event, event count]`. The period is divided into
   * `places` intervals, and marks of one class in the same interval are combined.
   */
  between(from, to, places = 100) {
    const width = Math.max(1, (to - from) / places);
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

  /** The first marked event of a class after (`direction` 1) or before (-1) sequence number `q`, or null. */
  next(q, direction, cls) {
    if (direction > 0) {
      const mark = this.marks.find((one) => one.cls === cls && one.last.q > q);
      if (!mark) return null;
      return mark.first.q > q ? mark.first : mark.last;
    }
    const mark = this.marks.findLast((one) => one.cls === cls && one.first.q < q);
    if (!mark) return null;
    return mark.last.q < q ? mark.last : mark.first;
  }

  /** Merge older marks that are close together, and drop the oldest. */
  #thin() {
    const merged = [];
    const latestByClass = {};
    for (const mark of this.marks.slice(0, -this.newest)) {
      const previous = latestByClass[mark.cls];
      if (previous && mark.last.ts - previous.first.ts < MERGE_WITHIN_US) {
        previous.last = mark.last;
        previous.eventCount += mark.eventCount;
      } else {
        latestByClass[mark.cls] = { ...mark };
        merged.push(latestByClass[mark.cls]);
      }
    }
    this.marks = [...merged.slice(-this.older), ...this.marks.slice(-this.newest)];
    this.limit = this.marks.length + this.newest;
  }
}
