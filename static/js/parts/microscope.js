/**
 * Plays one transaction in slow motion: the client, leaders and replicas, and the messages between them.
 *
 * This module only draws. static/js/microscope.js computes the "scene": what is visible at one moment. The input is a
 * `chart` from static/js/waterfall.js. Its `rows` are the transaction's steps, and its `lanes` the client and the nodes.
 * `progress` is the playback position from 0 to 1, and `at` is real time in milliseconds.
 */

import { attribute, find, show, svg, text } from "../dom.js";
import { millis } from "../format.js";
import { realTimeAt, pace, playbackPositionAt, sceneAt } from "../microscope.js";
import { MARKS, MESSAGES, PHASES } from "../waterfall.js";
import { GLYPHS } from "./waterfall.js";

const WIDTH = 360;
const CLIENT_Y = 26;
const LEADER_Y = 112;
const REPLICA_Y = 196;
const ROW_HEIGHT = 44;
const REPLICAS_PER_ROW = 4;
const LEADER_RADIUS = 24;
const REPLICA_RADIUS = 15;
/** With reduced motion, playback jumps between steps at this interval. */
const STEP_SECONDS = 1.2;
/** The number of positions of the slider. */
const SLIDER_STEPS = 1_000;
/** Gap between a node and a message that is about to leave. */
const GAP = 8;
/** A label is to the right of its message. Beyond this share of the picture's width, it flips to the left. */
const LABEL_FLIP_SHARE = 0.65;

export class Microscope {
  /**
   * @param {HTMLElement} root
   * @param {(at: number, step: number) => void} onMove called with the time shown and the index of the last step reached
   * @param {(isPlaying: boolean) => void} onPlayingChange called when playback starts or stops
   */
  constructor(root, onMove, onPlayingChange) {
    this.root = root;
    this.onMove = onMove;
    this.onPlayingChange = onPlayingChange;
    this.stage = find("[data-microscope-stage]", root);
    this.playButton = find("[data-microscope-play]", root);
    this.slider = find("[data-microscope-position]", root);
    this.speedInput = find("[data-microscope-speed]", root);
    this.reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");
    this.chart = null;
    this.progress = 0;
    this.isPlaying = false;
    this.lastFrameAt = 0;
    this.secondsOnStep = 0;
    this.frameRequest = 0;
    this.playButton.addEventListener("click", () => (this.isPlaying ? this.pause() : this.#start()));
    this.slider.addEventListener("input", () => {
      this.pause();
      this.#seek(Number(this.slider.value) / SLIDER_STEPS);
    });
  }

  /** Show an updated chart, keeping the current moment. */
  update(chart) {
    const at = this.chart ? realTimeAt(this.pacing, this.progress) : -Infinity;
    this.chart = chart;
    this.pacing = pace(chart);
    this.progress = playbackPositionAt(this.pacing, at);
    this.#buildPicture();
    this.#drawScene();
    show(this.root, chart.rows.length > 1);
  }

  /** Clear the current transaction. */
  clear() {
    this.pause();
    this.chart = null;
    this.progress = 0;
  }

  /** Pause and jump to the time `at`. Called when the visitor moves the time bar or the waterfall's cursor. */
  showTime(at) {
    this.pause();
    this.progress = playbackPositionAt(this.pacing, at);
    this.#drawScene();
  }

  pause() {
    this.isPlaying = false;
    this.#showPlaying();
  }

  #start() {
    this.isPlaying = true;
    this.lastFrameAt = 0;
    this.secondsOnStep = 0;
    if (this.progress >= 1) this.progress = 0;
    this.#showPlaying();
    this.#requestFrame();
  }

  #showPlaying() {
    text(this.playButton, this.isPlaying ? "Pause" : "Play in slow motion");
    attribute(this.root, "data-playing", this.isPlaying ? "" : null);
    this.onPlayingChange(this.isPlaying);
  }

  /** Playback loops until paused. */
  #onFrame(now) {
    if (!this.isPlaying || !this.root.isConnected) return;
    const elapsedSeconds = this.lastFrameAt ? Math.min(0.1, (now - this.lastFrameAt) / 1_000) * Number(this.speedInput.value) : 0;
    this.lastFrameAt = now;
    if (this.reducedMotion.matches) this.#advanceByStep(elapsedSeconds);
    else this.#seek((this.progress + elapsedSeconds / this.pacing.seconds) % 1);
    this.#requestFrame();
  }

  /** Keep only one frame pending, even after a quick pause and play. */
  #requestFrame() {
    cancelAnimationFrame(this.frameRequest);
    this.frameRequest = requestAnimationFrame((now) => this.#onFrame(now));
  }

  #advanceByStep(elapsedSeconds) {
    this.secondsOnStep += elapsedSeconds;
    if (this.secondsOnStep < STEP_SECONDS) return;
    this.secondsOnStep = 0;
    const nextStep = this.chart.rows.find(({ at }) => playbackPositionAt(this.pacing, at) > this.progress + 1e-9);
    this.#seek(nextStep ? playbackPositionAt(this.pacing, nextStep.at) : 0);
  }

  #seek(progress) {
    this.progress = progress;
    const lastStep = this.#drawScene();
    this.onMove(realTimeAt(this.pacing, progress), lastStep);
  }

  // --- the picture ------------------------------------------------------------------------------------

  #buildPicture() {
    const { lanes } = this.chart;
    this.positions = lanePositions(lanes);
    const height = Math.max(...this.positions.map(({ y }) => y)) + REPLICA_RADIUS + 20;
    const links = communicatingPairs(this.chart.arrows).map(([from, to]) => {
      const [a, b] = [this.positions[from], this.positions[to]];
      return svg("line", { class: "ms-link", x1: a.x, y1: a.y, x2: b.x, y2: b.y });
    });
    const replicaLinks = lanes.flatMap((lane, index) => {
      if (lane.role !== "replica") return [];
      // A cluster's first lane is its leader.
      const leaderIndex = lanes.findIndex((other) => other.cluster === lane.cluster);
      const [a, b] = [this.positions[leaderIndex], this.positions[index]];
      return [svg("line", { class: "ms-behind", x1: a.x, y1: a.y, x2: b.x, y2: b.y })];
    });
    this.messageLayer = svg("g", {});
    this.laneShapes = lanes.map((lane, index) => this.#makeLaneShape(lane, this.positions[index]));
    const clusters = [...new Set(lanes.map(({ cluster }) => cluster).filter(Boolean))];
    const titles = clusters.map((cluster) => {
      const leaderPosition = this.positions[lanes.findIndex((lane) => lane.cluster === cluster)];
      return svg("text", { class: "ms-cluster", x: leaderPosition.x, y: LEADER_Y - LEADER_RADIUS - 10 }, `cluster ${cluster}`);
    });
    this.picture = svg("svg", { class: "microscope", viewBox: `0 0 ${WIDTH} ${height}`, role: "img" },
      ...links, ...replicaLinks, ...titles, ...this.laneShapes.map(({ group }) => group), this.messageLayer);
    this.stage.replaceChildren(this.picture);
  }

  #makeLaneShape(lane, { x, y, r }) {
    const shape = lane.cluster
      ? svg("circle", { class: "ms-node", r })
      : svg("rect", { class: "ms-node", x: -34, y: -13, width: 68, height: 26, rx: 13 });
    const ring = svg("circle", { class: "ms-lock", r: r + 4 });
    const glyph = svg("text", { class: "ms-glyph", y: lane.cluster ? 5 : 4 });
    const name = svg("text", { class: "ms-name", y: lane.cluster ? r + 16 : 4 }, lane.cluster ? `n${lane.node}` : "client");
    const group = svg("g", { class: `ms-place ms-${lane.role}`, transform: `translate(${x} ${y})` }, ring, shape, glyph, name);
    if (lane.cluster) group.dataset.hue = lane.cluster;
    return { group, glyph, lane };
  }

  /** Draw the current scene. Returns the index of the last step reached. */
  #drawScene() {
    const at = realTimeAt(this.pacing, this.progress);
    const scene = sceneAt(this.chart, this.pacing, at);
    scene.lanes.forEach((state, index) => {
      const { group, glyph, lane } = this.laneShapes[index];
      attribute(group, "data-phase", state.phase || null);
      attribute(group, "data-locked", state.locked ? "" : null);
      attribute(group, "data-no", state.no ? "" : null); // a "no" vote or an abort
      attribute(group, "data-mark", state.mark || null); // the furthest step reached
      if (lane.cluster) text(glyph, state.no ? "×" : (GLYPHS[state.mark] ?? ""));
    });
    this.#drawMessages(scene.flights);
    const clock = `${millis(Math.min(this.chart.span, Math.max(0, at)))} of ${millis(this.chart.span)} ms`;
    text(find("[data-microscope-clock]", this.root), clock);
    attribute(this.picture, "aria-label", `Slow motion at ${clock}: ${describeScene(scene, this.chart.lanes)}`);
    const sliderValue = Math.round(this.progress * SLIDER_STEPS);
    if (Number(this.slider.value) !== sliderValue) this.slider.value = sliderValue;
    attribute(this.slider, "aria-valuetext", clock);
    return scene.row;
  }

  #drawMessages(flights) {
    while (this.messageLayer.childElementCount > flights.length) this.messageLayer.lastElementChild.remove();
    while (this.messageLayer.childElementCount < flights.length) {
      this.messageLayer.append(svg("g", {}, svg("circle", { class: "ms-dot", r: 6 }), svg("text", { class: "ms-word", y: 4 })));
    }
    flights.forEach(({ from, to, m: type, part: travelled, guessed: isTimeEstimated }, index) => {
      const dot = this.messageLayer.children[index];
      const { x, y } = pointBetween(this.positions[from], this.positions[to], travelled);
      dot.setAttribute("transform", `translate(${x} ${y})`);
      const isLabelLeft = x > WIDTH * LABEL_FLIP_SHARE;
      attribute(dot.lastElementChild, "x", isLabelLeft ? -10 : 10);
      dot.lastElementChild.style.textAnchor = isLabelLeft ? "end" : "start";
      attribute(dot, "class", `ms-flight ms-${type.replace(".", "-")}${isTimeEstimated ? " ms-guessed" : ""}`);
      text(dot.lastElementChild, MESSAGES[type] ?? (type === "submit" ? "request" : "answer"));
    });
  }
}

/** The point at `fraction` of the path between the borders of two nodes. */
function pointBetween(a, b, fraction) {
  const distance = Math.hypot(b.x - a.x, b.y - a.y);
  const startOffset = a.r + GAP;
  const offset = startOffset + (distance - startOffset - b.r - GAP) * fraction;
  return { x: a.x + ((b.x - a.x) * offset) / distance, y: a.y + ((b.y - a.y) * offset) / distance };
}

/**
 * The position of each lane: the client at the top, the leaders below it, and each leader's replicas in rows below
 * that.
 */
function lanePositions(lanes) {
  const clusters = [...new Set(lanes.map(({ cluster }) => cluster).filter(Boolean))];
  const clusterWidth = WIDTH / Math.max(1, clusters.length);
  const placedCounts = new Map();
  return lanes.map((lane) => {
    if (!lane.cluster) return { x: WIDTH / 2, y: CLIENT_Y, r: 13 };
    const x = clusterWidth * (clusters.indexOf(lane.cluster) + 0.5);
    const rank = placedCounts.get(lane.cluster) ?? 0;
    placedCounts.set(lane.cluster, rank + 1);
    if (rank === 0) return { x, y: LEADER_Y, r: LEADER_RADIUS };
    const replicaCount = lanes.filter(({ cluster }) => cluster === lane.cluster).length - 1;
    const row = Math.floor((rank - 1) / REPLICAS_PER_ROW);
    const replicasInRow = Math.min(REPLICAS_PER_ROW, replicaCount - row * REPLICAS_PER_ROW);
    const spacing = Math.min(52, (clusterWidth - 8) / replicasInRow);
    const columnsFromCentre = (rank - 1) % REPLICAS_PER_ROW - (replicasInRow - 1) / 2;
    return { x: x + columnsFromCentre * spacing, y: REPLICA_Y + row * ROW_HEIGHT, r: REPLICA_RADIUS };
  });
}

/** The pairs of lanes that exchange messages, without duplicates. */
function communicatingPairs(arrows) {
  const pairs = new Map(arrows.map(({ from, to }) => [[from, to].sort((a, b) => a - b).join(), [from, to]]));
  return [...pairs.values()];
}

/** Describe a scene for screen readers. */
function describeScene(scene, lanes) {
  const laneName = (index) => (lanes[index].cluster ? `n${lanes[index].node}` : "client");
  const messages = scene.flights.map(({ from, to, m: type }) => `${MESSAGES[type] ?? type} from ${laneName(from)} to ${laneName(to)}`);
  const laneStates = scene.lanes.flatMap(({ mark, phase, locked, no }, index) => {
    const phrases = [mark && `${MARKS[mark]}${no ? " (no)" : ""}`, locked && "holds locks", phase && PHASES[phase] && `in ${phase}`];
    return phrases.some(Boolean) ? [`${laneName(index)} ${phrases.filter(Boolean).join(", ")}`] : [];
  });
  return [...messages, ...laneStates].join("; ") || "nothing has happened yet";
}
