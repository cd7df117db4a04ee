/**
 * Computes the shard map for a state of reducer.js: which cluster owns each account, and how busy the account is.
 * An account's first owner, its "home", is the cluster whose range (`first` to `last`) contains it. It may move later.
 *
 * In a large bank, adjacent accounts share one cell of the map. The cell shows the owner of its first account. The
 * server's map of the running bank follows the same rule.
 */

import { accountsPerBin, currentRowStart, heatAt, RECENT_S } from "./busy.js";
import { OWNERS_MAX } from "../feed/fold/moves.js";

const CELLS_MAX = 9_000;

/** A map for shardmap.js, cached until its inputs change. */
export class OwnersMap {
  constructor() {
    this.inputs = [];
    this.map = null;
  }

  /** The map of a state. The same object is returned while owners, moves and access counts are unchanged. */
  at(state) {
    // Access counts (`heat`) age as time passes, even without new events.
    const inputs = [state.run, state.owners, state.moves, state.heat, state.heat?.length ? currentRowStart(state) : 0];
    if (inputs.some((part, index) => part !== this.inputs[index])) this.map = ownersAt(state);
    this.inputs = inputs;
    return this.map;
  }
}

/**
 * @param {object} state a state of reducer.js
 * @param {number} maxCells
 * @returns {{accounts: number, clusters: {id: number, accounts: number, first: number, came: number, left: number}[],
 *   per_cell: number, cells: number[], homes: number[], heat: number[] | null, recent_s: number, near: number,
 *   moving: {account: number, from: number, to: number}[],
 *   away: {account: number, home: number, cluster: number}[], full: boolean}}
 *   - `came` and `left` count the accounts that moved into and out of a cluster.
 *   - `cells` and `homes` hold the ids of each cell's owner and home.
 *   - `heat` has each cell's accesses in the last `recent_s` seconds, counted over a range of `near` accounts.
 *   - `away` lists the accounts that are not at home. It may be incomplete if `full` is true, because the state stores
 *     a limited number of moved accounts.
 */
export function ownersAt(state, maxCells = CELLS_MAX) {
  const clusters = Object.values(state.clusters).map(({ id, first, last }) =>
    ({ id, first, last, accounts: Math.max(0, last - first + 1), came: 0, left: 0 }));
  const accounts = Math.max(0, ...clusters.map(({ last }) => last));
  const homeOf = (account) => clusters.find(({ first, last }) => first <= account && account <= last);
  const perCell = Math.max(1, Math.ceil(accounts / maxCells));
  const homes = new Array(Math.ceil(accounts / perCell)).fill(0);
  for (const { id, first, last } of clusters) {
    // Accounts are numbered from 1, and cells from 0.
    const firstCell = Math.ceil((first - 1) / perCell);
    const lastCell = Math.floor((last - 1) / perCell);
    homes.fill(id, firstCell, lastCell + 1);
  }
  const cells = [...homes];
  const away = [];
  const clusterById = new Map(clusters.map((cluster) => [cluster.id, cluster]));
  for (const [key, [ownerId]] of Object.entries(state.owners ?? {})) {
    const account = Number(key);
    const home = homeOf(account);
    const owner = clusterById.get(ownerId);
    if (!home || !owner || home === owner) continue;
    away.push({ account, home: home.id, cluster: ownerId });
    owner.accounts += 1;
    owner.came += 1;
    home.accounts -= 1;
    home.left += 1;
    if ((account - 1) % perCell === 0) cells[(account - 1) / perCell] = ownerId;
  }
  const moving = (state.moves ?? []).filter(({ is: status }) => status === "moving")
    .flatMap(({ accounts: batch, from, to }) => batch.map((account) => ({ account, from, to })));
  return {
    accounts, clusters, per_cell: perCell, cells, homes, moving, away,
    heat: heatAt(state, { accounts, per_cell: perCell, cells: cells.length }), recent_s: RECENT_S,
    near: accountsPerBin(accounts),
    full: Object.keys(state.owners ?? {}).length >= OWNERS_MAX,
  };
}
