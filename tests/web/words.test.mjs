/** Tests how reason codes, such as "insufficient_funds", are turned into phrases and explanations. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { explain, inWords, useSentences } from "../../static/js/base/words.js";

test("a known code becomes a phrase, and any other text stays unchanged and has no explanation", () => {
  useSentences(JSON.parse(readFileSync(new URL("../../static/js/base/sentences.json", import.meta.url), "utf8")));
  assert.equal(inWords("insufficient_funds"), "the sender has too little money");
  assert.equal(inWords("n3 does not answer"), "n3 does not answer");
  // Every object inherits a "constructor" property, which must not be mistaken for a known code.
  assert.equal(inWords("constructor"), "constructor");
  assert.match(explain("insufficient_funds"), /^No balance may fall below 0/);
  assert.deepEqual([explain("constructor"), explain("")], ["", ""]);
});
