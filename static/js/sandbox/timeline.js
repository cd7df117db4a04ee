/** The time line of a sandbox: the visitor's deeds, a fork wherever they went back and did otherwise, and how each branch ends. */

import { attribute, svg } from "../base/dom.js";
import { box, classes, group, mark, round, widthOf, words } from "../stage/marks.js";
import { patch } from "../stage/patch.js";
import { forkOf, pathOf } from "./branches.js";

const FONT = 14;
const ROW = 42;
const TOP = 14;
const LEFT = 12;
/** The width of a beat that is no deed. */
const BEAT = { least: 4, most: 34 };
const OPEN_END = "Play to the end";
const HARMFUL = /^(kill|wipe|isolate|cut|drop|stall|unlock)| crash$/;
const NODE_DEEDS = {
  isolate: "cut off",
  connect: "reconnect",
  stand: "timer",
  unstall: "disk of",
  retry: "again to",
  wait: "10 s at",
  unlock: "unlock at",
};

/** Between branches, the node that a message was for may be the only difference. */
function fateOf([verb, link, message], isForked) {
  const kind = message.replace(/^(Tx|Move)(.*)/, (_, __, word) =>
    word === "Prepare" ? "can commit?" : word.toLowerCase(),
  );
  const addressed = `${kind}→n${link.split("-")[1]}`;
  return verb === "deliver" ? addressed : `${verb} ${isForked ? addressed : kind}`;
}

function deedOf({ move, scene }, isForked) {
  const [verb, first, second] = move.split(" ");
  if (["pay", "read", "peek"].includes(verb))
    return `${verb === "pay" ? "send" : "read"} ${scene.requests?.at(-1)?.tx ?? ""}`.trim();
  const isLink = ["cut", "slow", "mend"].includes(verb);
  const homeOf = (id) => scene.clusters?.find(({ nodes }) => nodes.some((node) => node.id === Number(id)))?.id;
  const homes = new Set(isLink ? first.split("-").map(homeOf) : []);
  if (homes.size > 1) return `${verb} clusters ${[...homes].join("–")}`;
  if (verb === "move" || isLink) return `${verb} ${first.replace("-", "–")}`;
  if (/^\d+$/.test(first)) return `${NODE_DEEDS[verb] ?? verb} n${first}`;
  return /^\d+-\d+$/.test(first) ? fateOf([verb, first, second], isForked) : move;
}

/** Each branch with its row, the beat at which it leaves an earlier one, and the x of every beat. */
function layOut(branches, width, isRoomy) {
  const rows = branches.map((branch, row) => {
    const path = pathOf(branch.beats);
    const forks = branches.slice(0, row).map(({ beats }) => forkOf(path, pathOf(beats)));
    const fork = Math.max(0, ...forks);
    const labels = branch.beats
      .map((beat) => (beat.move ? (beat.scene.deed ?? deedOf(beat, branches.length > 1)) : ""))
      .map((label, index) => (index > branch.seen ? label.replace(/^split .*/, "split") : label)); // a story asks where
    const end = branch.seen >= path.length ? (branch.beats.at(-1).end ?? "") : "";
    const tally = branch.beats.at(-1).scene.tally;
    return { branch, row, fork, parent: forks.indexOf(fork), path, labels, end, tally };
  });
  const half = (label) => (label ? widthOf(label, FONT) / 2 + 4 : 0);
  const xsOf = ({ labels }, beat) =>
    labels.reduce((xs, label, index) => {
      const before = labels.findLastIndex((other, place) => other && place < index);
      const clear = half(label) + (before < 0 ? 2 : xs[before] + half(labels[before]));
      return [...xs, index === 0 ? LEFT : Math.max(xs.at(-1) + (label ? Math.max(beat, 22) : beat), label ? clear : 0)];
    }, []);
  const rightOf = (row, beat) =>
    xsOf(row, beat).at(-1) +
    Math.max(rows.length > 1 ? 140 : 100, widthOf(row.branch.beats.at(-1).end ?? "", FONT) + 74);
  let beat = BEAT.most;
  while (beat > BEAT.least && rows.some((row) => rightOf(row, beat) > width)) beat -= 2;
  return {
    rows: rows.map((row) => ({ ...row, y: TOP + 16 * isRoomy + (ROW + 10 * isRoomy) * row.row, xs: xsOf(row, beat) })),
    width: Math.max(width, ...rows.map((row) => rightOf(row, beat))),
  };
}

/** The line of a row from its fork up to its beat `last`. */
function lineOf({ xs, y, fork, parent }, rows, last) {
  const [from, to] = [xs[fork], xs[last]];
  if (parent < 0) return `M${round(from)} ${y}H${round(to)}`;
  const bend = Math.min(xs[fork + 1] ?? from, from + 34);
  return `M${round(from)} ${rows[parent].y}C${round(from)} ${y} ${round(from)} ${y} ${round(bend)} ${y}H${round(Math.max(bend, to))}`;
}

export class TimeLine {
  /** @param {(branch: object, index: number, options: object) => void} onPick */
  constructor(root, onPick) {
    this.root = root;
    this.svg = root.appendChild(svg("svg", { role: "group", "aria-label": "Your moves, and where they lead" }));
    const pickStop = ({ row, index, stop }) => onPick(this.rows[row].branch, Number(index), { plays: stop === "play" });
    this.svg.addEventListener(
      "click",
      (event) => this.branches && pickStop(event.target.closest("[data-stop]")?.dataset ?? this.#nearest(event)),
    );
    this.svg.addEventListener("keydown", ({ key, target }) => key === "Enter" && pickStop(target.dataset));
    new ResizeObserver(() => this.branches && this.show(this.branches, this.index)).observe(root);
  }

  #nearest({ clientX, clientY }) {
    const { x, y } = new DOMPoint(clientX, clientY).matrixTransform(this.svg.getScreenCTM().inverse());
    const stops = this.rows.flatMap((row) =>
      row.xs
        .map((its, index) => ({ row: row.row, index, distance: Math.hypot(its - x, 2 * (row.y + 6 - y)) }))
        .slice(row.parent < 0 ? 0 : row.fork + 1),
    );
    return stops.reduce((best, stop) => (stop.distance < best.distance ? stop : best));
  }

  clear() {
    this.branches = null;
    patch(this.svg, []);
  }

  show(branches, index) {
    Object.assign(this, { branches, index });
    const scale = parseFloat(getComputedStyle(this.root).fontSize) / 15;
    const isRoomy = branches.all.length === 2 && innerWidth > 820;
    const { rows, width } = layOut(branches.all, Math.floor(this.root.clientWidth / scale), isRoomy);
    this.rows = rows;
    const height = rows.at(-1).y + 29;
    this.root.parentElement.style.setProperty("--branches", `${rows.length > 1 ? Math.ceil(height * scale) : 0}px`);
    for (const [name, value] of Object.entries({
      viewBox: `0 0 ${round(width)} ${height}`,
      width: Math.floor(width * scale),
      height: Math.floor(height * scale),
    }))
      attribute(this.svg, name, value);
    const current = rows.find(({ branch }) => branch === branches.current);
    // How far the way to this beat runs along each row.
    const reached = rows.map((row) => Math.min(index, forkOf(row.path, current.path)));
    const holder = rows.find((row) => reached[row.row] === index);
    const here = { x: holder.xs[index], y: holder.y };
    const now = isRoomy && words("now", 0, -15, "now", "now centred", FONT);
    const linesTo = (look, lastOf) =>
      rows
        .filter((row) => lastOf(row) > row.fork)
        .map((row) => mark("path", `${look} ${row.row}`, { class: `line ${look}`, d: lineOf(row, rows, lastOf(row)) }));
    patch(this.svg, [
      ...linesTo("is-aside", ({ path }) => path.length),
      ...linesTo("is-ahead", ({ path }) => forkOf(path, current.path)),
      ...linesTo("is-past", ({ row }) => reached[row]),
      ...rows.flatMap((row) => stopsOf(row, reached[row.row], rows.length > 1)),
      ...(rows.some(({ labels }) => labels.some(Boolean)) ? [] : invitationOf(current)),
      group("here", here, { class: "here" }, mark("circle", "ring", { r: 9 }), now),
    ]);
    this.root.scrollTo(here.x * scale - this.root.clientWidth / 2, (here.y + 6) * scale - this.root.clientHeight / 2);
  }
}

/** Before the first deed, the line shows where it will go. */
const invitationOf = ({ xs, y }) => [
  mark("path", "ahead", { class: "line is-aside", d: `M${round(xs.at(-1))} ${y}h80` }),
  words("invitation", xs.at(-1) + 92, y + 5, "your moves will line up here", "", 14),
];

function stopsOf({ row, xs, y, fork, path, labels, end, tally }, reached, isForked) {
  const stop = (index, name, states, ...parts) =>
    group(
      `stop ${row} ${index} ${name}`,
      { x: xs[index], y },
      {
        class: classes("stop", { ...states, "is-past": index <= reached }),
        role: "button",
        tabindex: 0,
        "data-stop": name === OPEN_END ? "play" : "",
        "data-row": row,
        "data-index": name === OPEN_END ? Math.max(fork, reached) : index,
      },
      ...parts,
    );
  const deeds = labels.map(
    (label, index) =>
      index > fork &&
      label &&
      stop(
        index,
        label,
        { "is-harmful": HARMFUL.test(path[index - 1]) },
        mark("circle", "dot", { r: 6 }),
        words("label", 0, 22, label, "centred", FONT),
      ),
  );
  // A small map comes to no end of its own.
  const name = end ? (tally ?? `End: ${end}`) : OPEN_END;
  const width = widthOf(name, FONT) + 18;
  const ending =
    (end ? path.length > 0 : isForked) &&
    stop(
      path.length,
      name,
      { "is-end": true, "is-open": !end, "is-harmful": ["broken", "blocked"].includes(end) },
      box("pill", 10, -12, width, 24, 12),
      words("label", 10 + width / 2, 5, name, "centred", FONT),
    );
  return [...deeds, ending].filter(Boolean);
}
