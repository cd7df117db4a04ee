/**
 * The partitioner by hand. It opens what the link says: the planner's steps on a graph, a story, a pass for practice,
 * or an exercise (docs/howto/fm.md has the format). And it keeps the link up to date.
 */

import { attribute, find, findAll, show, text } from "../base/dom.js";
import { currentAddress, replaceAddress } from "../base/query.js";
import { start as play } from "../partitioner/board.js";
import { followDrags } from "../partitioner/drag.js";
import { beatsOf, namesOf, ownBeats, recount } from "../partitioner/passes.js";
import { Practice } from "../partitioner/practice.js";
import { storyBeats } from "../partitioner/passstory.js";
import { plannersTable, tableOf } from "../partitioner/table.js";
import { engineAt } from "../sandbox/engine.js";
import { ExerciseBanner } from "../sandbox/exercise.js";
import { mendedFields } from "../sandbox/mend.js";
import { noteAnswer, noteHelp, noteNewAttempt, noteSolved, noteWatched } from "../sandbox/progress.js";
import { copyLink } from "../shell/clipboard.js";
import { toast } from "../shell/toasts.js";

const GRAPH = ["nets", "sides", "limit"];
const LABELS = ["accounts", "clusters"];
/** What a link says about where its graph comes from. */
const ORIGIN = [...LABELS, "unweighted", "without"];
const FIELDS = [
  "exercise",
  "story",
  "example",
  ...GRAPH,
  ...ORIGIN,
  "title",
  "task",
  "start",
  "goal",
  "homework",
  "practice",
];
const UNCHECKED = "Nothing is checked here. To change a move, go back. In the end, copy your answer and hand it in.";

const only = (fields, names) =>
  Object.fromEntries(names.filter((name) => fields[name]).map((name) => [name, fields[name]]));
const listOf = (words) => words?.split(",").flatMap((word) => word.trim() || []) ?? [];

/** Links of earlier releases, and the site's forms, have the graph in the query. */
function linkOf({ search, hash }) {
  const fields = Object.fromEntries(mendedFields(hash, ["title", "task"]).fields);
  const isWhole = fields.nets || fields.story || fields.exercise;
  return isWhole ? fields : { ...Object.fromEntries(new URLSearchParams(search)), ...fields };
}

function addressOf(fields) {
  const fragment = String(new URLSearchParams(only(fields, [...FIELDS, "moves", "at"])));
  return `${location.pathname}#${fragment.replaceAll("%2C", ",")}`;
}

/** The browser does not announce an address that it has already, but that link may have failed to open. */
function go(fields) {
  const { href } = new URL(addressOf(fields), location.href);
  if (href === location.href) dispatchEvent(new HashChangeEvent("hashchange", { newURL: href }));
  else location.assign(href);
}

function labelsOf(link, count) {
  const [accounts, clusters] = LABELS.map((name) => listOf(link[name]).map(Number));
  const fits = (numbers, length) => numbers.length === length && numbers.every((number) => number > 0);
  return {
    accounts: fits(accounts, count) ? accounts : [],
    clusters: fits(clusters, 2) ? clusters : [1, 2],
    lacksPins: Boolean(link.without),
  };
}

function stepOf({ at }) {
  if (at === "end") return Infinity;
  return /^\d+$/.test(at) ? Number(at) : undefined;
}

function storyOf(link, { stories }) {
  const story = stories.find(({ name }) => name === link.story);
  if (link.story && !story) throw new Error(`There is no story “${link.story}”.`);
  return story;
}

/** A link without a graph is given the number of its example, so that it keeps its meaning when the example changes. */
function withExample(link, { examples }) {
  if (link.nets || link.story || link.exercise) return { ...link, example: undefined };
  const [oldest, newest] = [0, -1].map((index) => Object.keys(examples).at(index));
  const { example = link.at || link.moves || link.practice ? oldest : newest } = link;
  if (!Object.hasOwn(examples, example)) throw new Error(`There is no example “${example}”.`);
  return { ...link, example };
}

/** The exercise that a link holds, or names. */
function exerciseOf(link, { exercises }) {
  if (!link.exercise) return undefined;
  if (link.goal) {
    const lists = { start: listOf(link.start), goal: listOf(link.goal), allowed: [], hints: [], solution: [] };
    return { title: "", task: "", ...link, name: link.exercise, ...lists };
  }
  const exercise = exercises.find(({ name }) => name === link.exercise);
  if (!exercise) throw new Error(`There is no exercise “${link.exercise}” here.`);
  return exercise;
}

class ByHand {
  constructor(root) {
    Object.assign(this, { root, shelf: JSON.parse(find("#hand-shelf").textContent), turns: Promise.resolve() });
    Object.assign(this, { planner: engineAt(root.dataset.planner), engine: engineAt(root.dataset.engine) });
    this.parts = Object.fromEntries(findAll("[data-part]").map((element) => [element.dataset.part, element]));
    const onPick = {
      account: (id) => this.drags.hasJustEnded || this.#inTurn(() => this.#move(Number(id))),
      prefix: (count) => this.#inTurn(() => this.practice?.make(`keep ${count}`)),
    };
    Object.assign(
      this,
      play(root, [], onPick, (beat) => this.#noteProgress(beat)),
    );
    this.drags = followDrags(this, onPick.account);
    this.banner = new ExerciseBanner(undefined, {}, (...lead) => this.#offerLead(...lead));
    this.player.addEventListener("beat", () => this.#onBeat());
    this.#listen();
  }

  #listen() {
    const actions = {
      copy: () => copyLink(currentAddress().href, "The link to this step"),
      answer: () => this.#copyAnswer(),
      save: () => this.#save(),
      free: () => this.#showOwn({ start: this.lesson.flat.passes[0].positions[0].sides, moved: [] }),
      again: () => go(only(this.link, FIELDS)),
      gains: () => this.#toggleGains(),
      skipped: () => this.player.step(this.skipped, 0),
      hint: () => this.banner.hint(),
      lead: () => this.lead?.(),
    };
    for (const [name, action] of Object.entries(actions))
      this.parts[name].addEventListener("click", () => this.#inTurn(action));
    this.parts.graph.addEventListener("submit", (event) => {
      event.preventDefault();
      go(Object.fromEntries(new FormData(event.target)));
      this.root.scrollIntoView({ block: "end" });
    });
    addEventListener("hashchange", ({ newURL }) => {
      // An anchor in the page is no other link.
      if (/#[\w-]+$/.test(newURL)) return this.#writeLink();
      show(this.parts.problem, false);
      return this.open(new URL(newURL));
    });
  }

  /** One action after the other, since each may have to wait for an engine. */
  #inTurn(action) {
    this.turns = this.turns.then(async () => {
      attribute(this.root, "aria-busy", "true");
      try {
        await action();
      } catch (error) {
        toast(`That did not work: ${error.message}`, "bad");
      } finally {
        attribute(this.root, "aria-busy", null);
      }
    });
  }

  open(address = new URL(location.href)) {
    this.#inTurn(async () => {
      try {
        await this.#open(linkOf(address));
      } catch (error) {
        text(this.parts.problem, `${error.message.replace(/\.?$/, ".")} Here is the example instead.`);
        show(this.parts.problem, true);
        await this.#open({});
      }
    });
  }

  async #open(fields) {
    const link = withExample(fields, this.shelf);
    const exercise = exerciseOf(link, this.shelf);
    const story = storyOf(link, this.shelf);
    const graph = only(exercise ?? this.shelf.examples[link.example] ?? link, GRAPH);
    const at = stepOf(link);
    this.player.play(false);
    if (exercise || link.practice || link.moves) return this.#practise(link, graph, exercise, at);
    const lessons = await Promise.all((story?.graphs ?? [graph]).map((each) => this.#lessonOn(each, link)));
    this.#begin({ link, story, lessons });
    const beats = story ? storyBeats(story, lessons) : beatsOf(lessons[0]);
    return this.player.open(beats, { index: at ?? 0, plays: Boolean(story) && at === undefined });
  }

  async #lessonOn(graph, link) {
    const steps = await this.planner({ ...graph, steps: true });
    const count = steps.flat.members.length;
    const isExample = !link.nets && !link.story;
    return { ...steps, ...labelsOf(link, count), names: namesOf(count), graph, isExample };
  }

  async #practise(link, graph, exercise, at) {
    const task = exercise?.homework ? { blind: true } : only(exercise ?? {}, ["start", "goal"]);
    const labels = (count) => labelsOf(link, count);
    const practice = new Practice(this.player, this.engine, { ...graph, ...task }, labels, exercise?.start);
    if (exercise && !link.moves) noteNewAttempt(exercise.name);
    const refused = await practice.load(link.moves ? listOf(link.moves) : (exercise?.start ?? []));
    this.#begin({ link, exercise, practice, lessons: [] });
    if (exercise?.homework) this.banner.advice = UNCHECKED;
    practice.show(null, at);
    if (refused) toast(refused, "warn");
  }

  #begin({ link, story, exercise, practice, lessons }) {
    Object.assign(this, { link, story, exercise, practice, lessons, own: null, hasEnded: false });
    show(this.parts.unweighted, Boolean(link.unweighted));
    const without = listOf(link.without).map(Number);
    show(this.parts.without, without.length > 0);
    text(
      this.parts.absent,
      `account${without.length === 1 ? "" : "s"} ${without.length > 4 ? `${without.slice(0, 3).join(", ")} and others` : without.join(", ")}`,
    );
    this.banner.sandbox = practice;
    this.banner.begin(exercise);
    const { title = "The partitioner by hand" } = story ?? exercise ?? {};
    document.title = `${title} · Paxos Bank`;
    const passes = story ? [] : (lessons[0]?.flat.passes ?? []);
    const tables = passes.map((pass, index) =>
      tableOf({ ...plannersTable(pass), kept: pass.kept }, lessons[0].names, `Pass ${index + 1}`),
    );
    find(".table-wrap", this.parts.passes).replaceChildren(...tables);
    show(this.parts.passes, tables.length > 0);
  }

  get lesson() {
    return this.lessons[this.player.beats[this.player.index].graph ?? 0];
  }

  /** The side of each account in the picture, or at the start while the picture has no sides. */
  get sides() {
    const { members, sides, names } = this.picture.scene;
    if (!sides) return this.lesson.flat.passes[0].positions[0].sides;
    return names.map((_, account) => sides[members.findIndex((all) => all.includes(account))]);
  }

  /** The link to the graph as the picture has it. */
  get graphNow() {
    return {
      ...only(this.link, ORIGIN),
      ...only(this.practice?.setup ?? this.lesson.graph, GRAPH),
      sides: this.sides.join(""),
    };
  }

  #move(account) {
    if (this.practice) return this.practice.make(`move ${this.picture.scene.names[account]}`);
    const { sides, lesson, own, player } = this;
    const { start, moved } = own ? { ...own, moved: own.moved.slice(0, player.index) } : { start: sides, moved: [] };
    const isFull = recount({ ...lesson.flat, limit: lesson.limit }, sides).blocked.includes(account);
    this.#showOwn({ start, moved: isFull ? moved : [...moved, account] });
    return (
      isFull &&
      player.say(`Cluster ${lesson.clusters[1 - sides[account]]} is full. Move one of its accounts out first.`)
    );
  }

  /** @param {{start: number[], moved: number[]}} own where the visitor began to move freely, and what they moved */
  #showOwn(own) {
    this.#begin({ link: this.link, lessons: [this.lesson] });
    this.own = own;
    this.player.open(ownBeats(this.lessons[0], own.start, own.moved), { index: own.moved.length, plays: false });
  }

  #toggleGains() {
    const { practice, player } = this;
    practice.showsGains = !practice.showsGains;
    if (this.exercise && !this.banner.isSolved) noteHelp(this.exercise.name);
    practice.show(null, player.index);
  }

  #onBeat() {
    const { parts, practice, exercise, story, banner } = this;
    banner.showBeat();
    if (banner.isSolved && !this.link.goal) noteSolved(exercise.name);
    this.#noteProgress();
    show(parts.gains, Boolean(practice) && !practice.setup.blind);
    attribute(parts.gains, "aria-pressed", String(Boolean(practice?.showsGains)));
    show(parts.again, Boolean(practice));
    show(parts.answer, Boolean(exercise));
    show(parts.copy, !exercise);
    show(parts.save, !practice);
    show(parts.free, !practice && !story && !this.own);
    this.#offerLead(...(exercise || story ? this.#leadInLearn() : this.#leadOnGraph()));
    this.#writeLink();
  }

  #noteProgress(answered = undefined) {
    const { story, player } = this;
    const isLast = player.index === player.beats.length - 1;
    if (story && answered !== undefined) noteAnswer(story.name, answered);
    this.hasEnded ||= isLast;
    this.skipped = story && this.hasEnded ? noteWatched(story.name, player.beats) : undefined;
    show(this.parts.skipped, isLast && player.index > this.skipped);
  }

  /** The words on the button that leads on from here, and what it does. */
  #leadOnGraph() {
    const { practice, own, link } = this;
    const subject = only(link, ["example", ...GRAPH, ...ORIGIN]);
    if (own) return ["Let FM go on", () => go({ ...this.graphNow, at: 1 })];
    if (!practice) return ["Practise a pass", () => go({ ...subject, practice: 1 })];
    const { end, scene } = practice.beat;
    const hasGained = end === "kept" && scene.cut < scene.table.positions[0].cut;
    return hasGained ? ["Next pass", () => go({ ...this.graphNow, practice: 1 })] : ["Watch FM", () => go(subject)];
  }

  #leadInLearn() {
    const { story, exercise, shelf, player } = this;
    const isOver = story ? player.index === player.beats.length - 1 : this.banner.isSolved;
    const path = [...shelf.stories, ...shelf.exercises];
    const next = isOver && path.includes(story ?? exercise) && path[path.indexOf(story ?? exercise) + 1];
    if (!next) return [];
    if (next.beats) return ["Next story", () => go({ story: next.name })];
    return [story ? "First exercise" : "Next exercise", () => go({ exercise: next.name })];
  }

  #offerLead(words, action) {
    this.lead = action;
    text(this.parts.lead, words ?? "");
    show(this.parts.lead, Boolean(action));
  }

  /** A link that could not be opened stays, so that it can be mended. */
  #writeLink() {
    const { link, own, practice, player } = this;
    if (!link || !this.parts.problem.hidden) return;
    const isLast = practice && player.index === player.beats.length - 1;
    const step = {
      moves: practice?.moves.join(),
      at: isLast || (!practice && !player.index) ? "" : String(player.index),
    };
    replaceAddress(addressOf(own ? this.graphNow : { ...link, ...step }));
  }

  #copyAnswer() {
    const { href } = currentAddress();
    const isOpen = !this.exercise.homework && this.player.beats.at(-1).reached !== this.exercise.goal.length;
    return isOpen ? copyLink(href, "Not solved yet. Your attempt", "warn") : copyLink(href, "Your answer");
  }

  async #save() {
    const { save } = await import("../stage/save.js");
    await save(this.root, this.player.beats, "../partitioner/board.js", ["hand"], this.story?.title);
  }
}

export const start = () => new ByHand(find("#stage")).open();
