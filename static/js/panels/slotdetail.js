/** Details of one slot: its transactions, and when each replica accepted, chose and applied it. */

import { stageAddress } from "../base/query.js";
import { attribute, find, make, show, text } from "../base/dom.js";
import { ballot, count, millis, timeOfDay } from "../base/format.js";
import { cellOf, contentsInWords, GLYPHS } from "./slotgrid.js";

export class SlotDetail {
  /** @param {HTMLElement} root @param {string} transactionUrl URL of a transaction's page, with `ID` in place of its id */
  constructor(root, transactionUrl) {
    this.root = root;
    this.transactionUrl = transactionUrl;
    this.renderedKey = "";
  }

  /**
   * @param {object | null} slot null if unknown. `slot.b` is its ballot, and `slot.at` has each replica's times by node id.
   * @param {{isGone: boolean, newer: number}} options `isGone` is true if the page no longer tracks the slot, so that
   *   `slot` is an earlier copy. `newer` is the number of later slots that are already chosen.
   */
  update(slotNumber, slot, nodes, { isGone, newer }) {
    const cells = slot ? nodes.map((node) => cellOf(slot, node)) : [];
    const key = JSON.stringify([slotNumber, slot, cells, isGone, newer]);
    if (key === this.renderedKey) return;
    this.renderedKey = key;
    text(find("[data-slot=title]", this.root), slotNumber ? `Slot ${count(slotNumber)}` : "Slot");
    show(find("[data-slot=body]", this.root), slot !== null);
    const whyButton = find("[data-slot=why]", this.root);
    show(whyButton, slot !== null && !isGone);
    attribute(whyButton, "data-why", whyButton.dataset.why.replace(/\d+$/, String(slotNumber)));
    const note = noteFor(slotNumber, slot, { isGone, newer }, nodes);
    text(find("[data-slot=note]", this.root), note);
    show(find("[data-slot=note]", this.root), note !== "");
    const playLink = find("[data-slot=play]", this.root);
    show(playLink, slot !== null);
    if (!slot) return;
    attribute(playLink, "href", stageAddress(`slot:${nodes[0].cluster}.${slotNumber}`, slot.ts));
    text(find("[data-slot=ballot]", this.root), ballot(slot.b));
    text(find("[data-slot=holds]", this.root), contentsInWords(slot));
    text(find("[data-slot=at]", this.root), timeOfDay(slot.ts));
    this.#showTransactions(slot);
    this.#showReplicas(slot, nodes, cells);
  }

  #showTransactions(slot) {
    const list = find("[data-slot=tx]", this.root);
    list.replaceChildren(...slot.tx.map((tx) => make("li", {},
      make("a", { href: this.transactionUrl.replace("ID", tx), class: "mono" }, shortTxId(tx)))));
    show(list, slot.tx.length > 0);
  }

  #showReplicas(slot, nodes, cells) {
    const times = Object.values(slot.at).flatMap((replica) => [replica.accepted, replica.chosen, replica.applied]).filter(Boolean);
    const start = Math.min(...times);
    const sinceStart = (ts) => (ts ? `+${millis((ts - start) / 1000)}` : "–");
    find("[data-slot=rows]", this.root).replaceChildren(...nodes.map((node, index) => {
      const stageTimes = slot.at[node.id] ?? {};
      const { stage, b: replicaBallot } = cells[index];
      const row = make("tr", {}, make("th", { scope: "row" }, `n${node.id}`),
        make("td", { class: "nowrap" }, stage ? `${GLYPHS[stage]} ${stage}` : "–"),
        make("td", { class: "num" }, replicaBallot ? ballot(replicaBallot) : "–"),
        ...["accepted", "chosen", "applied"].map((name) => make("td", { class: "num" }, sinceStart(stageTimes[name]))));
      attribute(row, "data-stage", stage);
      return row;
    }));
  }
}

const shortTxId = (tx) => (tx.length > 14 ? `${tx.slice(0, 8)}…${tx.slice(tx.indexOf("-"))}` : tx);

function noteFor(slotNumber, slot, { isGone, newer }, nodes) {
  if (!slotNumber) return "Choose a slot in the grid.";
  const isChosen = nodes.some(({ watermark }) => slotNumber <= watermark);
  if (!slot && isChosen) return "It is chosen. This page keeps the steps of recent slots only: move the time bar back to when it was decided.";
  if (!slot) return "No node has proposed it yet.";
  if (isGone) return "It has left the grid. This is its last known state.";
  if (newer === 0) return "";
  return `This is the newest slot whose steps are all reported. The cluster has chosen ${count(newer)} more since.`;
}
