/** Draws the transfers of a `MapPicture` (motion.js) between its dots, wherever those are at the moment. */

import { isCut } from "./dots.js";
import { centreOf, drawHull, examplesOf, FEW_NETS, weighed } from "./nets.js";
import { along } from "./paint.js";

export const TIES_MAX = 420;

/** Of one frame. */
export class TieDrawing {
  constructor(view) {
    const { paint, marks, scene, layout, box, hubSizes } = view;
    Object.assign(this, { view, paint, marks, scene, layout, box, hubSizes });
  }

  /**
   * @param {number} visible from 0 to 1
   * @param {(tie: object) => number} grown how much of a tie is drawn, from 0 to 1
   */
  draw(visible, grown) {
    const { focus, ties } = this.view;
    const { paint, scene, box } = this;
    const strength = Math.min(1, Math.sqrt(40 / (ties.length + 1)));
    const style = {
      alpha: visible * strength * (box.width < 600 ? 0.7 : 1),
      width: ties.length < 40 ? 2.2 : 1 / paint.ratio,
    };
    if (style.width < 1) style.alpha = Math.min(1, 1.5 * style.alpha);
    if (focus) this.#drawNets(focus.nets, { alpha: 1, width: 2 });
    else if (scene.picture.verdict === "few") this.#drawNets(weighed(ties.map(({ ends }) => ends)), style);
    else if (visible > 0 && !scene.flows) this.#drawSample(style, visible, grown);
    for (const tie of focus || scene.flows ? [] : this.view.ambientTies) {
      if (grown(tie))
        this.#drawTie(tie.ends, { colour: paint.colours.muted, alpha: 0.35 * visible, width: 1, end: grown(tie) });
    }
  }

  get #isCrowded() {
    const { frame, state, newerTies = [] } = this.scene;
    return Boolean(this.layout.lens || frame) || state === "move" || newerTies.length > 0;
  }

  #drawSample(style, visible, grown) {
    const {
      paint,
      scene,
      box,
      view: { ties },
    } = this;
    // A red line is equally strong however many there are, so that more across never looks like less.
    const red =
      scene.state === "traffic" && box.width >= 600
        ? { ...style, alpha: Math.max(style.alpha, Math.min(1, 0.55 * paint.ratio) * visible) }
        : style;
    // While accounts move, half of the ties leave them room and time.
    const drawn = (scene.state === "move" ? ties.slice(-TIES_MAX / 2) : ties).filter(grown);
    const { lines = [], hulls = [] } = Object.groupBy(drawn, ({ ends }) => (ends.length > 2 ? "hulls" : "lines"));
    const colour = scene.isUndivided ? paint.colours.muted : undefined;
    for (const tie of lines)
      this.#drawTie(tie.ends, { ...(isCut(tie.ends, scene.owners) ? red : style), end: grown(tie), colour });
    if (!this.#isCrowded) this.#drawExamples(hulls, visible);
    this.#drawNets(weighed(scene.newerTies ?? []), { alpha: visible, width: 3.5 });
  }

  #emphasisOf(payer, payee, crosses) {
    if (this.scene.arrange) return crosses ? 0.7 : 0.2;
    const ofHubs = this.hubSizes.has(payer) || this.hubSizes.has(payee) ? 1.9 : 0.6;
    return (crosses ? 1 : 0.7) * (this.hubSizes.size === 0 ? 1 : ofHubs);
  }

  /** Red is for a transfer between clusters, and for nothing else. */
  #drawTie(ends, { alpha, width, end = 1, colour }) {
    const { paint } = this;
    if (ends.length > 2) {
      this.#drawHull(ends, { alpha: alpha * end, width });
      return;
    }
    const [payer, payee] = ends;
    const [a, b] = [this.marks[payer], this.marks[payee]];
    const crosses = a.owner !== b.owner;
    const stroke = colour ?? (crosses ? paint.colours.crosses : paint.hue(a.owner));
    const from = this.view.onScreen(a);
    const via = this.view.onScreen(this.layout.bend(a.owner, b.owner, a, b));
    const to = this.view.onScreen(b);
    const emphasis = this.#emphasisOf(payer, payee, crosses);
    paint.way(from, via, to, { stroke, alpha: Math.min(1, emphasis * alpha), width, end });
    if (end < 1)
      paint.circle(
        paint.air,
        { x: along(from.x, via.x, to.x, end), y: along(from.y, via.y, to.y, end), r: 1.4 + width },
        { fill: stroke },
      );
  }

  /** Its accounts are drawn large, since the hull also covers strangers. */
  #drawHull(ends, { alpha, width, standsOut }) {
    const { paint, marks } = this;
    const pins = ends
      .map((dot) => this.view.onScreen(marks[dot]))
      .map((at, index) => ({ ...at, r: Math.max(5.5, this.view.radiusOf(ends[index], at.r)) }));
    const rim = 5 + Math.max(...pins.map(({ r }) => r));
    drawHull(paint, pins, { crosses: isCut(ends, this.scene.owners), rim, alpha, width, standsOut });
    pins.forEach((pin, index) =>
      paint.circle(paint.air, pin, {
        fill: paint.hue(marks[ends[index]].owner),
        stroke: paint.colours.surface,
        width: 1.5,
        alpha,
      }),
    );
    return pins;
  }

  /** Many hulls would hide each other, so one cut and one whole net stand for them. Only the traffic has labels. */
  #drawExamples(hulls, alpha) {
    const { paint, scene, box } = this;
    const isLabelled = scene.state === "traffic";
    const style = { alpha, width: 2.5, standsOut: isLabelled && scene.layout === "traffic" };
    const examples = examplesOf(hulls, scene.owners, (dot) => this.marks[dot].seat);
    const [cut, whole] = examples.map((net) => net && this.#drawHull(net.ends, style));
    if (!isLabelled || alpha < 1) return;
    const label = (words, { x, y }) =>
      paint.label(words, paint.labelBox(words, { x, y: y - box.unit, r: 0 }, box.unit));
    if (cut) label(`a cut net of ${cut.length} accounts`, centreOf(cut));
    if (!whole) return;
    // A whole net may be too small to write on. Its label stands inwards, away from the cluster's name.
    const land = this.view.onScreen(this.layout.lands.get(scene.owners[examples[1].ends[0]]));
    const side = Math.sign(land.y - centreOf(whole).y) || 1;
    const { x, y, r } = whole.toSorted((a, b) => side * (b.y - a.y))[0];
    label(`a whole net of ${whole.length} accounts`, { x, y: y + side * (r + 6 + box.unit) });
  }

  /** Each is drawn once. A few have their weights written on them. */
  #drawNets(nets, style) {
    const { paint, box } = this;
    const paleness = Math.min(1, Math.sqrt(2 / nets.filter(({ ends }) => ends.length > 2).length));
    for (const { ends } of nets)
      this.#drawTie(ends, ends.length > 2 ? { ...style, alpha: paleness * style.alpha } : style);
    for (const { ends, weight } of nets.length <= FEW_NETS ? nets.filter((net) => net.weight > 1) : []) {
      const [a, b] = ends.map((dot) => this.marks[dot]);
      const via = this.layout.bend(a.owner, b.owner, a, b);
      const middle = (axis) =>
        ends.length > 2
          ? ends.reduce((sum, dot) => sum + this.marks[dot][axis], 0) / ends.length
          : along(a[axis], via[axis], b[axis], 0.5);
      const { x, y } = this.view.onScreen({ x: middle("x"), y: middle("y") });
      paint.label(`${weight}×`, paint.labelBox(`${weight}×`, { x, y: y - box.unit, r: 0 }, box.unit));
    }
  }
}
