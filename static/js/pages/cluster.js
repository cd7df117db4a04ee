/** The Cluster page: creates its components and passes each new state to them. */

import { find, show, text } from "../dom.js";
import { Paced } from "../paced.js";
import { showAmbient } from "../parts/ambient.js";
import { showMetrics, startCharts } from "../parts/charts.js";
import { startDrawers } from "../parts/drawer.js";
import { Feed } from "../parts/feed.js";
import { startHosts } from "../parts/hosts.js";
import { LinkPicker } from "../parts/links.js";
import { Particles, showScale } from "../parts/particles.js";
import { startRates } from "../parts/rates.js";
import { Stage } from "../parts/stage.js";
import { startStory } from "../parts/story.js";
import { startTransfer } from "../parts/transfer.js";
import { figures, sampling } from "../select.js";

/** Minimum redraw intervals that keep the metrics and the node cards readable. */
const METRICS_MS = 500;
const NODES_MS = 100;

/** How many recent events are used to estimate what share of the transactions is traced. */
const SAMPLE_EVENTS = 3_000;

/** @param {{store: import("../store.js").Store, narrate: Function, moves: import("../moves.js").PlaybackControls,
 *   onTheme: Function, onLevel: Function}} shell */
export function start({ store, narrate, moves, onTheme, onLevel }) {
  // The page has no dialog if links cannot be changed: in a recording, or for a read-only user.
  const dialog = find("#link-picker");
  const picker = dialog && new LinkPicker(dialog);
  // The stage draws nodes and links; particles are the moving messages.
  const stage = new Stage(find("#stage"), picker && ((a, b) => picker.open(a, b)));
  const particles = new Particles(find("[data-particles]"), stage);
  const charts = startCharts();
  const feed = new Feed(narrate);
  onLevel(() => feed.redrawText());
  const updateRates = startRates();
  const updateTransferForm = startTransfer();
  const updateHosts = startHosts();
  const pacedNodes = new Paced((view) => {
    stage.update(view);
    picker?.update(view);
    updateTransferForm(view);
    updateHosts(view);
  }, NODES_MS);
  const pacedMetrics = new Paced((view) => {
    showMetrics(figures(view));
    showScale(particles);
    showSampling(store.recent(SAMPLE_EVENTS));
  }, METRICS_MS);
  startDrawers();
  startStory({ store, moves });
  show(find("[data-legend]"), true);
  onTheme(() => {
    particles.recolour();
    charts.recolour();
  });
  store.subscribe((view) => {
    if (!view.run) return;
    // While the view is paused or replaying (`held`), skip the throttle so that every step is drawn.
    pacedNodes.update(view, store.held);
    pacedMetrics.update(view, store.paused);
    particles.update(view, store.paused, store.timeline?.speed);
    charts.update(view);
    feed.update(view);
    updateRates(view);
    if (store.live) showAmbient(view);
  });
}

/** Update the legend's note on transaction sampling. */
function showSampling(events) {
  const estimate = sampling(events);
  const noteByShare = { none: "", all: "every transaction is recorded", some: `1 of ≈ ${estimate.of} transactions is recorded` };
  text(find("[data-legend=sampling]"), noteByShare[estimate.share]);
}
