"""Checks the transfers inside bulks. To the other checks, a bulk is one transfer of its net changes."""

from collections import Counter

from consensus.verification.checker.bank_total import INSUFFICIENT
from consensus.verification.checker.history import ACKNOWLEDGED, History, Operation
from consensus.verification.checker.verdict import Anomaly


def check(history: History) -> list[Anomaly]:
    """Find transfers that ran in two bulks, and statuses that do not follow from the balances."""
    anomalies: list[Anomaly] = []
    bulk_by_transfer: dict[str, Operation] = {}
    for bulk in history.operations:
        for transfer in bulk.invoke.transfers:
            first_bulk = bulk_by_transfer.setdefault(transfer.id, bulk)
            if first_bulk is not bulk:
                text = f"{transfer.id} ran in two bulks"
                anomalies.append(Anomaly("paid_twice", text, (first_bulk.describe(), bulk.describe())))
        if bulk.invoke.transfers and bulk.outcome == "ok":
            anomalies += _replay(bulk)
    return anomalies


def _replay(bulk: Operation) -> list[Anomaly]:
    """Check that each transfer of a bulk has the status that it gets when they all run in order.

    The starting balances are the final ones in the bulk's answer, minus the bulk's net changes.
    """
    deltas = bulk.deltas
    before = {account: state.balance - deltas[account] for account, state in bulk.reported_accounts.items()}
    changes: Counter[int] = Counter()
    for name, sender, receiver, amount, status in bulk.invoke.transfers:
        # The answer lacks a sender of whom no transfer committed.
        has_funds = before[sender] + changes[sender] >= amount if sender in before else None
        if status == ACKNOWLEDGED and not has_funds:
            return [Anomaly("impossible_value", f"{name} committed without the money", (bulk.describe(),))]
        if status == INSUFFICIENT and has_funds:
            text = f"{name} was aborted for insufficient funds, but its sender had enough"
            return [Anomaly("wrong_abort", text, (bulk.describe(),))]
        if status == ACKNOWLEDGED:
            changes.update({sender: -amount, receiver: amount})
    if dict(changes) != deltas:
        text = f"the legs of {bulk.id} are not the sum of its committed transfers"
        return [Anomaly("wrong_balance", text, (bulk.describe(),))]
    return []
