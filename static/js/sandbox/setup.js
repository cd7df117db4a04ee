/** The forms that choose what a sandbox plays: its size, the variants of a bank, and the rules of One value. */

import { find, findAll, show, text } from "../base/dom.js";
import { linkText } from "./link.js";

const ONE = "one";
const ONE_NODES_MIN = 3;
const SEVERAL_CLUSTERS = /^[2-9]x|_/;

export class SetupForms {
  /** @param {(setup: object) => void} playWith plays the same moves again, when a rule or a variant is switched */
  constructor({ size, rules, switches, vary, variants }, playWith) {
    Object.assign(this, { size, rules, switches, vary, variants, apart: find("optgroup", size) });
    size.addEventListener("change", () => {
      const { clusters, nodes } = size.elements;
      const one = {
        one: nodes.value < ONE_NODES_MIN ? String(ONE_NODES_MIN) : nodes.value,
        rule: this.setup.one && this.setup.rule,
      };
      const bank = { bank: `${clusters.value}x${nodes.value[0]}`, variant: clusters.value > 1 && this.setup.variant };
      location.hash = linkText(clusters.value === ONE ? one : bank);
    });
    variants.addEventListener("change", () => {
      const on = findAll("input:checked", variants).map(({ value }) => value);
      const { bank, rule } = this.setup;
      playWith({ bank, rule, variant: on.join() });
    });
    switches.addEventListener("change", () => {
      const off = findAll("input:not(:checked)", switches).map(({ value }) => value);
      playWith({ one: this.setup.one, rule: off.join() });
    });
  }

  /** Returns whether the size is offered, which it is not where a title stands. */
  show(setup, hasTitle) {
    const { size, rules, switches } = this;
    this.setup = setup;
    const values = setup.one ? [ONE, setup.one] : /^(\d)x(\d)$/.exec(setup.bank)?.slice(1);
    const isOffered = !hasTitle && Boolean(values);
    show(size, isOffered);
    // Safari would list a group that is only hidden.
    if (!setup.one) this.apart.remove();
    else if (!this.apart.isConnected) size.elements.nodes.append(this.apart);
    if (values) [size.elements.clusters.value, size.elements.nodes.value] = values;
    text(find("span", size), setup.one ? "on" : "of");
    for (const option of size.elements.nodes.options)
      option.disabled = Boolean(setup.one) && option.value < ONE_NODES_MIN;
    show(rules, Boolean(setup.one) && !setup.goal);
    for (const box of findAll("input", switches)) box.checked = !setup.rule?.split(",").includes(box.value);
    this.#showVariants(setup);
    return isOffered;
  }

  #showVariants({ bank = "", variant, goal, kept }) {
    const on = variant ? variant.split(",") : [];
    show(this.vary, SEVERAL_CLUSTERS.test(bank) && !goal && !kept);
    this.vary.classList.toggle("button-main", on.length > 0);
    for (const box of findAll("input", this.variants)) box.checked = on.includes(box.value);
  }
}
