"""Compares the answers to payments over REST with the balances.

:mod:`~consensus.verification.checker.version_order` finds every change of a balance that no answer explains.
This module identifies the payment behind such a change: one that ran twice, was lost, or ran although it was
reported as failed. That is possible because each REST client has private accounts, uses a different amount
for each payment, and switches to new accounts after a payment with an unknown outcome.
"""

from __future__ import annotations

from itertools import combinations
from typing import Final

from consensus.verification.checker.history import FOREVER_NS, READ, TRANSFER, History, Operation
from consensus.verification.checker.verdict import Anomaly
from consensus.verification.checker.version_order import Chain, VersionGap, chains_of

SUSPECTS_MAX: Final = 15
"""How many of the latest payments before a balance change are tried, alone or combined, to explain it."""


def check(history: History) -> list[Anomaly]:
    """Find payments that were done twice, lost, or done although they were reported as not done."""
    rest_payments = [operation for operation in history.operations if operation.invoke.via]
    accounts = {account for payment in rest_payments for account in payment.deltas}
    if not accounts:
        return []
    payments: dict[int, list[Operation]] = {account: [] for account in accounts}
    last_read: dict[int, Operation] = {}
    for operation in history.operations:
        if operation.invoke.op == TRANSFER:
            for account in accounts & operation.deltas.keys():
                payments[account].append(operation)
        elif operation.invoke.op == READ:
            last_read |= dict.fromkeys(accounts & operation.seen.keys(), operation)
    anomalies: dict[str, Anomaly] = {}
    for account, chain in sorted(chains_of(history, accounts).items()):
        for gap in chain.unexplained:
            for operation in _explaining_payments(gap, account, payments[account]):
                anomalies.setdefault(operation.id, _anomaly_of(operation, gap, payments[account]))
        if account in last_read:
            for operation in _lost_payments(chain, last_read[account], payments[account]):
                text = f"{operation.id} was acknowledged, but its money did not move"
                evidence = (operation.words(), last_read[account].words())
                anomalies.setdefault(operation.id, Anomaly("payment_lost", text, evidence))
    return list(anomalies.values())


def _explaining_payments(gap: VersionGap, account: int, payments: list[Operation]) -> tuple[Operation, ...]:
    """Find payments that explain ``gap`` if they ran, or ran twice. Refused payments are tried first."""
    gap_observed_ns = FOREVER_NS if gap.source is None else gap.source.end_ns
    earlier = [payment for payment in payments if payment.invoke.t_ns < gap_observed_ns]
    # An abort whose answer has account versions was decided by the bank, so it is not a suspect.
    refused = [payment for payment in earlier if payment.outcome == "fail" and not payment.seen]
    others = [payment for payment in earlier if payment.outcome != "fail"]
    refused, others = refused[-SUSPECTS_MAX:], others[-SUSPECTS_MAX:]
    for suspects in (refused, others + refused):
        for subset in combinations(reversed(suspects), gap.high - gap.low):
            if sum(payment.deltas[account] for payment in subset) == gap.change:
                return subset
    return ()


def _anomaly_of(operation: Operation, gap: VersionGap, payments: list[Operation]) -> Anomaly:
    evidence = [operation.words()] + ([] if gap.source is None else [gap.source.words()])
    if operation.outcome != "fail":
        text = f"{operation.id} was acknowledged at most once, but moved its money twice"
        return Anomaly("paid_twice", text, tuple(evidence))
    resent = [
        payment
        for payment in payments
        if payment.invoke.legs == operation.invoke.legs and payment.outcome == "ok"
    ]
    if not resent:
        text = f"{operation.id} was reported as not done, but its money moved"
        return Anomaly("told_aborted", text, tuple(evidence))
    text = f"{operation.id} was reported as not done and sent again as {resent[0].id}; both moved the money"
    return Anomaly("paid_twice", text, (evidence[0], resent[0].words()))


def _lost_payments(chain: Chain, last_read: Operation, payments: list[Operation]) -> list[Operation]:
    """Find payments that were acknowledged before the last read and are missing in its balance."""
    read_version, read_begin_ns = last_read.seen[chain.account].version, last_read.invoke.t_ns
    lost = []
    for payment in payments:
        if payment.outcome == "ok" and payment.end_ns < read_begin_ns:
            written_version = payment.seen[chain.account].version
            if written_version > read_version or chain.writers[written_version] is not payment:
                lost.append(payment)
        elif (
            payment.outcome == "info"
            and (payment.acknowledged_ns or FOREVER_NS) < read_begin_ns
            and payment in chain.unknown
        ):
            lost.append(payment)
    return lost
