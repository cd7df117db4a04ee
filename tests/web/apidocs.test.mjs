import assert from "node:assert/strict";
import test from "node:test";

import { indented } from "../../static/js/pages/apidocs.js";

test("an answer is indented, and keeps its large integers and its strings", () => {
  const answer = { words: 'a "b", {c}: [d]\\', none: {}, rows: [{ empty: [] }, "x"] };
  assert.equal(indented(JSON.stringify(answer)), JSON.stringify(answer, null, 2));
  assert.equal(indented('{"ids":[9007199254740993,2]}'), '{\n  "ids": [9007199254740993,2]\n}');
});
