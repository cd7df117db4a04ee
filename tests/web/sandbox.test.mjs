import assert from "node:assert/strict";
import { test } from "node:test";

import { Branches, movesOf } from "../../static/js/sandbox/branches.js";
import { linkText, parseLink } from "../../static/js/sandbox/link.js";

test("a link gives back its moves, branches and words, whatever characters these have", () => {
  const link = {
    exercise: "mine", task: "Do it, now.", start: ["kill 1", "2"], allowed: ["pay"], goal: ["A commits", "n2 leads"],
    bank: "1:2.1:7-10", title: "A & B, 100 %", moves: ["pay 1 1-6 5", "3", "kill 1"], tried: [["heal"]], told: ["kill 2"], at: 4,
    captions: { 2: "<b>#1</b> + 2: yes" }, questions: { 3: { ask: "Who?", choices: ["n1", "n2"], answer: 1, why: ["No.", "Yes."] } },
  };
  assert.deepEqual(parseLink(linkText(link)), link);
});

test("passing beats are counted, and left out at the end", () => {
  const path = ["kill 1", "1", "1", "kill 2", "1"];
  assert.deepEqual([movesOf(path), movesOf(path, true)], [["kill 1", "2", "kill 2"], ["kill 1", "2", "kill 2", "1"]]);
});

test("a move keeps what came after it as a branch only if somebody has seen that", () => {
  const branches = new Branches();
  branches.current = branches.add([{}, { move: "pay" }, {}, {}], { seen: 1 });
  branches.fork(1, [{ move: "kill 1" }, {}]);
  assert.equal(branches.all.length, 1);
  branches.fork(1, [{ move: "kill 2" }]);
  assert.equal(branches.all.length, 2);
  assert.equal(branches.find(1, "kill 1"), branches.all[0]);
});
