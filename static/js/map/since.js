/** What has become of a plan or a result since its time. */

import { leaderOf, silentLeaderId } from "../feed/select.js";
import { flippedBy, ownersAfter, ownersIn, sizesAfter } from "./dots.js";

/** The owners of the picture's dots in the state `head`; null while that lacks moves that the site knows of. */
function presentOwners(head, picture, now) {
  const moveCount = Object.values(head.owners ?? {}).reduce((sum, [, epoch]) => sum + epoch, 0);
  return head.run && moveCount === now.epoch ? ownersIn(head, picture, picture.owners) : null;
}

/**
 * `since` is "reset", "moved", "opened" or "". `isMovable` says whether a waiting plan can still be applied, or a result undone.
 * @param {object} now the body of /api/map/now/
 * @param {object} head the newest state of reducer.js
 */
export function whatBecameOf({ picture, run, batches }, now, head) {
  if (run.outlived) return { since: "reset", isMovable: false };
  const flipped = flippedBy(batches);
  const [then, sizes] = [ownersAfter(picture, flipped), sizesAfter(picture, flipped)];
  const owners = presentOwners(head, picture, now);
  const stays = (dot) => !owners || owners[dot] === then[dot];
  const hasSize = (cluster, index) => (now.sizes[now.clusters.indexOf(cluster)] ?? 0) === sizes[index];
  const hasGrown = now.sizes.reduce((sum, size) => sum + size, 0) > picture.accounts;
  const hasMoved = ![...then.keys()].every(stays) || !(hasGrown || picture.clusters.every(hasSize));
  const since = hasMoved ? "moved" : hasGrown ? "opened" : "";
  // An undone drain lets its own cluster rejoin.
  const stateOf = (cluster) => now.states[now.clusters.indexOf(cluster)];
  const takes = (cluster) => stateOf(cluster) === "active" || (stateOf(cluster) && run.purpose === "drain");
  if (run.status === "planned")
    return { since, isMovable: picture.order.every((dot) => stays(dot) && takes(picture.targets[dot])) };
  const isSampled = picture.dots.length < picture.accounts;
  const canReturn = ({ from, dots }) => takes(from) && (isSampled || dots.some(stays));
  return { since, isMovable: !run.options?.nodes && flipped.some(canReturn) };
}

/**
 * The clusters of a run's batches that have no leader, or have replaced one during the run that is still down. An
 * election is often over before anybody could read of it. The latest comes first.
 */
export function failoversIn({ run, batches }, head) {
  const failoverOf = (cluster) => {
    const leader = leaderOf(head, cluster);
    if (!leader) return [{ cluster, leader, at: Number.MAX_SAFE_INTEGER }];
    const views = head.paxos[cluster]?.views ?? [];
    const view = views.findLast(({ n, led }) => n === leader && led > 1_000 * Date.parse(run.started));
    const former = view && head.nodes[silentLeaderId(views, view)];
    return former && former.up !== "up" ? [{ cluster, leader, at: view.led }] : [];
  };
  const clusters = new Set(batches.flatMap(({ from, to }) => [from, to]));
  return [...clusters]
    .filter((cluster) => cluster in head.clusters)
    .flatMap(failoverOf)
    .sort((a, b) => b.at - a.at);
}
