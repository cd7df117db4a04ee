/**
 * The strip below the map of a redistribution (templates/partials/move_timeline.html): what the moves cost, their time
 * line, the phases of one batch, and links to the batches that the stage can play.
 */

import { attribute, fields, find, findAll, icon, make, show, text } from "../base/dom.js";
import { count, millis } from "../base/format.js";
import { queryParameter, writeToUrl } from "../base/query.js";
import { BatchChart } from "../charts/batchchart.js";
import { layOut, partWords, slowestOf, titleOf } from "../charts/batchlanes.js";
import { clipAddress } from "../stage/address.js";
import { toast } from "../shell/toasts.js";

const ROLES = { first: "an early one", slowest: "the slowest", rolled_back: "a rollback", fault: "one during a fault" };
const PERIODS = new Intl.ListFormat("en-GB");
const rounded = (ms) => (ms < 9.95 ? ms.toFixed(1) : count(ms));

export class MoveTimeline {
  /** The number of the batch that the visitor has chosen. Until then, the slowest is shown. */
  #picked = queryParameter("batch") ? Number(queryParameter("batch")) : null;

  constructor(root, onTheme) {
    this.root = root;
    this.parts = fields(root);
    this.chart = new BatchChart(this.parts.chart, {
      onChoice: (bar) => {
        this.#picked = bar.batch.number;
        this.#showBar(bar);
      },
      onOpen: (bar) => this.#play(bar.batch.number),
      onView: () => attribute(find("[data-zoom='-1']", root), "aria-disabled", this.chart.view ? null : "true"),
    });
    onTheme(() => this.chart.rebuild());
    for (const button of findAll("[data-zoom]", root))
      button.addEventListener("click", () => this.content && this.chart.zoom(Number(button.dataset.zoom)));
  }

  /** @param {object} content that of the live map, with the body of `timeline/` */
  update(content) {
    const { run, batches, readUs, timeline } = content;
    if (!timeline || !batches.length) return;
    if (run.ended && batches === this.content?.batches && timeline === this.content.timeline) return;
    const isFirst = !this.content;
    this.content = content;
    show(this.root, true);
    const { bars, lanes } = layOut(batches, run.ended ? 1e3 * Date.parse(run.ended) : readUs);
    const bar = bars.find(({ batch }) => batch.number === this.#picked) ?? slowestOf(bars) ?? bars[0];
    this.chart.chosen = bar;
    this.chart.show({ bars, lanes, timeline });
    this.#showBar(bar);
    show(this.parts.key, timeline.latency.length > 0);
    this.#showCosts(run.costs);
    this.#showLanes(lanes);
    this.#showClips(timeline.clips);
    if (isFirst && this.#picked !== null) this.parts.chart.focus();
  }

  #play(number) {
    if (this.content.timeline.clips.some((clip) => clip.number === number)) {
      writeToUrl({ batch: number });
      location.assign(clipAddress(this.content.run.id, number));
    } else toast("Only a few batches are recorded. Those with ▶ can be played.");
  }

  #showBar({ batch, parts }) {
    const { title, phases } = this.parts;
    const words = parts.map((part) => partWords(part, batch, Boolean(this.content.run.ended)));
    if (title.textContent === titleOf(batch) && phases.textContent === words.join("")) return;
    text(title, titleOf(batch));
    phases.replaceChildren(...parts.map(({ name }, index) => make("span", { "data-part": name }, words[index])));
  }

  #showCosts(costs) {
    const { parts } = this;
    show(parts.costs, Boolean(costs));
    if (!costs) return;
    show(parts.frozen, costs.frozen_longest_ms !== null);
    for (const name of ["median", "longest"]) text(parts[name], rounded(costs[`frozen_${name}_ms`] ?? 0));
    for (const name of ["waited", "transfers", "rerouted"]) text(parts[name], count(costs[name]));
    const isIdle = costs.transfers + costs.waited + costs.rerouted === 0;
    show(parts.idle, isIdle && Boolean(this.content.run.ended));
    show(parts.met, !isIdle);
    // A period with too few transfers has no p99, and is not named.
    const periods = ["before", "during", "after"].filter((period) => costs[`p99_${period}_ms`] !== null);
    const figures = periods.map((period) => rounded(costs[`p99_${period}_ms`]));
    show(parts.p99, periods.length > 0);
    text(parts.periods, PERIODS.format(periods));
    if (parts.p99s.textContent !== figures.join(" → "))
      parts.p99s.replaceChildren(...figures.flatMap((figure) => [" → ", make("b", {}, figure)]).slice(1));
  }

  #showLanes(lanes) {
    const rolledBack = (bars) => bars.filter(({ batch }) => batch.phase === "rolled_back").length;
    const all = lanes.flatMap(({ bars }) => bars);
    text(this.parts.batches, `${count(all.length)} batch${all.length === 1 ? "" : "es"}`);
    text(this.parts.rollbacks, rolledBack(all) ? `${count(rolledBack(all))} rolled back` : "");
    const row = (name, ...cells) =>
      make("tr", {}, make("th", { scope: "row" }, name), ...cells.map((cell) => make("td", {}, cell)));
    this.parts.lanes.replaceChildren(
      ...lanes.map(({ name, bars }) =>
        row(name, count(bars.length), count(rolledBack(bars)), millis(slowestOf(bars)?.batch.took_ms)),
      ),
    );
    const { marks } = this.content.timeline;
    const seconds = (time) => ((time - this.chart.zero) / 1e6).toFixed(1);
    text(this.parts.marks, marks.map(({ at_us: at, text: words }) => `At ${seconds(at)} s, ${words}.`).join(" "));
  }

  /** A link stays the same element while its batch changes, so that it keeps the focus. */
  #showClips(clips) {
    for (const [role, words] of Object.entries(ROLES)) {
      const clip = clips.find((each) => each.role === role);
      const link =
        find(`[data-role=${role}]`, this.root) ??
        this.parts.clips.appendChild(make("a", { "data-role": role }, icon("play"), words));
      // One that a fault has met is usually offered for another reason too.
      const isOffered =
        clip && (role !== "fault" || clips.every((each) => each === clip || each.number !== clip.number));
      show(link, Boolean(isOffered));
      if (!isOffered) continue;
      attribute(link, "href", clipAddress(this.content.run.id, clip.number));
      attribute(link, "aria-label", `Play ${words}, batch ${clip.number}`);
    }
  }
}
