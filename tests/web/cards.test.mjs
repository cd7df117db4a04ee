import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { useSentences } from "../../static/js/base/words.js";
import { requestOf } from "../../static/js/stage/draw/cards.js";
import { requestsOf } from "../../static/js/stage/storycards.js";

const sentences = JSON.parse(readFileSync(new URL("../../static/js/base/sentences.json", import.meta.url)));
useSentences(sentences);

/** What the card of a transfer that aborted for `why` says below its first line. */
function stateOn(width, why) {
  const story = { request: { tx: "t", from: 1, to: 2, amt: 3 }, rivals: [] };
  const [request] = requestsOf([{ k: "tx.reply", outcome: "aborted", why }], { story, world: { nodes: {} } });
  const { children } = requestOf(request, { x: 0, y: 0, width, height: 56 });
  return children
    .filter(({ key }) => key.startsWith("state"))
    .map((line) => line.children[0])
    .join(" ");
}

test("a request's card gives the fullest reason that fits", () => {
  assert.equal(stateOn(226, "insufficient_funds"), "aborted: the sender has too little money");
  assert.equal(stateOn(226, "coordinator_timeout"), "aborted: coordinator timeout");
  assert.equal(stateOn(148, "coordinator_timeout"), "aborted");
});

test("no reason is cut off on a card of any width", () => {
  for (const why of Object.keys(sentences.words).filter((word) => word !== "in_doubt"))
    for (const width of [148, 160, 170, 226]) assert.match(stateOn(width, why), /^aborted[^…]*$/);
});
