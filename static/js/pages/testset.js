/**
 * A run of test sets. A set that has just run plays on the stage, command by command; a click plays any other set or
 * command. Their `data-set` and `data-command` come from bankweb/testsets/pages.py.
 */

import { attribute, find, findAll, show, text } from "../base/dom.js";
import { parseJson } from "../base/json.js";
import { StoryStage } from "../panels/storystage.js";
import { Recorded } from "../feed/recorded.js";
import { clusterOf } from "../feed/select.js";
import { AFTERMATH_US, slice, stillBeat, subjectBeats } from "../stage/episodes.js";

/** The live bank's events reach its recording up to this much later than the report of their set. */
const REPORTS_MS = 600;
/** In each cluster, before the first set. */
const CARDS_MAX = 2;
const CAPTIONS = {
  starting: "The bank starts.", running: "The set runs at full speed first. Then you see it in slow motion.", stopping: "Stopping.",
};
const FIRST_CAPTION = "Watch the next set in slow motion, or run all for a verdict.";
const WHOLE_CAPTION = "The sets run at full speed, each on a fresh bank.";

const nameOf = (section) => find("h2 > :first-child", section).textContent;

function commandBeats(trace, set, command) {
  const { kind, from, to, tx, node, outcome, resolved } = command;
  // A node's story ends before the next fault or return. A transfer may be decided only after them.
  const nextFault = set.faults.find((time) => time > from) ?? Infinity;
  const part = slice(trace, 0, resolved ? set.to : Math.min(nextFault, set.to, to + (node ? AFTERMATH_US : AFTERMATH_US / 3)));
  const { read } = part.events.findLast((event) => event.k === "read.ask" && event.ts >= from && event.ts <= to && event.accounts[0] === command.accounts?.[0]) ?? {};
  const beats = subjectBeats(part, kind === "read" ? { read } : node ? { node, since: from } : { tx });
  if (beats.length > 0 && outcome === "unknown" && !beats.some((beat) => beat.kind === "reply")) {
    const caption = resolved ? `The client got no answer in time. Asked later, the bank says: ${resolved}.` : "The client gets no answer in time. The outcome is unknown.";
    return [...beats, stillBeat(part, caption, { after: beats.at(-1).scene })];
  }
  if (beats.length > 0) return beats;
  const still = slice(part, 0, to);
  const note = node ? "The node recorded no change." : "Its messages were not recorded, so they are not drawn.";
  if (kind !== "read") return [stillBeat(still, `${command.command}: ${outcome === "ok" ? "done" : outcome}.`, { note })];
  const [id] = command.accounts;
  const isAnswered = outcome === "ok";
  const card = { id, cluster: clusterOf(part.state, id)?.id, ...(isAnswered ? { balance: command.balance } : { text: "no answer", tone: "bad" }) };
  const caption = `A client reads account ${id}${isAnswered ? `: it holds ${command.balance}` : ", and gets no answer"}.`;
  return [stillBeat(still, caption, { phase: "Read", accounts: [card], note })];
}

class TestSetPage {
  constructor(shell) {
    this.stage = new StoryStage(shell);
    /** The id of the set being shown, and the index of its command: -1 before the first, or one past the last. */
    this.shown = { id: "", index: -1 };
    /** The trace of the last set that was read. */
    this.cached = { id: "", trace: null };
    this.stage.onPlayed = () => this.playsOn && this.shown.index < this.#commands().length && this.#playNext();
    this.stage.player.addEventListener("beat", () => {
      this.shown.hasEnded = this.stage.isAtEnd;
      this.#markCommand();
    });
    const root = find("#run");
    root.addEventListener("click", ({ target }) => {
      if (target.matches("[data-next]")) this.#playNext();
      const button = target.closest("[data-command], [data-play-set]");
      const section = button?.closest("[data-set]");
      if (!section) return;
      this.#play(section.id, findAll("[data-command]", section).indexOf(button), "playSet" in button.dataset);
      find("#stage").scrollIntoView({ block: "nearest" });
    });
    root.addEventListener("refreshed", ({ target, detail }) => {
      if (target !== root) return;
      this.#onRun();
      // Skip and Stop take turns.
      if (detail.hadFocus && !find(":focus", root)?.checkVisibility()) this.#focusNext();
    });
    find("#run-result").addEventListener("refreshed", () => this.#showResult());
    this.newest = find("[data-set]")?.id;
    addEventListener("hashchange", () => this.#onAddress());
    this.#onRun(0);
    this.#onAddress();
  }

  #playNext() {
    const { id, index } = this.shown;
    const hadFocus = find("[data-next]:focus");
    this.#play(id, index + 1, true);
    if (hadFocus) this.#focusNext();
  }

  /** The next command, the next set, or else the set's title. */
  #focusNext() {
    const buttons = ["[data-next]", "#next-set", "[data-play-set]"].flatMap((selector) => findAll(selector));
    buttons.find((button) => button.checkVisibility())?.focus({ preventScroll: true });
  }

  #onAddress() {
    const section = findAll("[data-set]").find(({ id }) => location.hash === `#${id}`);
    const wasCovered = find("[data-glance]");
    this.#showResult();
    if (!section) return;
    this.#play(section.id, -1, true, REPORTS_MS);
    if (wasCovered) find("[data-play-set]", section)?.focus({ preventScroll: true });
    find("#stage").scrollIntoView({ block: "nearest" });
  }

  /** After Run all, the verdict covers the stage until a set is chosen. */
  #showResult() {
    const isShown = find("#run-result li") && !location.hash.startsWith("#set-");
    attribute(find(".story-screen"), "data-glance", isShown ? "" : null);
  }

  #commands() {
    return this.shown.id ? findAll(`#${this.shown.id} [data-command]`) : [];
  }

  #onRun(waitMs = REPORTS_MS) {
    const { state, whole } = find("#run > [data-state]").dataset;
    const isWhole = whole !== undefined;
    const newest = find("[data-set]")?.id;
    if (state in CAPTIONS) {
      this.shown = { id: "", index: -1 };
      this.stage.rest(isWhole && state === "running" ? WHOLE_CAPTION : CAPTIONS[state], this.stage.nodesOnly());
    } else if (newest !== this.newest && !isWhole) this.#play(newest, -1, true, waitMs);
    else if (!newest) this.stage.rest(FIRST_CAPTION, this.#lineUp());
    else if (!this.shown.id) this.#play(newest, findAll(`#${newest} [data-command]`).length, false, waitMs);
    this.newest = newest;
    this.#showResult();
    this.#markCommand();
  }

  /** The nodes as the next set will begin with them, and the first accounts of its transfers. */
  #lineUp() {
    const scene = this.stage.nodesOnly();
    const live = find("[data-live-nodes]")?.dataset.liveNodes.split(" ").map(Number);
    if (live) for (const node of scene.clusters.flatMap(({ nodes }) => nodes)) node.state = live.includes(node.id) ? "up" : "failed";
    const cards = findAll("[data-amount]").flatMap((row) => findAll("[data-hue]", row).map((party, index) => (
      { id: Number(party.textContent), cluster: Number(party.dataset.hue), text: `is to ${index ? "get" : "pay"} ${row.dataset.amount}` })));
    const firsts = cards.filter((card) => card === cards.find(({ id }) => id === card.id));
    for (const cluster of scene.clusters) cluster.accounts = firsts.filter((card) => card.cluster === cluster.id).slice(0, CARDS_MAX);
    return scene;
  }

  #markCommand() {
    const current = this.#commands()[this.shown.index];
    const played = this.#commands().slice(0, Math.max(0, this.shown.index + Boolean(this.shown.hasEnded)));
    for (const button of findAll("[data-command]")) {
      attribute(button.closest("tr"), "data-ahead", played.includes(button) ? null : "");
      attribute(button, "aria-current", button === current ? "step" : null);
    }
    for (const mark of findAll(".set-marks a")) attribute(mark, "aria-current", mark.hash === `#${this.shown.id}` ? "true" : null);
    // Only the chosen set is listed. What Print shows belongs to the last one.
    const isListed = (id) => id === this.shown.id || !(this.shown.id || find("#run-result li"));
    const isTelling = this.playsOn && Boolean(current ?? (this.shown.index < 0 && this.#commands()[0]));
    for (const section of findAll("[data-set]")) {
      show(section, isListed(section.id));
      attribute(section, "data-telling", isTelling ? "" : null);
      const failed = played.filter((button) => find(".required .mark-wrong", button.closest("tr"))).length;
      const place = `Command ${current?.closest("tr").rowIndex} of ${findAll(".commands tbody tr", section).length}`;
      text(find(".set-place", section), current ? `${place}${failed ? ` · ${failed} failed so far` : ""}` : "");
    }
    for (const section of findAll("[aria-labelledby=print-title].panel")) show(section, isListed(this.newest));
    return current;
  }

  #play(id, index, playsOn, waitMs = 0) {
    Object.assign(this, { shown: { id, index }, playsOn });
    const section = find(`#${id}`);
    const button = this.#markCommand();
    // The list follows the picture, unless the visitor is at work in it, or the picture would scroll with it.
    const side = find(".run-side");
    if (playsOn && side.clientHeight > 0 && !find("#run .print:focus-within, #run .predict[open]") && !side.matches(":hover")) button?.scrollIntoView({ block: "nearest" });
    this.stage.playFrom(async () => {
      if (!section.dataset.set) throw new Error("this set was not recorded");
      const set = parseJson(section.dataset.set);
      if (this.cached.id !== id) {
        await new Promise((resolve) => setTimeout(resolve, waitMs));
        const recorded = await new Recorded(set.source, { start: 0 }).between(set.from, set.to + AFTERMATH_US);
        this.cached = { id, trace: { ...recorded, ...slice(recorded, set.from, set.to) } };
      }
      const { trace } = this.cached;
      if (index < 0) return [startBeat(trace, nameOf(section))];
      if (!button) return [endBeat(trace, set, section)];
      const command = parseJson(button.dataset.command);
      const isBeside = (other) => other !== button && parseJson(other.dataset.command).from < command.to && parseJson(other.dataset.command).to > command.from;
      const note = findAll("[data-command]", section).some(isBeside) ? "Concurrent commands are not drawn." : "";
      return commandBeats(trace, set, command).map((beat, position) => ({ ...beat, note: beat.note || (position === 0 ? note : "") }));
    }, `${nameOf(section)} has run.`);
    this.#markCommand();
  }
}

/** The set's last transfer stays in sight. */
function endBeat(trace, set, section) {
  const last = findAll("[data-command]", section).map(({ dataset }) => parseJson(dataset.command)).findLast(({ tx }) => tx);
  const isWhole = !trace.isTruncated && !find("[data-left-out]", section);
  const after = last && isWhole ? commandBeats(trace, set, last).at(-1).scene : undefined;
  const note = trace.isTruncated ? "Only the start of this long set is shown." : "";
  return stillBeat(trace, `${nameOf(section)} ${find("[data-tally]", section).textContent}. A click on a command plays it.`, { note, after });
}

function startBeat({ state }, name) {
  const absent = Object.values(state.nodes).filter(({ up }) => up === "failed").map(({ id }) => `n${id}`);
  return stillBeat({ state, events: [] }, `${name} begins on a fresh bank, ${absent.length > 0 ? `without ${absent.join(", ")}` : "with all of its nodes"}.`, { phase: "Start" });
}

export function start(shell) {
  return new TestSetPage(shell);
}
