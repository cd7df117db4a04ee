/** The home page: the stage, and the charts and tables below it. */

import { find, text } from "../base/dom.js";
import { Paced } from "../base/paced.js";
import { showAmbient } from "../panels/ambient.js";
import { BankStage } from "../panels/bankstage.js";
import { showMetrics, startCharts } from "../charts/livecharts.js";
import { startDrawers } from "../shell/drawer.js";
import { Feed } from "../panels/eventlist.js";
import { startHosts } from "../panels/hosts.js";
import { LinkPicker } from "../panels/linkpicker.js";
import { startNodes } from "../panels/nodetable.js";
import { startRates } from "../panels/rates.js";
import { startStageActions } from "../panels/stageactions.js";
import { figures, sampling } from "../feed/select.js";

/** Minimum redraw intervals that keep the metrics and the table of nodes readable. */
const METRICS_MS = 500;
const NODES_MS = 200;

/** How many recent events are used to estimate what share of the transactions is traced. */
const SAMPLE_EVENTS = 3_000;

/** @param {{store: import("../feed/store.js").Store, narrate: Function, moves: import("../feed/playback.js").PlaybackControls,
 *   onTheme: Function, onLevel: Function}} shell */
export function start(shell) {
  const { store, narrate, onTheme, onLevel } = shell;
  // The page has no dialog if links cannot be changed: in a recording, or for a read-only user.
  const dialog = find("#link-picker");
  const picker = dialog && new LinkPicker(dialog);
  const stage = new BankStage(shell, { onLink: picker && ((a, b) => picker.open(a, b)) });
  if (find("#transfer")) startStageActions(shell, stage);
  const charts = startCharts();
  const feed = new Feed(narrate);
  onLevel(() => feed.redrawText());
  const updateRates = startRates();
  const updateNodes = startNodes();
  const updateHosts = startHosts();
  const pacedNodes = new Paced((view) => {
    updateNodes(view);
    picker?.update(view);
    updateHosts(view);
  }, NODES_MS);
  const pacedMetrics = new Paced((view) => {
    showMetrics(figures(view));
    showSampling(store.recent(SAMPLE_EVENTS));
  }, METRICS_MS);
  startDrawers();
  if (find("[data-story-recorded]")) import("bank/panels/scenariosteps.js").then(({ startStory }) => startStory(stage));
  onTheme(() => charts.recolour());
  store.subscribe((view) => {
    if (!view.run) return;
    // While the view is paused or replaying (`held`), skip the throttle so that every step is drawn.
    pacedNodes.update(view, store.held);
    pacedMetrics.update(view, store.paused);
    charts.update(view);
    feed.update(view);
    updateRates(view);
    if (store.live) showAmbient(view);
  });
}

/** Update the note on transaction sampling. */
function showSampling(events) {
  const estimate = sampling(events);
  const noteByShare = { none: "", all: "every transaction is recorded", some: `1 of ≈ ${estimate.of} transactions is recorded` };
  text(find("[data-sampling]"), noteByShare[estimate.share]);
}
