/**
 * An exercise above the picture: its task, a tick for each condition, and its hints. The engine judges the attempt;
 * consensus/sandbox/exercises/exercise.py has the format.
 */

import { attribute, find, findAll, make, show, text } from "../base/dom.js";
import { PASS, movesOf, pathOf } from "./branches.js";
import { noteHelp, wasHelped } from "./progress.js";

/** What a link needs to open the same exercise. */
const LINKED = ["exercise", "one", "map", "bank", "rule", "variant", "title", "task", "start", "allowed", "goal"];

/** The exercise that a link holds, or names. A puzzle is named by its rule. */
export function exerciseOf(link, { exercises, puzzles, board }) {
  if (board) return puzzles.find(({ name }) => name === board.rule);
  if (link.exercise && link.goal) {
    const {
      exercise: name,
      one,
      map,
      bank,
      rule,
      variant,
      title = "",
      task = "",
      start = [],
      allowed = [],
      goal,
    } = link;
    return { name, one, map, bank, rule, variant, title, task, start, allowed, goal, hints: [], solution: [] };
  }
  if (link.exercise) return [...exercises, ...puzzles].find(({ name }) => name === link.exercise);
  return link.one || link.map || link.story ? undefined : puzzleOf(link, puzzles);
}

/** A puzzle's link may also have a bank or a first move of its own, to which the solution does not apply. */
function puzzleOf({ rule, bank, moves, tried }, puzzles) {
  const puzzle = puzzles.find(({ name }) => name === rule);
  if (!puzzle) return undefined;
  const hasItsStart = [moves ?? puzzle.start, ...tried].every(([first]) => first === puzzle.start[0]);
  if (hasItsStart && [undefined, puzzle.bank].includes(bank)) return puzzle;
  return { ...puzzle, bank: bank ?? puzzle.bank, start: [], solution: [] };
}

/** The beat at which the start is over, and the student takes over. */
export const firstTurnIn = ({ beats }) =>
  Math.max(
    0,
    beats.findIndex(({ reached }) => reached !== undefined),
  );

export const exerciseFieldsOf = (link) => Object.fromEntries(LINKED.map((name) => [name, link[name]]));

const markOf = (className) => make("span", { class: className, role: "img" });

/** A condition that joins several claims has a mark for each, too. */
function itemOf(condition) {
  const parts = condition.split(/ (and|while) /);
  const partOf = (words, index) => (index % 2 ? ` ${words} ` : [markOf("exercise-met"), words]);
  const words = make("span", {}, ...(parts.length > 1 ? parts.flatMap(partOf) : parts));
  return make("li", {}, markOf("exercise-tick"), words);
}

/** Of a condition: whether it has its tick, and how it is read out. */
const STANDINGS = {
  open: [false, "open:"],
  done: [true, "done:"],
  earlier: [true, "done earlier:"],
  lapsed: [false, "no longer true:"],
};

export class ExerciseBanner {
  /** @param {(words?: string, action?: () => void) => void} offerLead */
  constructor(sandbox, shelf, offerLead) {
    Object.assign(this, { sandbox, shelf, offerLead, root: find("[data-exercise-banner]") });
    const names = ["title", "task", "rule", "goal", "read", "status"];
    this.parts = Object.fromEntries(names.map((name) => [name, find(`.exercise-${name}`, this.root)]));
    this.button = find("button", this.root);
  }

  /** Without an exercise, the banner is hidden. */
  begin(exercise) {
    const { parts, shelf } = this;
    Object.assign(this, { exercise, hintsRead: 0, advice: "" });
    parts.read.replaceChildren();
    show(this.root, Boolean(exercise));
    if (!exercise) return;
    text(parts.title, [this.#kind(), exercise.title].filter(Boolean).join(" · "));
    text(parts.task, exercise.task);
    text(parts.rule, [this.#rulesOff(), this.#variantsOn()].filter(Boolean).join(" "));
    parts.goal.replaceChildren(...exercise.goal.map(itemOf));
    show(this.button, exercise.solution.length > 0 && !shelf.board);
  }

  /** The picture of One value has room for a single rule. */
  #rulesOff() {
    const { exercise, shelf } = this;
    const rules = exercise.one ? shelf.one_value_rules : shelf.bank_rules;
    const off = exercise.rule ? exercise.rule.split(",").map((name) => rules[name].without) : [];
    if (off.length <= (exercise.one ? 1 : 0)) return "";
    const instead = off.join(" ").replace(/^./, (first) => first.toLowerCase());
    return `${off.length > 1 ? "Rules are" : "A rule is"} off. Instead, ${instead}`;
  }

  #variantsOn() {
    const on = this.exercise.variant ? this.exercise.variant.split(",") : [];
    return on.map((name) => `Variant: ${this.shelf.variants[name]}.`).join(" ");
  }

  #kind() {
    const { exercise } = this;
    if (exercise.homework) return "Homework";
    if (exercise.name === exercise.rule) return "Puzzle";
    return `Exercise ${exercise.number ?? ""}`.trim();
  }

  /** A board has no referee, but it ends with the damage that its puzzle asks for. */
  get reached() {
    const { reached, end } = this.sandbox.beat;
    return this.shelf.board ? Number(end === "broken") : reached;
  }

  get isSolved() {
    return Boolean(this.exercise) && this.reached === this.exercise.goal.length;
  }

  /** The steps on the way keep their ticks. The last condition is ticked only while the picture shows it. */
  #standingOf(index) {
    if (index >= (this.reached ?? 0)) return "open";
    if (!this.sandbox.beat.met?.[index].includes(false)) return "done";
    return index < this.exercise.goal.length - 1 ? "earlier" : "lapsed";
  }

  #showCondition(item, index) {
    const standing = this.#standingOf(index);
    const [isTicked, label] = STANDINGS[standing];
    attribute(item, "data-standing", standing);
    attribute(item, "data-reached", isTicked ? "" : null);
    attribute(item.firstChild, "aria-label", label);
    const met = this.sandbox.beat.met?.[index];
    // Claims that were all true before their turn count for nothing.
    const isJudged = met && (standing === "open" ? met.includes(false) : standing !== "earlier");
    for (const [place, mark] of findAll(".exercise-met", item).entries()) {
      attribute(mark, "data-met", isJudged ? String(met[place]) : null);
      attribute(mark, "aria-label", met?.[place] ? "met:" : "not met:");
      attribute(mark, "aria-hidden", isJudged ? null : "true");
    }
  }

  showBeat() {
    if (!this.exercise) return;
    for (const [index, item] of [...this.parts.goal.children].entries()) this.#showCondition(item, index);
    attribute(this.button, "aria-disabled", this.isSolved ? "true" : null);
    text(this.button, this.hintsRead > 0 && this.hintsRead === this.exercise.hints.length ? "Show me" : "Hint");
    text(
      find("[data-ticks]", this.root),
      `${findAll("[data-reached]", this.root).length} of ${this.exercise.goal.length} conditions`,
    );
    this.#say(...this.#status());
  }

  #status() {
    const { obstacle } = this.sandbox.beat;
    const { name, allowed, homework, goal } = this.exercise;
    if (this.#standingOf(goal.length - 1) === "lapsed")
      return ["", "The goal no longer holds. You reached it earlier, which counts."];
    if (this.isSolved && wasHelped(name)) return ["solved", "Solved with help. Start again to solve it yourself."];
    if (this.isSolved) return ["solved", homework ? "Solved. Copy your answer, and hand that link in." : "Solved."];
    if (obstacle) return ["lost", `Out of reach: ${obstacle}. Go back.`];
    if (this.reached === undefined) return ["", "This beat is part of the exercise’s setup."];
    if (this.advice) return ["hint", this.advice];
    return ["", allowed.length > 0 ? "The menus offer only the allowed moves." : ""];
  }

  #say(tone, words) {
    attribute(this.root, "data-exercise-banner", tone);
    text(this.parts.status, words);
  }

  /** First the hints in words, one by one. After them, the next move of a solution. */
  async hint() {
    const { hints } = this.exercise;
    if (this.isSolved) return;
    if (this.hintsRead === hints.length) return this.#showNextMove();
    const number = ++this.hintsRead;
    const again = make("button", { type: "button", title: `Read hint ${number} again` }, String(number));
    again.addEventListener("click", () => this.#advise(number));
    this.parts.read.append(again);
    this.#advise(number);
  }

  #advise(number) {
    this.advice = this.exercise.hints[number - 1];
    for (const [index, again] of [...this.parts.read.children].entries())
      attribute(again, "aria-current", index === number - 1 && "true");
    this.showBeat();
    this.#say("hint", this.advice);
  }

  async #showNextMove() {
    const { sandbox, exercise } = this;
    sandbox.player.play(false);
    const { path, beat, branches, player } = sandbox;
    const moves = this.reached === undefined ? exercise.start : movesOf(path, true);
    const request = { ...sandbox.setup, moves, first: path.length, ahead: 0, solution: exercise.solution };
    const { hint, refused } = await sandbox.engine(request);
    if (refused) throw new Error(refused);
    if (sandbox.beat !== beat) return;
    const [kept, move] = hint;
    noteHelp(exercise.name);
    sandbox.show(branches.current, kept);
    if (kept < path.length) text(player.parts.note, "The hint starts at this earlier beat");
    sandbox.point(move);
    this.offerLead(move === PASS ? "Let a beat pass" : "Make that move", () => {
      // A quick second click must not make the same move again.
      this.offerLead();
      return sandbox.make(move).then(() => this.hint());
    });
  }

  /** The branch that is shown, up to the beat that solves it or as far as it was played, and how it stands there. */
  answer() {
    const { beats, seen } = this.sandbox.branches.current;
    const total = this.exercise.goal.length;
    const played = Math.max(
      Number.isFinite(seen) ? seen : this.sandbox.player.index,
      beats.findLastIndex(({ move }) => move),
    );
    const solving = beats.findIndex(({ reached }) => reached === total);
    // A bank runs on by itself, also when it is marked.
    const isSolved = solving >= 0 && (solving <= played || !this.exercise.one);
    const at = isSolved ? solving : played;
    return { moves: movesOf(pathOf(beats).slice(0, at), true), at, isSolved };
  }
}
