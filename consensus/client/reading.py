"""The client's calls that read accounts."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final, TypeVar

from consensus.client import checks
from consensus.client.arguments import flatten
from consensus.client.core import ClientCore
from consensus.client.errors import CrossClusterError, UnknownAccountError
from consensus.client.reads import BOUND_MS_DEFAULT, WAIT_SHARE, PendingRead
from consensus.client.results import ReadValues, refusal_name
from consensus.protocol.messages.client import Level, ReadItem, Refusal
from consensus.protocol.types import AccountId, ClusterId

T = TypeVar("T")

READ_ACCOUNTS_MAX: Final = 1_000
"""Maximum number of accounts in one read."""
WRONG_OWNER: Final = refusal_name(Refusal.WRONG_OWNER)


class ReadingClient(ClientCore):
    """The part of :class:`consensus.client.bank.BankClient` that reads.

    Attributes:
        accounts_per_read: the number of accounts that :meth:`balances` puts into one read.
    """

    accounts_per_read = READ_ACCOUNTS_MAX

    def read_nowait(
        self,
        accounts: tuple[AccountId, ...],
        on_done: Callable[[ReadValues], None],
        level: Level = Level.LINEARIZABLE,
        bound_ms: int = 0,
        versions: tuple[int, ...] = (),
        deadline_s: float | None = None,
    ) -> None:
        """Start a read; ``on_done`` is called once, on the event loop. See :meth:`read` for errors."""
        if not self._running:
            self.require_running()
        clusters = self.directory.clusters_of_accounts(accounts)
        if len(clusters) > 1:
            raise CrossClusterError(clusters)
        now = self.now()
        timeout_s = self._deadline_s if deadline_s is None else deadline_s
        # How long the node may wait before it answers. The minimum is 1 ms, as 0 selects a default.
        wait_ms = int(timeout_s * WAIT_SHARE * 1e3)
        item = ReadItem(
            self._reads.new_request_id(), accounts, level, bound_ms, versions, wait_ms if wait_ms > 0 else 1
        )
        self._reads.submit(PendingRead(item, clusters[0], on_done, now, now + timeout_s))

    async def read(
        self,
        accounts: Sequence[AccountId],
        level: Level = Level.LINEARIZABLE,
        *,
        bound_ms: int = 0,
        versions: Sequence[int] = (),
        deadline_s: float | None = None,
    ) -> ReadValues:
        """Read accounts of one cluster, all as of the same slot of its log.

        Args:
            accounts: up to 1,000 account ids.
            level: the consistency level; docs/explanation/consistency.md defines the levels.
            bound_ms: for the level BOUNDED, the maximum age of the values.
            versions: for the level RYW (read your writes), the minimum version of each account, in the order
                of ``accounts``.
            deadline_s: seconds until the client gives up; None for the topology's client deadline.

        Raises:
            ValueError: ``accounts`` is empty or too long, or an id is not an integer.
            CrossClusterError: the accounts belong to several clusters; use :meth:`balances` instead.
            ReadError, SecretError: there is no answer by the deadline, and the client has ``raises=True``.
        """
        account_ids = flatten(accounts, width=1, name="accounts")
        if not 1 <= len(account_ids) <= READ_ACCOUNTS_MAX:
            raise ValueError(
                f"accounts: 1 to {READ_ACCOUNTS_MAX} can be read at once, not {len(account_ids)}"
            )
        future: asyncio.Future[ReadValues] = self.loop.create_future()
        self.read_nowait(
            account_ids, partial(complete_future, future), level, bound_ms, tuple(versions), deadline_s
        )
        values = await future
        return checks.require_answered(values) if self._raises else values

    async def balance(
        self, account: AccountId, level: Level = Level.LINEARIZABLE, *, deadline_s: float | None = None
    ) -> int:
        """The balance of an account. See :meth:`balances` for arguments and errors."""
        return (await self.balances((account,), level, deadline_s=deadline_s))[account]

    async def balances(
        self,
        accounts: Iterable[AccountId],
        level: Level = Level.LINEARIZABLE,
        *,
        deadline_s: float | None = None,
    ) -> dict[AccountId, int]:
        """The balances of accounts in any clusters. Each cluster is read separately.

        The reads are not one snapshot: a concurrent transfer may be visible in only one of its clusters.

        Raises:
            ValueError: an account is not an integer.
            UnknownAccountError: there is no such account.
            ReadError, SecretError: a cluster did not answer by the deadline.
        """
        unread_accounts = dict.fromkeys(flatten(tuple(accounts), width=1, name="accounts"))  # an ordered set
        self._require_accounts(unread_accounts)
        deadline = self.now() + (self._deadline_s if deadline_s is None else deadline_s)
        balances = dict.fromkeys(unread_accounts, 0)
        while unread_accounts:
            for result in await asyncio.gather(*self._read_by_cluster(unread_accounts, level, deadline)):
                for account, (_, balance) in result.values.items():
                    balances[account] = balance
                    del unread_accounts[account]
                # WRONG_OWNER means that the accounts of one read now belong to different clusters. The
                # refusal has updated the client's shard map, so the next pass regroups them.
                if result.outcome != "ok" and (result.reason != WRONG_OWNER or self.now() >= deadline):
                    raise checks.read_error(result)
        return balances

    def _read_by_cluster(
        self, accounts: Iterable[AccountId], level: Level, deadline: float
    ) -> list[asyncio.Future[ReadValues]]:
        """Start the reads that together cover ``accounts``. ``deadline`` is a time on the monotonic clock."""
        accounts_by_cluster: dict[ClusterId | None, list[AccountId]] = {}
        for account in accounts:
            accounts_by_cluster.setdefault(self.owner_of(account), []).append(account)
        futures = []
        for cluster_accounts in accounts_by_cluster.values():
            for start in range(0, len(cluster_accounts), self.accounts_per_read):
                future: asyncio.Future[ReadValues] = self.loop.create_future()
                chunk = tuple(cluster_accounts[start : start + self.accounts_per_read])
                bound_ms = BOUND_MS_DEFAULT if level == Level.BOUNDED else 0
                self.read_nowait(
                    chunk, partial(complete_future, future), level, bound_ms, (), deadline - self.now()
                )
                futures.append(future)
        return futures

    def _require_accounts(self, accounts: Iterable[AccountId]) -> None:
        for account in accounts:
            if self.owner_of(account) is None:
                raise UnknownAccountError(account, self.topology.accounts)


def complete_future(future: asyncio.Future[T], result: T) -> None:
    """Set the future's result, unless the task that awaited it was cancelled."""
    if not future.done():
        future.set_result(result)
