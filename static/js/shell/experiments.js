/** The banner that lists running experiments. An experiment, such as a scenario, has exclusive use of the bank. */

import { find, findAll, make, show, text } from "../base/dom.js";
import { morph } from "../base/morph.js";

/**
 * @param {object} view the displayed state
 * @param {boolean} isLive false in a recording, whose experiments are over
 */
export function showExperiments(view, isLive) {
  const running = view.experiments ?? [];
  const list = find("[data-experiments]");
  if (!list) return;
  const runningTitle = isLive ? "On this bank now" : "Ran at this moment";
  text(find("[data-experiments-title]"), running.length ? runningTitle : "See the result of");
  // A finished experiment stays listed until the next page load, so that the layout does not shift.
  for (const button of findAll("button", list)) button.disabled = running.length === 0;
  if (!running.length) return;
  show(find("#experiments"), true);
  const key = running.map(({ path, title }) => `${path} ${title}`).join("|");
  if (list.dataset.shown === key) return;
  list.dataset.shown = key;
  morph(list, running.map((experiment) =>
    make("li", {}, make("a", { href: experiment.path }, experiment.title), isLive ? endButton(experiment) : "")));
}

const endButton = ({ path, title }) =>
  make("button", { class: "button button-s", type: "submit", name: "page", value: path }, "End", make("span", { class: "unseen" }, `: ${title}`));
