/** Tests how the list of a cluster's ballots groups its elections, newest first. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { groupsOf } from "../../static/js/panels/views.js";

/** An election with the ballot [round, 1] and the candidate n1. `wonAt` is 0 if the candidate has not won. */
const election = (round, wonAt = 0) => ({ b: [round, 1], n: 1, led: wonAt });
const groupedRounds = (elections) => groupsOf(elections).map((group) => group.map(({ b: [round] }) => round));

test("consecutive failed elections share a group, and each successful election has its own", () => {
  const elections = [election(1, 5), election(2), election(3), election(4, 9), election(5), election(6, 12)];
  assert.deepEqual(groupedRounds(elections), [[6], [5], [4], [3, 2], [1]]);
});

test("the newest election may still succeed, so it is not grouped with failed ones", () => {
  assert.deepEqual(groupedRounds([election(1), election(2), election(3)]), [[3], [2, 1]]);
});
