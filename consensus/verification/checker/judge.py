"""Runs all checks on a history, the record of what clients requested and what the bank answered."""

from collections import Counter

from consensus.verification.checker import backups, bank_total, bulks, openings, payments, version_order
from consensus.verification.checker.history import History
from consensus.verification.checker.verdict import Verdict


def judge(history: History) -> Verdict:
    """Run every check on ``history`` and collect the anomalies."""
    anomalies = bank_total.check(history) + version_order.check(history) + payments.check(history)
    anomalies += backups.check(history) + bulks.check(history) + openings.check(history)
    count_by_outcome = Counter(operation.outcome for operation in history.operations)
    return Verdict(operations=len(history.operations), outcomes=dict(count_by_outcome), anomalies=anomalies)
