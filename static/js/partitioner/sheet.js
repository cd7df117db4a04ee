/** The table of a pass on the board. It is HTML, and lies where the panels would be. Its rows scroll, so that the list of nets stays in view. */

import { attribute, find, make, show, text } from "../base/dom.js";
import { canGoOn, netsInWords, tableOf } from "./table.js";

export class Sheet {
  constructor(root) {
    this.rows = make("div", { tabindex: 0, role: "group", "aria-label": "The table of the pass" });
    this.more = make("small", { "aria-hidden": "true" });
    this.netList = make("p", { tabindex: 0 });
    this.element = make("div", { class: "hand-sheet", hidden: "" }, this.rows, this.more, this.netList);
    this.rows.addEventListener("scroll", () => this.#sayWhatIsHidden());
    root.append(this.element);
  }

  show(scene, onKeep) {
    const { element, rows } = this;
    const { table, names, chosen } = scene;
    /** Whether the best prefix is to be chosen now. */
    this.isWhole = Boolean(table) && table.kept === undefined && !Number.isInteger(chosen) && !canGoOn(table, names);
    show(element, Boolean(table));
    attribute(element, "data-short", Number.isInteger(chosen) && "");
    attribute(element, "data-whole", this.isWhole && "");
    if (!table) return;
    const focused = element.contains(document.activeElement) && document.activeElement.dataset.keep;
    rows.replaceChildren(tableOf(table, names, "The pass", onKeep));
    text(this.netList, netsInWords(scene));
    if (focused) find(`[data-keep="${focused}"]`, element)?.focus();
  }

  /** Scroll to the row that was picked, or else to the newest; a whole pass is read from its start. */
  fit(isNarrow) {
    const { element, rows } = this;
    attribute(element, "data-narrow", isNarrow && "");
    if (element.hidden) return;
    const picked = find("[data-row=kept], [data-row=refused]", rows);
    const row = picked ?? find(this.isWhole ? "caption" : "tbody tr:last-child", rows);
    rows.scrollTop += row.getBoundingClientRect().bottom - rows.getBoundingClientRect().top - rows.clientHeight;
    // Below an exercise's banner, the table may be under the bar.
    if (isNarrow && (picked || this.isWhole)) (picked ?? rows).scrollIntoView({ block: "nearest" });
    this.#sayWhatIsHidden();
  }

  #sayWhatIsHidden() {
    const { scrollTop, scrollHeight, clientHeight, scrollWidth, clientWidth } = this.rows;
    const pixelsBeyond = {
      "↑": scrollTop,
      "↓": scrollHeight - clientHeight - scrollTop,
      "↔": scrollWidth - clientWidth,
    };
    const arrows = Object.keys(pixelsBeyond).filter((arrow) => pixelsBeyond[arrow] > 2);
    text(this.more, arrows.length > 0 ? `Scroll for more ${arrows.join(" ")}` : "");
  }
}
