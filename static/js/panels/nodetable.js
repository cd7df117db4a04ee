/** Keeps the table of nodes and each node's panel up to date. The server renders both. */

import { FIGURES } from "../base/declared.js";
import { attribute, fields, findAll, show, text } from "../base/dom.js";
import { ballot, count } from "../base/format.js";
import { afterPress } from "../base/press.js";
import { actionsFor, lagOf, leaderSentence, rangeWords, stateWord } from "../feed/select.js";

const ORDER = ["fail", "kill", "pause", "recover", "restart", "resume"];
const REMEDIES = { down: "restart", failed: "recover", paused: "resume" };

/** @returns {(view: object) => void} */
export function startNodes() {
  const clusters = findAll("[data-cluster-row]").map((element) => ({ id: element.dataset.clusterRow, parts: fields(element) }));
  const nodes = findAll("[data-node-row], [data-drawer]").map((element) => ({
    id: element.dataset.nodeRow ?? element.dataset.drawer, element, parts: fields(element), forms: findAll("[data-act]", element),
  }));
  let [owners, births] = [null, null];
  return (view) => {
    for (const { id, parts } of clusters.filter((row) => row.id in view.clusters)) {
      text(parts.leader, leaderSentence(view, view.clusters[id]));
      if (view.owners !== owners || view.births !== births) text(parts.range, rangeWords(view, view.clusters[id]));
    }
    ({ owners, births } = view);
    for (const row of nodes.filter(({ id }) => id in view.nodes)) showNode(view, view.nodes[row.id], row);
  };
}

function showNode(view, node, { element, parts, forms }) {
  const word = stateWord(view, node);
  const hasChanged = element.dataset.state !== node.up;
  attribute(element, "data-state", node.up);
  text(parts["state-tag"], word);
  attribute(parts["state-tag"], "class", `tag${word === "leader" ? " tag-good" : ""}${["up", "unknown"].includes(node.up) ? "" : " tag-bad"}`);
  text(parts.ballot, ballot(node.ballot));
  text(parts.follows, node.leader ? `n${node.leader}` : "no node");
  for (const name of FIGURES) text(parts[name], count(name === "lag" ? lagOf(view, node) : (node[name] ?? 0)));
  parts.watermark.style.setProperty("--share", node.watermark / Math.max(1, node.watermark, view.clusters[node.cluster].watermark));
  if (hasChanged) afterPress(element, () => showActions(node, element, forms));
}

/** What brings a node back stands first, and then the faults. */
function showActions(node, element, forms) {
  const actions = actionsFor(node);
  const rankOf = ({ dataset: { act } }) => (act === REMEDIES[node.up] ? -1 : ORDER.indexOf(act));
  const hadFocus = forms.some((form) => form.contains(document.activeElement));
  for (const form of forms) show(form, actions.includes(form.dataset.act));
  forms[0]?.parentElement.append(...forms.toSorted((a, b) => rankOf(a) - rankOf(b)));
  if (hadFocus) element.focus({ preventScroll: true });
}
