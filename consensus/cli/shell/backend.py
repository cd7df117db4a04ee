"""The interface between the shell's commands and a bank.

There are two implementations: ``local`` connects to the nodes directly, and ``rest`` goes through a site.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Protocol

import msgspec

from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, NodeId
from consensus.redistribution.reshard import Reshard


class BackendError(Exception):
    """The bank refused or failed; the message is one sentence with the reason."""


class Transfer(msgspec.Struct, frozen=True):
    """The outcome of a transfer: the fields of the REST response that the shell shows."""

    id: str
    outcome: str
    reason: str | None
    positions: list[dict[str, Any]]
    accounts: dict[str, dict[str, int]]
    latency_ms: float


class Balance(msgspec.Struct, frozen=True):
    """The result of reading one account."""

    account: AccountId
    balance: int
    version: int
    slot: int
    latency_ms: float


class Replica(msgspec.Struct, frozen=True):
    """The state of an account on one node; ``balance`` is None if the node did not answer."""

    node: NodeId
    state: str
    balance: int | None
    version: int | None


class Summary(msgspec.Struct, frozen=True):
    """Balances of a range of accounts, from the most up-to-date node of each cluster."""

    count: int
    min: int | None
    max: int | None
    total: int


class NodeAccounts(msgspec.Struct, frozen=True):
    """Accounts of one node that changed since the reset: (id, balance, version).

    ``more`` is true if the list is truncated.
    """

    node: NodeId
    applied: int
    accounts: list[tuple[int, int, int]]
    more: bool


class ClusterViews(msgspec.Struct, frozen=True):
    """A cluster's NEW-VIEW messages (one per new leader) since the reset, and each node's status."""

    cluster: int
    leader: NodeId
    views: list[dict[str, Any]]
    nodes: list[dict[str, Any]]


class LogEntry(msgspec.Struct, frozen=True):
    """A slot in the log of one node."""

    slot: int
    ballot: tuple[int, int]
    state: str
    summary: str


class Backend(Protocol):
    """Access to a bank. Every method may raise :class:`BackendError`."""

    title: str

    async def transfer(self, sender: AccountId, receiver: AccountId, amount: int) -> Transfer: ...

    async def balance(
        self, account: AccountId, level: Level = Level.LINEARIZABLE, bound_ms: int = 0
    ) -> Balance:
        """Read an account at a consistency level.

        A read-your-writes (RYW) read is at least as new as anything that this object has read or written.
        ``bound_ms`` is the maximum staleness of a BOUNDED read.
        """

    async def replicas(self, account: AccountId) -> list[Replica]: ...

    async def summary(self, first: AccountId, last: AccountId) -> Summary:
        """Sum up the existing accounts of ``first..last``; the clusters are read at different times."""

    async def database(self) -> list[NodeAccounts]: ...

    async def views(self) -> list[ClusterViews]: ...

    async def log(self, node: NodeId, limit: int) -> list[LogEntry]:
        """The last ``limit`` slots of a node's log."""

    async def performance(self) -> list[dict[str, Any]]:
        """Per cluster: ``cluster``, ``leader`` and the leader's metrics."""

    async def reshard(self, transactions: Sequence[Sequence[AccountId]] | None = None) -> Reshard:
        """Redistribute the accounts by past traffic, or by exactly these transactions; returns the moves."""

    async def fail(self, node: NodeId) -> None: ...

    async def recover(self, node: NodeId) -> None: ...

    async def flush(self) -> None:
        """Reset the bank: every account has its initial balance, and logs are empty."""

    async def run_set(self, test_set: TestSet) -> SetReport: ...

    async def printed(self, function: str, argument: str) -> str | None:
        """Run a print command, such as ``printdb``, on the bank on which the last test set ran.

        A site runs test sets on a separate bank, so it must produce this output itself. Returns None if there
        is no separate bank; the shell then runs the command as usual.
        """
