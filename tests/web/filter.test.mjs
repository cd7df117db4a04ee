import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { runInThisContext } from "node:vm";

import { searchIn } from "../../static/js/sandbox/filter.js";

runInThisContext(readFileSync(new URL("../../static/vendor/lunr/lunr.min.js", import.meta.url), "utf8"));

const card = (title, about, ...answers) => ({ title, about, answers, chapter: "" });
const DEADLOCK = card("Deadlock and wait-die", "Two transfers cross, and no majority helps.");
const QUORUM = card("A second proposer", "", "When is a value chosen?", "Why is a majority enough?");
const LOCKS = card("Strict two-phase locking", "", "How long is a lock held?");
const OWN = card("Журнал", "A log makes a commit durable.");
const search = searchIn(globalThis.lunr, [DEADLOCK, QUORUM, LOCKS, OWN]);

const found = (query) => [...search(query).keys()];

test("a question finds its card, and names the answer", () => {
  assert.deepEqual([...search("why are majorities enough")], [[QUORUM, "Why is a majority enough?"]]);
  assert.deepEqual(found("For how long are the LOCKS really held?"), [LOCKS]);
});

test("every card with all the words is found, the best first", () => {
  assert.deepEqual(found("why do we need a majority"), [QUORUM, DEADLOCK]);
});

test("a quorum and a majority are the same", () => {
  const both = searchIn(globalThis.lunr, [DEADLOCK, QUORUM, LOCKS, card("Quorums intersect", "")]);
  assert.equal(both("majority").size, 3);
  for (const query of ["quorum", "quorums", "quor"]) assert.deepEqual([...both(query)], [...both("majority")], query);
});

test("a word is found by its beginning, but not inside another", () => {
  assert.deepEqual(found("majo"), [QUORUM, DEADLOCK]);
  assert.deepEqual(found("locked"), [LOCKS]);
  assert.deepEqual(found("wait die"), [DEADLOCK]);
});

test("no telling word is no search, and unknown words find nothing", () => {
  for (const query of ["", "  ", "why is", "(*?"]) assert.equal(search(query), undefined);
  for (const query of ["raft", "byzantine generals", "constructor", "title:*^"]) assert.deepEqual(found(query), []);
});

test("a word is found at each letter that is typed, in its other forms, and in any script", () => {
  for (const query of ["locki", "lockin"]) assert.deepEqual(found(query), [LOCKS]);
  for (const query of ["logging", "committed", "durability", "журнал"]) assert.deepEqual(found(query), [OWN], query);
});

test("a word that is being typed loses no card that the whole word finds", () => {
  const [dies, leads] = [card("A leader dies", ""), card("Who leads now", "")];
  const moving = card("A move", "Resharding");
  const typed = searchIn(globalThis.lunr, [dies, leads, moving, OWN]);
  for (const [word, wanted] of Object.entries({ leaders: dies, rebalancing: moving, logging: OWN, committed: OWN }))
    for (let length = 3; length <= word.length; length += 1)
      assert.ok(typed(word.slice(0, length)).has(wanted), word.slice(0, length));
  assert.deepEqual([...typed("lead").keys()], [leads, dies]);
});
