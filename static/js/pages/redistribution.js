/**
 * The page of one redistribution. It charts the share of cross-shard transactions, and animates the hypergraph of
 * the traffic as the plan moves accounts between clusters. Accounts are the vertices, and transactions are the
 * hyperedges, or "nets". A vertex's "home" is its cluster.
 */

import { attribute, colour, find, show, text } from "../dom.js";
import { count } from "../format.js";
import { CourseChart } from "../parts/coursechart.js";
import { netWeights, prepareAnimation, homesAfter, positions } from "../parts/hypergraph.js";
import { ShareChart } from "../parts/sharechart.js";
import { Stepper } from "../parts/stepper.js";
import { read, repeat } from "../rest.js";

const POLL_MS = 1_000;
const HUE_COUNT = 6;
/** Room for the name of a cluster beside its accounts. */
const LABEL_PX = 20;
/** The animation lasts this long, and shows the moves in at most this many batches. */
const ANIMATION_MS = 8_000;
const BATCHES_MAX = 60;
/** How long an account takes to slide to its new position. */
const GLIDE_MS = 220;
const hue = (cluster) => `--c${((cluster - 1) % HUE_COUNT) + 1}`;
const reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");

/**
 * Draws the hypergraph on a canvas. Only a subset of the accounts is drawn. `film` holds the moves of those accounts,
 * and `movesShown` counts how many of them the picture includes so far.
 */
class Graph {
  constructor(canvas, { snapshot }, redistribution, onShown) {
    this.canvas = canvas;
    this.planMoveCount = redistribution.moves.length;
    /** Called with the number of the plan's moves drawn so far. */
    this.onShown = onShown;
    this.snapshot = snapshot;
    this.film = prepareAnimation(snapshot, redistribution.moves);
    this.clusters = [...new Set([
      ...this.film.homes, ...this.film.moves.map(({ to }) => to),
    ])].sort((a, b) => a - b);
    this.movesShown = 0;
    this.glideFrom = null;
    new ResizeObserver(() => this.draw()).observe(canvas);
    this.draw();
  }

  /** Show the state after the first `moveCount` moves of `film`. Animate unless reduced motion is preferred. */
  show(moveCount) {
    const oldPositions = this.currentPositions();
    this.movesShown = Math.min(moveCount, this.film.moves.length);
    const isComplete = this.movesShown === this.film.moves.length;
    const planMovesShown = isComplete ? this.planMoveCount : this.film.moves[this.movesShown - 1]?.at;
    this.onShown(planMovesShown ?? 0);
    this.glideFrom = reducedMotion.matches ? null : oldPositions;
    this.glideStartedAt = performance.now();
    this.#animate();
  }

  currentPositions() {
    return positions(homesAfter(this.film, this.movesShown), this.clusters);
  }

  play() {
    const total = this.film.moves.length;
    const batchSize = Math.max(1, Math.ceil(total / BATCHES_MAX));
    clearInterval(this.timer);
    this.show(0);
    this.timer = setInterval(() => {
      if (this.movesShown >= total) clearInterval(this.timer);
      else this.show(this.movesShown + batchSize);
    }, ANIMATION_MS / Math.ceil(total / batchSize || 1));
  }

  #animate() {
    const glideProgress = this.glideFrom ? Math.min(1, (performance.now() - this.glideStartedAt) / GLIDE_MS) : 1;
    this.draw(glideProgress);
    if (glideProgress < 1) requestAnimationFrame(() => this.#animate());
    else this.glideFrom = null;
  }

  draw(glideProgress = 1) {
    const { canvas } = this;
    const ratio = devicePixelRatio;
    canvas.width = canvas.clientWidth * ratio;
    canvas.height = canvas.clientHeight * ratio;
    const context = canvas.getContext("2d");
    const radius = Math.min(canvas.width, canvas.height) / 2 - LABEL_PX * ratio;
    const homes = homesAfter(this.film, this.movesShown);
    const targets = positions(homes, this.clusters);
    const pixels = targets.map(([x, y], vertex) => {
      const [fromX, fromY] = this.glideFrom?.[vertex] ?? [x, y];
      return [canvas.width / 2 + radius * (fromX + (x - fromX) * glideProgress),
        canvas.height / 2 + radius * (fromY + (y - fromY) * glideProgress)];
    });
    const maxWeight = Math.max(1, ...this.snapshot.nets.map(([weight]) => weight));
    // Nets that cross clusters are drawn last, on top of the others.
    for (const isCrossingPass of [false, true]) {
      context.strokeStyle = colour(isCrossingPass ? "--bad" : "--line-strong");
      for (const [weight, ...vertices] of this.snapshot.nets) {
        const isCrossing = vertices.some((vertex) => homes[vertex] !== homes[vertices[0]]);
        if (isCrossing !== isCrossingPass) continue;
        context.globalAlpha = isCrossing ? 0.35 + 0.4 * (weight / maxWeight) : 0.25;
        context.lineWidth = ratio * (isCrossing ? 1.4 : 0.6);
        context.beginPath();
        for (const vertex of vertices.slice(1)) {
          context.moveTo(...pixels[vertices[0]]);
          context.lineTo(...pixels[vertex]);
        }
        context.stroke();
      }
    }
    context.globalAlpha = 1;
    const dotRadius = Math.max(1.6, Math.min(4, 60 / Math.sqrt(homes.length + 1))) * ratio;
    for (const cluster of this.clusters) {
      context.fillStyle = colour(hue(cluster));
      context.beginPath();
      homes.forEach((home, vertex) => {
        if (home !== cluster) return;
        context.moveTo(pixels[vertex][0] + dotRadius, pixels[vertex][1]);
        context.arc(pixels[vertex][0], pixels[vertex][1], dotRadius, 0, 2 * Math.PI);
      });
      context.fill();
    }
    this.#drawLabels(context, radius, ratio);
    this.#describe(homes);
  }

  #drawLabels(context, radius, ratio) {
    context.fillStyle = colour("--text");
    context.font = `600 ${12 * ratio}px Inter Variable, sans-serif`;
    context.textAlign = "center";
    context.textBaseline = "middle";
    const { width, height } = this.canvas;
    const labelRadius = radius + (LABEL_PX / 2) * ratio;
    this.clusters.forEach((cluster, i) => {
      const angle = -Math.PI / 2 + (2 * Math.PI * i) / this.clusters.length;
      context.fillText(`C${cluster}`, width / 2 + labelRadius * Math.cos(angle), height / 2 + labelRadius * Math.sin(angle));
    });
  }

  #describe(homes) {
    const { across, all } = netWeights(this.snapshot.nets, homes);
    const percentAcross = all ? (100 * across) / all : 0;
    const moveCount = this.film.moves.length;
    const description = `${count(homes.length)} of ${count(this.snapshot.vertices_total)} accounts with traffic, `
      + `${count(this.snapshot.nets.length)} ties. After ${count(this.movesShown)} of their ${count(moveCount)} moves `
      + `${percentAcross.toFixed(1)} % of the shown ties cross clusters (bold).`;
    text(find("[data-graph=text]"), description);
    attribute(this.canvas, "aria-label", description);
  }
}

/** @param {{store: import("../store.js").Store, onTheme: (listener: () => void) => void}} shell */
export function start({ store, onTheme }) {
  const key = find("[data-redistribution]").dataset.redistribution;
  const stepper = new Stepper(key);
  store.subscribe((view) => stepper.update(view));
  const shareChart = new ShareChart(find("[data-share]"));
  const playButton = find("[data-graph=play]");
  let graph = null;
  let courseChart = null;
  show(playButton, false);
  playButton.addEventListener("click", () => graph?.play());
  onTheme(() => {
    shareChart.draw();
    graph?.draw();
    courseChart?.draw();
  });

  async function loadGraph(redistribution) {
    const levels = await read(`redistributions/${key}/levels/`);
    if (!levels.snapshot?.vertices?.length) return;
    // `course` is the plan's cost and balance as its moves are made.
    if (levels.course.length) courseChart = new CourseChart(find("[data-course]"), levels.course);
    graph = new Graph(find("[data-graph=canvas]"), levels, redistribution, (movesMade) => courseChart?.show(movesMade));
    show(playButton, redistribution.moves.length > 0);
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
    shareChart.update(redistribution);
    if (!graph && redistribution.moves.length) await loadGraph(redistribution);
    if (graph && ["running", "done", "aborted", "failed"].includes(redistribution.status)) {
      const { moved, total } = redistribution.progress;
      graph.show(Math.round((graph.film.moves.length * moved) / Math.max(1, total)));
    }
    return !["done", "refused", "failed", "aborted"].includes(redistribution.status);
  }, POLL_MS, (error) => text(find("[data-share-text]"), error.message));
}
