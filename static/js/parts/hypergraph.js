/**
 * Lays out the hypergraph of the traffic. A vertex is an account, and a net (hyperedge) joins the accounts of one
 * transaction. Each cluster is a disc with its busiest accounts in the middle. The functions are pure;
 * pages/redistribution.js draws their results.
 *
 * A vertex's `place` is its index in the snapshot of the hypergraph. Its `home` is the cluster that it is in.
 */

/** The golden angle, which spreads points evenly along a spiral. */
const GOLDEN_ANGLE = Math.PI * (3 - Math.sqrt(5));

/**
 * Prepare the animation of a plan: select the moves of the accounts that are in the snapshot.
 *
 * @param {{vertices: number[][], nets: number[][]}} snapshot a vertex is [account, cluster, load], and a net is
 *   [weight, …places]
 * @param {number[][]} moves rows [account, from, to]
 * @returns {{places: Map<number, number>, homes: number[], moves: {place: number, from: number, to: number, at: number}[]}}
 *   `places` maps each account to its place, and `homes` has the initial cluster of each vertex. A move's `at` is its
 *   position in the whole plan, counted from 1.
 */
export function prepareAnimation(snapshot, moves) {
  const places = new Map(snapshot.vertices.map(([account], place) => [account, place]));
  return {
    places,
    homes: snapshot.vertices.map(([, cluster]) => cluster),
    moves: moves
      .map(([account, from, to], index) => ({ place: places.get(account), from, to, at: index + 1 }))
      .filter(({ place }) => place !== undefined),
  };
}

/** The cluster of each vertex after the first `moveCount` moves. */
export function homesAfter({ homes, moves }, moveCount) {
  const newHomes = [...homes];
  for (const { place, to } of moves.slice(0, moveCount)) newHomes[place] = to;
  return newHomes;
}

/** The total weight of the nets that cross clusters (`across`) and of all nets (`all`). */
export function netWeights(nets, homes) {
  let across = 0;
  let all = 0;
  for (const [weight, ...places] of nets) {
    all += weight;
    if (places.some((place) => homes[place] !== homes[places[0]])) across += weight;
  }
  return { across, all };
}

/**
 * The position of each vertex, with coordinates from -1 to 1. The clusters lie on a circle. A cluster's accounts lie on
 * a spiral in index order, so that a move shifts only the moved account and those after it.
 * @returns {[number, number][]}
 */
export function positions(homes, clusters) {
  const sizeByCluster = new Map(clusters.map((cluster) => [cluster, 0]));
  for (const home of homes) sizeByCluster.set(home, sizeByCluster.get(home) + 1);
  const largestSize = Math.max(1, ...sizeByCluster.values());
  const ringRadius = clusters.length > 1 ? 0.56 : 0;
  // Keep neighbouring discs from touching.
  const discRadius = clusters.length > 1 ? Math.min(0.42, ringRadius * Math.sin(Math.PI / clusters.length) * 0.9) : 0.9;
  const centres = new Map(clusters.map((cluster, i) => {
    const angle = -Math.PI / 2 + (2 * Math.PI * i) / clusters.length;
    return [cluster, [ringRadius * Math.cos(angle), ringRadius * Math.sin(angle)]];
  }));
  const placedCounts = new Map(clusters.map((cluster) => [cluster, 0]));
  return homes.map((home) => {
    const rank = placedCounts.get(home);
    placedCounts.set(home, rank + 1);
    const [x, y] = centres.get(home);
    const radius = discRadius * Math.sqrt((rank + 0.5) / largestSize);
    return [x + radius * Math.cos(rank * GOLDEN_ANGLE), y + radius * Math.sin(rank * GOLDEN_ANGLE)];
  });
}
