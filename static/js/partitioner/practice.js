/**
 * A pass of FM in which the student picks each move, and then the best prefix. The sandbox's engine judges the picks
 * (consensus/sandbox/fm/practice.py). To an exercise's banner, this looks like a sandbox.
 */

import { namesOf } from "./passes.js";

const GIVEN = "The start of the exercise is given. Go forward to your turn.";
const OTHER_START = "The link’s moves do not begin with the start of the exercise, so they are left out.";

export class Practice {
  /**
   * @param {object} setup the fields of each request to the `engine`
   * @param {(count: number) => object} labelsOf the numbers of so many accounts, and of the clusters
   * @param {string[]} start the moves that an exercise gives. An answer that changes them earns no point
   */
  constructor(player, engine, setup, labelsOf, start = []) {
    Object.assign(this, { player, engine, setup, labelsOf, start, showsGains: false, branches: {} });
    /** The engine's beats. The player has them with their tables. */
    this.answered = [];
  }

  get beat() {
    return this.player.beats[this.player.index];
  }

  get moves() {
    return this.answered.slice(1).map(({ move }) => move);
  }

  /** The moves up to the beat that is shown. */
  get path() {
    return this.moves.slice(0, this.player.index);
  }

  /** Returns why a move was refused, if one was. Throws if there is not even a start. */
  async load(moves) {
    const hasStart = this.start.every((move, index) => move === moves[index]);
    const { beats, refused } = await this.engine({ ...this.setup, moves: hasStart ? moves : this.start });
    if (beats.length === 0) throw new Error(refused);
    this.answered = beats;
    return hasStart ? refused : OTHER_START;
  }

  show(_branch, index = Infinity) {
    const beats = this.answered.map((_, count) => this.#beatAfter(count));
    this.player.open(beats, { index, plays: false });
  }

  point(move) {
    this.player.say(`The solution goes on with “${move}”.`);
  }

  /** A pick takes the place of a wrong one, and of an earlier prefix. One against the rules changes nothing. */
  async make(move) {
    const path = this.beat.end ? this.path.slice(0, -1) : this.path;
    if (move === this.start[path.length]) return this.show(null, path.length + 1);
    if (path.length < this.start.length) return this.player.say(`Not ${move.replace("move ", "")}. ${GIVEN}`);
    const { beats, refused } = await this.engine({ ...this.setup, moves: [...path, move] });
    if (!refused) this.answered = beats;
    this.show(null, refused ? path.length : Infinity);
    return refused && this.player.say(refused);
  }

  #beatAfter(count) {
    const { caption, scene, end, reached, met } = this.answered[count];
    const positions = this.answered.slice(0, end ? count : count + 1).map((beat) => beat.scene);
    const [hidesGains, isGiven] = [!this.showsGains, count < this.start.length];
    const prefix = { [end === "wrong" ? "refused" : "kept"]: scene.kept };
    return {
      kind: "practice",
      caption: isGiven ? GIVEN : caption,
      end,
      met,
      reached: this.setup.blind && !isGiven ? 0 : reached,
      scene: {
        ...scene,
        ...this.labelsOf(scene.sides.length),
        names: namesOf(scene.sides.length),
        members: scene.sides.map((_, vertex) => [vertex]),
        ...(end === "kept" && { locked: [] }),
        chosen: scene.picked,
        hidesGains,
        hasTerms: true,
        isPractice: true,
        subject: this.setup.nets,
        table: { positions, moved: positions.at(-1).locked, hidesGains, ...prefix },
      },
    };
  }
}
