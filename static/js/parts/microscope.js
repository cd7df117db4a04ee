/**
 * Plays one transaction in slow motion: the client, leaders and replicas, and the messages between them.
 *
 * This module only draws. What is visible at each moment is computed by its namesake, static/js/microscope.js.
 * A "lane" is the client or one node.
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
const LEADER_R = 24;
const REPLICA_R = 15;
/** With reduced motion, playback jumps between steps at this interval. */
const STEP_SECONDS = 1.2;
/** The number of positions of the slider. */
const SLIDER_STEPS = 1_000;
/** Gap between a node and a message that is about to leave. */
const GAP = 8;
/** A message's label is on its right, unless the message is beyond this share of the width. */
const LABEL_FLIP = 0.65;

export class Microscope {
  /**
   * @param {HTMLElement} root
   * @param {(at: number, step: number) => void} onMove called with the time shown and the index of the last step reached
   * @param {(playing: boolean) => void} onPlayingChange called when playback starts or stops
   */
  constructor(root, onMove, onPlayingChange) {
    this.root = root;
    this.onMove = onMove;
    this.onPlayingChange = onPlayingChange;
    this.stage = find("[data-microscope-stage]", root);
    this.button = find("[data-microscope-play]", root);
    this.slider = find("[data-microscope-position]", root);
    this.speedInput = find("[data-microscope-speed]", root);
    this.reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");
    this.chart = null;
    this.progress = 0;
    this.playing = false;
    this.lastFrameAt = 0;
    this.secondsOnStep = 0;
    this.frameRequest = 0;
    this.button.addEventListener("click", () => (this.playing ? this.pause() : this.#start()));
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
    this.#build();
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
    this.playing = false;
    this.#showPlaying();
  }

  #start() {
    this.playing = true;
    this.lastFrameAt = 0;
    this.secondsOnStep = 0;
    if (this.progress >= 1) this.progress = 0;
    this.#showPlaying();
    this.#requestFrame();
  }

  #showPlaying() {
    text(this.button, this.playing ? "Pause" : "Play in slow motion");
    attribute(this.root, "data-playing", this.playing ? "" : null);
    this.onPlayingChange(this.playing);
  }

  /** Playback loops until paused. */
  #onFrame(now) {
    if (!this.playing || !this.root.isConnected) return;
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

  #build() {
    const { lanes } = this.chart;
    this.places = placesOf(lanes);
    const height = Math.max(...this.places.map(({ y }) => y)) + REPLICA_R + 20;
    const links = pairsOf(this.chart.arrows).map(([from, to]) => {
      const [a, b] = [this.places[from], this.places[to]];
      return svg("line", { class: "ms-link", x1: a.x, y1: a.y, x2: b.x, y2: b.y });
    });
    const replicaLinks = lanes.flatMap((lane, index) => {
      if (lane.role !== "replica") return [];
      const leader = lanes.findIndex((other) => other.cluster === lane.cluster);
      const [a, b] = [this.places[leader], this.places[index]];
      return [svg("line", { class: "ms-behind", x1: a.x, y1: a.y, x2: b.x, y2: b.y })];
    });
    this.messageLayer = svg("g", {});
    this.nodes = lanes.map((lane, index) => this.#node(lane, this.places[index]));
    const clusters = [...new Set(lanes.map(({ cluster }) => cluster).filter(Boolean))];
    const titles = clusters.map((cluster) => {
      const first = this.places[lanes.findIndex((lane) => lane.cluster === cluster)];
      return svg("text", { class: "ms-cluster", x: first.x, y: LEADER_Y - LEADER_R - 10 }, `cluster ${cluster}`);
    });
    this.picture = svg("svg", { class: "microscope", viewBox: `0 0 ${WIDTH} ${height}`, role: "img" },
      ...links, ...replicaLinks, ...titles, ...this.nodes.map(({ group }) => group), this.messageLayer);
    this.stage.replaceChildren(this.picture);
  }

  #node(lane, { x, y, r }) {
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
      const { group, glyph, lane } = this.nodes[index];
      attribute(group, "data-phase", state.phase || null);
      attribute(group, "data-locked", state.locked ? "" : null);
      attribute(group, "data-no", state.no ? "" : null); // it voted no
      attribute(group, "data-mark", state.mark || null);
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
    flights.forEach(({ from, to, m, part: travelled, guessed }, index) => {
      const dot = this.messageLayer.children[index];
      const { x, y } = pointBetween(this.places[from], this.places[to], travelled);
      dot.setAttribute("transform", `translate(${x} ${y})`);
      // Put the label on the side of the dot that has room for it.
      const isLabelLeft = x > WIDTH * LABEL_FLIP;
      attribute(dot.lastElementChild, "x", isLabelLeft ? -10 : 10);
      dot.lastElementChild.style.textAnchor = isLabelLeft ? "end" : "start";
      attribute(dot, "class", `ms-flight ms-${m.replace(".", "-")}${guessed ? " ms-guessed" : ""}`);
      text(dot.lastElementChild, MESSAGES[m] ?? (m === "submit" ? "request" : "answer"));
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
function placesOf(lanes) {
  const clusters = [...new Set(lanes.map(({ cluster }) => cluster).filter(Boolean))];
  const clusterWidth = WIDTH / Math.max(1, clusters.length);
  const placedCounts = new Map();
  return lanes.map((lane) => {
    if (!lane.cluster) return { x: WIDTH / 2, y: CLIENT_Y, r: 13 };
    const x = clusterWidth * (clusters.indexOf(lane.cluster) + 0.5);
    const rank = placedCounts.get(lane.cluster) ?? 0;
    placedCounts.set(lane.cluster, rank + 1);
    if (rank === 0) return { x, y: LEADER_Y, r: LEADER_R };
    const replicaCount = lanes.filter(({ cluster }) => cluster === lane.cluster).length - 1;
    const row = Math.floor((rank - 1) / REPLICAS_PER_ROW);
    const inRow = Math.min(REPLICAS_PER_ROW, replicaCount - row * REPLICAS_PER_ROW);
    const spacing = Math.min(52, (clusterWidth - 8) / inRow);
    const columnsFromCentre = (rank - 1) % REPLICAS_PER_ROW - (inRow - 1) / 2;
    return { x: x + columnsFromCentre * spacing, y: REPLICA_Y + row * ROW_HEIGHT, r: REPLICA_R };
  });
}

/** The pairs of lanes that exchange messages, without duplicates. */
function pairsOf(arrows) {
  const pairs = new Map(arrows.map(({ from, to }) => [[from, to].sort((a, b) => a - b).join(), [from, to]]));
  return [...pairs.values()];
}

/** Describe a scene for screen readers. */
function describeScene(scene, lanes) {
  const name = (index) => (lanes[index].cluster ? `n${lanes[index].node}` : "client");
  const messages = scene.flights.map(({ from, to, m }) => `${MESSAGES[m] ?? m} from ${name(from)} to ${name(to)}`);
  const laneStates = scene.lanes.flatMap(({ mark, phase, locked, no }, index) => {
    const words = [mark && `${MARKS[mark]}${no ? " (no)" : ""}`, locked && "holds locks", phase && PHASES[phase] && `in ${phase}`];
    return words.some(Boolean) ? [`${name(index)} ${words.filter(Boolean).join(", ")}`] : [];
  });
  return [...messages, ...laneStates].join("; ") || "nothing has happened yet";
}
