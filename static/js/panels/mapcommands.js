/** The buttons below the live map, and those that are folded into *More*. */

import { find, findAll, show, text } from "../base/dom.js";
import { count } from "../base/format.js";
import { sitePath } from "../base/site.js";
import { hasNothingToGain } from "../map/atrest.js";
import { situationOf } from "../map/story.js";
import { placeAt } from "./steering.js";

const AFTERWARDS = ["live", "more", "save", "again"];

/** The commands of each situation. `isMovable` says that its accounts are where a plan or an undo expects them. */
const COMMANDS = {
  rest: ({ now }) => ["terms", "plan", "redistribute", now?.few && "few"],
  planning: () => ["abort"],
  starting: () => [],
  waiting: ({ isMovable }) => ["live", "more", "save", isMovable && "apply"],
  moving: () => ["pause"],
  paused: () => ["abort", "resume"],
  ending: () => [],
  refused: ({ run }) => [...AFTERWARDS, run.own_traffic || run.cause === "down" ? "anew" : "own"],
  result: ({ isMovable }) => [...AFTERWARDS, "anew", isMovable && "rollback"],
};

export class MapCommands {
  constructor(root) {
    this.root = root;
    // The site replaces the form's content when the bank gains a cluster.
    root.addEventListener(
      "toggle",
      ({ target, newState }) =>
        target.id === "map-folded" && newState === "open" && placeAt(target, this.#button("more")),
      { capture: true },
    );
    root.addEventListener("click", ({ target }) =>
      target.closest("#map-folded button")?.closest("[popover]").hidePopover(),
    );
  }

  #button(command) {
    return find(`[data-command=${command}]`, this.root);
  }

  update(content, state) {
    const { run, now } = content;
    const shown = [...COMMANDS[situationOf(run)](content), state === "groups" && "by-hand"];
    for (const button of findAll("[data-command]", this.root)) show(button, shown.includes(button.dataset.command));
    if (shown.includes("rollback"))
      this.#button("rollback")?.setAttribute("formaction", sitePath(`redistributions/${run.id}/rollback/`));
    if (shown.includes("few") && this.#button("few"))
      text(this.#button("few"), `Move only my ${count(new Set(now.few.transfers.flat()).size)} accounts`);
    find("#map-commands > [data-command=redistribute]")?.classList.toggle("button-main", !hasNothingToGain(content));
  }
}
