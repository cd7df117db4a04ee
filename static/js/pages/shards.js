/** The Shards page: the map of the bank now. */

import { startDrop } from "../map/drop.js";
import { LiveMap } from "../panels/livemap.js";

/** @param {{store: import("../feed/store.js").Store, actions: object}} shell */
export function start(shell) {
  startDrop(new LiveMap(shell).root);
}
