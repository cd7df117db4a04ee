/**
 * A scenario's run. The site renders a view for each finished round (a step and those that follow it at once), and one
 * for what comes next (partials/scenario_panel.html). This module shows one at a time, and plays a round on the stage.
 * A round's answer and explanation appear with its last beat.
 */

import { attribute, find, findAll, text } from "../base/dom.js";
import { parseJson } from "../base/json.js";
import { fetchJson } from "../base/rest.js";
import { StoryStage } from "../panels/storystage.js";
import { Recorded } from "../feed/recorded.js";
import { stepsOf } from "../feed/recordedstory.js";
import { begin } from "../feed/reducer.js";
import { AFTERMATH_US, cardsOf, sentenceOf, slice, stepBeats, stillBeat } from "../stage/episodes.js";

/** Events reach a recording up to this much later than the result of their step. */
const REPORTS_MS = 700;
/** The result is shown as it was this much later, when every node has reported its status. */
const STATUS_US = 300_000;
/** How often a recording that grows is read for the end of an election or a return. */
const READS_MAX = 4;
/** The actions that send messages. */
const SENDING = new Set(["transfer", "legs", "burst", "trade", "resolve", "read", "move", "reshard"]);
const CAPTIONS = {
  asks: "The bank before this step. What do you expect?", waits: "The bank before this step. “See what happens” plays it slowly.",
  runs: "It runs at full speed first. Then you see it in slow motion.", over: "The scenario is over. A click on a step's bar plays it again.",
};

const panel = () => find("#scenario-panel");
const views = () => findAll(".story-view", panel());
const planOf = (view) => (view?.dataset.round ? parseJson(view.dataset.round) : null);
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** The trace from `from` to just before `until`. */
async function read(from, until) {
  const { source, grows } = panel().dataset;
  if (!source) throw new Error("this run has no recording any more");
  if (grows === undefined) return slice(await new Recorded(source, { start: 0 }).between(from, until), from, until);
  const [header, ...events] = await fetchJson(source);
  if (header) return slice({ state: begin(header), events }, from, until);
  // The run has just ended. The next panel names its recording.
  await pause(REPORTS_MS);
  return read(from, until);
}

/** Loaded for the first round that plays on the map. */
let BankMap = null;

/** The beats of a round that ends with a trade or a redistribution, or null. Other scenarios do without the map's scripts. */
async function beatsOnMap(steps, ...rest) {
  const { trade, action } = steps.at(-1);
  return trade || action === "reshard" ? (await import("bank/map/storymap.js")).mapBeats(steps, ...rest) : null;
}

async function beatsOfRound(index, isFresh) {
  for (let reads = 1; ; reads += 1) {
    if (isFresh) await pause(REPORTS_MS);
    const plan = planOf(views()[index]);
    const recorded = await read(plan.from, plan.to + AFTERMATH_US);
    const next = stepsOf(recorded.events.filter(({ k }) => k === "mark")).find(({ ts }) => ts >= plan.to);
    const trace = slice(recorded, 0, next?.ts ?? Infinity);
    const onMap = await beatsOnMap(views().slice(0, index + 1).flatMap((view) => planOf(view).steps), trace, (time) => read(time, time));
    if (onMap) ({ BankMap } = await import("bank/map/map.js"));
    // Behind the map, the stage has the nodes as they were.
    if (onMap) return onMap.map((beat) => ({ ...beat, scene: stillBeat({ state: trace.state, events: [] }, "").scene }));
    const { beats, isOver, after } = stepBeats(trace, plan.to);
    if (isFresh && !isOver && reads < READS_MAX) continue;
    const isUnrecorded = beats.length === 0 && plan.steps.some(({ action }) => SENDING.has(action));
    const note = isUnrecorded ? "Its messages were not recorded, so they are not drawn." : "";
    const accounts = cardsOf(plan.balances, trace.state);
    const end = slice(trace, 0, Math.max(plan.to, beats.at(-1)?.ts ?? 0) + STATUS_US);
    return [...beats, stillBeat(end, sentenceOf(plan.result), { note, accounts, after })];
  }
}

class ScenarioPage {
  constructor(shell) {
    this.stage = new StoryStage(shell);
    this.stage.player.addEventListener("beat", () => {
      const { root, player } = this.stage;
      if (!this.map && player.beats[player.index].content) this.map = new BankMap(root, {}, { player });
    });
    this.roundCount = views().length - 1;
    /** The view being shown. The one after the last round is what comes next. */
    this.index = this.roundCount;
    /** Whether the round being shown has reached its last beat. */
    this.isTold = false;
    /** Whether rounds follow one another without a click. */
    this.byItself = "byItself" in panel().dataset;
    this.stage.player.addEventListener("beat", () => this.#draw());
    this.stage.onPlayed = () => this.byItself && this.#open(this.index + 1);
    const root = find("#story");
    root.addEventListener("click", ({ target }) => this.#onClick(target));
    root.addEventListener("submit", ({ submitter }) => {
      this.byItself = submitter?.value === "rest";
    }, { capture: true });
    root.addEventListener("refreshed", ({ detail }) => this.#onPanel(detail));
    this.#open(this.index);
  }

  #onPanel({ hadFocus }) {
    const wasAtNow = this.index === this.roundCount;
    const hasNewRound = views().length - 1 > this.roundCount;
    this.roundCount = views().length - 1;
    if (wasAtNow) this.#open(this.index, hasNewRound);
    else this.#draw();
    if (hadFocus && !find(":focus", panel())?.checkVisibility()) this.#focusMain();
  }

  #onClick(target) {
    const go = target.closest("[data-story-go]")?.dataset.storyGo;
    if (go) {
      this.byItself = false;
      this.#open(Number(go));
    } else if (target.closest("[data-story-do]")) {
      const { player } = this.stage;
      if (!this.isTold) {
        if (player.isOpen) player.step(player.beats.length);
        return;
      }
      this.#open(this.index + 1);
      this.#focusMain();
      // A step without a question needs no second click.
      if (views()[this.index].dataset.now === "waits") find("#scenario-next").click();
    }
  }

  #focusMain() {
    (find("[data-in-view] [name=answer]") ?? find("[data-in-view] .button-main")).focus({ preventScroll: true });
  }

  #open(index, isFresh = false) {
    Object.assign(this, { index, isTold: false });
    const view = views()[index];
    const plan = planOf(view);
    if (plan) this.stage.playFrom(() => beatsOfRound(index, isFresh), sentenceOf(plan.result));
    else this.#showBank(CAPTIONS[view.dataset.now]);
    this.#draw();
    text(find("[data-announce]"), findAll(".story-caption, .story-asked, [data-verdict]", view).map(({ textContent }) => textContent).join(" "));
  }

  /** Show the bank as the last round left it, with the accounts that the site names for the next one. */
  async #showBank(caption) {
    const { stage } = this;
    stage.rest(caption);
    const { turn } = stage;
    const plan = planOf(views()[this.roundCount - 1]);
    const { now, cards = "{}" } = views()[this.index].dataset;
    if (!panel().dataset.source || now === "runs" || (now === "over" && !plan)) return;
    const time = now === "over" ? plan.to + AFTERMATH_US : Number.MAX_SAFE_INTEGER;
    try {
      const trace = await read(time, time);
      const { scene } = stillBeat(trace, caption, { accounts: cardsOf(parseJson(cards), trace.state) });
      if (turn === stage.turn) stage.rest(caption, scene);
    } catch (error) {
      if (turn === stage.turn) stage.player.say(caption, `Nothing is drawn: ${error.message}.`);
    }
  }

  #draw() {
    const view = views()[this.index];
    const plan = planOf(view);
    for (const other of views()) attribute(other, "data-in-view", other === view ? "" : null);
    for (const [index, button] of findAll("[data-story-go]").entries()) attribute(button, "aria-current", index === this.index ? "step" : null);
    if (!plan) return;
    const wasTold = this.isTold;
    this.isTold ||= this.stage.isAtEnd;
    attribute(view, "data-playing", this.isTold ? null : "");
    if (this.isTold && !wasTold) {
      find(".story-question", view)?.scrollIntoView({ block: "nearest" });
      text(find("[data-announce]"), findAll("p.story-after", view).map(({ textContent }) => textContent).join(" "));
    }
  }
}

export function start(shell) {
  return new ScenarioPage(shell);
}
