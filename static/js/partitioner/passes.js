/**
 * The beats of the partitioner by hand, from the steps that the real partitioner took (partitioner/stepped.py), and the
 * beats of a visitor's own moves.
 *
 * A scene has the `members` and `nets` of a level and, once it is divided, a position: `sides`, `cut`, `gains`, `buckets`,
 * `blocked` and `chosen`. `curve` is the cut after each move of a pass, and `records` what each method reached. Stories and
 * practice may add a `table` (table.js), and set `hidesGains`, and `hasTerms` to say "cut" instead of "transfers that cross".
 */

import { VERTEX_LETTERS } from "../base/declared.js";

export const namesOf = (count) => [...VERTEX_LETTERS.slice(0, count)];
export const signed = (number) => (number > 0 ? `+${number}` : String(number).replace("-", "−"));
export const isCut = ({ pins }, sides) => pins.some((pin) => sides[pin] !== sides[pins[0]]);
export const nameOf = ({ members, names }, vertex) => members[vertex].map((account) => names[account]).join("");
const endOf = ({ passes }) => passes.at(-1).positions[passes.at(-1).kept];
const flipped = (sides, vertex) => sides.with(vertex, 1 - sides[vertex]);
/** How far the cut falls through this net, if the chosen vertex moves. */
export const partOfGain = (net, { sides, chosen }) => (
  net.pins.includes(chosen) ? net.weight * (isCut(net, sides) - isCut(net, flipped(sides, chosen))) : 0
);
const lossOf = (scene) => scene.nets.reduce((sum, net) => sum - Math.min(0, partOfGain(net, scene)), 0);
const moves = (count) => (count === 1 ? "1 move" : `${count} moves`);

function baseOf({ names, accounts, clusters, lacksPins, limit, flat, graph }, { members, nets }) {
  const highest = Math.max(...flat.passes.flatMap(({ positions }) => positions.map(({ cut }) => cut)));
  return { names, accounts, clusters, lacksPins, limit, members, nets, highest, subject: graph.nets };
}

/** A graph may be too small to be coarsened. */
const recordsOf = ({ flat, levels }) => [
  { name: "single moves", term: "Fiduccia–Mattheyses", cut: endOf(flat).cut },
  { name: "groups first", term: "coarsening", cut: endOf(levels[0]).cut },
].slice(0, levels.length);

/** The scene after the first `count` moves of a pass. */
function sceneAfter(base, { positions }, count) {
  const moved = positions.slice(0, count).map(({ chosen }) => chosen);
  const curve = { cuts: positions.slice(0, count + 1).map(({ cut }) => cut), names: moved.map((vertex) => nameOf(base, vertex)) };
  return { ...base, ...positions[count], locked: moved, gainsBefore: positions[count - 1]?.gains, curve };
}

/** The scene of a pass that has been wound back. */
function woundBack(base, pass) {
  const { sides, cut } = pass.positions[pass.kept];
  return { ...base, sides, cut, curve: { ...sceneAfter(base, pass, pass.positions.length - 1).curve, kept: pass.kept } };
}

function whyChosen(scene) {
  const { chosen, gains, buckets, blocked, sides, clusters } = scene;
  const [name, gain] = [nameOf(scene, chosen), gains[chosen]];
  const effect = gain === 0 ? "leaves the cut as it is" : `${gain > 0 ? "lowers" : "raises"} the cut by ${Math.abs(gain)}`;
  const [best] = buckets[0];
  if (gains[best] > gain && blocked.includes(best)) {
    return `Cluster ${clusters[1 - sides[best]]} has no room for ${nameOf(scene, best)}. The best move that fits is ${name}: it ${effect}.`;
  }
  if (gain > 0) {
    const broken = lossOf(scene);
    const why = broken ? `${gain + broken} transfers stop crossing and ${broken} start${broken === 1 ? "s" : ""}, so the cut falls by ${gain}` : `it ${effect}`;
    return `Moving ${name} gains most: ${why}.`;
  }
  return `No move gains. FM goes on, since a later one may: moving ${name} ${effect}.`;
}

function* beatsOfPass(base, pass, explains) {
  const last = pass.positions.length - 1;
  for (let count = 0; count < last; count += 1) {
    const scene = sceneAfter(base, pass, count);
    if (explains && count === 1) {
      const caption = `${nameOf(base, scene.locked[0])} has moved, and is locked for this pass. Only its neighbours’ gains change.`;
      yield { kind: "moved", caption, scene: { ...scene, chosen: null } };
    }
    yield { kind: "choose", caption: whyChosen(scene), scene: { ...scene, gainsBefore: null } };
  }
  const end = sceneAfter(base, pass, last);
  const best = pass.positions[pass.kept].cut;
  const why = last < end.sides.length ? "No unmoved account fits in the other cluster" : "No move is left";
  yield { kind: "stuck", caption: `${why}. The cut was lowest, at ${best}, after ${moves(pass.kept)}.`, scene: end };
  const caption = pass.kept < last ? `The pass keeps the ${moves(pass.kept)} up to the lowest cut, and undoes the other ${last - pass.kept}.` : "So FM keeps all moves.";
  yield { kind: "rewind", caption, scene: woundBack(base, pass) };
}

function* beatsOfFm(lesson) {
  const base = baseOf(lesson, lesson.flat);
  const { passes } = lesson.flat;
  const { sides, cut } = passes[0].positions[0];
  const phase = "Start";
  const scene = { ...base, sides, cut, hasKey: true };
  if (lesson.isExample) {
    yield { phase, kind: "nets", caption: `Circles are accounts. Lines and bands are their transfers, of which ${cut} cross. The goal is that few do.`, scene };
    yield { phase, kind: "bands", caption: "The transfers of a band touch three accounts. So this is a hypergraph, whose edges are called nets.", scene: { ...scene, stressesBands: true } };
  } else yield { phase, kind: "nets", caption: `In this hypergraph, a net joins the accounts of a transfer. Now ${cut} ${cut === 1 ? "crosses" : "cross"}, and the goal is that few do.`, scene };
  yield { phase, kind: "gains", caption: "Fiduccia–Mattheyses (FM) sorts the accounts by gain: how far the cut falls if one moves.", scene: { ...sceneAfter(base, passes[0], 0), chosen: null } };
  for (const [index, pass] of passes.entries()) {
    const name = `Pass ${index + 1}`;
    if (pass.kept > 0) for (const beat of beatsOfPass(base, pass, index === 0)) yield { ...beat, phase: name };
  }
  const end = endOf(lesson.flat).cut;
  const caption = end === 0 ? "No net crosses clusters: nothing is left to gain." : `${passes.length > 1 ? "Another" : "A whole"} pass finds nothing lower. Single moves end at ${end}.`;
  yield { phase: `Pass ${passes.length}`, kind: "fm", caption, scene: { ...woundBack(base, passes.at(-1)), records: recordsOf(lesson).slice(0, 1) } };
}

function* beatsOfLevels(lesson) {
  const { levels } = lesson;
  const [alone, multilevel] = recordsOf(lesson);
  if (!multilevel) return;
  const baseAt = (depth) => ({ ...baseOf(lesson, levels[depth]), ladder: levels.map(({ members }) => members), depth, records: [alone] });
  yield { phase: "Group", kind: "free", caption: "Single moves hardly shift a whole group. So forget the clusters, and look for groups first.", scene: baseAt(0) };
  for (let depth = 1; depth < levels.length; depth += 1) {
    const [from, to] = [levels[depth - 1].members.length, levels[depth].members.length];
    const caption = depth === 1 ? `Accounts fuse along their heaviest nets: ${from} become ${to}. Nets inside a group vanish.` : `The groups fuse again: ${from} become ${to}.`;
    yield { phase: "Group", kind: "fuse", caption, scene: baseAt(depth) };
  }
  for (let depth = levels.length - 1; depth >= 0; depth -= 1) {
    const [base, { passes }] = [baseAt(depth), levels[depth]];
    const { sides, cut } = passes[0].positions[0];
    const isCoarsest = depth === levels.length - 1;
    const phase = isCoarsest ? "Divide" : "Refine";
    const useful = passes.filter(({ kept }) => kept > 0);
    const caption = isCoarsest
      ? `A graph this small is quickly divided. The best of a few tries has a cut of ${cut}.`
      : `The graph unfolds to ${base.members.length} ${depth ? "groups" : "accounts"}, and FM refines it${useful.length ? "" : `: no pass gets below ${cut}`}.`;
    const scene = useful.length || isCoarsest ? { ...base, sides, cut } : woundBack(base, passes[0]);
    yield { phase, kind: isCoarsest ? "divide" : "unfold", caption, scene };
    for (const pass of useful) for (const beat of beatsOfPass(base, pass, false)) yield { ...beat, phase };
  }
  const start = lesson.flat.passes[0].positions[0].cut;
  const caption = `Single moves took the cut from ${start} to ${alone.cut}. Grouping the accounts first reached ${multilevel.cut}${multilevel.cut === alone.cut ? ", too" : ""}.`;
  const { sides, cut } = endOf(levels[0]);
  yield { phase: "Result", kind: "result", caption, scene: { ...baseAt(0), ladder: null, sides, cut, records: [{ name: "at the start", cut: start }, alone, multilevel] } };
}

export const beatsOf = (lesson) => [...beatsOfFm(lesson), ...beatsOfLevels(lesson)];

/** The position of a graph without fused vertices, counted from its nets. */
export function recount({ nets, limit }, sides) {
  const cutOf = (someSides) => nets.reduce((sum, net) => sum + (isCut(net, someSides) ? net.weight : 0), 0);
  const cut = cutOf(sides);
  const vertices = [...sides.keys()];
  const gains = vertices.map((vertex) => cut - cutOf(flipped(sides, vertex)));
  const buckets = [...new Set(gains)].sort((a, b) => b - a).map((gain) => vertices.filter((vertex) => gains[vertex] === gain));
  const blocked = vertices.filter((vertex) => sides.filter((side) => side !== sides[vertex]).length >= limit);
  return { sides, cut, gains, buckets, blocked };
}

/** The beats of a visitor who starts at `start` and moves these vertices. */
export function ownBeats(lesson, start, moved) {
  const base = baseOf(lesson, lesson.flat);
  const positions = [recount(base, start)];
  for (const vertex of moved) {
    positions.at(-1).chosen = vertex;
    positions.push(recount(base, flipped(positions.at(-1).sides, vertex)));
  }
  const records = recordsOf(lesson);
  const [alone, multilevel = alone] = records.map(({ cut }) => cut);
  const verdict = (cut) => {
    if (cut < Math.min(alone, multilevel)) return "You have beaten the partitioner.";
    if (cut === Math.min(alone, multilevel)) return "That equals the partitioner’s best.";
    return cut < alone ? `That beats FM’s single moves; grouping first reached ${multilevel}.` : `FM’s single moves reached ${alone}.`;
  };
  return positions.map(({ cut }, count) => ({
    phase: "Your moves",
    kind: "own",
    caption: count ? `Your cut is ${cut}. ${verdict(cut)}` : `Click or drag any account, as often as you like. FM’s single moves took the cut from ${cut} to ${alone}.`,
    scene: { ...sceneAfter(base, { positions }, count), chosen: null, locked: [], records },
  }));
}
