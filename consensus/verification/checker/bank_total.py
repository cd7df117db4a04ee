"""Checks that a history conserves money, and that its answers do not contradict each other."""

from consensus.verification.checker.history import AUDIT, TRANSFER, History, Operation
from consensus.verification.checker.verdict import Anomaly

INSUFFICIENT = "insufficient_funds"


def check(history: History) -> list[Anomaly]:
    """Find wrong audit totals, contradictory answers, log positions used twice, and unjustified aborts."""
    anomalies: list[Anomaly] = []
    initial_total = sum(account.balance for account in history.genesis.values())
    transfer_by_position: dict[tuple[int, int, int], Operation] = {}
    for operation in history.operations:
        for answer in operation.contradictions:
            second_answer = f"the second answer, at {answer.t_ns} ns: {answer.type}, {answer.accounts}"
            text = f"{operation.id} was answered twice, differently"
            anomalies.append(Anomaly("doubled_acknowledgement", text, (operation.describe(), second_answer)))
        if operation.answer is None:
            continue
        if operation.invoke.op == AUDIT:
            anomalies += _check_audit(operation, history, initial_total)
        elif operation.invoke.op == TRANSFER and operation.outcome == "ok":
            if sum(operation.deltas.values()):
                text = f"the legs of committed {operation.id} do not sum to zero"
                anomalies.append(Anomaly("money_created", text, (operation.describe(),)))
            for position in operation.answer.positions:
                key = (position.cluster, position.slot, position.index)
                first_transfer = transfer_by_position.setdefault(key, operation)
                if first_transfer is not operation:
                    cluster, slot, index = key
                    text = f"cluster {cluster}, slot {slot}, index {index} holds two transfers"
                    anomalies.append(
                        Anomaly("shared_position", text, (first_transfer.describe(), operation.describe()))
                    )
        elif (
            operation.invoke.op == TRANSFER
            and operation.answer.reason == INSUFFICIENT
            and operation.reported_accounts
        ):
            # The abort is wrong if the balances in the answer cover the transfer.
            deltas = operation.deltas
            balances_after = (
                reported.balance + deltas.get(account, 0)
                for account, reported in operation.reported_accounts.items()
            )
            if all(balance >= 0 for balance in balances_after):
                text = f"{operation.id} was aborted for insufficient funds, but its answer shows enough"
                anomalies.append(Anomaly("wrong_abort", text, (operation.describe(),)))
    return anomalies


def _check_audit(audit: Operation, history: History, initial_total: int) -> list[Anomaly]:
    assert audit.answer is not None
    counted_total = audit.answer.total
    # If the answer has no total but lists every account, add up the balances.
    if counted_total is None and len(audit.reported_accounts) == len(history.genesis):
        counted_total = sum(account.balance for account in audit.reported_accounts.values())
    if audit.outcome != "ok" or counted_total is None or counted_total == initial_total:
        return []
    kind = "money_created" if counted_total > initial_total else "money_lost"
    return [
        Anomaly(kind, f"audit {audit.id} counted {counted_total}; the accounts began with {initial_total}")
    ]
