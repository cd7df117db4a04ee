/** What has become of a plan or a result since its time. */

import { flippedBy, ownersAfter, ownersIn, sizesAfter } from "./dots.js";

/** The owners of the picture's dots in the state `head`; null while that lacks moves that the site knows of. */
function presentOwners(head, picture, now) {
  const moveCount = Object.values(head.owners ?? {}).reduce((sum, [, epoch]) => sum + epoch, 0);
  return head.run && moveCount === now.epoch ? ownersIn(head, picture, picture.owners) : null;
}

/**
 * `since` is "reset", "moved" or "". `isMovable` says whether a waiting plan can still be applied, or a result undone.
 * @param {object} now the body of /api/map/now/
 * @param {object} head the newest state of reducer.js
 */
export function whatBecameOf({ picture, run, batches }, now, head) {
  if (run.outlived) return { since: "reset", isMovable: false };
  const flipped = flippedBy(batches);
  const [then, sizes] = [ownersAfter(picture, flipped), sizesAfter(picture, flipped)];
  const owners = presentOwners(head, picture, now);
  const stays = (dot) => !owners || owners[dot] === then[dot];
  const hasSize = (cluster, index) => now.sizes[now.clusters.indexOf(cluster)] === sizes[index];
  const since = picture.clusters.every(hasSize) && [...then.keys()].every(stays) ? "" : "moved";
  if (run.status === "planned") return { since, isMovable: picture.order.every(stays) };
  const isSampled = picture.dots.length < picture.accounts;
  return { since, isMovable: run.progress.moved > 0 && (isSampled || flipped.some(({ dots }) => dots.some(stays))) };
}
