/** Tests `Past`, which saves how far the bank's logs have advanced, so that the next page in the same tab can read it. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { Past, progressOf } from "../../static/js/feed/past.js";

/** Returns a function that provides an in-memory substitute for sessionStorage. */
function fakeStorage() {
  const items = new Map();
  return () => ({ getItem: (key) => items.get(key) ?? null, setItem: (key, text) => items.set(key, text) });
}

const BANK_ID = "a1";
const OTHER_BANK_ID = "b2";
/** `run` is the id of the current recording, `inc` the bank's incarnation, and `watermark` the last chosen slot. */
const state = { run: "live-1", inc: 2, clusters: { 1: { id: 1, watermark: 40 }, 2: { id: 2, watermark: 7 } } };

test("the next page in a tab recalls the saved progress, but only for the same bank", () => {
  const tabStorage = fakeStorage();
  const past = new Past(BANK_ID, tabStorage);
  assert.equal(past.recall(), null);
  past.remember(progressOf(state));
  assert.deepEqual(new Past(BANK_ID, tabStorage).recall(), { run: "live-1", inc: 2, slots: { 1: 40, 2: 7 } });
  assert.equal(new Past(OTHER_BANK_ID, tabStorage).recall(), null);
});

test("a page that received no state does not overwrite the saved progress", () => {
  const past = new Past(BANK_ID, fakeStorage());
  past.remember(progressOf(state));
  past.remember(progressOf({ run: "", inc: 0, clusters: {} }));
  assert.equal(past.recall().run, "live-1");
});

test("if the browser blocks storage, nothing is recalled and nothing throws", () => {
  const past = new Past(BANK_ID, () => {
    throw new Error("denied");
  });
  past.remember(progressOf(state));
  assert.equal(past.recall(), null);
});
