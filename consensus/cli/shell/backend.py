"""The interface between the shell's commands and a bank. ``local`` and ``rest`` implement it."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Final, Protocol

import msgspec

from consensus.client.loaded_files import Columns, Overlap
from consensus.client.results import BulkResult, TxResult
from consensus.client.site_clusters import ClusterState, Redistribution
from consensus.client.statements.statement import Statement
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, ClusterId, NodeId
from consensus.redistribution.reshard import Reshard

PROGRESS_EVERY_S: Final = 2.0
RESTORED: Final = "restored"
"""The ``reason`` in a bulk's result if a reset or a restore may have undone earlier bulks of the file."""
OVERTAKEN: Final = "overtaken"
"""The reason in a bulk's result if another load or request is paying the same file."""
type Request = Callable[..., Awaitable[dict[str, Any]]]
"""A function that sends a request to the REST API, given a method, a path, and perhaps a body."""


class BackendError(Exception):
    """The bank refused or failed; the message is one sentence with the reason."""


class OvertakenError(BackendError):
    """Another ``load`` command or REST request has begun to pay the same file."""


class Transfer(msgspec.Struct, frozen=True):
    """The result of a transaction: those fields of the REST response that the shell shows."""

    id: str
    outcome: str
    reason: str | None
    positions: list[dict[str, Any]]
    accounts: dict[str, dict[str, int]]
    latency_ms: float
    opened: dict[str, int] | None = None

    @classmethod
    def of(cls, result: TxResult) -> Transfer:
        return msgspec.convert(result.to_json() | {"reason": result.detail or result.reason}, cls)


class Balance(msgspec.Struct, frozen=True):
    account: AccountId
    balance: int
    version: int
    slot: int
    latency_ms: float


class Replica(msgspec.Struct, frozen=True):
    """One node's copy of an account. ``balance`` and ``version`` are None if the node did not report it."""

    node: NodeId
    state: str
    balance: int | None
    version: int | None


class Summary(msgspec.Struct, frozen=True):
    """Statistics of the balances in a range of accounts, from the most up-to-date node of each cluster."""

    count: int
    min: int | None
    max: int | None
    total: int


class NodeAccounts(msgspec.Struct, frozen=True):
    """The accounts on one node that have changed since the last reset, as (id, balance, version).

    ``more`` says that the list was truncated.
    """

    node: NodeId
    applied: int
    accounts: list[tuple[int, int, int]]
    more: bool


class ClusterViews(msgspec.Struct, frozen=True):
    """A cluster's NEW-VIEW messages since the reset, and its nodes' statuses. ``leader`` is 0 if none."""

    cluster: int
    leader: NodeId
    views: list[dict[str, Any]]
    nodes: list[dict[str, Any]]


class LogEntry(msgspec.Struct, frozen=True):
    slot: int
    ballot: tuple[int, int]
    state: str
    summary: str


class FileRecord(Protocol):
    """A bank's record of the files that it has paid (:mod:`consensus.client.loaded_files`)."""

    async def open(self, file: str, size: int) -> list[str]:
        """Select the file with the digest ``file`` for the other methods, and return each row's status."""

    async def overlaps(self, columns: Columns, rows: list[int]) -> list[Overlap]:
        """Find other requests that may have paid some of these rows, since they have equal transfers.

        This file's own payments, which :meth:`open` reports, are left out. If the latest :meth:`renew` has
        marked all these rows to be paid again, the requests before it are left out too.
        """

    async def renew(self, rows: list[int]) -> None:
        """Record that these rows of the file are to be paid once more, as ``load --again`` asks.

        Raises OvertakenError if another request has begun to pay the file meanwhile.
        """

    async def pay(self, columns: Columns, rows: list[int]) -> BulkResult:
        """Pay these rows of the file as one bulk, and record that bulk as the file's next *part*."""


class Backend(Protocol):
    """Access to a bank. Every method may raise :class:`BackendError`."""

    title: str

    async def transfer(
        self, sender: AccountId, receiver: AccountId, amount: int, tx_id: str | None = None
    ) -> Transfer: ...

    async def open_accounts(self, count: int, tx_id: str | None = None) -> Transfer: ...

    def file_record(self, name: str) -> AbstractAsyncContextManager[FileRecord]:
        """Open the bank's record of paid files for one ``load`` command, which pays the file ``name``."""

    async def balance(
        self, account: AccountId, level: Level = Level.LINEARIZABLE, bound_ms: int = 0
    ) -> Balance:
        """Read an account at a consistency level.

        A read-your-writes (RYW) read is at least as new as anything that this object has read or written.
        ``bound_ms`` is the maximum staleness of a BOUNDED read.
        """

    async def statement(self, account: AccountId, limit: int) -> Statement: ...

    async def replicas(self, account: AccountId) -> list[Replica]: ...

    async def summary(self, first: AccountId, last: AccountId) -> Summary:
        """Summarize the balances of accounts ``first..last``. The clusters are read at different times."""

    async def database(self) -> list[NodeAccounts]:
        """The changed accounts on each node that answers."""

    async def views(self) -> list[ClusterViews]: ...

    async def log(self, node: NodeId, limit: int) -> list[LogEntry]: ...

    async def performance(self) -> list[dict[str, Any]]: ...

    async def reshard(self, transactions: Sequence[Sequence[AccountId]] | None = None) -> Reshard:
        """Move accounts between clusters so that fewer transactions cross clusters, and return the moves.

        The moves are planned from ``transactions`` or, if that is None, from the bank's past traffic.
        """

    async def clusters(self) -> list[ClusterState]: ...

    async def move(self, accounts: Sequence[range], to: ClusterId) -> Redistribution:
        """Move ``accounts`` to the cluster ``to``.

        Like :meth:`fill` and :meth:`drain`, it returns when the moves have ended or are paused.
        """

    async def add_cluster(self) -> ClusterState: ...

    async def fill(self, cluster: ClusterId) -> Redistribution: ...

    async def drain(self, cluster: ClusterId) -> Redistribution: ...

    async def rejoin(self, cluster: ClusterId) -> ClusterState: ...

    async def fail(self, node: NodeId) -> None:
        """Make a node act as if it were disconnected, until :meth:`recover` is called."""

    async def recover(self, node: NodeId) -> None: ...

    async def flush(self) -> None:
        """Reset the bank: every account has its initial balance, and logs are empty."""

    async def run_set(self, test_set: TestSet) -> SetReport:
        """Run a test set (a list of transfers, reads and node failures) on a freshly reset bank."""

    async def printed(self, function: str, argument: str) -> str | None:
        """The output of a print command, such as ``printdb``, for the bank of the last test set.

        A site runs test sets on a separate bank, which the other methods do not reach. The site therefore
        runs the command named ``function`` on that bank itself. Returns None if there is no separate bank;
        the shell then runs the command as usual.
        """
