/** The partitioner by hand: its beats, and a visitor's own moves, from which FM can go on. */

import { attribute, find, text } from "../base/dom.js";
import { beatsOf, ownBeats, recount } from "../partitioner/passes.js";
import { start as play } from "../partitioner/board.js";
import { toast } from "../shell/toasts.js";

const DRAG_PX = 6;

class ByHand {
  constructor(root) {
    this.root = root;
    this.lesson = JSON.parse(find("#hand-lesson").textContent);
    /** While it is the visitor's turn: where they started, and what they moved. */
    this.own = null;
    this.turnEnds = "Let FM go on";
    Object.assign(this, play(root, beatsOf(this.lesson), { account: (id) => this.wasDragged || this.move(Number(id)) }));
    this.picture.svg.addEventListener("pointerdown", (event) => this.#drag(event));
    addEventListener("popstate", () => location.search !== this.search && location.reload());
    this.search = location.search;
  }

  /** The side of each account in the picture, or at the start while the picture has no sides. */
  get sides() {
    const { members, sides, names } = this.picture.scene;
    return sides ? names.map((_, account) => sides[members.findIndex((all) => all.includes(account))]) : this.lesson.flat.passes[0].positions[0].sides;
  }

  #show(own) {
    this.own = own;
    const beats = own ? ownBeats(this.lesson, own.start, own.moved) : beatsOf(this.lesson);
    this.player.open(beats, { index: own?.moved.length ?? 0, plays: false });
    text(find("[data-do=turn]"), own ? this.turnEnds : "Try it yourself");
  }

  move(account) {
    const { start, moved } = this.own ? { ...this.own, moved: this.own.moved.slice(0, this.player.index) } : { start: this.sides, moved: [] };
    const { sides } = this;
    const isFull = recount({ ...this.lesson.flat, limit: this.lesson.limit }, sides).blocked.includes(account);
    this.#show({ start, moved: isFull ? moved : [...moved, account] });
    if (isFull) this.player.say(`Cluster ${this.lesson.clusters[1 - sides[account]]} is full. Move one of its accounts out first.`);
  }

  async turn() {
    if (!this.own) {
      this.#show({ start: this.lesson.flat.passes[0].positions[0].sides, moved: [] });
      return;
    }
    const url = new URL(location.pathname, location.href);
    const { nets, accounts, clusters } = this.lesson;
    url.search = `nets=${nets}&sides=${this.sides.join("")}&accounts=${accounts}&clusters=${clusters}`;
    attribute(this.root, "aria-busy", "true");
    try {
      const response = await fetch(url);
      if (!response.ok) throw new Error(`the site answered ${response.status}`);
      const moves = find("#hand-moves", new DOMParser().parseFromString(await response.text(), "text/html"));
      if (!moves) throw new Error("you are signed out");
      find("#hand-moves").replaceWith(moves);
      this.lesson = JSON.parse(find("#hand-lesson").textContent);
      history.pushState(null, "", url);
      this.search = location.search;
      this.#show(null);
      this.player.goto(1);
      this.player.play(true);
    } catch (error) {
      toast(`FM did not run: ${error.message}`, "bad");
    } finally {
      attribute(this.root, "aria-busy", null);
    }
  }

  #drag(down) {
    const { picture } = this;
    const account = Number(down.target.closest("[data-pick]")?.dataset.id);
    if (Number.isNaN(account) || down.button !== 0 || !picture.scene.sides || picture.scene.depth > 0) return;
    const isOver = new AbortController();
    const follow = (event) => {
      if (!picture.dragged && Math.hypot(event.x - down.x, event.y - down.y) < DRAG_PX) return;
      const { x, y } = new DOMPoint(event.x, event.y).matrixTransform(picture.svg.getScreenCTM().inverse());
      this.player.play(false);
      picture.dragged = { vertex: account, x, y };
      picture.svg.classList.add("is-dragged");
      picture.show(picture.scene);
    };
    const drop = ({ type, x }) => {
      isOver.abort();
      if (!picture.dragged) return;
      picture.dragged = null;
      picture.svg.classList.remove("is-dragged");
      const side = Number(x > find(".ground", picture.svg).getBoundingClientRect().right);
      if (type === "pointerup" && side !== this.sides[account]) this.move(account);
      else picture.show(picture.scene);
      // The click that ends a drag is no move.
      this.wasDragged = true;
      setTimeout(() => Object.assign(this, { wasDragged: false }));
    };
    for (const [type, listener] of [["pointermove", follow], ["pointerup", drop], ["pointercancel", drop]]) addEventListener(type, listener, isOver);
  }

  async save() {
    try {
      const { save } = await import("../stage/save.js");
      await save(this.root, this.player.beats, "../partitioner/board.js", ["hand"]);
    } catch (error) {
      toast(`Not saved: ${error.message}`, "bad");
    }
  }
}

export function start({ actions }) {
  const page = new ByHand(find("#stage"));
  Object.assign(actions, { turn: () => page.turn(), save: () => page.save() });
  return page;
}
