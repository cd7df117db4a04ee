/**
 * The Shards page: a map of each account's owner and activity, the migrations in progress, and accesses over time.
 *
 * While the view is live, the data is polled over REST. While it is paused or replaying (`store.held`), the data is
 * computed from the displayed state.
 */

import { historyAt } from "../busy.js";
import { attribute, find, show, text } from "../dom.js";
import { count } from "../format.js";
import { OwnersMap } from "../owners.js";
import { MoveList } from "../parts/movelist.js";
import { drawHistory, ShardMap } from "../parts/shardmap.js";
import { read, repeat } from "../rest.js";

const POLL_MS = 1_000;

/** @param {{store: import("../store.js").Store, onTheme: (listener: () => void) => void}} shell */
export function start({ store, onTheme }) {
  const canvas = find("[data-map=canvas]");
  const shardMap = new ShardMap(canvas, find("[data-map=cursor]"));
  canvas.addEventListener("click", () => {
    // Cells count from 0, and accounts from 1.
    if (shardMap.cursor !== null && shardMap.map.per_cell === 1) location.assign(`/accounts/${shardMap.cursor + 1}/`);
  });
  // The `account` query parameter sets where the cursor starts.
  shardMap.startAccount = Number(new URLSearchParams(location.search).get("account") ?? 0);
  onTheme(() => shardMap.draw());
  const moveList = new MoveList(find("[data-moves=ends]"));
  const owners = new OwnersMap();
  let shownShards = null;
  const draw = (shards, note) => {
    shownShards = shards;
    const clusterSizes = shards.clusters.map(({ id, accounts }) => `C${id} ${count(accounts)}`).join(", ");
    const cellMeaning = shards.per_cell > 1 ? `${count(shards.per_cell)} neighbouring accounts` : "an account";
    text(find("[data-map=legend]"), `${clusterSizes}; ${note}. A cell is ${cellMeaning}: point at one, or use the arrow keys.`
      + (shards.moving.length ? " A hatched cell is moving to the cluster of that colour." : ""));
    attribute(canvas, "aria-label",
      `Map of ${count(shards.accounts)} accounts: ${clusterSizes}. ${shards.moving.length} moving. Arrow keys move the cursor.`);
    const serverImage = find("[data-map=picture]");
    if (serverImage) {
      // On the first draw, the canvas replaces the server-rendered image.
      serverImage.remove();
      text(find("[data-map=cursor]"), "");
      show(canvas, true);
    }
    shardMap.update(shards);
  };
  store.subscribe((view) => {
    if (!view.run) return;
    moveList.update(view);
    if (!store.held) return;
    const heldShards = owners.at(view);
    if (heldShards === shownShards) return;
    const heatNote = heldShards.heat ? "; the stronger the colour, the busier its neighbourhood" : "";
    draw(heldShards, `at the time shown${heatNote}`);
    drawHistory(find("[data-map=history]"), historyAt(view, heldShards.accounts), heldShards.accounts);
  });
  const showError = (error) => text(find("[data-map=cursor]"), error.message);
  repeat(async () => {
    if (store.held) return;
    const shards = await read("shard-map/?cells=9000");
    // The visitor may have paused the view during the request.
    if (!store.held) draw(shards, "the stronger the colour, the busier");
  }, POLL_MS, showError);
  repeat(async () => {
    if (store.held) return;
    const { history } = await read("access-stats/");
    if (!store.held && shownShards) drawHistory(find("[data-map=history]"), history, shownShards.accounts);
  }, POLL_MS, showError);
}
