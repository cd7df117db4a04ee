/** The sentence of a beat in which a node only sends a message, often one that was sent before. See captions.js. */

import { isBetweenClusters } from "./notation.js";
import { clusterOf, list, sent, they } from "./phrases.js";
import { messageLabel } from "./storyscene.js";

const MOVE_NEWS = {
  "move.reserve": "announces the batch to",
  "move.install": "sends the copy to",
  "move.flip": "reports the flip to",
  "move.rollback": "reports the rollback to",
  "move.activate": "confirms the activation to",
  "move.resolve": "has heard no decision, and asks",
};

export function others(moment, sends) {
  const ids = sends.map(({ to }) => clusterOf(moment, to));
  return `cluster${new Set(ids).size > 1 ? "s" : ""} ${list(ids)}`;
}

/** Whether the message of `head` was sent in an earlier beat. Between clusters, an earlier leader may have sent it. */
export function isSentAgain(moment) {
  const { head, events, done } = moment;
  const isInside = clusterOf(moment, head.n) === clusterOf(moment, head.to);
  const endOf = (node) => (isInside ? node : clusterOf(moment, node));
  const keyOf = ({ m, s, b, tx, move, step, n, to }) => [m, s, b, tx, move, step, endOf(n), endOf(to)].join();
  const isEarlier = (event) => event.m === head.m && event.mid !== head.mid && !events.includes(event);
  return [...done].some((event) => isEarlier(event) && keyOf(event) === keyOf(head));
}

function resendAccept(moment, to) {
  const { head, world } = moment;
  return world.nodes[head.n].chosen >= head.s
    ? `n${head.n} had repeated its Accept for slot ${head.s}, which leaves for ${to} only now. The slot is chosen already.`
    : `n${head.n} has no answer from ${to} yet, and sends Accept for slot ${head.s} again.`;
}

export function resend(moment) {
  const { head, heads } = moment;
  const again = isSentAgain(moment) ? " again" : "";
  const sends = sent(moment, head.m).filter(({ n }) => n === head.n);
  const isInside = clusterOf(moment, head.n) === clusterOf(moment, head.to);
  if (isInside && isBetweenClusters(head.m)) return `${they(heads, "forward")} it to the leader, n${head.to}.`;
  if (head.move)
    return `n${head.n} ${MOVE_NEWS[head.m] ?? `reports “${messageLabel(head, moment)}” to`} ${others(moment, sends)}${again}.`;
  if (head.m === "tx.prepare") return `n${head.n} has no vote yet, and asks ${others(moment, sends)} for one.`;
  if (head.m === "tx.vote") return `n${head.n} sends its cluster's vote to n${head.to}${again}.`;
  const to = list(sends.map((send) => `n${send.to}`));
  if (head.m === "accept" && again) return resendAccept(moment, to);
  return `n${head.n} sends ${messageLabel(head, moment)} to ${to}${again}.`;
}
