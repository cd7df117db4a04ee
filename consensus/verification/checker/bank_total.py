"""Checks that need no order of operations: money is conserved, and answers do not contradict each other."""

from __future__ import annotations

from consensus.verification.checker.history import AUDIT, TRANSFER, History, Operation
from consensus.verification.checker.verdict import Anomaly

INSUFFICIENT = "insufficient_funds"


def check(history: History) -> list[Anomaly]:
    """Find wrong audit totals, contradictory answers, log positions used twice, and unjustified aborts."""
    anomalies: list[Anomaly] = []
    initial_total = sum(account.balance for account in history.genesis.values())
    by_position: dict[tuple[int, int, int], Operation] = {}
    for operation in history.operations:
        for answer in operation.contradictions:
            second = f"the second answer, at {answer.t_ns} ns: {answer.type}, {answer.accounts}"
            text = f"{operation.id} was answered twice, differently"
            anomalies.append(Anomaly("doubled_acknowledgement", text, (operation.words(), second)))
        if operation.answer is None:
            continue
        if operation.invoke.op == AUDIT:
            anomalies += _check_audit(operation, history, initial_total)
        elif operation.invoke.op == TRANSFER and operation.outcome == "ok":
            if sum(operation.deltas.values()):
                text = f"the legs of committed {operation.id} do not sum to zero"
                anomalies.append(Anomaly("money_created", text, (operation.words(),)))
            for position in operation.answer.positions:
                key = (position.cluster, position.slot, position.index)
                other = by_position.setdefault(key, operation)
                if other is not operation:
                    cluster, slot, index = key
                    text = f"cluster {cluster}, slot {slot}, index {index} holds two transfers"
                    anomalies.append(Anomaly("shared_position", text, (other.words(), operation.words())))
        elif operation.invoke.op == TRANSFER and operation.answer.reason == INSUFFICIENT and operation.seen:
            deltas = operation.deltas
            balances_after = (seen.balance + deltas.get(a, 0) for a, seen in operation.seen.items())
            if all(balance >= 0 for balance in balances_after):
                text = f"{operation.id} was aborted for insufficient funds, but its answer shows enough"
                anomalies.append(Anomaly("wrong_abort", text, (operation.words(),)))
    return anomalies


def _check_audit(audit: Operation, history: History, initial_total: int) -> list[Anomaly]:
    assert audit.answer is not None
    counted = audit.answer.total
    if counted is None and len(audit.seen) == len(history.genesis):
        counted = sum(seen.balance for seen in audit.seen.values())
    if audit.outcome != "ok" or counted is None or counted == initial_total:
        return []
    kind = "money_created" if counted > initial_total else "money_lost"
    return [Anomaly(kind, f"audit {audit.id} counted {counted}; the accounts began with {initial_total}")]
