/**
 * The page around the sandbox. It opens what the link says: an empty sandbox, One value, a story, a puzzle, a
 * re-enactment, or a board, which replays a search, a failed simulation or a link of an earlier release. And it keeps
 * the link up to date.
 */

import { attribute, find, findAll, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { toast } from "../shell/toasts.js";
import { offerMessagesView } from "../stage/viewswitch.js";
import { PASS, movesOf, pathOf } from "./branches.js";
import { linkText, parseLink } from "./link.js";
import { oneValueOf } from "./onevalue/blackboard.js";
import { noteSeen } from "./progress.js";
import { Sandbox } from "./sandbox.js";
import { SetupForms } from "./setup.js";
import { Telling } from "./telling.js";

const DEFAULT_BANK = "2x3";

export class SandboxPage {
  /** @param {{stories: object[], puzzles: object[], board?: object}} shelf from bankweb/lab/shelf.py */
  constructor(root, engine, shelf) {
    Object.assign(this, { root, engine, shelf });
    this.parts = Object.fromEntries(findAll("[data-part]").map((element) => [element.dataset.part, element]));
    this.sandbox = new Sandbox(root, engine, (problem) => toast(problem, "warn"));
    this.telling = new Telling(this.sandbox, () => {
      this.link.story = undefined;
      this.#onBeat();
    });
    this.sandbox.addEventListener("beat", () => this.#onBeat());
    this.#listen();
    const { picture, player } = this.sandbox.stage;
    const drawWith = (drawing) => this.sandbox.drawBankWith(drawing);
    offerMessagesView({ picture: { onPick: picture.onPick, tip: picture.tip, drawWith }, player }, this.parts.messages);
    this.forms = new SetupForms(this.parts, () => movesOf(this.sandbox.path, true));
    // An anchor in the page, such as that of "Skip to content", is no other sandbox.
    addEventListener("hashchange", () =>
      this.link && /^#[\w-]+$/.test(location.hash) ? this.#writeLink() : this.open(),
    );
  }

  #listen() {
    const { sandbox, parts } = this;
    const actions = {
      copy: () => copyLink(),
      slides: () => this.#openSlides(),
      heal: () => sandbox.make("heal"),
      write: () => this.telling.toggleEditor(true),
      others: () => sandbox.offer("others", "", parts.menu),
      lead: () => this.lead?.(),
      hint: () => this.#hint(),
    };
    for (const [name, action] of Object.entries(actions)) {
      parts[name].addEventListener("click", async () => {
        parts[name].closest("[popover]")?.hidePopover();
        try {
          await action();
        } catch (error) {
          toast(`That did not work: ${error.message}`, "bad");
        }
      });
    }
  }

  async open() {
    const link = parseLink(location.hash);
    const { story, puzzle, given, setup } = subjectOf(link, this.shelf);
    if (link.damage) toast(link.damage, "warn");
    if (link.story && !story) toast(`There is no story “${link.story}”.`, "warn");
    const shown = link.moves ?? given.moves;
    const told = story?.moves ?? link.told;
    const lists = [
      ...new Map([told, ...link.tried, shown].filter(Boolean).map((moves) => [String(moves), moves])).values(),
    ];
    try {
      const branches = await this.sandbox.open(setup, lists);
      if (!branches) return;
      Object.assign(this, { link, story, puzzle, given });
      this.#begin(branches, branches[lists.findIndex((moves) => String(moves) === String(shown))], Boolean(told));
    } catch (error) {
      this.link = undefined;
      this.sandbox.refuse(`This link cannot be played. ${error.message}`);
    }
  }

  #begin(branches, shown, isTold) {
    const { link, sandbox } = this;
    const own = isTold ? branches[0] : shown;
    const isStory = Boolean(this.listed) || Object.keys({ ...link.captions, ...link.questions }).length > 0;
    const unseen = isStory || branches.length === 1 ? [shown, own] : [];
    for (const branch of branches) branch.seen = unseen.includes(branch) ? 0 : Infinity;
    own.isGiven = isStory;
    sandbox.branches.straighten();
    this.telling.begin(...this.#wordsFor(own));
    if (link.reenacts && link.at === undefined) Object.assign(shown, { seen: Infinity, isGiven: true });
    sandbox.show(shown, this.#beatToOpen(shown, isStory), { plays: isStory && link.at === undefined });
  }

  /** In One value nothing travels by itself, so its end is that of the moves. */
  #beatToOpen(shown, isStory) {
    const { at, moves } = this.link;
    const last = shown.beats.length - 1;
    if (at > last) toast(`The link asks for beat ${at}, but its moves end with beat ${last}.`, "warn");
    if (at === "end" && !this.sandbox.setup.one) return last;
    if (at === "end") return Math.min(last, beatsIn(moves ?? this.given.moves, shown));
    return at ?? (isStory ? 0 : lastBeatOf(moves, shown));
  }

  /** The story's words, or a puzzle's goal, and the path that they belong to. */
  #wordsFor({ beats }) {
    const { link, story, puzzle, shelf } = this;
    if (!puzzle) return [story ?? link, pathOf(beats)];
    const path = shelf.board ? [] : puzzle.moves;
    return [{ captions: { [path.length]: `Your turn. ${puzzle.goal} Click a message or a node.` } }, path];
  }

  #heading() {
    const { link, story, puzzle, telling, shelf } = this;
    if (shelf.board?.title) return [shelf.board.title, ""];
    if (puzzle && (link.kept || shelf.board?.kept)) return [`Rule on: ${puzzle.title}`, puzzle.source];
    if (puzzle) return [puzzle.title, `Instead, ${puzzle.without.replace(/^./, (first) => first.toLowerCase())}`, true];
    if (telling.title)
      return [link.story ? `${shelf.stories.indexOf(story) + 1}  ${telling.title}` : telling.title, telling.about];
    if (link.reenacts)
      return [
        "A re-enactment",
        link.reenacts === "batch"
          ? "Its balances are stand-ins. The real bank is not touched."
          : "The real bank is not touched.",
      ];
    return ["", ""];
  }

  #showHeading() {
    const { parts, sandbox, shelf, story } = this;
    const [title, about, isRuleOff = false] = this.#heading();
    parts.title.toggleAttribute("data-rule-off", isRuleOff);
    text(parts.title, title || "Sandbox");
    text(parts.about, about);
    document.title = `${title || "Sandbox"} · Paxos Bank`;
    parts.title.classList.toggle("unseen", this.forms.show(sandbox.setup, Boolean(title)));
    show(parts.heal, !shelf.board && !sandbox.setup.one);
    show(parts.messages, !sandbox.setup.one);
    show(parts.write, !shelf.board);
    show(parts.real, Boolean(story?.scenario));
    if (story?.scenario) parts.real.href = story.scenario;
  }

  /** The story as the shelf has it. A playground also lists a teacher's stories, whose links hold all of them. */
  get listed() {
    const { story, title } = this.link;
    return this.shelf.stories.find((each) => (each.link ? each.title === title : each.name === story));
  }

  #onBeat() {
    const { sandbox, parts, listed, puzzle, link } = this;
    const { beat, player, branches } = sandbox;
    const isOver = player.index === player.beats.length - 1 && beat.end;
    if (listed && isOver && branches.current.isGiven) noteSeen(listed.name);
    if (puzzle && beat.end === "broken") noteSeen(puzzle.name);
    text(find("[data-live=note]"), noteOn(beat, sandbox.setup));
    show(parts.others, Boolean(beat.offers?.others));
    show(parts.hint, Boolean(puzzle) && !this.shelf.board && !link.kept);
    attribute(parts.hint, "aria-disabled", beat.end === "broken" ? "true" : null);
    if (beat.end === "kept") text(player.parts.note, "Here the rule stops it");
    this.#offerLead(...this.#leadOn(beat, isOver));
    if (parts.moves) parts.moves.value = sandbox.path;
    this.#writeLink();
    this.#showHeading();
  }

  /** The words on the button that leads on from here, and what it does. */
  #leadOn({ end, next }, isOver) {
    const {
      shelf: { stories, puzzles, board },
      listed,
      puzzle,
      sandbox,
    } = this;
    const go = (fields, link) => () => location.assign(`${this.root.dataset.address}${link ?? linkText(fields)}`);
    if (next) {
      sandbox.point(next);
      return ["Make that move", () => sandbox.make(next)];
    }
    if (end === "broken" && puzzle && !board)
      return ["With the rule", go({ rule: puzzle.name, kept: "1", moves: movesOf(sandbox.path, true) })];
    if (end === "kept")
      return ["Next puzzle", go({ rule: puzzles[(puzzles.indexOf(puzzle) + 1) % puzzles.length].name })];
    if (end === "broken" && sandbox.setup.one && !listed)
      return ["With all rules", go({ one: sandbox.setup.one, moves: movesOf(sandbox.path, true), at: "end" })];
    const following = listed && stories[stories.indexOf(listed) + 1];
    return following && isOver ? ["Next story", go({ story: following.name }, following.link)] : [];
  }

  #offerLead(words, action) {
    this.lead = action;
    text(this.parts.lead, words ?? "");
    show(this.parts.lead, Boolean(action));
  }

  async #hint() {
    const { sandbox } = this;
    const { path, branches, player } = sandbox;
    if (sandbox.beat.end === "broken") return;
    const {
      hint: [kept, move],
    } = await this.engine({
      ...sandbox.setup,
      moves: path.length > 0 ? path : this.puzzle.moves,
      first: path.length,
      ahead: 0,
      hint: true,
    });
    sandbox.show(branches.current, kept);
    if (kept < path.length) text(player.parts.note, "The hint goes back to here");
    sandbox.point(move);
    this.#offerLead("Make that move", () => {
      // A quick second click must not make the same move again.
      this.#offerLead();
      return sandbox.make(move).then(() => this.#hint());
    });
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
    const isOwn = !link.story && !this.puzzle;
    const hasWords = isOwn && Object.keys({ ...telling.captions, ...telling.questions }).length > 0;
    const told = movesOf(telling.path);
    const isTold = (branch) => (hasWords || link.story) && String(movesIn(branch)) === String(told);
    const fields = {
      ...link,
      ...(isOwn && {
        bank: setup.bank,
        one: setup.one,
        rule: setup.rule,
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
    history.replaceState(null, "", linkText(fields));
  }

  async #openSlides() {
    const { player, setup, branches } = this.sandbox;
    player.play(false);
    const { openSlides } = await import("../stage/slides.js");
    const title = this.#heading()[0].replace(/^\d+ +/, "");
    if (!setup.one) return openSlides(this.root, player, title);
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

/** What a link opens: its `story` or `puzzle`, what is `given` by them, and the `setup` for the engine. */
function subjectOf(link, { stories, puzzles, board }) {
  const story = stories.find(({ name }) => name === link.story);
  const one = !board && (story ? story.one : link.one);
  if (one) return { story, given: story ?? { moves: [] }, setup: { one, rule: (story ?? link).rule } };
  const puzzle = puzzles.find(({ name }) => name === (board ? board.rule : link.rule));
  const given = board ?? story ?? puzzle ?? { bank: DEFAULT_BANK, moves: [] };
  const setup = board ? {} : { bank: link.bank ?? given.bank, rule: link.rule, kept: Boolean(link.kept) };
  return { story, puzzle, given, setup };
}

function noteOn({ state, ms }, { one }) {
  if (one) return "one value";
  return state ? `state ${state}` : `simulated time, ${count(ms)} ms`;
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

async function copyLink() {
  try {
    await navigator.clipboard.writeText(location.href);
    toast("The link to this beat is in the clipboard.", "good");
  } catch {
    // Plain HTTP has no clipboard, and neither has a frame of another site.
    prompt("The link to this beat:", location.href);
  }
}
