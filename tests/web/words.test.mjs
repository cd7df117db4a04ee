import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { explain, inWords, useSentences } from "../../static/js/words.js";

test("codes become words, and a text that is no code stays as it is", () => {
  useSentences(JSON.parse(readFileSync(new URL("../../static/js/sentences.json", import.meta.url), "utf8")));
  assert.equal(inWords("insufficient_funds"), "the sender has too little money");
  assert.equal(inWords("n3 does not answer"), "n3 does not answer");
  assert.equal(inWords("constructor"), "constructor");
  assert.match(explain("insufficient_funds"), /^No balance may fall below 0/);
  assert.deepEqual([explain("constructor"), explain("")], ["", ""]);
});
