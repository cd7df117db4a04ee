/** The forms that choose what a sandbox plays: its size, and in One value the rules that are off. */

import { find, findAll, show, text } from "../base/dom.js";
import { linkText } from "./link.js";

const ONE = "one";
const ONE_NODES_MIN = 3;

export class SetupForms {
  /** @param {() => string[]} movesSoFar those that are played again when a rule is switched */
  constructor({ size, rules, switches }, movesSoFar) {
    Object.assign(this, { size, rules, switches });
    size.addEventListener("change", () => {
      const { clusters, nodes } = size.elements;
      const one = { one: String(Math.max(ONE_NODES_MIN, nodes.value)), rule: this.setup.one && this.setup.rule };
      location.hash = linkText(clusters.value === ONE ? one : { bank: `${clusters.value}x${nodes.value}` });
    });
    switches.addEventListener("change", () => {
      const off = findAll("input:not(:checked)", switches).map(({ value }) => value);
      location.hash = linkText({ one: this.setup.one, rule: off.join(), moves: movesSoFar(), at: "end" });
    });
  }

  /** Returns whether the size is offered, which it is not where a title stands. */
  show(setup, hasTitle) {
    const { size, rules, switches } = this;
    this.setup = setup;
    const values = setup.one ? [ONE, setup.one] : /^(\d)x(\d)$/.exec(setup.bank)?.slice(1);
    const isOffered = !hasTitle && Boolean(values);
    show(size, isOffered);
    if (values) [size.elements.clusters.value, size.elements.nodes.value] = values;
    text(find("span", size), setup.one ? "on" : "of");
    for (const option of size.elements.nodes.options)
      option.disabled = Boolean(setup.one) && option.value < ONE_NODES_MIN;
    show(rules, Boolean(setup.one) && !setup.goal);
    for (const box of findAll("input", switches)) box.checked = !setup.rule?.split(",").includes(box.value);
    return isOffered;
  }
}
