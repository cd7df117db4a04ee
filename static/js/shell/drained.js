/** A drained cluster may be down without harm to any account. Only the site knows of drains, so it is asked then. */

import { read, repeat } from "../base/rest.js";
import { hasMajority } from "../feed/select.js";

const POLL_MS = 1_000;
let drained = [];

/** Whether the cluster is drained in the view of `store`. It is known only for a live view, while a cluster is down. */
export const isDrained = (store, cluster) => !store.held && drained.includes(cluster);

export function watchDrained(store, isConnected) {
  async function ask() {
    const { head } = store;
    const isAnyDown = Object.values(head.clusters).some(({ id }) => !hasMajority(head, id));
    const clusters = isAnyDown && isConnected() ? (await read("clusters/")).results : [];
    const before = drained.join();
    drained = clusters.filter(({ state }) => state === "drained").map(({ id }) => id);
    if (drained.join() !== before) store.wake();
  }
  repeat(ask, POLL_MS, (error) => console.info(`the clusters' states cannot be read: ${error.message}`));
}
