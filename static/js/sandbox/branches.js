/**
 * What a visitor has tried. A branch is a list of beats from the start. Its *path* says for each beat after the first
 * how it came about: by a move, or by `PASS`, which lets one beat pass.
 */

export const PASS = "1";
const BRANCHES_MAX = 6;

export const pathOf = (beats) => beats.slice(1).map(({ move }) => move ?? PASS);

/** The path as moves, with runs of passing beats as their number. Those at the end need not be said. */
export function movesOf(path, keepsEnd = false) {
  const moves = [];
  for (const step of keepsEnd ? path : path.slice(0, path.findLastIndex((other) => other !== PASS) + 1)) {
    if (step === PASS && /^\d+$/.test(moves.at(-1))) moves.push(String(Number(moves.pop()) + 1));
    else moves.push(step);
  }
  return moves;
}

/** The last beat that two paths have in common. */
export function forkOf(one, other) {
  const index = one.findIndex((step, place) => step !== other[place]);
  return index < 0 ? one.length : index;
}

export class Branches {
  /** Each is `{beats, seen, isGiven}`: `seen` is its last beat that was shown, and a story's own branch is given. */
  all = [];
  current = null;

  /** @param {(notice: string) => void} onDrop */
  constructor(onDrop) {
    this.onDrop = onDrop;
  }

  add(beats, details = {}) {
    const branch = { beats, seen: 0, ...details };
    this.all.push(branch);
    if (this.all.length > BRANCHES_MAX) {
      const oldest = this.all.findIndex((other) => !other.isGiven && other !== this.current);
      const moves = pathOf(this.all.splice(oldest, 1)[0].beats).filter((move) => move !== PASS);
      this.onDrop(
        `The page keeps ${BRANCHES_MAX} branches, and has dropped the one with ${moves.join(", ") || "no moves"}.`,
      );
    }
    return branch;
  }

  /** A link does not say which came first. At a fork, the story goes straight on, or else what was left alone. */
  straighten() {
    const keyOf = ({ beats, isGiven }) => (isGiven ? "" : String(pathOf(beats)));
    this.all.sort((one, other) => keyOf(one).localeCompare(keyOf(other)));
  }

  /** The branch in which `move` has been made at the current one's beat `index`, if there is one. */
  find(index, move) {
    const wanted = [...pathOf(this.current.beats).slice(0, index), move];
    return [this.current, ...this.all].find(({ beats }) => forkOf(wanted, pathOf(beats)) === wanted.length);
  }

  /** Go on from the beat `index` with other beats. What came after it stays as a branch, unless nobody has seen or done it. */
  fork(index, beats) {
    const { current } = this;
    const isWorthKeeping =
      current.isGiven || current.seen > index || current.beats.slice(index + 1).some(({ move }) => move);
    const whole = [...current.beats.slice(0, index + 1), ...beats];
    if (!isWorthKeeping) this.all.splice(this.all.indexOf(current), 1);
    this.current = this.add(whole, { seen: index });
  }
}
