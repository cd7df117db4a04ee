/**
 * How pages describe a view, which is one ballot with its election.
 * In an event, `q` is the sequence number and `s` the slot. `b` is a ballot, [round, node].
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { narrator } from "../../static/js/feed/narrate.js";
import { begin, foldAll } from "../../static/js/feed/reducer.js";
import { ballotStatus, eventsOf } from "../../static/js/panels/views.js";
import { load } from "./fixtures.mjs";

const sentences = JSON.parse(readFileSync(new URL("../../static/js/base/sentences.json", import.meta.url), "utf8"));
const narrate = narrator(sentences);
const { header, events } = load("consensus");
const firstEventOfSlot9 = events.find(({ s }) => s === 9);
const state = foldAll(begin(header), events.filter((event) => event.q <= firstEventOfSlot9.q));
const CLUSTER = 1;
const { views } = state.paxos[CLUSTER];

test("a view shows the candidate and its reason, the promises, and the slots that were proposed again", () => {
  const view = views.find(({ b }) => b[0] === 2);
  assert.deepEqual(eventsOf(view, CLUSTER).map((event) => narrate(event)), [
    "n2 stood for election: no heartbeat from n1 for 141.5 ms",
    "n3 promised ballot (2,2)",
    "n2 leads cluster 1: n2, n3 promised to follow it",
  ]);
  // "course" is a more detailed level of narration.
  assert.match(narrate(eventsOf(view, CLUSTER).at(-1), "course"), /All slots up to 2 were already chosen.* proposes slot 3 again/);
});

test("a ballot that has not won is open until a later ballot exists, and then counts as failed", () => {
  assert.deepEqual(views.map(({ b }) => b.join()), ["1,1", "1,3", "2,2"]);
  assert.deepEqual(views.map((view) => ballotStatus(view, views)), ["led", "failed", "leads"]);
  assert.equal(ballotStatus(views[1], views.slice(0, 2)), "open");
});
