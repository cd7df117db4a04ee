/** Loads the trace fixtures that are shared with the Python tests. */

import { readFileSync, readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";

const folder = fileURLToPath(new URL("../data/traces/", import.meta.url));

/** The names of all fixtures. */
export const names = readdirSync(folder)
  .filter((name) => name.endsWith(".ndjson"))
  .map((name) => name.slice(0, -".ndjson".length));

/**
 * Load a recorded trace, together with the states that the reducer is expected to compute from it.
 * @returns {{header: object, events: object[], states: [number, object][]}}
 */
export function load(name) {
  const lines = readFileSync(`${folder}${name}.ndjson`, "utf8").trimEnd().split("\n").map(JSON.parse);
  const states = JSON.parse(readFileSync(`${folder}${name}.states.json`, "utf8"));
  return { header: lines[0], events: lines.slice(1), states };
}
