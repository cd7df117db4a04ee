"""Checks that each backup in a history is a consistent snapshot from the time when it was taken.

A backup must hold all the money, no half of a transfer, and every transfer that was answered before it began.
:mod:`.version_order` checks that each of its balances is the right one for its version.
"""

from collections.abc import Iterator
from typing import Final

from consensus.verification.checker.history import BACKUP, TRANSFER, History, Operation
from consensus.verification.checker.openings import last_opened_before
from consensus.verification.checker.verdict import Anomaly

TORN: Final = "torn"
"""The ``reason`` in the history for a backup that failed because its snapshot was inconsistent.

That is always an anomaly, whatever faults were injected.
"""


def check(history: History) -> list[Anomaly]:
    """The first anomaly of each backup."""
    answered = [operation for operation in history.operations if operation.outcome == "ok"]
    transfers = [operation for operation in answered if operation.invoke.op == TRANSFER]
    backups = (operation for operation in answered if operation.invoke.op == BACKUP)
    last_before = last_opened_before(history)
    first_anomalies = (
        next(_anomalies(backup, transfers, history, last_before(backup.begin_ns)), None) for backup in backups
    )
    return [anomaly for anomaly in first_anomalies if anomaly is not None] + [
        Anomaly("torn_backup", f"{operation.id} failed its own check")
        for operation in history.operations
        if operation.answer is not None and operation.answer.reason == TORN
    ]


def _anomalies(
    backup: Operation, transfers: list[Operation], history: History, last_opened: int
) -> Iterator[Anomaly]:
    saved = backup.reported_accounts
    total = sum(account.balance for account in saved.values())
    initial_total = sum(account.balance for account in history.genesis.values())
    opened = range(max(history.genesis) + 1, max([last_opened, *saved]) + 1)
    if saved.keys() != (expected := {*history.genesis, *opened}) or total != initial_total:
        text = f"{backup.id} has {total} in {len(saved)} accounts, not {initial_total} in {len(expected)}"
        yield Anomaly("torn_backup", text, (backup.describe(),))
        return
    for transfer in transfers:
        has_leg = {
            account in saved and saved[account].version >= after.version
            for account, after in transfer.reported_accounts.items()
        }
        if len(has_leg) > 1:
            kind, text = "torn_backup", f"{backup.id} has only a part of {transfer.id}"
        elif False in has_leg and transfer.end_ns < backup.begin_ns:
            kind, text = (
                "stale_backup",
                f"{backup.id} lacks {transfer.id}, which was answered before it began",
            )
        elif True in has_leg and transfer.begin_ns > backup.end_ns:
            kind, text = "impossible_value", f"{backup.id} has {transfer.id}, which was sent after it ended"
        else:
            continue
        yield Anomaly(kind, text, (transfer.describe(), backup.describe()))
