/** The map's layouts and sentences, on made-up pictures. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { OWNERS_MAX } from "../../static/js/feed/fold/moves.js";
import { dotOf, flippedBy, ownersAfter, ownersIn, plainPicture, sizesAfter, tiesAfter } from "../../static/js/map/dots.js";
import { along } from "../../static/js/map/paint.js";
import { layoutOf, territories } from "../../static/js/map/territories.js";
import { beatsOf, factsOf, originalOf } from "../../static/js/map/story.js";
import { wayOf } from "../../static/js/map/annotations.js";
import { figuresOf } from "../../static/js/map/figures.js";
import { hasNothingToGain } from "../../static/js/map/atrest.js";
import { failoversIn, whatBecameOf } from "../../static/js/map/since.js";
import { begin, fold } from "../../static/js/feed/reducer.js";
import { load } from "./fixtures.mjs";

const BOXES = [{ width: 1240, height: 510, unit: 15 }, { width: 374, height: 540, unit: 12 }];
const distance = (a, b) => Math.hypot(a.x - b.x, a.y - b.y);

/** Accounts placed by number, in groups that the plan deals out to the clusters. Each ninth account is idle. */
function pictureOf(accounts, clusterCount, groupCount) {
  const dots = Array.from({ length: accounts }, (_, dot) => dot + 1);
  const owners = dots.map((account) => Math.ceil((account * clusterCount) / accounts));
  const loads = dots.map((account) => (account % 9 ? 4 : 0));
  const groups = dots.map((account, dot) => (loads[dot] && groupCount ? (account * account) % groupCount : -1));
  const clusters = [...new Set(owners)];
  return {
    accounts, dots, owners, loads, groups, clusters, sizes: clusters.map((id) => owners.filter((owner) => owner === id).length),
    targets: groups.map((group, dot) => (group < 0 ? owners[dot] : 1 + (group % clusterCount))),
    ties: [...dots.keys()].filter((dot) => groups[dot] >= 0).map((dot) => [dot, groups.lastIndexOf(groups[dot])]),
    per_dot: 1, per_idle_dot: 1, group_count: groupCount, transactions: 4 * accounts, cross_shard_pct: 66, inside_pct: 90, verdict: groupCount ? "scattered" : "no_groups",
  };
}

test("territories fit the picture and do not touch", () => {
  for (const box of BOXES) {
    for (let count = 1; count <= 16; count += 1) {
      const lands = territories(count, box);
      for (const land of lands) {
        assert.ok(land.r > 20 && land.x >= land.r && land.y >= land.r && land.x + land.r <= box.width && land.y + land.r <= box.height, `${count}`);
        assert.ok(lands.every((other) => other === land || distance(land, other) > 2 * land.r), `${count}`);
      }
    }
  }
});

/** The middle and the top of a territory's name. */
const nameAt = ({ x, y, r, open }, { unit }) => (open?.x ? { x: x - r - 5 * unit, top: y - unit } : { x, top: y + r });

test("with four to six clusters, no arrow or count covers a territory, a name or another count", () => {
  for (const box of [...BOXES, { width: 1326, height: 400, unit: 15 }, { width: 344, height: 420, unit: 12 }]) {
    for (let count = 4; count <= 6; count += 1) {
      const layout = layoutOf("plan", { ...pictureOf(10 * count, count, 0), accounts: 9_000 }, box);
      const lands = [...layout.lands.values()];
      const isOnName = (point, { x, top }) => Math.abs(point.x - x) < 5 * box.unit && top < point.y && point.y < top + 2 * box.unit;
      const isFree = (point) => point.x < box.width && point.y > 0 && lands.every((land) => distance(point, land) > land.r - 1 && !isOnName(point, nameAt(land, box)));
      for (const [hub, isDrain] of [...layout.lands.keys()].flatMap((cluster) => [[cluster, true], [cluster, false]])) {
        const flows = [...layout.lands.keys()].filter((other) => other !== hub).map((other) => (isDrain ? { from: hub, to: other } : { from: other, to: hub }));
        const [where, ways] = [`${count} in ${box.width}, cluster ${hub}`, flows.map((flow) => wayOf({ ...layout, flows }, flow, box.unit))];
        for (const { at, start, end } of ways) assert.ok(Array.from({ length: 51 }, (_, step) => at(start + ((end - start) * step) / 50)).every(isFree), where);
        const labels = ways.map(({ at, labelAt }) => at(labelAt));
        const [half, height] = [(box.width < 600 ? 1.8 : 4) * box.unit, 1.55 * box.unit];
        for (const label of labels) {
          assert.ok([-half, 0, half].every((side) => isFree({ x: label.x + side, y: label.y })), where);
          assert.ok(labels.every((other) => other === label || Math.abs(other.x - label.x) > 2 * half || Math.abs(other.y - label.y) > height), where);
        }
      }
    }
  }
});

test("the name of a territory is in the picture, and covers no territory, no other name and no link", () => {
  for (const box of [...BOXES, { width: 730, height: 800, unit: 15 }, { width: 304, height: 420, unit: 12 }]) {
    for (let count = 1; count <= 12; count += 1) {
      const lands = [...layoutOf("traffic", { ...pictureOf(10 * count, count, 0), accounts: 90_000 }, box).lands.values()];
      // As measured in a browser, for "Cluster 2 11,311".
      const [half, height] = [5 * box.unit, 1.96 * box.unit];
      for (const land of lands) {
        const [where, { x, top }] = [`${count} in ${box.width}`, nameAt(land, box)];
        assert.ok(x >= half - 1 && x + half <= box.width + 1 && top + height <= box.height, where);
        const isOnLink = x + half > box.width - 8 * box.unit && top + height > box.height - 1.4 * box.unit;
        assert.ok(!isOnLink, where);
        for (const other of lands.filter((one) => one !== land)) {
          const nearest = { x: Math.max(x - half, Math.min(x + half, other.x)), y: Math.max(top, Math.min(top + height, other.y)) };
          assert.ok(distance(nearest, other) >= other.r, where);
          assert.ok(Math.abs(other.x - land.x) >= 2 * half || Math.abs(other.y - land.y) >= height, where);
        }
      }
    }
  }
});

for (const shape of [[600, 3, 53], [600, 5, 7], [12, 2, 3], [300, 3, 0], [90, 1, 5], [3, 3, 1]]) {
  test(`position says who owns a dot, and groups stand together: ${shape}`, () => {
    const picture = pictureOf(...shape);
    for (const box of BOXES) {
      for (const name of ["traffic", "plan", "result"]) {
        const { seat, lands } = layoutOf(name, picture, box);
        for (const dot of picture.dots.keys()) {
          for (const owner of picture.clusters) assert.ok(distance(seat(dot, owner), lands.get(owner)) <= lands.get(owner).r, `${name} ${dot}`);
        }
      }
      for (const [name, owners] of [["groups", picture.owners], ["plan", picture.targets], ["result", picture.targets]]) {
        const { seat, discs } = layoutOf(name, picture, box);
        for (const disc of discs) {
          const inside = [...picture.dots.keys()].filter((dot) => seat(dot, owners[dot]).r > 0 && picture.loads[dot] && distance(seat(dot, owners[dot]), disc) < disc.r);
          assert.deepEqual(inside, [...picture.dots.keys()].filter((dot) => picture.groups[dot] === picture.groups[disc.dots[0]]), name);
        }
      }
    }
  });
}

const PICTURE = pictureOf(90, 3, 5);
const BATCHES = [...PICTURE.dots.keys()].filter((dot) => PICTURE.owners[dot] !== PICTURE.targets[dot]).map((dot, number) => ({
  number, from: PICTURE.owners[dot], to: PICTURE.targets[dot], dots: [dot], count: 1, phase: "flipped", began_us: 1e6 * number, took_ms: 10,
}));
const RUN = {
  status: "done", step: "over", state: "result", origin: "hand", started: new Date(0).toISOString(), progress: { moved: BATCHES.length, total: BATCHES.length },
  before: { cross_shard_pct: 66.7, throughput_tps: 1000, load: "a" }, predicted: { cross_shard_pct: 9 }, observed: { cross_shard_pct: 7.2, throughput_tps: 2000, load: "a" }, speedup: 2,
};
const CONTENT = { picture: PICTURE, run: RUN, batches: BATCHES, series: [[0, 60, 0, 1100], [5, 37.3, 5, 1500]] };
const nowOf = (subject, share, more) => ({
  headline: { of: subject, cross_shard_pct: share, transactions: 4 }, clusters: [1, 2, 3], sizes: [30, 30, 30], states: ["active", "active", "active"], throughput_tps: 10, ...more,
});
const statesOf = (run, picture = PICTURE) => beatsOf({ ...CONTENT, picture, run: run && { ...RUN, ...run } }).map(({ kind }) => kind).join(" ");
const valuesOf = (run, state, time) => {
  const { share, rate } = figuresOf({ ...CONTENT, run: { ...RUN, ...run } }, state, PICTURE.targets, time);
  return [...share.values, Boolean(share.isPredicted), ...rate?.values ?? []];
};

test("two rates are shown only if the moves explain their difference", () => {
  assert.deepEqual(valuesOf({}, "result").slice(3), ["1,000", "2,000"]);
  assert.deepEqual(valuesOf({ speedup: null }, "result").slice(3), ["2,000"]);
});

test("the result of a stopped plan is never its prediction", () => {
  const stopped = { status: "aborted", progress: { moved: 1, total: 9 }, observed: null };
  const counted = { ...stopped, last_traffic: { origin: "trial", before_pct: 66, after_pct: 52 } };
  assert.deepEqual(valuesOf(counted, "result"), ["66 %", "52 %", false]);
  assert.deepEqual(valuesOf(counted, "plan").slice(0, 3), ["67 %", "9 %", true]);
  const { values } = figuresOf({ ...CONTENT, run: { ...RUN, ...stopped } }, "result", PICTURE.owners).share;
  assert.equal(values[1], values[0]);
});

test("the plan of a benchmark leaves the rates before and after to it", () => {
  const run = { ...RUN, options: { benchmark: 1 } };
  for (const state of ["traffic", "plan", "result"]) {
    assert.ok(figuresOf(CONTENT, state, PICTURE.targets).rate);
    assert.equal(figuresOf({ ...CONTENT, run }, state, PICTURE.targets).rate, null);
  }
});

test("a refusal that saw no transfer shows no share, and tells of no red one", () => {
  const nothing = { cross_shard_pct: 0, window: 0 };
  const run = { ...RUN, status: "refused", cause: "too_little", before: nothing, predicted: nothing, observed: null };
  assert.equal(figuresOf({ ...CONTENT, run }, "result", PICTURE.owners).share.label, "accounts, and no recent transfer");
  assert.doesNotMatch(beatsOf({ ...CONTENT, run })[0].caption, /red/i);
});

test("the map of one cluster does not speak of Redistribute", () => {
  const content = { picture: pictureOf(90, 1, 5), run: null, batches: [], now: nowOf("none", null, { clusters: [1], sizes: [90], states: ["active"] }) };
  assert.match(beatsOf(content)[0].caption, /has one cluster/);
  assert.equal(factsOf(content, "traffic", 0), "");
});

const GROUPED = { ...PICTURE, owners: PICTURE.targets, targets: null };
function atRest(verdict, share, { picture = GROUPED, newer = [], ...more } = {}) {
  const last = { origin: "trial", age_s: 200, cross_shard_pct: share, verdict, newer_ties: newer };
  return { picture, run: null, polledAt: Date.now(), now: nowOf("last_traffic", share, { last_traffic: last, cross_shard_pct: 66 }), ...more };
}

test("at rest the headline is the last traffic's, with its origin and its age", () => {
  const { share, rate } = figuresOf(atRest("together", 7.6), "traffic", GROUPED.owners);
  assert.deepEqual([share.values, rate], [["8 %"], null]);
  assert.match(share.label, /trial transfers.*3\smin\sago/);
  assert.match(figuresOf({ picture: PICTURE, now: nowOf("ambient", 25) }, "traffic", PICTURE.owners).share.label, /ambient/);
});

test("after moves that were fitted to the last traffic, the figures are those predicted for new transfers", () => {
  const content = atRest("no_groups", 60);
  content.now.headline.expected_pct = 75;
  const { share } = figuresOf(content, "traffic", GROUPED.owners);
  assert.deepEqual([share.values, share.isPredicted], [["75 %"], true]);
  assert.match(share.label, /predicted.*60\s%.*planned for/);
  const effect = { origin: "load", before_pct: 67, after_pct: 60, expected_pcts: [67, 75] };
  assert.deepEqual(valuesOf({ purpose: "fill", observed: null, last_traffic: effect }, "result"), ["67 %", "75 %", true]);
});

test("the map at rest keeps groups that are together, also under a few newer transfers", () => {
  const beatOf = (...args) => beatsOf(atRest(...args))[0];
  assert.deepEqual([beatOf("together", 8).layout, beatOf("scattered", 67, { picture: PICTURE }).layout], ["homes", "traffic"]);
  const { layout, caption } = beatOf("together", 8, { newer: [[1, 2, 1, 1], [1, 40, 1, 2], [3, 70, 1, 3]] });
  assert.equal(layout, "homes");
  assert.match(caption, /3 newer transfers; 2 cross/);
});

test("Redistribute is urged only where groups are scattered", () => {
  for (const verdict of ["scattered", "together", "no_groups", "hubs", "too_little"]) {
    assert.equal(beatsOf(atRest(verdict, 66))[0].caption.includes("Redistribute"), verdict === "scattered", verdict);
  }
  assert.deepEqual(["scattered", "together"].map((verdict) => hasNothingToGain(atRest(verdict, 30))), [false, true]);
  assert.doesNotMatch(beatsOf({ picture: pictureOf(90, 3, 0), now: nowOf("flowing", 66) })[0].caption, /Redistribute/);
});

test("Redistribute is not urged for torn groups that the last plan could not join", () => {
  const content = atRest("scattered", 30);
  content.now.last_traffic.is_planned_for = true;
  assert.ok(hasNothingToGain(content));
  assert.doesNotMatch(beatsOf(content)[0].caption, /Redistribute/);
});

test("a cluster without a majority, and a lost connection, come before the traffic", () => {
  assert.match(beatsOf(atRest("together", 8, { down: [2] }))[0].caption, /^Cluster 2 has no majority/);
  assert.equal(beatsOf(atRest("together", 8, { down: [2], offlineCaption: "Gone." }))[0].caption, "Gone.");
});

test("an old plan speaks in the past, and says if accounts have moved since", () => {
  for (const run of [{}, { purpose: "drain", cluster: 1 }, { purpose: "fill", cluster: 3 }, { purpose: "move", cluster: 2 }, { origin: "rollback" }]) {
    const captions = beatsOf({ ...CONTENT, run: { ...RUN, ...run }, drained: [1], isOld: true, since: "moved" }).map(({ caption }) => caption);
    assert.doesNotMatch(captions.join(" "), /\b(now|will|would|may|lives?|are|keeps|cross|need|moves|is drained)\b/);
    assert.match(captions.at(-1), /moved since\.$/);
  }
});

test("a partial undo says how many of its plan's accounts stayed", () => {
  const run = { ...RUN, origin: "rollback", progress: { moved: 1_745, total: 1_745 } };
  const captionOf = (options) => beatsOf({ ...CONTENT, run: { ...run, options } }).at(-1).caption;
  assert.match(captionOf({ not_undone: 3_493 }), /^1,745 accounts went back.* The other 3,493 of the plan's 5,238 stayed\.$/);
  assert.doesNotMatch(captionOf({}), /stayed/);
});

test("a finished move shows its effect on the last traffic, and never says what would be", () => {
  const move = { ...RUN, purpose: "move", cluster: 2, observed: null };
  const effect = { origin: "user", before_pct: 8, after_pct: 25 };
  for (const state of ["plan", "move", "result"]) {
    for (const run of [move, { ...move, last_traffic: effect }]) assert.doesNotMatch(figuresOf({ ...CONTENT, run }, state, PICTURE.targets, 0).share.label, /would/);
  }
  assert.deepEqual(valuesOf({ ...move, last_traffic: effect }, "result"), ["8 %", "25 %", false]);
  assert.deepEqual(valuesOf(move, "move", 6e6), ["0 %", false], "its series has only ambient transfers");
});

test("what has become of a result is judged by sizes, and by owners once the trace has all moves", () => {
  const clusters = Object.fromEntries([1, 2, 3].map((id) => [id, { id, first: 30 * id - 29, last: 30 * id }]));
  const owners = Object.fromEntries(BATCHES.map(({ dots: [dot], to }) => [dot + 1, [to, 1]]));
  const fateOf = (moved, now, run) => Object.values(whatBecameOf({ ...CONTENT, run: { ...RUN, ...run } }, nowOf("none", null, now), { run: "r", clusters, owners: moved }));
  const sizes = sizesAfter(PICTURE, BATCHES);
  assert.deepEqual(fateOf(owners, { sizes, epoch: BATCHES.length }), ["", true]);
  assert.deepEqual(fateOf({}, { sizes, epoch: BATCHES.length }), ["", true], "the trace lags");
  assert.deepEqual(fateOf({ ...owners, 9: [3, 1], 90: [1, 1] }, { sizes, epoch: BATCHES.length + 2 }), ["moved", true], "a swap");
  assert.deepEqual(fateOf({}, { epoch: 0 }), ["moved", false], "all are back");
  assert.deepEqual(fateOf({}, { epoch: 0 }, { outlived: true }), ["reset", false]);
});

test("the map has only the states that it has come to", () => {
  assert.equal(statesOf({}), "traffic groups plan move result");
  assert.equal(statesOf(null), "traffic groups");
  assert.equal(statesOf({ step: "observing", state: "traffic", started: null, progress: { total: 0 } }), "traffic");
  assert.equal(statesOf({ step: "waiting", state: "plan", started: null }), "traffic groups plan");
  assert.equal(statesOf({ status: "refused", cause: "hubs", started: null, progress: { total: 0 } }, { ...PICTURE, targets: null }), "traffic groups result");
  assert.equal(statesOf({ origin: "rollback" }), "move result");
});

test("a figure is measured, or marked as predicted", () => {
  assert.deepEqual(valuesOf({}, "plan"), ["67 %", "9 %", true, "1,000"]);
  assert.deepEqual(valuesOf({ ours: { cross_shard_pct: 8.64, moves: 5 } }, "plan"), ["67 %", "9.0 %", true, "8.6 %"]);
  assert.deepEqual(valuesOf({}, "move", 6e6), ["37 %", false, "1,500"]);
  assert.deepEqual(valuesOf({}, "result"), ["67 %", "7 %", false, "1,000", "2,000"]);
  assert.deepEqual(valuesOf({ observed: null }, "result"), ["67 %", "9 %", true]);
});

test("a plan that only evens out the load says so, and shows the load", () => {
  const [before, predicted, observed] = [[66.5, 13.8], [66.7, 3], [67.4, 4.2]].map(([across, load]) => ({ cross_shard_pct: across, load_imbalance_pct: load }));
  const run = { before, predicted, observed };
  const sayLoad = (some) => beatsOf({ ...CONTENT, run: { ...RUN, ...some } }).filter(({ caption }) => caption.includes("the load")).map(({ kind }) => kind);
  assert.deepEqual(sayLoad(run), ["plan", "result"]);
  assert.deepEqual(sayLoad({ ...run, predicted: { ...predicted, cross_shard_pct: 9 } }), []);
  assert.deepEqual(valuesOf(run, "plan").slice(3), ["+14 %", "+3 %"]);
  assert.deepEqual(valuesOf(run, "result").slice(3), ["+14 %", "+4 %"]);
});

test("a waiting plan that would slow the bank asks", () => {
  const asks = (across, continues) => {
    const run = { ...RUN, status: "planned", continues, predicted: { cross_shard_pct: across } };
    return beatsOf({ ...CONTENT, run }).find(({ kind }) => kind === "plan").caption.endsWith("?");
  };
  assert.deepEqual([asks(80, false), asks(80, true), asks(9, false)], [true, false, false]);
});

test("the ties of a result cross exactly where the measured transfers did, also without dots of their own", () => {
  const picture = { ...PICTURE, dots: PICTURE.dots.map((account) => 2 * account), ties_after: [[3, 5, 1, 2], [7, 151, 3, 3]] };
  assert.deepEqual(tiesAfter(picture, BATCHES).map((ends) => ends.map((dot) => PICTURE.targets[dot])), [[1, 2], [3, 3]]);
  assert.equal(tiesAfter(PICTURE, BATCHES), undefined);
});

const MOVING = { ...RUN, status: "running", step: "moving", state: "move", started: new Date(1_000).toISOString() };

test("only moves that are under way cannot be paused as a beat", () => {
  const live = (run) => beatsOf({ ...CONTENT, run }).filter(({ isLive }) => isLive).map(({ kind }) => kind);
  assert.deepEqual([live(MOVING), live(RUN)], [["move"], []]);
});

test("the moves' caption tells of a lost leader, and of its successor until the former is back", () => {
  const captionIn = (head, run = MOVING) => {
    const content = { ...CONTENT, run };
    return beatsOf({ ...content, failovers: failoversIn(content, head) }).at(-1).caption;
  };
  let head = begin(load("failover").header);
  const after = (...events) => captionIn(head = events.reduce((state, event) => fold(state, { ts: 2e6, ...event }), head));
  const leads = (n, round) => ({ k: "paxos.leader", n, leader: n, b: [round, n], w: 0 });
  const are = (up, ...ids) => { for (const id of ids) head = { ...head, nodes: { ...head.nodes, [id]: { ...head.nodes[id], up } } }; };
  are("up", ...Object.keys(head.nodes));
  assert.match(after(leads(1, 1), leads(4, 1), leads(7, 1)), /at the rim/);
  are("down", 4);
  assert.equal(after(), "Cluster 2 has lost its leader. Its moves go on once another is elected.");
  assert.match(after({ k: "paxos.ballot", n: 6, b: [2, 6], silent: 4 }, leads(6, 2)), /^Cluster 2 lost its leader.* n6 is elected/);
  assert.match(captionIn(head, { ...MOVING, started: new Date(3_000).toISOString() }), /at the rim/);
  assert.match(captionIn(head, { ...MOVING, reason: "the moves wait for batch 7" }), /^Cluster 2 lost its leader. The moves wait/);
  are("up", 4);
  assert.match(after(), /at the rim/);
});

test("groups are said to be whole only if they are", () => {
  const captionWith = (strays) => beatsOf({ ...CONTENT, batches: BATCHES.slice(strays) }).at(-1).caption;
  assert.deepEqual([0, 4, 30].map((strays) => /^(Each group|The groups|\d+ accounts)/.exec(captionWith(strays))[1].slice(0, 3)), ["Eac", "The", `${BATCHES.length} `]);
  const owners = [2, ...Array(999).fill(1)];
  const picture = { ...CONTENT.picture, owners, targets: owners, groups: owners.map(() => 0) };
  assert.match(beatsOf({ ...CONTENT, picture, batches: [] }).at(-1).caption, /except for 1 account:/);
});

test("only batches that have flipped change an owner", () => {
  assert.deepEqual(ownersAfter(PICTURE, flippedBy(BATCHES)), PICTURE.targets);
  assert.deepEqual(ownersAfter(PICTURE, flippedBy(BATCHES, 9_999)), PICTURE.owners);
  assert.deepEqual(ownersAfter(PICTURE, flippedBy(BATCHES.map((batch) => ({ ...batch, phase: "rolled_back" })))), PICTURE.owners);
  assert.deepEqual(sizesAfter(PICTURE, BATCHES), PICTURE.clusters.map((id) => PICTURE.targets.filter((owner) => owner === id).length));
});

test("a rollback leaves the homes of its original, and its own rollback returns there", () => {
  const run = { ...RUN, origin: "rollback" };
  assert.deepEqual(originalOf({ run, picture: { ...PICTURE, owners: PICTURE.targets, targets: PICTURE.owners } }).targets, PICTURE.targets);
  assert.equal(originalOf({ run, picture: PICTURE }), null);
});

test("a million accounts have a sample of dots, and more moves than the state holds are not guessed", () => {
  const clusters = { 1: { id: 1, first: 1, last: 500_000 }, 2: { id: 2, first: 500_001, last: 1_000_000 } };
  const picture = plainPicture({ clusters, owners: { 1: [2, 1] } });
  assert.ok(picture.dots.length <= 20_000 && picture.dots.length * picture.per_dot >= 1_000_000);
  assert.deepEqual([picture.owners.slice(0, 2), picture.sizes], [[2, 1], [499_999, 500_001]]);
  assert.equal(picture.owners[dotOf(picture, picture.owners, 2, 2)], 2);
  assert.equal(layoutOf("traffic", { ...picture, per_dot: 1 }, BOXES[0]).seat(0, 2).alpha, 1, "without traffic, no dot is pale");
  const owners = Object.fromEntries(Array.from({ length: OWNERS_MAX }, (_, index) => [index + 1, [2, 1]]));
  assert.deepEqual(ownersIn({ clusters, owners }, { dots: [1, 400_000] }, [1, 2]), [2, 2]);
});

test("the lens has room of its own beside the groups, unless the transfers are few", () => {
  const picture = { ...pictureOf(6_000, 3, 599), lens: [{ accounts: [1, 598], transactions: 1 }] };
  for (const box of BOXES) {
    const { lens, discs } = layoutOf("groups", picture, box);
    assert.ok(discs.every((disc) => distance(lens, disc) > lens.r + disc.r));
    assert.ok(lens.x + lens.r < box.width && lens.y + lens.r < box.height);
    assert.equal(layoutOf("groups", { ...picture, verdict: "few" }, box).lens, undefined);
  }
});

test("the ties of a few transfers seldom pass behind another account", () => {
  const ties = [...Array.from({ length: 14 }, (_, row) => [50 + (row % 3), 40 * row + 9]), [731, 20], [602, 731], [1, 2], [310, 441]];
  const traders = [...new Set(ties.flat())];
  const whole = pictureOf(900, 3, 0);
  const { owners } = whole;
  const picture = { ...whole, verdict: "few", ties, loads: owners.map((_, dot) => Number(traders.includes(dot))) };
  for (const box of [...BOXES, { width: 1240, height: 400, unit: 15 }]) {
    const { seat, bend, lands } = layoutOf("traffic", picture, box);
    const at = (dot) => seat(dot, owners[dot]);
    for (const dot of traders) {
      assert.ok(distance(at(dot), lands.get(owners[dot])) < lands.get(owners[dot]).r);
      assert.ok(traders.every((other) => other === dot || distance(at(dot), at(other)) > 2 * at(dot).r));
    }
    const hidden = ties.filter(([from, to]) => {
      const [a, via, b] = [at(from), bend(owners[from], owners[to], at(from), at(to)), at(to)];
      const point = (t) => ({ x: along(a.x, via.x, b.x, t), y: along(a.y, via.y, b.y, t) });
      const way = Array.from({ length: 300 }, (_, step) => point(step / 300));
      return traders.some((dot) => dot !== from && dot !== to && way.some((place) => distance(place, at(dot)) < at(dot).r));
    });
    assert.ok(hidden.length <= 1, `${hidden.length} at ${box.width} by ${box.height}`);
  }
});
