"""Checks replies to clients: outcomes must follow from the log, and reads must be as fresh as promised."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final

from consensus.protocol.messages.client import Level, Outcome, ReadItem, ReadResult, Status
from consensus.protocol.types import AccountId, SessionId, Slot, TxId
from consensus.simulation.model import Bank
from consensus.simulation.whole_bank import WholeBank, WholeBankError

DRIFT_ALLOWED: Final = 1.01
"""A bounded read may be 1 % staler than its bound, since the nodes' clocks drift by up to 0.5 %."""


class Violation(AssertionError):
    """An invariant is broken. ``invariant`` is its short name."""

    def __init__(self, invariant: str, detail: str) -> None:
        super().__init__(f"{invariant}: {detail}")
        self.invariant = invariant
        self.detail = detail


class ReplyChecker:
    """Checks the replies of one cluster, and raises :class:`Violation` if one is wrong.

    ``bank`` is the reference model of that cluster. ``whole`` checks the invariants that span all clusters.
    """

    def __init__(self, bank: Bank, whole: WholeBank) -> None:
        self.bank = bank
        self.whole = whole
        self.acknowledged: dict[TxId, Outcome] = {}

    def check_outcome(self, session: SessionId, number: int, outcome: Outcome) -> None:
        """Check an outcome that a client received. It must follow from the log, and match earlier replies."""
        tx = TxId(session, number)
        verdict = self.bank.verdict_by_tx.get(tx)  # the outcome according to the model
        if verdict is None:
            raise Violation("no outcome without a chosen entry", f"{tx}: {outcome}")
        if (outcome.status, outcome.slot, outcome.legs) != verdict:
            raise Violation("one outcome per transaction", f"{tx}: {outcome} instead of {verdict}")
        if outcome.statuses != (statuses := self.bank.statuses_by_bulk.get(tx, b"")):
            raise Violation("one outcome per transaction", f"{tx}: {outcome} instead of {list(statuses)}")
        first_outcome = self.acknowledged.setdefault(tx, outcome)
        if first_outcome != outcome:
            raise Violation("one outcome per transaction", f"{tx}: {outcome} after {first_outcome}")
        if outcome.status != Status.INVALID:
            # All clusters must report the same outcome, because outcomes migrate with the paying account.
            # Invalid transactions are exempt, because they have no paying account.
            try:
                self.whole.outcome_received(tx, verdict)
            except WholeBankError as error:
                raise Violation("one outcome per transaction", str(error)) from error

    def record_seen_versions(
        self, accounts: tuple[AccountId, ...], values: tuple[int, ...], now_us: int
    ) -> None:
        """Record versions that a client has received; later linearizable reads must not return older ones.

        ``values`` is a flat tuple of (version, balance) pairs.
        """
        sightings_by_account = self.whole.seen_versions
        for account, version in zip(accounts, values[::2], strict=False):
            sightings = sightings_by_account.setdefault(account, [(0, 0)])  # (time, version) pairs
            _, newest_version = sightings[-1]
            if version > newest_version:
                sightings.append((now_us, version))

    def least_versions(
        self, accounts: tuple[AccountId, ...], level: Level, bound_ms: int, now_us: int
    ) -> tuple[int, ...]:
        """The oldest version of each account that a read may return if it starts now.

        ``level`` is the read's consistency level. ``bound_ms`` is the staleness that a bounded read allows.
        """
        if level == Level.EVENTUAL:
            return (0,) * len(accounts)
        staleness_us = int(bound_ms * 1_000 * DRIFT_ALLOWED) if level == Level.BOUNDED else 0
        return tuple(self._newest_version_at(account, now_us - staleness_us) for account in accounts)

    def _newest_version_at(self, account: AccountId, at_us: int) -> int:
        """The newest version that any client had received by simulated time ``at_us``."""
        sightings = self.whole.seen_versions.get(account, [])
        index = bisect_right(sightings, at_us, key=lambda time_and_version: time_and_version[0])
        if not index:
            return 0
        _, version = sightings[index - 1]
        return version

    def check_read(self, item: ReadItem, result: ReadResult, least: tuple[int, ...]) -> None:
        """Check the result of a read. ``least`` has the oldest acceptable version of each account."""
        for i, account in enumerate(item.accounts):
            version, balance = result.values[2 * i], result.values[2 * i + 1]
            if not had_state_at(self.bank.history[account], version, balance, result.slot):
                raise Violation(
                    "reads show the state of one slot",
                    f"account {account} at slot {result.slot}: v{version} = {balance}",
                )
            if version < least[i]:
                level_name = Level(item.level).name.lower()
                raise Violation(
                    f"{level_name} reads", f"account {account}: v{version}, but v{least[i]} was known"
                )


def had_state_at(history: list[tuple[Slot, int]], version: int, balance: int, slot: Slot) -> bool:
    """Whether an account with this history had this version and balance at ``slot``.

    ``history`` is indexed by version. Each item is (the slot that created the version, the balance).
    """
    if version >= len(history):
        return False
    created_in_slot, expected_balance = history[version]
    if expected_balance != balance or created_in_slot > slot:
        return False
    if version + 1 == len(history):
        return True
    replaced_in_slot, _ = history[version + 1]
    return replaced_in_slot > slot
