/** The stage of the live bank or of a recording, with its views. */

import { find } from "../base/dom.js";
import { Paced } from "../base/paced.js";
import { startCharts } from "../charts/livecharts.js";
import { BankStage } from "../panels/bankstage.js";
import { Feed } from "../panels/eventlist.js";
import { startNodes } from "../panels/nodetable.js";
import { startRecordedViews } from "../panels/recordedviews.js";
import { CAPTIONS, startStageViews } from "../panels/stageviews.js";
import { startDrawers } from "../shell/drawer.js";
import { toast } from "../shell/toasts.js";

/** The nodes' figures change at most this often, so that they can be read. */
const NODES_MS = 200;

// What concerns only a live bank is loaded where its markup is, and so never in a recording.
const dialog = find("#link-picker");
const [links, actions, ambient, hosts] = await Promise.all([
  dialog && import("bank/panels/linkpicker.js"),
  find("#transfer") && import("bank/panels/stageactions.js"),
  find("[data-ambient]") && import("bank/panels/ambient.js"),
  find("[data-host]") && import("bank/panels/hosts.js"),
]);

/** @param {object} shell what main.js passes to a page's `start` */
export function start(shell) {
  const { store, narrate, onTheme, onLevel } = shell;
  const picker = links && new links.LinkPicker(dialog);
  const stage = new BankStage(shell, { onLink: picker && ((a, b) => picker.open(a, b)) });
  let shown = "";
  startStageViews(stage, (name) => {
    shown = name;
    store.wake();
  });
  if (actions) actions.startStageActions(shell, stage);
  else startRecordedViews(shell, stage.root, () => shown);
  const charts = startCharts(shell.moves.marks, (error) => toast(`No charts: ${error.message}`, "bad"));
  const feed = new Feed(narrate);
  const updates = [startNodes(), hosts?.startHosts(), (view) => picker?.update(view)];
  document.addEventListener("refreshed", () => {
    updates[0] = startNodes();
  });
  const nodes = new Paced((view) => updates.forEach((update) => update?.(view)), NODES_MS);
  startDrawers();
  onLevel(() => feed.redrawText());
  onTheme(() => charts.recolour());
  if (find("[data-story-recorded]")) import("bank/panels/scenariosteps.js").then(({ startStory }) => startStory(stage));
  store.subscribe((view) => {
    if (!view.run) return;
    nodes.update(view, store.held);
    if (shown === "figures") {
      charts.update(view);
      const caption = charts.caption(view) || CAPTIONS.figures;
      if (caption !== stage.calmCaption) stage.sayWhenCalm(caption);
    }
    if (shown === "events") feed.update(view, store.paused);
    ambient?.showAmbient(store.head);
  });
}
