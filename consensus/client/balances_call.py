"""Reads the balances of any number of accounts, in portions, and cluster by cluster."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from functools import partial
from typing import Final, Protocol

from consensus.client import checks
from consensus.client.delivery.reads import BOUND_MS_DEFAULT
from consensus.client.delivery.session import complete_future
from consensus.client.errors import ReadError
from consensus.client.results import ReadValues, refusal_name
from consensus.protocol.messages.client import Level, Refusal
from consensus.protocol.types import AccountId, ClusterId

READS_AT_ONCE: Final = 8
"""How many full reads ``balances`` has in flight. With many more, a node would fall behind on its heartbeats,
and the client would resend reads that merely wait for their turn."""
WRONG_OWNER: Final = refusal_name(Refusal.WRONG_OWNER)


class Reader(Protocol):
    accounts_per_read: int

    def now(self) -> float: ...

    def owner_of(self, account: AccountId) -> ClusterId | None: ...

    def _start_balance_reads(
        self, accounts: Collection[AccountId], level: Level, deadline: float
    ) -> Sequence[Awaitable[ReadValues]]: ...

    def read_nowait(
        self,
        accounts: tuple[AccountId, ...],
        on_done: Callable[[ReadValues], None],
        level: Level,
        bound_ms: int,
        *,
        deadline_s: float,
    ) -> None: ...


async def read_balances(
    reader: Reader, balances: dict[AccountId, int], level: Level, timeout_s: float, is_for_all: bool
) -> None:
    """Fill in ``balances``. ``timeout_s`` limits the whole call if ``is_for_all``, or else each portion."""
    account_ids = list(balances)
    deadline = reader.now() + timeout_s
    portion = reader.accounts_per_read * READS_AT_ONCE
    for start in range(0, len(account_ids), portion):
        if not is_for_all:
            deadline = reader.now() + timeout_s
        failure = await _read_into(reader, balances, account_ids[start : start + portion], level, deadline)
        is_late = is_for_all and reader.now() >= deadline
        if failure is not None and not (start and is_late):
            raise checks.read_error(failure)
        if is_late and (failure is not None or start + portion < len(account_ids)):
            count = start if failure is not None else start + portion
            detail = f"only {count:,} of {len(account_ids):,} accounts were read in {timeout_s:g} s"
            values = ReadValues("refused", "no_answer", 0, 0, {}, 0, timeout_s * 1e3, detail)
            raise ReadError(detail, values, "pass a longer deadline_s, or none")


async def _read_into(
    reader: Reader, balances: dict[AccountId, int], accounts: list[AccountId], level: Level, deadline: float
) -> ReadValues | None:
    """Store the balances of ``accounts`` in ``balances``. Returns the read that failed, if any."""
    unread_accounts = dict.fromkeys(accounts)  # an ordered set
    while unread_accounts:
        for result in await asyncio.gather(*reader._start_balance_reads(unread_accounts, level, deadline)):
            for account, (_, balance) in result.values.items():
                balances[account] = balance
                del unread_accounts[account]
            # WRONG_OWNER means that the accounts of one read now belong to different clusters. The
            # refusal has updated the client's shard map, so the next pass regroups them.
            if result.outcome != "ok" and (result.reason != WRONG_OWNER or reader.now() >= deadline):
                return result
    return None


def read_by_cluster(
    reader: Reader, accounts: Iterable[AccountId], level: Level, deadline: float
) -> list[asyncio.Future[ReadValues]]:
    """Start the reads that together cover ``accounts``. ``deadline`` is a time on the monotonic clock."""
    accounts_by_cluster: dict[ClusterId | None, list[AccountId]] = {}
    for account in accounts:
        accounts_by_cluster.setdefault(reader.owner_of(account), []).append(account)
    futures = []
    for cluster_accounts in accounts_by_cluster.values():
        for start in range(0, len(cluster_accounts), reader.accounts_per_read):
            future: asyncio.Future[ReadValues] = asyncio.get_running_loop().create_future()
            chunk = tuple(cluster_accounts[start : start + reader.accounts_per_read])
            bound_ms = BOUND_MS_DEFAULT if level == Level.BOUNDED else 0
            reader.read_nowait(
                chunk, partial(complete_future, future), level, bound_ms, deadline_s=deadline - reader.now()
            )
            futures.append(future)
    return futures
