import assert from "node:assert/strict";
import { test } from "node:test";

import { Past, progressOf } from "../../static/js/past.js";

function storage() {
  const items = new Map();
  return () => ({ getItem: (key) => items.get(key) ?? null, setItem: (key, text) => items.set(key, text) });
}

const state = { run: "live-1", inc: 2, clusters: { 1: { id: 1, watermark: 40 }, 2: { id: 2, watermark: 7 } } };

test("the next page of a tab has what this one saw, of this bank", () => {
  const tab = storage();
  const past = new Past("a1", tab);
  assert.equal(past.recall(), null);
  past.remember(progressOf(state));
  assert.deepEqual(new Past("a1", tab).recall(), { run: "live-1", inc: 2, slots: { 1: 40, 2: 7 } });
  assert.equal(new Past("b2", tab).recall(), null);
});

test("a page that saw nothing leaves what was known", () => {
  const past = new Past("a1", storage());
  past.remember(progressOf(state));
  past.remember(progressOf({ run: "", inc: 0, clusters: {} }));
  assert.equal(past.recall().run, "live-1");
});

test("a browser that blocks storage has pages without a past", () => {
  const past = new Past("a1", () => {
    throw new Error("denied");
  });
  past.remember(progressOf(state));
  assert.equal(past.recall(), null);
});
