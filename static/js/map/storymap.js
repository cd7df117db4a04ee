/**
 * A scenario's steps `trade` and `reshard` as beats of the map. The transfers of a trade are drawn again from its seed;
 * owners and batches come from the recording.
 */

import { fetchJson } from "../base/rest.js";
import { sitePath } from "../base/site.js";
import { crossing, dotNear, flippedBy, ownersAfter, ownersIn, plainPicture } from "./dots.js";
import { beatsOf } from "./story.js";

const shareOf = (picture, owners) => ({ cross_shard_pct: picture.ties.length ? (100 * crossing(picture.ties, owners)) / picture.ties.length : null });

async function pictureOf(trade, state) {
  const plain = plainPicture(state);
  if (!trade) return plain;
  const { groups, transfers, seed } = trade;
  const traded = await fetchJson(sitePath(`shards/traded/?${new URLSearchParams({ accounts: plain.accounts, groups, transfers, seed })}`));
  const picture = { ...traded, clusters: plain.clusters, sizes: plain.sizes, owners: ownersIn(state, traded, []) };
  return { ...picture, ...shareOf(picture, picture.owners) };
}

/** The batches that flipped in `events`, in the form of the REST API. */
function batchesOf(events, picture) {
  const began = new Map(events.filter(({ k }) => k === "mig.start").map(({ cl, batch, ts }) => [`${cl} ${batch}`, ts]));
  return events.filter(({ k, accounts }) => k === "mig.flip" && accounts).map(({ cl, batch, to, accounts, ts }) => {
    const since = began.get(`${cl} ${batch}`) ?? ts;
    const dots = accounts.map((account) => dotNear(picture, account)).filter((dot, index) => picture.dots[dot] === accounts[index]);
    return { from: cl, to, phase: "flipped", count: accounts.length, dots, began_us: since, took_ms: (ts - since) / 1_000 };
  });
}

/**
 * The beats of a round that ends with one of these steps, or null.
 * @param {object[]} steps those of the whole run, up to the round's last
 * @param {{state: object, events: object[]}} trace of the round
 * @param {(from: number) => Promise<{state: object}>} stateAt reads the recording
 */
export async function mapBeats(steps, trace, stateAt) {
  const step = steps.at(-1);
  if (!step.trade && step.action !== "reshard") return null;
  const picture = await pictureOf(steps.findLast(({ trade }) => trade)?.trade, trace.state);
  const done = { status: "done", step: "over", state: "result", origin: "hand", started: new Date(step.from / 1_000).toISOString() };
  const beats = (content, kinds) => beatsOf(content).filter(({ kind }) => kinds.includes(kind)).map((beat) => ({ ...beat, content }));
  if (step.trade) {
    const reshard = steps.findLastIndex(({ action }) => action === "reshard");
    const earlier = steps.slice(0, Math.max(0, reshard)).findLast(({ trade }) => trade);
    if (!earlier) return beats({ picture, batches: [] }, ["traffic", "groups"]);
    const before = await pictureOf(earlier.trade, (await stateAt(earlier.from)).state);
    const moved = before.owners.filter((owner, dot) => owner !== picture.owners[dot]).length;
    const run = { ...done, progress: { moved, total: moved }, before, observed: picture };
    return beats({ picture: { ...picture, targets: picture.owners }, run, batches: [] }, ["result"]);
  }
  const batches = batchesOf(trace.events, picture);
  if (batches.length === 0) return null;
  const targets = ownersAfter(picture, flippedBy(batches));
  const moved = batches.reduce((sum, { count }) => sum + count, 0);
  const run = { ...done, progress: { moved, total: moved }, before: picture, predicted: shareOf(picture, targets) };
  return beats({ picture: { ...picture, targets, order: batches.flatMap(({ dots }) => dots) }, run, batches }, ["plan", "move", "result"]);
}
