/**
 * The page around the sandbox. It opens what the link says: an empty sandbox, One value, a story, an exercise, a
 * re-enactment, or a board, which replays a search, a failed simulation or a link of an earlier release. And it keeps
 * the link up to date.
 */

import { find, findAll, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { currentAddress, queryParameter, replaceAddress } from "../base/query.js";
import { copyLink } from "../shell/clipboard.js";
import { toast } from "../shell/toasts.js";
import { Asking } from "../stage/asking.js";
import { offerMessagesView } from "../stage/viewswitch.js";
import { isAllowed, thingsToClick } from "./allowed.js";
import { PASS, movesOf, pathOf } from "./branches.js";
import { isSwitched, leadBack, playWith } from "./detours.js";
import { ExerciseBanner, exerciseFieldsOf, exerciseOf, firstTurnIn } from "./exercise.js";
import { linkText, parseLink } from "./link.js";
import { isUnreplicated } from "./offers.js";
import { oneValueOf } from "./onevalue/blackboard.js";
import { noteAnswer, noteNewAttempt, noteSolved, noteWatched } from "./progress.js";
import { Sandbox } from "./sandbox.js";
import { SetupForms } from "./setup.js";
import { Telling } from "./telling.js";

const DEFAULT_BANK = "2x3";
/** A puzzle about a disk write opens with this move. */
const WATCH = "watch disks";
/** The buttons that read the run, and so wait for a pending move. */
const READS_THE_RUN = ["copy", "answer", "slides", "write", "others", "hint"];

export class SandboxPage {
  /** @param {{stories: object[], exercises: object[], puzzles: object[], board?: object}} shelf from bankweb/lab/shelf.py */
  constructor(root, engine, shelf) {
    Object.assign(this, { root, engine, shelf });
    this.parts = Object.fromEntries(findAll("[data-part]").map((element) => [element.dataset.part, element]));
    this.sandbox = new Sandbox(root, engine, (problem) => toast(problem, "warn"));
    this.telling = new Telling(this.sandbox, () => {
      this.link.story = undefined;
      this.#onBeat();
    });
    this.sandbox.addEventListener("beat", () => this.#onBeat());
    this.asking = new Asking(this.sandbox.player, (beat) => {
      if (this.listed) noteAnswer(this.listed.name, beat);
      this.#noteProgress();
    });
    this.banner = new ExerciseBanner(this.sandbox, shelf, (...lead) => this.#offerLead(...lead));
    this.#listen();
    const { picture, player } = this.sandbox.stage;
    const drawWith = (drawing, view) => this.sandbox.drawBankWith(drawing, view);
    const stage = { picture: { onPick: picture.onPick, tip: picture.tip, drawWith }, player };
    this.chooseMessages = offerMessagesView(stage, this.parts.messages);
    this.forms = new SetupForms(this.parts, (setup) => playWith(setup, this.sandbox, this.telling));
    // A beat may have rewritten the address before this event arrives.
    addEventListener("hashchange", ({ newURL }) => {
      const { hash } = new URL(newURL);
      // An anchor in the page, such as that of "Skip to content", is no other sandbox.
      if (this.link && /^#[\w-]+$/.test(hash)) this.#writeLink();
      else this.open(hash);
    });
  }

  #listen() {
    const { sandbox, parts } = this;
    const actions = {
      copy: () => copyLink(currentAddress().href, "The link to this beat"),
      answer: () => this.#copyAnswer(),
      again: () => location.assign(linkText(exerciseFieldsOf(this.link))),
      slides: () => this.#openSlides(),
      heal: () => sandbox.make("heal"),
      write: () => this.telling.openEditor(parts.menu),
      skipped: () => sandbox.player.step(this.skipped, 0),
      others: () => sandbox.offer("others", "", parts.menu),
      lead: () => this.lead?.(),
      hint: () => this.banner.hint(),
      crash: () => sandbox.make(`restart ${this.#crashable}`),
    };
    for (const [name, action] of Object.entries(actions)) {
      const act = async () => {
        try {
          await action();
        } catch (error) {
          toast(`That did not work: ${error.message}`, "bad");
        }
      };
      parts[name].addEventListener("click", () => {
        parts[name].closest("[popover]")?.hidePopover();
        if (READS_THE_RUN.includes(name)) sandbox.inTurn(act);
        else act();
      });
    }
  }

  open(hash = location.hash) {
    return this.sandbox.awaitLink(this.#open(hash));
  }

  async #open(hash) {
    const link = (this.opening = parseLink(hash));
    try {
      await this.#complete(listedIn(this.shelf, link));
      if (link.exercise || link.rule) await this.#complete(this.shelf);
      if (this.opening === link) await this.#load(link, hash);
    } catch (error) {
      this.link = undefined;
      this.banner.begin();
      this.sandbox.refuse(`This link cannot be played. ${sentenceOf(error.message)}`);
    }
  }

  /** A playground keeps most of each story, and the shelf's exercises, apart until a link needs them. */
  async #complete(part) {
    const rest = part?.apart && (await this.engine({ apart: part.apart }));
    if (part?.apart) Object.assign(part, rest, { apart: undefined });
  }

  async #load(link, hash) {
    const { story, exercise, given, setup } = subjectOf(link, this.shelf);
    if (isAboutFm(hash, story, exercise)) return location.replace(`../../shards/by-hand/${hash}`);
    if (link.damage) toast(link.damage, "warn");
    if (link.story && !story) toast(`There is no story “${link.story}”.`, "warn");
    if (link.exercise && !exercise) throw new Error(`There is no exercise “${link.exercise}” here.`);
    const shown = link.moves ?? given.moves;
    const told = story?.moves ?? link.told;
    const lists = [
      ...new Map([told, ...link.tried, shown].filter(Boolean).map((moves) => [String(moves), moves])).values(),
    ];
    const branches = await this.sandbox.open(setup, lists);
    if (!branches) return;
    this.#chooseViewFor(exercise, link, branches[0].beats[0].scene);
    if (exercise && !link.moves) noteNewAttempt(exercise.name);
    Object.assign(this, { link, story, exercise, given });
    this.#begin(branches, branches[lists.findIndex((moves) => String(moves) === String(shown))], Boolean(told));
  }

  /** An attempt that is reloaded or begun again keeps the view that the student has chosen. */
  #chooseViewFor(exercise, link, scene) {
    const isNew = exercise && exercise.name !== this.exercise?.name && !link.moves;
    if (isNew && !exercise.map && isUnreplicated(scene)) this.chooseMessages(!exercise.shows_disks);
  }

  #begin(branches, shown, isTold) {
    const { link, sandbox } = this;
    const own = isTold ? branches[0] : shown;
    const isStory = Boolean(this.listed) || Object.keys({ ...link.captions, ...link.questions }).length > 0;
    const unseen = isStory || branches.length === 1 ? [shown, own] : [];
    for (const branch of branches) branch.seen = unseen.includes(branch) ? 0 : Infinity;
    own.isGiven = isStory;
    sandbox.branches.straighten();
    this.banner.begin(link.kept || this.shelf.board?.kept ? undefined : this.exercise);
    this.telling.begin(...this.#wordsFor(own));
    if (link.reenacts && link.at === undefined) Object.assign(shown, { seen: Infinity, isGiven: true });
    const plays = sandbox.player.isPlaying || (isStory && link.at === undefined);
    sandbox.show(shown, this.#beatToOpen(shown, isStory), { plays });
  }

  /** In One value nothing travels by itself, so its end is that of the moves. */
  #beatToOpen(shown, isStory) {
    const { at, moves } = this.link;
    const last = shown.beats.length - 1;
    // A variant may end the run sooner.
    if (at > last && !isSwitched()) toast(`The link asks for beat ${at}, but its moves end with beat ${last}.`, "warn");
    if (at === "end" && !this.sandbox.setup.one) return last;
    if (at === "end") return Math.min(last, beatsIn(moves ?? this.given.moves, shown));
    return at ?? (isStory ? 0 : Math.max(firstTurnIn(shown), lastBeatOf(moves, shown)));
  }

  /** The story's words, or an exercise's invitation, and the path that they belong to. */
  #wordsFor(branch) {
    const { link, story, exercise } = this;
    if (!exercise) return [story ?? link, pathOf(branch.beats)];
    const turn = firstTurnIn(branch);
    const isWatching = branch.beats[turn + 1]?.move === WATCH;
    const how = howToActIn(exercise, branch.beats[0].scene);
    const last = turn + Number(isWatching);
    const pause = isWatching ? " The run pauses when a message leaves before its record is on disk." : "";
    const captions = { 0: "The exercise’s start follows.", [last]: `Your turn. Click ${how}.${pause}` };
    return [{ captions: this.banner.exercise ? captions : {} }, pathOf(branch.beats).slice(0, last)];
  }

  #heading() {
    const { link, story, exercise, telling, shelf } = this;
    if (shelf.board?.title) return [shelf.board.title, ""];
    if (this.banner.exercise) return [exercise.title, ""];
    if (exercise) return [`Rule on: ${exercise.title}`, shelf.bank_rules[exercise.rule]?.source ?? ""];
    if (telling.title)
      return [link.story ? `${shelf.stories.indexOf(story) + 1}  ${telling.title}` : telling.title, telling.about];
    if (link.reenacts)
      return [
        "A re-enactment",
        link.reenacts === "batch"
          ? "The balances are made up. The real bank is not touched."
          : "The real bank is not touched.",
      ];
    return ["", ""];
  }

  #showHeading() {
    const { parts, sandbox, shelf, story } = this;
    const [title, about] = this.#heading();
    text(parts.title, title || "Sandbox");
    text(parts.about, about);
    document.title = `${title || "Sandbox"} · Paxos Bank`;
    parts.title.classList.toggle("unseen", this.forms.show(sandbox.setup, Boolean(title)));
    const hasBank = !sandbox.setup.one && !sandbox.setup.map;
    show(parts.heal, !shelf.board && hasBank && isAllowed("heal", sandbox.setup));
    show(parts.messages, hasBank);
    show(parts.write, !shelf.board && !this.exercise);
    show(parts.copy, !sandbox.setup.goal);
    for (const part of [parts.answer, parts.again]) show(part, Boolean(sandbox.setup.goal));
    show(parts.real, Boolean(story?.scenario));
    if (story?.scenario) parts.real.href = story.scenario;
  }

  /** The words and the link that lead on from a story. After Learn's first path, the chapters go on. */
  #leadAfter(listed) {
    const { stories, first_path: firstPath } = this.shelf;
    const place = queryParameter("path") === "first" ? firstPath.indexOf(listed.name) : -1;
    const following = place >= 0 && stories.find(({ name }) => name === firstPath[place + 1]);
    if (!following) return listed.lead;
    return ["Next story", `${following.query ? `${following.query}&` : "?"}path=first#story=${following.name}`];
  }

  /** The story as the shelf has it. A playground also lists a teacher's stories, whose links hold all of them. */
  get listed() {
    return this.exercise ? undefined : listedIn(this.shelf, this.link);
  }

  #noteProgress() {
    const {
      player,
      branches: { current },
    } = this.sandbox;
    const isWatched = this.listed && current.isGiven && current.seen >= this.telling.lastBeat;
    this.skipped = isWatched ? noteWatched(this.listed.name, player.beats) : undefined;
    show(this.parts.skipped, player.index === player.beats.length - 1 && player.index > this.skipped);
  }

  #onBeat() {
    const { sandbox, parts, banner } = this;
    const { beat, player } = sandbox;
    const isOver = player.index === player.beats.length - 1 && beat.end;
    // Whoever presses Play at their turn wants to see the story's move.
    if (!this.exercise && this.telling.isReadersTurn && beat !== this.lastShown) player.play(false);
    this.lastShown = beat;
    this.#noteProgress();
    banner.showBeat();
    parts.answer.classList.toggle("button-main", banner.isSolved && this.exercise.solution.length === 0);
    if (banner.isSolved && !this.link.goal) noteSolved(this.exercise.name);
    show(parts.crash, Boolean(this.#crashable));
    text(parts.crash, `Crash n${this.#crashable} now`);
    text(find("[data-live=note]"), noteOn(beat, sandbox.setup));
    show(parts.others, Boolean(beat.offers?.others));
    if (beat.end === "kept") text(player.parts.note, "Here the rule steps in");
    this.#offerLead(...this.#leadOn(beat, isOver));
    if (parts.moves) parts.moves.value = sandbox.path;
    this.#writeLink();
    this.#showHeading();
  }

  /** The first node that has sent what it has not written, if the visitor may crash it. */
  get #crashable() {
    const { beat, setup } = this.sandbox;
    return beat.end ? undefined : beat.scene.sentEarly?.find((node) => isAllowed(`restart ${node}`, setup));
  }

  /** The words on the button that leads on from here, and what it does. */
  #leadOn({ end, next }, isOver) {
    const { listed, sandbox } = this;
    if (next) {
      sandbox.point(next);
      return ["Make that move", () => sandbox.make(next)];
    }
    if (this.exercise) return this.#linkTo(this.#leadFromExercise(end));
    const back = leadBack(sandbox, this.telling);
    if (back) return back;
    if (end === "broken" && sandbox.setup.one && !listed)
      return this.#linkTo(["With all rules", linkText({ one: sandbox.setup.one, ...sandbox.played })]);
    return listed && isOver ? this.#linkTo(this.#leadAfter(listed)) : [];
  }

  #leadFromExercise(end) {
    const { shelf, exercise, sandbox } = this;
    if (end === "kept") return exercise.lead;
    if (!this.banner.isSolved || shelf.board || exercise.homework) return undefined;
    if (!shelf.puzzles.some(({ name }) => name === exercise.name)) return exercise.lead;
    const kept = { rule: exercise.name, kept: "1", moves: movesOf(sandbox.path, true), at: "end" };
    return ["With the rule", `${currentAddress().search}${linkText(kept)}`];
  }

  #linkTo([words, link] = []) {
    return link ? [words, () => location.assign(`${this.root.dataset.address}${link}`)] : [];
  }

  #offerLead(words, action) {
    this.lead = action;
    text(this.parts.lead, words ?? "");
    show(this.parts.lead, Boolean(action));
  }

  #copyAnswer() {
    const { isSolved, ...played } = this.banner.answer();
    const { href } = new URL(linkText({ ...exerciseFieldsOf(this.link), ...played }), currentAddress());
    return isSolved ? copyLink(href, "Your answer") : copyLink(href, "Not solved yet. Your attempt", "warn");
  }

  #writeLink() {
    const {
      link,
      telling,
      given,
      sandbox: { branches, player, setup },
    } = this;
    const movesIn = ({ beats }) => movesOf(pathOf(beats), Boolean(link.kept));
    const { current } = branches;
    const isOwn = !link.story && !this.exercise;
    const hasWords = isOwn && telling.hasWords;
    const told = movesOf(telling.path);
    const isTold = (branch) => (hasWords || link.story) && String(movesIn(branch)) === String(told);
    const fields = {
      ...link,
      ...(isOwn && {
        bank: setup.bank,
        one: setup.one,
        map: setup.map,
        rule: setup.rule,
        variant: setup.variant,
        title: telling.title,
        about: telling.about,
        captions: telling.captions,
        questions: telling.questions,
      }),
      moves:
        (link.story && isTold(current)) || (movesIn(current).length === 0 && given.moves.length === 0)
          ? undefined
          : movesIn(current),
      told: hasWords && !isTold(current) ? told : undefined,
      tried: branches.all
        .filter((branch) => branch !== current && !isTold(branch))
        .map(movesIn)
        .filter((moves) => moves.some((move) => move !== PASS)),
      at: player.index > 0 ? player.index : undefined,
    };
    replaceAddress(linkText(fields));
  }

  async #openSlides() {
    const { stage, player, setup, branches } = this.sandbox;
    player.play(false);
    const { openSlides } = await import("../stage/slides.js");
    const title = this.#heading()[0].replace(/^\d+ +/, "");
    if (setup.map) return openSlides(this.root, player, title || "Sharding", this.sandbox.own);
    if (!setup.one) return openSlides(this.root, player, title, { styles: ["storage"], picture: stage.picture });
    // What Play would add is left out, unless it has been played.
    const last = Math.max(player.index, lastBeatOf([], branches.current));
    const shown = { beats: player.beats.slice(0, last + 1), index: player.index };
    // The last slide has the whole run.
    const options = {
      drawing: oneValueOf,
      entry: "../sandbox/onevalue/savedrun.js",
      styles: ["onevalue"],
      ticked: [last],
    };
    return openSlides(this.root, shown, title || "One value", options);
  }
}

const sentenceOf = (words) => words.replace(/^./, (first) => first.toUpperCase()).replace(/\w$/, "$&.");

const listedIn = ({ stories }, { story, title }) =>
  stories.find((each) => each.name === story) ?? stories.find((each) => each.link && each.title === title);

/** Such a link belongs to the page of the partitioner by hand. */
const isAboutFm = (hash, story, exercise) => /[#&;]nets=/.test(hash) || story?.graph || exercise?.nets;

/** What a link opens: its `story` or `exercise`, what is `given` by them, and the `setup` for the engine. */
function subjectOf(link, shelf) {
  const exercise = exerciseOf(link, shelf);
  if (shelf.board) return { exercise, given: shelf.board, setup: {} };
  if (exercise) {
    const { one, map, bank, rule, variant, start, allowed, goal, opening = start } = exercise;
    const setup = { one, map, bank, rule, variant, ...(link.kept ? { kept: true } : { start, allowed, goal }) };
    return { exercise, given: { moves: opening }, setup };
  }
  const story = shelf.stories.find(({ name }) => name === link.story);
  const { one, map, rule } = story ?? link;
  if (one || map) return { story, given: story ?? { moves: [] }, setup: { one, map, rule } };
  const given = story ?? { bank: DEFAULT_BANK, moves: [] };
  const { bank, variant } = { ...given, ...link };
  return { story, given, setup: { bank, variant, rule: link.rule, kept: Boolean(link.kept) } };
}

function howToActIn(exercise, scene) {
  if (exercise.one) return "a node to let it propose, or a + to deliver a message";
  if (exercise.map) return "an account";
  return `${thingsToClick(exercise, !isUnreplicated(scene))}, or go forward`;
}

function noteOn({ state, ms, waited_s: waited = {} }, { one, map, variant }) {
  if (map) return "a small map";
  if (one) return "one value";
  const ahead = Object.entries(waited).map(([node, seconds]) => `, +${seconds} s at ${node}`);
  return state
    ? `state ${state}`
    : `${variant?.replaceAll(",", ", ") || "simulated time"}, ${count(ms)} ms${ahead.join("")}`;
}

/** The beat of the last move by hand, and those that numbers after it let pass. */
function beatsIn(moves, branch) {
  const passes = moves.slice(moves.findLastIndex((move) => !/^\d+$/.test(move)) + 1);
  return passes.reduce((sum, number) => sum + Number(number), lastBeatOf([], branch));
}

/** The beat that `moves` lead to: that of the last one by hand, or of an `until` after it. */
function lastBeatOf(moves, { beats }) {
  const lastDeed = Math.max(
    0,
    beats.findLastIndex(({ move }) => move),
  );
  const step = /^until (.*)/.exec(moves?.at(-1))?.[1];
  return Math.max(
    lastDeed,
    beats.findIndex(({ steps }, index) => index >= lastDeed && steps?.includes(step)),
  );
}
