import assert from "node:assert/strict";
import test from "node:test";

import { tickText } from "../../static/js/charts/timechart.js";

test("an axis does not round its ticks", () => {
  assert.deepEqual([2.5, 5, 7.5, 10_000].map(tickText), ["2.5", "5", "7.5", "10,000"]);
});
