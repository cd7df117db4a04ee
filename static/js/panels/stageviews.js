/**
 * The views of a bank's stage. Nodes, messages and log are three drawings of the same scenes and beats. The others are
 * layers that lie in the picture's place (templates/cluster.html).
 */

import { attribute } from "../base/dom.js";
import { queryParameter, writeToUrl } from "../base/query.js";
import { toast } from "../shell/toasts.js";
import { startViews } from "./views.js";

const PICTURES = new Set(["nodes", "messages", "log"]);
const DETAILED = new Set(["messages", "log", "events"]);

/** What is said while the bank has nothing to report. */
export const CAPTIONS = {
  messages: "The last messages within one cluster, not to scale. Send a transfer to see yours.",
  log: "Each row is one node's log. Pale slots move no money. Click a slot to play it.",
  events: "What has happened, newest first. Send a transfer, or play an event in slow motion.",
  figures: "How fast the bank is, and how far each node has come.",
};

/**
 * @param {import("./bankstage.js").BankStage} bankStage
 * @param {(view: string) => void} [onView]
 */
export function startStageViews(bankStage, onView = () => {}) {
  const { store, player, root, stage } = bankStage;
  Object.assign(stage.picture.onPick, {
    beat: (index) => player.step(Number(index) - player.index),
    arrow: (_, element) => stage.picture.tip.show(element),
  });
  let [shown, lastPicture, interrupted, release] = ["", "nodes", "", null];
  const draw = async () => {
    const drawings = lastPicture === "nodes" ? {} : (await import("bank/panels/drawings.js")).drawingsOf(bankStage);
    stage.picture.drawWith(drawings[lastPicture], lastPicture);
  };
  const choose = startViews((view) => {
    [shown, interrupted] = [view, ""];
    attribute(root, "data-shows", PICTURES.has(view) ? "picture" : "layer");
    release?.();
    release = DETAILED.has(view) ? store.ask("transactions") : null;
    if (PICTURES.has(view)) {
      lastPicture = view;
      draw().catch((error) => toast(`This view cannot be drawn: ${error.message}`, "bad"));
    } else if (player.isOpen) bankStage.close();
    bankStage.sayWhenCalm(CAPTIONS[view]);
    onView(view);
  });
  // Beats need a picture. The layer from which they were started comes back after them.
  root.addEventListener("following", () => {
    if (PICTURES.has(shown)) return;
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
    if (entry)
      bankStage.follow(`${entry.s ? `slot:${cluster}.${slot}` : `election:${cluster}.${ballot}`}@${entry.ts}`, 0);
    else if (slot || ballot)
      toast(`${slot ? `Slot ${slot}` : "That ballot"} is not among the recent ones. Rewind to its time.`, "warn");
  });
}
