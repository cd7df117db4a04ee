/**
 * The Shards page: the map, and two other views of the accounts, by number and by heat over time. Those and the tables
 * are polled only while they are shown; for a held view they are computed from the displayed state.
 */

import { historyAt } from "../busy.js";
import { attribute, find, text } from "../dom.js";
import { count } from "../format.js";
import { OwnersMap } from "../owners.js";
import { LiveMap } from "../parts/livemap.js";
import { startViews } from "../parts/mapviews.js";
import { drawHistory, ShardMap } from "../parts/shardmap.js";
import { read, repeat } from "../rest.js";

const POLL_MS = 1_000;

/** @param {{store: import("../store.js").Store, actions: object, onTheme: (listener: () => void) => void}} shell */
export function start(shell) {
  const { store, onTheme } = shell;
  const { map } = new LiveMap(shell);
  const [canvas, history] = [find("[data-map=canvas]"), find("[data-map=history]")];
  const grid = new ShardMap(canvas, find("[data-map=cursor]"));
  canvas.addEventListener("click", () => {
    // Cells count from 0, and accounts from 1.
    if (grid.cursor !== null && grid.map.per_cell === 1) location.assign(`/accounts/${grid.cursor + 1}/`);
  });
  onTheme(() => grid.draw());
  const accounts = Number(document.body.dataset.accounts);
  const owners = new OwnersMap();
  const drawGrid = (shards) => {
    if (shards === grid.map) return;
    const sizes = shards.clusters.map(({ id, accounts: size }) => `C${id} ${count(size)}`).join(", ");
    attribute(canvas, "aria-label", `${count(accounts)} accounts by number: ${sizes}. ${shards.moving.length} moving. Arrow keys move the cursor.`);
    grid.update(shards);
  };
  let shown = "map";
  async function poll() {
    if (store.held || shown === "map") return;
    const body = await read(shown === "numbers" ? "shard-map/?cells=9000" : "access-stats/");
    // The visitor may have paused the view during the request.
    if (store.held) return;
    if (body.history) drawHistory(history, body.history, accounts);
    else drawGrid(body);
  }
  const showError = (error) => text(map.player.parts.note, error.message);
  startViews((view) => {
    shown = view;
    grid.startAccount = map.view.card.account;
    store.wake();
    poll().catch(showError);
  });
  store.subscribe((view) => {
    if (!view.run || !store.held) return;
    if (shown === "numbers") drawGrid(owners.at(view));
    else if (shown === "heat") drawHistory(history, historyAt(view, accounts), accounts);
  });
  repeat(poll, POLL_MS, showError);
  const tables = find("#shard-tables");
  setInterval(() => !document.hidden && tables.getBoundingClientRect().top < innerHeight && tables.dispatchEvent(new Event("refresh")), 2 * POLL_MS);
}
