/**
 * Which cluster owns each account, as computed from trace events. An account's "home" is its original cluster.
 * A "flip" hands a batch of accounts to its new owner, and an account's epoch counts its moves.
 *
 * `state.owners` maps each moved account to [cluster, epoch]. In an event, `k` is the kind, and `inc` is the bank's
 * incarnation, which grows with each reset. `rows` is a flat list of claims: account, cluster, epoch.
 */

import assert from "node:assert/strict";
import { test } from "node:test";

import { OWNERS_MAX } from "../../static/js/feed/fold/moves.js";
import { OwnersMap, ownersAt } from "../../static/js/map/owners.js";
import { describeMap } from "../../static/js/panels/recordedmap.js";
import { Player } from "../../static/js/feed/stretch.js";
import { begin, empty, fold, foldAll } from "../../static/js/feed/reducer.js";
import { load } from "./fixtures.mjs";

const { header, events } = load("moves");
const initialState = begin(header);

/**
 * Compute the owners independently of the reducer. Only claims from the latest incarnation count. For each account,
 * the claim with the highest epoch wins. A claim without an epoch (0) wins if it changes the owner.
 */
function expectedOwners(pastEvents) {
  let claims = [];
  let incarnation = 0;
  for (const event of pastEvents) {
    if ((event.inc ?? 0) > 0 && event.inc < incarnation) continue;
    if ((event.inc ?? 0) > incarnation) [incarnation, claims] = [event.inc, []];
    if (event.k === "map.moved") {
      for (let offset = 0; offset < event.rows.length; offset += 3) claims.push(event.rows.slice(offset, offset + 3));
    }
    const cluster = { "mig.flip": event.to, "map.epoch": event.cl }[event.k];
    for (const [index, account] of (cluster ? event.accounts ?? [] : []).entries()) {
      claims.push([account, cluster, event.epochs?.[index] ?? 0]);
    }
  }
  const ownerByAccount = new Map();
  for (const [account, cluster, epoch] of claims) {
    const [storedCluster, storedEpoch = 0] = ownerByAccount.get(account) ?? [];
    const isNewer = epoch === 0 ? cluster !== storedCluster : epoch > storedEpoch;
    if (isNewer) ownerByAccount.set(account, [cluster, epoch || storedEpoch + 1]);
  }
  return Object.fromEntries(ownerByAccount);
}

test("owners are the same when computed live, from the whole trace, or after any seek", () => {
  const player = new Player(initialState, events);
  let liveState = initialState;
  const states = [liveState];
  for (const event of events) states.push((liveState = fold(liveState, event)));
  // A stride of 37 makes the player seek both forwards and backwards.
  const seekOrder = events.map((_, index) => (index * 37) % (events.length + 1));
  for (const index of [...seekOrder, events.length, 0]) {
    const pastEvents = events.slice(0, index);
    assert.deepEqual(player.goto(index).owners, expectedOwners(pastEvents), `after ${index}`);
    assert.deepEqual(foldAll(initialState, pastEvents).owners, states[index].owners, `after ${index}`);
    assert.deepEqual(ownersAt(player.state), ownersAt(states[index]), `after ${index}`);
  }
  assert.ok(states.some(({ owners }) => Object.keys(owners).length >= 5), "the fixture moves accounts");
});

test("before any move, every account is at its home", () => {
  const map = ownersAt(initialState);
  assert.deepEqual([map.accounts, map.per_cell, map.cells.length, map.away.length], [9000, 1, 9000, 0]);
  assert.deepEqual([1, 3000, 3001, 9000].map((account) => map.cells[account - 1]), [1, 1, 2, 3]);
  assert.deepEqual(map.clusters.map(({ accounts, came, left }) => [accounts, came, left]), Array(3).fill([3000, 0, 0]));
});

test("an account is moving from the start of its batch until the flip, and then has its new owner", () => {
  const indexOfEvent = (kind, batch) => events.findIndex((event) => event.k === kind && event.batch === batch);
  const before = ownersAt(foldAll(initialState, events.slice(0, indexOfEvent("mig.flip", 50))));
  const isAccount50Moving = ({ moving }) => moving.some(({ account, from, to }) => account === 50 && from === 1 && to === 2);
  assert.ok(isAccount50Moving(before));
  assert.equal(before.cells[49], 1);
  const after = ownersAt(foldAll(initialState, events.slice(0, indexOfEvent("mig.flip", 50) + 1)));
  assert.ok(!isAccount50Moving(after));
  assert.equal(after.cells[49], 2);
  assert.equal(after.homes[49], 1);
  assert.deepEqual(after.away.find(({ account }) => account === 50), { account: 50, home: 1, cluster: 2 });
  // Accounts 50 and 51 have just left cluster 1, and accounts 40, 41 and 2007 left it earlier.
  // Account 5001 came to cluster 1 from cluster 2.
  assert.deepEqual(after.clusters.map(({ accounts, came, left }) => [accounts, came, left]),
    [[3000 + 1 - 5, 1, 5], [3000 + 4 - 1, 4, 1], [3001, 1, 0]]);
});

test("an account that has moved back home is not listed as away, and a reset brings all accounts home", () => {
  const resetIndex = events.findIndex((event) => event.inc === 2);
  const before = ownersAt(foldAll(initialState, events.slice(0, resetIndex)));
  assert.ok(!before.away.some(({ account }) => account === 50),
    "account 50 is home, although its two moves were reported in reverse order");
  assert.ok(before.away.length > 1);
  const after = ownersAt(foldAll(initialState, events.slice(0, resetIndex + 1)));
  assert.deepEqual(after.away, []);
  assert.deepEqual(after.moving, [{ account: 60, from: 1, to: 3 }]);
});

test("a cell that stands for several accounts shows the owner of the first", () => {
  // With at most 3,001 cells, each cell stands for 3 of the 9,000 accounts.
  const map = ownersAt({ ...initialState, owners: { 1: [2, 1], 2: [3, 1], 8999: [1, 1] } }, 3_001);
  assert.deepEqual([map.per_cell, map.cells.length], [3, 3000]);
  assert.deepEqual([map.cells[0], map.cells[1], map.cells[2999], map.cells[1000]], [2, 1, 3, 2]);
  assert.equal(map.away.length, 3);
});

test("the map is recomputed only if owners or moves have changed", () => {
  const cache = new OwnersMap();
  const firstMap = cache.at(initialState);
  assert.equal(cache.at({ ...initialState, q: 9, nodes: {} }), firstMap);
  assert.notEqual(cache.at(fold(initialState, { k: "map.moved", ts: 1, rows: [7, 2, 1] })), firstMap);
});

test("the number of tracked accounts is bounded, and the map's description says so", () => {
  const rows = Array.from({ length: OWNERS_MAX + 5 }, (_, index) => [index + 1, 2, 1]).flat();
  const state = fold({ ...empty(), clusters: { 1: { id: 1, first: 1, last: 50_000 }, 2: { id: 2, first: 50_001, last: 50_002 } } },
    { k: "map.moved", ts: 1, rows });
  assert.equal(Object.keys(state.owners).length, OWNERS_MAX);
  assert.match(describeMap(ownersAt(state)), /At least 20,000 outside their original cluster/);
  assert.equal(fold(state, { k: "map.moved", ts: 2, rows: [3, 1, 2, 49_000, 2, 1] }).owners[3][0], 1);
});

test("a state from an earlier release, which has no owners, shows every account at its home", () => {
  const { owners, heat, ...oldState } = initialState;
  assert.deepEqual([owners, heat], [{}, []]);
  assert.equal(ownersAt(oldState).away.length, 0);
  assert.deepEqual(fold(oldState, { k: "map.moved", ts: 1, rows: [7, 2, 1] }).owners, { 7: [2, 1] });
});
