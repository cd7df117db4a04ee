import assert from "node:assert/strict";
import { test } from "node:test";

import { age, ago } from "../../static/js/base/format.js";

test("a duration in seconds is formatted with one suitable unit", () => {
  assert.deepEqual([0.04, 12.2, 180, 4 * 3_600].map(age), ["0.0 s", "12 s", "3 min", "4 h"]);
});

test("a recent time is shown as an age, and an old one as a date", () => {
  const nowMs = Date.UTC(2026, 11, 21, 12);
  // ago() takes the past time in microseconds, and the current time in milliseconds.
  const formatSecondsAgo = (seconds) => ago((nowMs - seconds * 1_000) * 1_000, nowMs);
  assert.equal(formatSecondsAgo(600), "10 min ago");
  assert.equal(formatSecondsAgo(23 * 3_600), "23 h ago");
  // About 18 months ago. The day depends on the time zone.
  assert.match(formatSecondsAgo(797_049 * 60), /^1[56] Jun 2025$/);
});
