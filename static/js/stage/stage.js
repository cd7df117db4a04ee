/**
 * The stage: a picture of nodes, messages, logs and accounts, and one sentence. It needs no site and no store. Its
 * markup is templates/partials/stage.html.
 *
 * @typedef {object} Scene
 * @property {Cluster[]} clusters
 * @property {{id: string, from: number | "client", to: number | "client", label: string, type?: string, cargo?: string[],
 *   look?: "ask" | "reply" | "twopc" | "client", lost?: boolean, isOld?: boolean, title?: string}[]} [messages] those on their way; an
 *   id names one trip, and an old one left in an earlier beat
 * @property {{text: string, title?: string, node?: number, outcome?: string}} [client]
 * @property {{from: number, to: number, label?: string}[]} [arcs] two-phase commit or a migration
 * @property {Record<string, string>} [faults] words on a link, such as `{"1>2": "cut"}`
 * @property {string[]} [healed] links that have just begun to work again
 * @property {Record<string, number>} [rates] messages per second on a link
 * @property {number[]} [open] the clusters to show large, if not all; `active` is preferred when they do not fit
 * @property {boolean} [waits] the messages wait on their links, each with an arrow to its receiver. On such a board a node, cell or
 *   message may have a `hue` of its own, a cell a `note` and a `title`, a message a `short` label, and a message or the client a `tone`
 * @property {boolean} [hasBand] keeps room above the clusters, for a client, an arc or the page's own form
 *
 * @typedef {object} Cluster
 * @property {number} id
 * @property {{id: number, name?: string, state: string, role: string, note?: string, tone?: "bad", timer?: number | null,
 *   votes?: number[], cells?: Record<number, {label: string, state: "accepted" | "chosen" | "conflict" | "unknown"}>}[]} nodes `state` is "up" or a
 *   fault, and `timer` the share of the election timeout that is left
 * @property {number[]} slots the columns of the logs; those up to `last` are preferred. Without any, there are no logs
 * @property {number[]} [own] the slots that matter; the others are dimmed
 * @property {number} [slot] the slot in hand, which is framed; in red and with these words if there is a `mark`
 * @property {{id: number, name?: string, balance?: number, was?: number, locked?: boolean, tone?: "bad", text?: string, tag?: string,
 *   isAbsent?: boolean, isNew?: boolean}[]} [accounts] `text` replaces the balance, `isAbsent` draws a card that the cluster does not own,
 *   and `isNew` one that has just changed
 * @property {boolean} [hasCardRow] keeps room for accounts, so that the nodes stay where they are when some appear; `hasCard` for one
 * @property {string} [note] below the name; red with `tone: "bad"`
 */

import { find } from "../dom.js";
import { Picture } from "./picture.js";
import { BeatPlayer } from "./player.js";

export class Stage {
  /**
   * @param {Partial<Record<"node" | "link" | "slot" | "message", (id: string, element: Element) => void>>} onPick
   *   A link's id is "1 2", and a slot's is "<cluster> <slot>". Things without a handler are not controls.
   */
  constructor(root, onPick = {}) {
    this.root = root;
    this.picture = new Picture(find("[data-picture]", root), onPick);
    this.player = new BeatPlayer(root, ({ scene }, isNext) => this.picture.show(scene, isNext));
  }

  /** Show one scene. With `travels`, messages move from the scene before. */
  show(scene, caption, { travels = false, note = "" } = {}) {
    this.player.close();
    this.player.say(caption, note);
    this.picture.show(scene, travels);
  }

  /** Play beats, each `{scene, caption, phase?}`. The options are those of `BeatPlayer.open`. */
  play(beats, options) {
    this.picture.opened = null;
    this.player.open(beats, options);
  }
}
