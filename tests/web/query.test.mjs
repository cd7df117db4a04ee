/** The page's address under Safari's limit of 100 changes in ten seconds. */

import assert from "node:assert/strict";
import { test } from "node:test";

import { queryParameter, writeToUrl } from "../../static/js/base/query.js";

test("a flood of changes stays within the limit, loses nothing, and undoes no navigation", ({ mock: { timers } }) => {
  timers.enable({ apis: ["setTimeout", "Date"] });
  const location = new URL("http://localhost/");
  const times = [];
  const replaceState = (_, __, address) => {
    times.push(Date.now());
    assert.ok(times.filter((time) => time >= Date.now() - 10_000).length <= 100, "Safari refuses this change");
    location.href = address;
  };
  Object.assign(globalThis, { location, history: { replaceState } });

  for (let step = 1; step <= 1_500; step += 1) {
    writeToUrl({ a: step });
    writeToUrl({ b: step });
    assert.equal(queryParameter("a"), String(step));
    timers.tick(20);
  }
  timers.tick(1_000);
  assert.equal(location.search, "?a=1500&b=1500");

  for (let step = 1; step <= 100; step += 1) writeToUrl({ a: step });
  location.hash = "elsewhere";
  timers.tick(20_000);
  assert.equal(location.hash, "#elsewhere");
  writeToUrl({ a: "", b: "" });
  assert.equal(location.search, "");
});
