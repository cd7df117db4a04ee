/**
 * A transaction's own steps can outlast the record of its Paxos rounds. A lock or an outcome still proves that its node
 * has applied the slot, so the stage tells it as that, once for each slot. What the other replicas report of the slot is
 * left out: no recorded message says when they have heard of it.
 */

import { accountsOf } from "./operations.js";

const isOfApplying = ({ k, s }) => s > 0 && (k === "tx.lock" || k === "tx.apply");

/** Whether only a cluster's leader reports such a step. */
export const provesLeading = ({ k, m, n, to, outcome }, nodes) =>
  ["tx.submit", "tx.vote", "tx.decide"].includes(k) ||
  (k === "tx.reply" && outcome !== "refused") ||
  (k === "msg.send" && m === "tx.ack" && nodes[n]?.cluster !== nodes[to]?.cluster);

/** `events`, with a "paxos.applied" that `isImplied` for each slot of `tx` that has none. */
export function withImpliedSlots(tx, events, { nodes }) {
  const own = events.filter((event) => tx && event.tx === tx);
  const clusterOf = ({ n }) => nodes[n]?.cluster;
  const slotOf = (event) => `${clusterOf(event)} ${event.s}`;
  const recorded = new Set(events.filter(({ k }) => k === "paxos.applied").map(slotOf));
  const reports = own.filter((step) => isOfApplying(step) && !recorded.has(slotOf(step)));
  const leaders = new Set(own.filter((step) => provesLeading(step, nodes)).map(({ n }) => n));
  const tellerOf = (step) => {
    const alike = reports.filter((other) => slotOf(other) === slotOf(step) && other.k === step.k);
    return alike.find(({ n }) => leaders.has(n)) ?? alike[0];
  };
  return events.flatMap((event) => {
    if (!reports.includes(event)) return [event];
    return event === tellerOf(event) ? [applyingOf(event, own, clusterOf), event] : [];
  });
}

function applyingOf(step, own, clusterOf) {
  const { k, n, s, ts, q, tx, outcome } = step;
  const request = own.find((other) => other.k === "tx.submit");
  const lock = own.findLast((other) => other.k === "tx.lock" && clusterOf(other) === clusterOf(step) && other.s <= s);
  const applying = { k: "paxos.applied", n, s, ts, q, txs: [tx], isImplied: true };
  if (k === "tx.lock") return { ...applying, value: "prepare", accounts: step.accounts, locked: step.accounts };
  if (lock) return { ...applying, value: outcome === "committed" ? "commit" : "abort", accounts: lock.accounts };
  if (outcome === "committed") return { ...applying, value: "transfer", accounts: request ? accountsOf(request) : [] };
  // The payer's cluster has refused to prepare it, or another has heard of the abort first.
  const isAtPayer = request && clusterOf(request) === clusterOf(step);
  return isAtPayer ? { ...applying, value: "prepare", accounts: [request.from] } : { ...applying, value: "abort" };
}
