/** Nets on the map, and the frames of the step *Divide*. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { framesOf, layoutOfFrame } from "../../static/js/map/division.js";
import { frameFigures } from "../../static/js/map/divisionstory.js";
import { crossing, tiesBetween } from "../../static/js/map/dots.js";
import { figuresOf } from "../../static/js/map/figures.js";
import { cornersOf, examplesOf, membersOf, netsIn, weighed } from "../../static/js/map/nets.js";
import { beatsOf } from "../../static/js/map/story.js";

const BOX = { width: 1240, height: 510, unit: 15 };
const [OWNERS, TARGETS] = [[1, 1, 2, 2, 1, 2, 2, 2], [1, 1, 1, 2, 2, 2, 2, 2]];
const PICTURE = {
  accounts: 8, dots: [1, 2, 3, 4, 5, 6, 7, 8], clusters: [1, 2], sizes: [3, 5], owners: OWNERS, targets: TARGETS, order: [2, 4],
  groups: [0, 0, 0, 0, 1, 1, 1, 1], loads: [2, 2, 2, 2, 2, 2, 2, 2], group_count: 2, transactions: 4, verdict: "scattered", per_dot: 1, per_idle_dot: 1,
  ties: [[0, 1, 2], [3, 4], [4, 5, 6, 7], [3, 5]],
};
const RUN = { status: "planned", step: "waiting", state: "plan", origin: "hand", progress: { moved: 0, total: 2 } };
const contract = (level, onto) => ({ kind: "contract", level, onto, vertices: new Set(onto).size, nets: 2 });
const step = (kind, level, moves, cut) => ({ kind, level, moves, moved: moves.length, cut_pct: cut });
const divided = (...steps) => ({ ...PICTURE, division: { method: "multilevel", transactions: 4, accounts: 8, cut_pct: 75, candidates: [], steps } });
const MULTILEVEL = divided(
  contract(1, [0, 0, 1, 1, 2, 2, 3, 3]), contract(2, [0, 0, 0, 0, 1, 1, 1, 1]), step("place", 2, [[2, 1], [3, 1], [4, 2]], 50),
  step("refine", 2, [], 50), step("refine", 1, [], 50), step("refine", 0, [[3, 2]], 0), step("refine", 0, [], 0),
);

test("a transaction of four accounts counts once, and is cut if any of them is elsewhere", () => {
  const ties = tiesBetween(PICTURE, OWNERS, [[1, 2, 5, 8, 1, 1, 1, 2], [8, 5, 2, 1, 2, 1, 1, 1], [1, 2, 5, 1, 1, 1]]);
  assert.equal(crossing(ties, OWNERS), 2);
  assert.deepEqual(weighed(ties), [{ ends: [0, 1, 4, 7], weight: 2 }, { ends: [0, 1, 4], weight: 1 }]);
  const picture = { ...PICTURE, ties, verdict: "few" };
  const { share } = figuresOf({ picture, run: RUN }, "traffic", OWNERS);
  assert.deepEqual([share.values, share.label.match(/\d+/g)], [["2"], ["3"]]);
  assert.doesNotMatch(beatsOf({ picture, run: RUN }).at(-1).caption, /ring|arrow/, "a few accounts have neither");
});

test("a net with an account that has no dot is not drawn at a stranger's", () => {
  const nets = [[10, 30], [10, 20, 30]].map((accounts) => ({ accounts, transactions: 1 }));
  assert.deepEqual(netsIn({ dots: [10, 30] }, nets).map(({ ends }) => ends), [[0, 1]]);
});

test("a hull has the outer accounts as its corners, also if they stand in a line", () => {
  const corners = (...points) => cornersOf(points.map(([x, y]) => ({ x, y }))).map(({ x, y }) => [x, y]);
  assert.deepEqual(corners([0, 9], [2, 2], [9, 0], [0, 0]), [[0, 0], [9, 0], [0, 9]]);
  assert.deepEqual(corners([1, 1], [0, 0], [2, 2]), [[0, 0], [2, 2]]);
});

test("the frames go down the levels and up again, and end at the plan's targets within ten seconds", () => {
  const frames = framesOf(MULTILEVEL);
  assert.deepEqual(frames.map(({ kind, vertices, cut_pct: cut }) => [kind, vertices, cut]), [
    ["contract", 4, 75], ["contract", 2, 75], ["place", 2, 50], ["unfold", 4, 50], ["unfold", 8, 50], ["refine", 8, 0],
  ]);
  for (const { owners, cut_pct: cut } of frames) assert.equal((100 * crossing(PICTURE.ties, owners)) / 4, cut);
  assert.deepEqual(frames.at(-1).owners, TARGETS);
  assert.deepEqual(frames[1].ties, [[0, 4], [0, 4]], "nets inside a vertex are gone");
  const beats = beatsOf({ picture: MULTILEVEL, run: RUN });
  assert.deepEqual([...new Set(beats.map(({ kind }) => kind))], ["traffic", "groups", "divide", "plan"]);
  assert.ok(frames.reduce((sum, { lasts }) => sum + lasts, 0) <= 10_000);
});

test("each vertex is one dot, in the territory of the cluster that it has in that frame", () => {
  for (const frame of framesOf(MULTILEVEL)) {
    const { seat, lands } = layoutOfFrame(MULTILEVEL, frame, BOX);
    const seats = frame.owners.map((owner, dot) => ({ ...seat(dot, owner), land: lands.get(owner) })).filter(({ r }) => r > 0);
    assert.equal(new Set(seats.map(({ x, y }) => `${x} ${y}`)).size, frame.vertices);
    for (const { x, y, land } of frame.kind === "contract" ? [] : seats) assert.ok(Math.hypot(x - land.x, y - land.y) <= land.r);
  }
});

test("a plan without steps, and the undoing of one with steps, have no step Divide", () => {
  const isDivided = (picture, run) => beatsOf({ picture, run }).some(({ kind }) => kind === "divide");
  assert.ok(!isDivided(PICTURE, RUN) && !isDivided(MULTILEVEL, { ...RUN, origin: "rollback", started: "now" }));
});

test("a second of the moves without a measured share keeps the one before", () => {
  const run = { ...RUN, status: "done", step: "over", started: "1970-01-01T00:00:00Z", observed: {} };
  const content = { picture: { ...PICTURE, cross_shard_pct: 75 }, run, series: [[1, 20, 1, 500], [2, null, 2, 400]] };
  assert.deepEqual(figuresOf(content, "move", TARGETS, 3e6).share.values, ["20 %"]);
});

test("the forecast's planner is not called FM, whichever of its methods has won", () => {
  const refining = (...methods) => {
    const division = { ...MULTILEVEL.division, method: methods[0], candidates: methods.map((method) => ({ method })) };
    return beatsOf({ picture: { ...PICTURE, division }, run: RUN }).find(({ frame }) => frame?.kind === "refine").caption;
  };
  assert.match(refining("whole groups", "multilevel"), /FM/);
  for (const winner of ["whole groups", "flat"]) assert.doesNotMatch(refining(winner, "forecast + FM"), /FM/);
});

test("the whole net that is labelled stands far from the cut one", () => {
  const owners = [1, 1, 2, 1, 1, 1, 2, 2, 2];
  const places = [[0, 0], [0, 9], [50, 0], [1, 1], [5, 1], [1, 5], [90, 40], [99, 40], [90, 49]].map(([x, y]) => ({ x, y }));
  const [cut, near, far] = [[0, 1, 2], [3, 4, 5], [6, 7, 8]].map((ends) => ({ ends }));
  const examples = (...nets) => examplesOf(nets, owners, (dot) => places[dot]);
  assert.deepEqual(examples(near, near, cut, far), [cut, far]);
  assert.deepEqual([examples(near), examples(cut)], [[undefined, near], [cut, undefined]]);
});

test("a choice that a trial made shows each cut of known and of new transfers, and no moves beside the plan's", () => {
  const candidates = [["whole groups", 6.9, 8.5], ["multilevel", 5.5, 8.6]].map(([method, cut, unseen]) => ({ method, cut_pct: cut, unseen_cut_pct: unseen, moves: 777 }));
  const division = { ...MULTILEVEL.division, candidates, compared_on: "trial", why: "Because." };
  const { caption, frame } = beatsOf({ picture: { ...PICTURE, division }, run: RUN }).findLast(({ kind }) => kind === "divide");
  assert.match(caption, /Whole groups.*Because/);
  const { share, rate } = frameFigures(frame, division);
  assert.deepEqual([share.values, rate.values], [["6.9 %", "8.5 %"], ["5.5 %", "8.6 %"]]);
  assert.doesNotMatch(share.label + rate.label, /777/);
});

test("an account for fees in the lens is no member of its group", () => {
  const nets = [[0, 1, 2], [0, 2, 3]].map((ends) => ({ ends }));
  assert.deepEqual(membersOf(nets, { groups: [-1, 4, 4, 4] }), { members: [1, 2, 3], outsiders: [0] });
});
