import assert from "node:assert/strict";
import { test } from "node:test";

import { withConvoyOf } from "../../static/js/stage/convoys.js";

const step = (k, n, tx) => ({ k, n, cl: n < 4 ? 1 : 2, tx });
const shared = (k, n, tx) => ({ ...step(k, n, tx), convoy: "c", members: 2, participant: 2 });
const STEPS = [["tx.lock", 1], ["tx.lock", 4], ["tx.vote", 4], ["tx.decide", 1], ["tx.apply", 1], ["tx.apply", 4]];
const isOutcome = (k, n) => k === "tx.apply" && n === 1;
const told = (events) => withConvoyOf("a", events).filter(({ tx }) => tx === "a").map(({ k, n }) => [k, n]);

test("a member's steps are played once, from a recording of any release and from its stored steps", () => {
  const ofRelease6 = STEPS.flatMap(([k, n]) => [step(k, n, "c"), ...(isOutcome(k, n) ? [shared(k, n, "a")] : [])]);
  const [ofRelease7, recorded] = [/tx\.(apply)/, /tx\.(lock|apply)/].map((renamed) =>
    STEPS.flatMap(([k, n]) => [step(k.replace(renamed, "convoy.$1"), n, "c"), shared(k, n, "a"), shared(k, n, "b")]),
  );
  const stored = STEPS.map(([k, n]) => shared(k, n, "a"));
  for (const events of [ofRelease6, ofRelease7, recorded, stored]) assert.deepEqual(told(events), STEPS);
});

test("the other members are no rivals", () => {
  const rival = step("tx.submit", 1, "d");
  const events = [step("tx.submit", 1, "b"), rival, ...STEPS.flatMap(([k, n]) => [shared(k, n, "a"), shared(k, n, "b")])];
  assert.deepEqual(withConvoyOf("a", events).filter(({ tx }) => tx !== "a"), [rival]);
});

test("an attempt of its own that gave way is not played", () => {
  const gaveWay = STEPS.map(([k, n]) => step(k, n, "a"));
  assert.deepEqual(told([...gaveWay, ...STEPS.map(([k, n]) => shared(k, n, "a"))]), STEPS);
});
