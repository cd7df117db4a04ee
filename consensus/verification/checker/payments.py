"""Compares the answers to payments over REST with the balances.

:mod:`~consensus.verification.checker.version_order` finds every change of a balance that no answer explains.
This module names the payment behind it: one that was done twice, is lost, or was reported as not done. It can
do so because each client has private accounts, uses a different amount for each payment, and switches to new
accounts after a payment without a known outcome.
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
    accounts = {a for one in history.operations if one.invoke.via for a in one.deltas}
    if not accounts:
        return []
    paid: dict[int, list[Operation]] = {account: [] for account in accounts}
    last: dict[int, Operation] = {}
    for operation in history.operations:
        if operation.invoke.op == TRANSFER:
            for account in accounts & operation.deltas.keys():
                paid[account].append(operation)
        elif operation.invoke.op == READ:
            last |= dict.fromkeys(accounts & operation.seen.keys(), operation)
    found: dict[str, Anomaly] = {}
    for account, chain in sorted(chains_of(history, accounts).items()):
        for step in chain.unexplained:
            for operation in _made(step, account, paid[account]):
                found.setdefault(operation.id, _anomaly_of(operation, step, paid[account]))
        if account in last:
            for operation in _lost(chain, last[account], paid[account]):
                text = f"{operation.id} was acknowledged, and its money did not move"
                evidence = (operation.words(), last[account].words())
                found.setdefault(operation.id, Anomaly("payment_lost", text, evidence))
    return list(found.values())


def _made(step: VersionGap, account: int, paid: list[Operation]) -> tuple[Operation, ...]:
    """Find payments that would explain a change if executed (or executed twice); prefer refused ones."""
    seen_ns = FOREVER_NS if step.source is None else step.source.end_ns
    before = [one for one in paid if one.invoke.t_ns < seen_ns]
    # An abort that names versions was decided by the bank.
    refused = [one for one in before if one.outcome == "fail" and not one.seen][-SUSPECTS_MAX:]
    others = [one for one in before if one.outcome != "fail"][-SUSPECTS_MAX:]
    for among in (refused, others + refused):
        for some in combinations(reversed(among), step.high - step.low):
            if sum(one.deltas[account] for one in some) == step.change:
                return some
    return ()


def _anomaly_of(operation: Operation, step: VersionGap, paid: list[Operation]) -> Anomaly:
    evidence = [operation.words()] + ([] if step.source is None else [step.source.words()])
    if operation.outcome != "fail":
        text = f"{operation.id} was acknowledged once at most, and moved its money twice"
        return Anomaly("paid_twice", text, tuple(evidence))
    again = [one for one in paid if one.invoke.legs == operation.invoke.legs and one.outcome == "ok"]
    if not again:
        text = f"{operation.id} was reported as not done, and its money moved"
        return Anomaly("told_aborted", text, tuple(evidence))
    text = f"{operation.id} was reported as not done and sent again as {again[0].id}; both moved the money"
    return Anomaly("paid_twice", text, (evidence[0], again[0].words()))


def _lost(chain: Chain, last: Operation, paid: list[Operation]) -> list[Operation]:
    """Find payments that were acknowledged before the last read and are missing in its balance."""
    version, begin_ns = last.seen[chain.account].version, last.invoke.t_ns
    lost = []
    for one in paid:
        if one.outcome == "ok" and one.end_ns < begin_ns:
            own = one.seen[chain.account].version
            if own > version or chain.writers[own] is not one:
                lost.append(one)
        elif (
            one.outcome == "info" and (one.acknowledged_ns or FOREVER_NS) < begin_ns and one in chain.unknown
        ):
            lost.append(one)
    return lost
