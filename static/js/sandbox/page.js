/**
 * The page around the sandbox. It opens what the link says: an empty sandbox, a story, a puzzle, a re-enactment, or a
 * board, which replays a search, a failed simulation or a link of an earlier release. And it keeps the link up to date.
 */

import { attribute, find, findAll, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { toast } from "../shell/toasts.js";
import { PASS, movesOf, pathOf } from "./branches.js";
import { linkText, parseLink } from "./link.js";
import { noteSeen } from "./progress.js";
import { Sandbox } from "./sandbox.js";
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
    addEventListener("hashchange", () => this.open());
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
    parts.size.addEventListener("change", () => {
      const { clusters, nodes } = parts.size.elements;
      location.hash = linkText({ bank: `${clusters.value}x${nodes.value}` });
    });
  }

  async open() {
    const link = parseLink(location.hash);
    const { stories, puzzles, board } = this.shelf;
    const story = stories.find(({ name }) => name === link.story);
    const puzzle = puzzles.find(({ name }) => name === (board ? board.rule : link.rule));
    if (link.story && !story) toast(`There is no story “${link.story}”.`, "warn");
    const given = board ?? story ?? puzzle ?? { bank: DEFAULT_BANK, moves: [] };
    const setup = board ? {} : { bank: link.bank ?? given.bank, rule: link.rule, kept: Boolean(link.kept) };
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
      this.sandbox.stage.show({ clusters: [] }, `This link cannot be played. ${error.message}`);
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
    sandbox.show(shown, link.at ?? (isStory ? 0 : lastBeatOf(link.moves, shown)), {
      plays: isStory && link.at === undefined,
    });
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
    const size = /^(\d)x(\d)$/.exec(sandbox.setup.bank);
    const isFree = !title && Boolean(size);
    parts.title.classList.toggle("unseen", isFree);
    show(parts.size, isFree);
    if (size) [parts.size.elements.clusters.value, parts.size.elements.nodes.value] = size.slice(1);
    for (const name of ["heal", "write"]) show(parts[name], !shelf.board);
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
    text(find("[data-live=note]"), beat.state ? `state ${beat.state}` : `simulated time, ${count(beat.ms)} ms`);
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
    this.sandbox.player.play(false);
    const { openSlides } = await import("../stage/slides.js");
    await openSlides(this.root, this.sandbox.player, this.#heading()[0].replace(/^\d+ +/, ""));
  }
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
