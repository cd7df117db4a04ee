"""Takes a consistent snapshot (a *cut*) of all clusters, to count the bank's money while the bank runs.

Based on Chandy and Lamport, Distributed Snapshots (1985), with log entries as markers. A cluster takes cut
number k when it applies the log entry AUDIT(k). Messages between clusters carry the sender's k. A cluster
that receives a higher k than its own logs AUDIT(k) before it handles the message. So a cut never contains an
effect without its cause, and the clusters' reports suffice to count the money in flight (:func:`total`).

A *batch* is a group of accounts that migrates between clusters. The source *flips* the batch when it gives up
ownership; the destination becomes the owner a little later.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections.abc import Iterable
from typing import Any

import msgspec

from consensus.core.bank.migration_state import Phase
from consensus.core.bank.state import BankState
from consensus.core.bank.twophase_state import tx_key
from consensus.protocol.messages.migration import Step
from consensus.protocol.types import AccountId, ClusterId, Slot


class PreparedPart(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A prepared transaction in one cluster at its cut. ``delta`` is its net change to balances there."""

    tx: bytes
    coordinator: ClusterId
    delta: int


class LeavingPart(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A batch that this cluster has flipped, but whose destination may not own it yet."""

    number: int
    destination: ClusterId
    accounts: int
    money: int


class ArrivedPart(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A batch that arrived from another cluster, and is owned and counted here."""

    source: ClusterId
    number: int


class AuditReport(msgspec.Struct, frozen=True):
    """One cluster's money at its cut. ``balances`` includes the deltas of prepared transactions."""

    number: int
    cluster: ClusterId
    slot: Slot
    accounts: int
    balances: int
    prepared: list[PreparedPart]
    committed: list[bytes]
    """Transactions committed here as coordinator that some participant has not acknowledged yet."""
    leaving: list[LeavingPart] = []
    arrived: list[ArrivedPart] = []


class AccountCut:
    """Every account of one cluster at its cut. Balances include the deltas of prepared transactions.

    * ``flat``: (account, balance, version) of each account, flattened and sorted by id.
    * ``held``: for each locked account, the delta and the key of the prepared transaction.
    * ``arriving``: [source, batch, account, balance, version] of each account that has been copied here but
      is not owned yet.
    """

    __slots__ = ("arriving", "flat", "held")

    def __init__(self, state: BankState) -> None:
        self.flat = array("q")
        for account_id in sorted(state.accounts):
            account = state.accounts[account_id]
            self.flat.extend((account_id, account.balance, account.version))
        cross = state.cross
        self.held = {account: (delta, tx_key(cross.locks[account])) for account, delta in cross.undo.items()}
        self.arriving = [
            [*batch_id, moved.id, moved.balance, moved.version]
            for batch_id, arriving in sorted(state.moves.incoming.items())
            if arriving.step == Step.INSTALLED
            for moved in arriving.accounts
        ]

    def rows(self, after: AccountId, limit: int) -> tuple[list[list[Any]], AccountId | None]:
        """Up to ``limit`` rows ``[account, balance, version, delta, key]``, and the next ``after``."""
        ids = self.flat[::3]
        start = bisect_right(ids, after)
        rows: list[list[Any]] = []
        for i in range(start, min(start + limit, len(ids))):
            account_id, balance, version = self.flat[3 * i : 3 * i + 3]
            delta, key = self.held.get(account_id, (0, b""))
            rows.append([account_id, balance, version, delta, key.hex()])
        more = start + limit < len(ids)
        next_after = rows[-1][0] if more else None
        return rows, next_after


def report(state: BankState, own: ClusterId, number: int) -> AuditReport:
    """The report of audit cut ``number``, made at the state's slot."""
    cross = state.cross
    parts = [
        PreparedPart(tx_key(tx), prepared.coordinator, sum(prepared.legs[1::2]))
        for tx, prepared in sorted(cross.prepared.items())
    ]
    committed = [tx_key(tx) for tx, unfinished in sorted(cross.unfinished.items()) if unfinished.commit]
    leaving = [
        LeavingPart(batch_number, batch.destination, len(batch.accounts), batch.money)
        for batch_number, batch in sorted(state.moves.batches.items())
        if batch.phase == Phase.FLIPPED
    ]
    arrived = [
        ArrivedPart(*batch_id)
        for batch_id, arriving in sorted(state.moves.incoming.items())
        if arriving.step == Step.ACTIVE
    ]
    balances = sum([account.balance for account in state.accounts.values()])
    return AuditReport(
        number, own, state.slot, len(state.accounts), balances, parts, committed, leaving, arrived
    )


def total(reports: Iterable[AuditReport]) -> tuple[int, int]:
    """The bank's total money and the money in flight, from every cluster's report of the same cut.

    A prepared transaction's deltas are counted only if the coordinator committed it before the coordinator's
    cut. If the commit comes later, no participant can have applied it before its own cut. A migrating batch
    is counted at the destination if the destination's cut owns it. If the source has flipped the batch and
    the destination does not own it yet, it is counted as in flight. The destination remembers an arrived
    batch for as long as the source reports it, so no batch is counted twice.
    """
    all_reports = list(reports)
    committed = commits(all_reports)
    arrived = {(r.cluster, part.source, part.number) for r in all_reports for part in r.arrived}
    money = 0
    in_flight = 0
    for cut in all_reports:
        money += cut.balances
        for part in cut.prepared:
            if (part.coordinator, part.tx) in committed:
                in_flight += abs(part.delta)
            else:
                money -= part.delta  # `balances` includes this delta, which does not count yet
        for batch in cut.leaving:
            if (batch.destination, cut.cluster, batch.number) not in arrived:
                money += batch.money
                in_flight += batch.money
    return money, in_flight


def commits(reports: Iterable[AuditReport]) -> set[tuple[ClusterId, bytes]]:
    """(coordinator, key) of the transactions that the coordinator had committed at its cut."""
    return {(r.cluster, tx) for r in reports for tx in r.committed}


def counted(
    rows: Iterable[list[Any]], report: AuditReport, committed: set[tuple[ClusterId, bytes]]
) -> list[tuple[AccountId, int, int]]:
    """(account, balance, version) at the cut of ``report``, from rows of :class:`AccountCut`.

    The balances add up to this cluster's share of :func:`total`.
    """
    coordinators = {part.tx: part.coordinator for part in report.prepared}
    accounts: list[tuple[AccountId, int, int]] = []
    for account_id, balance, version, delta, key in rows:
        tx = bytes.fromhex(key)  # empty unless a prepared transaction has locked the account
        if tx and (coordinators[tx], tx) not in committed:
            balance -= delta
        elif tx and delta:
            version += 1  # the commit increases the version, and it has not been applied here yet
        accounts.append((account_id, balance, version))
    return accounts


def under_way(
    arriving: Iterable[list[int]], own: ClusterId, reports: Iterable[AuditReport]
) -> list[tuple[AccountId, int, int]]:
    """(account, balance, version) of accounts that their source had flipped, but ``own`` did not own yet.

    ``arriving`` comes from the :class:`AccountCut` of the cluster ``own``. It includes every account in
    flight to that cluster, because accounts are copied to the destination before the source flips them.
    """
    flipped = {(r.cluster, batch.number) for r in reports for batch in r.leaving if batch.destination == own}
    return [
        (account, balance, version)
        for source, number, account, balance, version in arriving
        if (source, number) in flipped
    ]


def to_document(report: AuditReport) -> dict[str, Any]:
    """A report as JSON-like data; keys of transactions are hex."""
    return {
        **msgspec.structs.asdict(report),
        "prepared": [[part.tx.hex(), part.coordinator, part.delta] for part in report.prepared],
        "committed": [tx.hex() for tx in report.committed],
        "leaving": [list(msgspec.structs.astuple(batch)) for batch in report.leaving],
        "arrived": [list(msgspec.structs.astuple(batch)) for batch in report.arrived],
    }


def from_document(document: dict[str, Any]) -> AuditReport:
    """Inverse of :func:`to_document`.

    Raises:
        ValueError: the document is not a report (``msgspec.ValidationError`` is a ValueError).
    """
    prepared = [[bytes.fromhex(tx), *rest] for tx, *rest in document["prepared"]]
    committed = [bytes.fromhex(tx) for tx in document["committed"]]
    return msgspec.convert({**document, "prepared": prepared, "committed": committed}, AuditReport)
