/**
 * The views of a bank's stage. Nodes, messages and log are three drawings of the same scenes and beats. The others are
 * layers that lie in the picture's place (templates/cluster.html).
 */

import { attribute } from "../base/dom.js";
import { queryParameter, writeToUrl } from "../base/query.js";
import { diagramOf } from "../stage/draw/diagram.js";
import { longLogOf } from "../stage/draw/longlog.js";
import { exchangeOfBeats, exchangeOfState } from "../stage/exchange.js";
import { clustersOf } from "../stage/scene.js";
import { worldOf } from "../stage/world.js";
import { toast } from "../shell/toasts.js";
import { startViews } from "./views.js";

/** The room above a drawing, for the form and for a replay's buttons. */
const BAND = 62;
const DETAILED = new Set(["messages", "log", "events"]);

/** What is said while the bank has nothing to report. */
const CAPTIONS = {
  messages: "The last messages within one cluster. Send a transfer to follow its own, across clusters.",
  log: "Each row is one node's copy of its cluster's log. A click on a slot plays how it was chosen.",
  events: "What has happened, newest first. Play shows it in slow motion.",
  figures: "How fast the bank is, and how far each node has come.",
};

const pickerOf = (picks) => (kind, id, title) =>
  picks.has(kind) ? { "data-pick": kind, "data-id": id, role: "button", title } : { title };

/** Every slot that the state remembers, and the next free one. */
function recordedSlots(_, nodes) {
  const slots = [...new Set(nodes.flatMap(({ log }) => Object.keys(log).map(Number)))].sort((a, b) => a - b);
  return [...slots, Math.max(0, ...slots, ...nodes.map(({ chosen }) => chosen)) + 1];
}

function drawingsOf({ store, player }) {
  const topOf = (scene) => (scene.hasBand || player.isOpen ? BAND : 0);
  const messages = (scene, width, height, { opened, picks }) => {
    const exchange = player.isOpen
      ? exchangeOfBeats(player.beats, player.index)
      : exchangeOfState(store.view, scene, opened ?? scene.active ?? scene.clusters[0].id);
    const room = {
      width,
      height,
      top: topOf(scene),
      hasClient: player.beats.some((beat) => beat.scene.requests?.length > 0),
      opens: !player.isOpen,
    };
    return diagramOf(exchange, room, pickerOf(picks));
  };
  const log = (scene, width, height, { opened, picks }) => {
    const clusters = player.isOpen ? scene.clusters : clustersOf(store.view, worldOf(store.view), recordedSlots);
    return longLogOf({ ...scene, clusters }, { top: topOf(scene), width, height, opened }, pickerOf(picks));
  };
  return { nodes: undefined, messages, log };
}

/**
 * @param {import("./bankstage.js").BankStage} bankStage
 * @param {(view: string) => void} onView
 */
export function startStageViews(bankStage, onView) {
  const { store, player, root, stage } = bankStage;
  const drawings = drawingsOf(bankStage);
  Object.assign(stage.picture.onPick, {
    beat: (index) => player.step(Number(index) - player.index),
    arrow: (title) => player.say(title),
  });
  let [shown, lastPicture, interrupted, release] = ["", "nodes", "", null];
  const choose = startViews((view) => {
    [shown, interrupted] = [view, ""];
    attribute(root, "data-shows", view in drawings ? "picture" : "layer");
    release?.();
    release = DETAILED.has(view) ? store.ask?.("transactions") : null;
    if (view in drawings) {
      lastPicture = view;
      stage.picture.drawWith(drawings[view]);
    } else if (player.isOpen) bankStage.close();
    bankStage.sayWhenCalm(CAPTIONS[view]);
    onView(view);
  });
  // Beats need a picture. The layer from which they were started comes back after them.
  root.addEventListener("following", () => {
    if (shown in drawings) return;
    const layer = shown;
    choose(lastPicture);
    interrupted = layer;
  });
  player.addEventListener("close", () => interrupted && choose(interrupted));
  openLink(bankStage);
}

/** A link may name a cluster to open, and a slot or a ballot of it to play. */
function openLink(bankStage) {
  const { store, stage } = bankStage;
  const [cluster, slot, ballot] = ["cluster", "slot", "ballot"].map(queryParameter);
  let isDue = Boolean(cluster);
  store.subscribe((view) => {
    if (!isDue || !view.run || !store.source || !(cluster in view.clusters)) return;
    isDue = false;
    stage.picture.toggle(Number(cluster));
    writeToUrl({ cluster: "", slot: "", ballot: "" });
    const { slots = [], views = [] } = view.paxos[cluster] ?? {};
    const entry = slots.find(({ s }) => String(s) === slot) ?? views.find(({ b }) => b.join(".") === ballot);
    if (entry) bankStage.follow(`${entry.s ? `slot:${cluster}.${slot}` : `election:${cluster}.${ballot}`}@${entry.ts}`);
    else if (slot || ballot)
      toast(`${slot ? `Slot ${slot}` : "That ballot"} is not among the recent ones. Rewind to its time.`, "warn");
  });
}
