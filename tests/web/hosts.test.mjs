import assert from "node:assert/strict";
import { test } from "node:test";

import { areAllDown } from "../../static/js/panels/hosts.js";

test("a host is down only if all of its nodes are down; killed and unknown nodes do not count", () => {
  const view = { nodes: { 3: { up: "down" }, 5: { up: "down" }, 7: { up: "up" }, 8: { up: "killed" } } };
  assert.equal(areAllDown(view, ["3", "5"]), true);
  assert.equal(areAllDown(view, ["3", "5", "7"]), false);
  assert.equal(areAllDown(view, ["3", "8"]), false);
  assert.equal(areAllDown(view, ["3", "9"]), false);
});
