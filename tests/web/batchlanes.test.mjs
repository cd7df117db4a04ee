/** The time line of a redistribution, and the clip of a batch on the stage. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";

import { extentOf, latencyRows, layOut, partWords, slowestOf, viewAround } from "../../static/js/charts/batchlanes.js";
import { flippedAt, frozenAt } from "../../static/js/map/dots.js";
import { clipAddress, parseClipWord } from "../../static/js/stage/address.js";
import { beatsOf } from "../../static/js/stage/beats.js";

const batch = (number, from, to, phase, tookMs, phasesMs = []) => ({
  number, from, to, phase, began_us: 1e6 * number, took_ms: tookMs, phases_ms: phasesMs, frozen_us: phasesMs.length ? 1e6 * number + 5e3 : null,
});
const BATCHES = [
  batch(0, 2, 1, "flipped", 60, [10, 20, 30]),
  batch(1, 1, 2, "rolled_back", 310, [300, 10]),
  batch(2, 2, 1, "flipped", 500),
  batch(3, 1, 10, "nothing_taken", 900),
  batch(4, 1, 2, "moving", 0),
];

test("each batch has one bar in the lane of its clusters, which lasts while its accounts are frozen", () => {
  const { bars, lanes } = layOut(BATCHES, 4.2e6);
  assert.deepEqual(lanes.map(({ name, bars: own }) => [name, own.length]), [["1 → 2", 2], ["1 → 10", 1], ["2 → 1", 2]]);
  assert.deepEqual(bars.map(({ lane, from, to, parts }) => [lane, from / 1e3, to / 1e3, parts.map(({ name }) => name).join()]), [
    [2, 5, 65, "copy,flip,activate"], [0, 1_005, 1_315, "copy,rollback"], [2, 2_000, 2_500, "unsplit"], [1, 3_000, 3_000, ""], [0, 4_000, 4_200, "moving"],
  ]);
  assert.equal(slowestOf(bars).batch.number, 2);
});

test("the map's replay freezes a batch for as long as its bar lasts", () => {
  for (const bar of layOut(BATCHES.slice(0, 3), 0).bars) assert.deepEqual([frozenAt(bar.batch), flippedAt(bar.batch)], [bar.from, bar.to]);
});

test("no batch of an ended plan is under way", () => {
  const [{ parts, batch: open }] = layOut(BATCHES.slice(4), 5e6).bars;
  assert.deepEqual([false, true].map((hasEnded) => partWords(parts[0], open, hasEnded) === "under way"), [true, false]);
});

test("the axis has some latency around the moves, whose line breaks where nothing was answered", () => {
  const { bars } = layOut(BATCHES, 5e6);
  const timeline = { span_us: 1e6, latency: [-5, -4, 5].map((second) => ({ from_us: 1e6 * second, p50_ms: 1, p99_ms: 2 })) };
  assert.deepEqual([extentOf(bars, timeline), extentOf(bars, { latency: [] })], [[-2e6, 6e6], [-1e5, 5.1e6]]);
  assert.deepEqual(latencyRows(timeline).map(([, , p99]) => p99), [2, 2, 2, 2, null, 2, 2, null]);
  assert.deepEqual([viewAround(9, 4, [0, 10]), viewAround(5, 10, [0, 10])], [[6, 10], null]);
});

test("the address of a clip leads back to its batch", () => {
  assert.equal(parseClipWord(clipAddress("ab12", 7).split("=")[1]).back, "/redistributions/ab12/?batch=7");
  assert.equal(parseClipWord("move:1.7@5"), null);
});

test("the card of a batch of one account names it below the batch", () => {
  const { state, events, move } = JSON.parse(gunzipSync(readFileSync(new URL("../data/killed-destination.clip.json.gz", import.meta.url))));
  const { beats } = beatsOf(state, events.map((event) => (event.k.startsWith("mig.") && event.accounts ? { ...event, accounts: [8735] } : event)), { move });
  const card = beats.flatMap(({ scene }) => scene.clusters.flatMap(({ accounts = [] }) => accounts)).find(({ locked }) => locked);
  assert.match(`${card.name}: ${card.text}`, /^batch \d+: account 8735$/);
});

test("the copy plays before the flip, although the events of the destination's killed leader are lost", () => {
  const { state, events, move } = JSON.parse(gunzipSync(readFileSync(new URL("../data/killed-destination.clip.json.gz", import.meta.url))));
  const { beats, isOver } = beatsOf(state, events, { move });
  assert.deepEqual([isOver, ...new Set(beats.map(({ phase }) => phase))], [true, "Freeze", "Copy", "Flip", "Fault", "Election", "Activate"]);
});
