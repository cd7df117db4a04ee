/**
 * The page of one redistribution. It charts the share of cross-shard transactions, and animates the hypergraph of the
 * traffic (accounts are vertices, transactions are hyperedges or "nets") as the plan moves accounts between clusters.
 */

import { attribute, colour, find, show, text } from "../dom.js";
import { count } from "../format.js";
import { CourseChart } from "../parts/coursechart.js";
import { cut, film, homesAfter, positions } from "../parts/hypergraph.js";
import { ShareChart } from "../parts/sharechart.js";
import { Stepper } from "../parts/stepper.js";
import { read, repeat } from "../rest.js";

const POLL_MS = 1_000;
const HUES = 6;
/** Room for the name of a cluster beside its accounts. */
const LABEL_PX = 20;
/** Length of the animation, and its maximum number of batches. */
const ANIMATION_MS = 8_000;
const BATCHES = 60;
/** How long an account takes to slide to its new position. */
const GLIDE_MS = 220;
const hue = (cluster) => `--c${((cluster - 1) % HUES) + 1}`;
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

/**
 * Draws the hypergraph on a canvas. Only a subset of the accounts is drawn. `film` holds the moves of those accounts,
 * and `shown` counts how many of them the picture includes so far.
 */
class Graph {
  constructor(canvas, levels, redistribution, onShown) {
    this.canvas = canvas;
    this.total = redistribution.moves.length;
    /** Called with the number of the plan's moves drawn so far. */
    this.onShown = onShown;
    this.snapshot = levels.snapshot;
    this.film = film(levels.snapshot, redistribution.moves);
    this.clusters = [...new Set([
      ...this.film.homes, ...this.film.moves.map(({ to }) => to),
    ])].sort((a, b) => a - b);
    this.shown = 0;
    this.from = null;
    new ResizeObserver(() => this.draw()).observe(canvas);
    this.draw();
  }

  /** Show the state after the first `moves` moves of `film`. Animate unless the visitor prefers reduced motion. */
  show(moves) {
    const before = this.points();
    this.shown = Math.min(moves, this.film.moves.length);
    const last = this.shown === this.film.moves.length ? this.total : this.film.moves[this.shown - 1]?.at;
    this.onShown(last ?? 0);
    this.from = reducedMotion.matches ? null : before;
    this.since = performance.now();
    this.#frame();
  }

  points() {
    return positions(homesAfter(this.film, this.shown), this.clusters);
  }

  play() {
    const total = this.film.moves.length;
    const batch = Math.max(1, Math.ceil(total / BATCHES));
    clearInterval(this.timer);
    this.show(0);
    this.timer = setInterval(() => {
      if (this.shown >= total) clearInterval(this.timer);
      else this.show(this.shown + batch);
    }, ANIMATION_MS / Math.ceil(total / batch || 1));
  }

  #frame() {
    const share = this.from ? Math.min(1, (performance.now() - this.since) / GLIDE_MS) : 1;
    this.draw(share);
    if (share < 1) requestAnimationFrame(() => this.#frame());
    else this.from = null;
  }

  draw(share = 1) {
    const { canvas } = this;
    const ratio = devicePixelRatio;
    canvas.width = canvas.clientWidth * ratio;
    canvas.height = canvas.clientHeight * ratio;
    const context = canvas.getContext("2d");
    const size = Math.min(canvas.width, canvas.height) / 2 - LABEL_PX * ratio;
    const homes = homesAfter(this.film, this.shown);
    const goal = positions(homes, this.clusters);
    const at = goal.map(([x, y], place) => {
      const [fromX, fromY] = this.from?.[place] ?? [x, y];
      return [canvas.width / 2 + size * (fromX + (x - fromX) * share),
        canvas.height / 2 + size * (fromY + (y - fromY) * share)];
    });
    const heaviest = Math.max(1, ...this.snapshot.nets.map(([weight]) => weight));
    for (const crossing of [false, true]) {
      context.strokeStyle = colour(crossing ? "--bad" : "--line-strong");
      for (const [weight, ...ends] of this.snapshot.nets) {
        if (ends.some((end) => homes[end] !== homes[ends[0]]) !== crossing) continue;
        context.globalAlpha = crossing ? 0.35 + 0.4 * (weight / heaviest) : 0.25;
        context.lineWidth = ratio * (crossing ? 1.4 : 0.6);
        context.beginPath();
        for (const end of ends.slice(1)) {
          context.moveTo(...at[ends[0]]);
          context.lineTo(...at[end]);
        }
        context.stroke();
      }
    }
    context.globalAlpha = 1;
    const dot = Math.max(1.6, Math.min(4, 60 / Math.sqrt(homes.length + 1))) * ratio;
    for (const cluster of this.clusters) {
      context.fillStyle = colour(hue(cluster));
      context.beginPath();
      homes.forEach((home, place) => {
        if (home !== cluster) return;
        context.moveTo(at[place][0] + dot, at[place][1]);
        context.arc(at[place][0], at[place][1], dot, 0, 2 * Math.PI);
      });
      context.fill();
    }
    this.#labels(context, size, ratio);
    this.#describe(homes);
  }

  #labels(context, size, ratio) {
    context.fillStyle = colour("--text");
    context.font = `600 ${12 * ratio}px Inter Variable, sans-serif`;
    context.textAlign = "center";
    context.textBaseline = "middle";
    const { width, height } = this.canvas;
    const far = size + (LABEL_PX / 2) * ratio;
    this.clusters.forEach((cluster, i) => {
      const angle = -Math.PI / 2 + (2 * Math.PI * i) / this.clusters.length;
      context.fillText(`C${cluster}`, width / 2 + far * Math.cos(angle), height / 2 + far * Math.sin(angle));
    });
  }

  #describe(homes) {
    const { across, all } = cut(this.snapshot.nets, homes);
    const share = all ? (100 * across) / all : 0;
    const moves = this.film.moves.length;
    const words = `${count(homes.length)} of ${count(this.snapshot.vertices_total)} accounts with traffic, `
      + `${count(this.snapshot.nets.length)} ties. After ${count(this.shown)} of their ${count(moves)} moves `
      + `${share.toFixed(1)} % of the shown ties cross clusters (bold).`;
    text(find("[data-graph=text]"), words);
    attribute(this.canvas, "aria-label", words);
  }
}

/** @param {{store: import("../store.js").Store, onTheme: (listener: () => void) => void}} shell */
export function start({ store, onTheme }) {
  const key = find("[data-redistribution]").dataset.redistribution;
  const stepper = new Stepper(key);
  store.subscribe((view) => stepper.update(view));
  const chart = new ShareChart(find("[data-share]"));
  const button = find("[data-graph=play]");
  let graph = null;
  let course = null;
  show(button, false);
  button.addEventListener("click", () => graph?.play());
  onTheme(() => {
    chart.draw();
    graph?.draw();
    course?.draw();
  });

  async function loadGraph(redistribution) {
    const levels = await read(`redistributions/${key}/levels/`);
    if (!levels.snapshot?.vertices?.length) return;
    if (levels.course.length) course = new CourseChart(find("[data-course]"), levels.course);
    graph = new Graph(find("[data-graph=canvas]"), levels, redistribution, (made) => course?.show(made));
    show(button, redistribution.moves.length > 0);
  }

  repeat(async () => {
    const redistribution = await read(`redistributions/${key}/`);
    // Planning has finished. Reload, because the server renders the table of moves or the reason why there are none.
    if (find("[data-planning]") && redistribution.status !== "planning") {
      location.reload();
      return false;
    }
    // Without moves there is nothing to draw, and nothing is measured.
    show(find("[data-charts]"), redistribution.moves.length > 0);
    chart.update(redistribution);
    if (!graph && redistribution.moves.length) await loadGraph(redistribution);
    if (graph && ["running", "done", "aborted", "failed"].includes(redistribution.status)) {
      const { moved, total } = redistribution.progress;
      graph.show(Math.round((graph.film.moves.length * moved) / Math.max(1, total)));
    }
    return !["done", "refused", "failed", "aborted"].includes(redistribution.status);
  }, POLL_MS, (error) => text(find("[data-share-text]"), error.message));
}
