/** The Shards page: the map of the bank now. The tables below it are refreshed only while they are in sight. */

import { find } from "../base/dom.js";
import { startDrop } from "../map/drop.js";
import { LiveMap } from "../panels/livemap.js";

const REFRESH_MS = 2_000;

/** @param {{store: import("../feed/store.js").Store, actions: object}} shell */
export function start(shell) {
  startDrop(new LiveMap(shell).root);
  const tables = find("#shard-tables");
  const isInSight = () => !document.hidden && tables.getBoundingClientRect().top < innerHeight;
  setInterval(() => isInSight() && tables.dispatchEvent(new Event("refresh")), REFRESH_MS);
}
