"""The load generator's client for the sharded PostgreSQL that :mod:`.postgres` starts."""

from __future__ import annotations

import asyncio
import itertools
import os
from collections.abc import Iterable
from typing import Any, Final, NamedTuple

import asyncpg

from consensus.benchmark.engines.client import EngineClient
from consensus.benchmark.engines.postgres import DATABASE, USER, PostgresBank
from consensus.protocol.types import ClusterId

PAY: Final = "SELECT pay($1::integer[], $2::bigint[], $3::integer[], $4::integer[])"
READ: Final = "SELECT id, version, balance FROM accounts WHERE id = ANY ($1::integer[])"
LOCK_ERRORS: Final = (asyncpg.LockNotAvailableError, asyncpg.DeadlockDetectedError)
"""The errors of a transfer that could not lock its accounts."""


class _Part(NamedTuple):
    """One shard's part of a transfer. The fields are the arguments of the SQL function ``pay``.

    ``pay`` adds ``deltas`` to ``accounts``, provided that ``read_accounts`` still have these ``versions``.
    """

    accounts: list[int]
    deltas: list[int]
    read_accounts: list[int]
    versions: list[int]


class _AbortError(Exception):
    """The function ``pay`` refused the transfer."""


async def _skip_reset(connection: Any) -> None:
    """Skip the pool's connection reset: it costs a query, and transfers leave no transaction open."""


class PostgresClient(EngineClient):
    """Sends transfers and reads to the primaries.

    ``clients`` is the maximum number of operations in flight. Each primary gets a pool of that many
    connections.
    """

    failures = (asyncpg.PostgresError, OSError, asyncpg.InterfaceError)
    _transaction_numbers = itertools.count()

    def __init__(self, bank: PostgresBank, clients: int) -> None:
        super().__init__(bank.topology)
        self._bank = bank
        self._pool_size = max(1, clients)
        self._pools: dict[ClusterId, Any] = {}

    async def start(self, clusters: Iterable[ClusterId] | None = None) -> None:
        """Open all connections in advance, because PostgreSQL starts a process for each one."""
        for cluster, shard in self._bank.shards.items():
            self._pools[cluster] = await asyncpg.create_pool(
                host=str(self._bank.socket),
                port=shard.primary.port,
                user=USER,
                database=DATABASE,
                min_size=self._pool_size,
                max_size=self._pool_size,
                reset=_skip_reset,
            )

    async def disconnect(self) -> None:
        await asyncio.gather(*(pool.close() for pool in self._pools.values()))

    async def transfer(self, legs: tuple[int, ...], versions: dict[int, int]) -> str | None:
        """Run a transfer. Returns None if it committed, otherwise the abort reason.

        ``legs`` is a flat tuple of (account, delta) pairs. ``versions`` maps accounts to the versions that
        they must have.
        """
        parts = self._split_by_shard(legs, versions)
        try:
            if len(parts) > 1:
                await self._two_phase_commit(parts)
                return None
            ((cluster, part),) = parts.items()
            async with self._pools[cluster].acquire() as connection:
                abort_reason: str = await connection.fetchval(PAY, *part)  # empty on success
                return abort_reason or None
        except _AbortError as error:
            return str(error)
        except LOCK_ERRORS:
            return "lock_timeout"

    async def look(self, accounts: tuple[int, ...]) -> dict[int, tuple[int, int]]:
        """Read each account's (version, balance) in one statement, so that all come from one snapshot."""
        (cluster,) = self.directory.clusters_of_accounts(accounts)
        async with self._pools[cluster].acquire() as connection:
            rows = await connection.fetch(READ, accounts)
        return {account: (version, balance) for account, version, balance in rows}

    def _split_by_shard(self, legs: tuple[int, ...], versions: dict[int, int]) -> dict[ClusterId, _Part]:
        parts: dict[ClusterId, _Part] = {}

        def part_for(account: int) -> _Part:
            (cluster,) = self.directory.clusters_of_accounts((account,))
            return parts.setdefault(cluster, _Part([], [], [], []))

        for account, delta in zip(legs[::2], legs[1::2], strict=True):
            shard_part = part_for(account)
            shard_part.accounts.append(account)
            shard_part.deltas.append(delta)
        for account, version in versions.items():
            shard_part = part_for(account)
            shard_part.read_accounts.append(account)
            shard_part.versions.append(version)
        return parts

    async def _two_phase_commit(self, parts: dict[ClusterId, _Part]) -> None:
        """Run two-phase commit: prepare on every primary at the same time, then commit on each.

        If a primary fails to prepare, the others roll back, and the first error is raised.
        """
        transaction_id = f"p{os.getpid()}-{next(self._transaction_numbers)}"
        connections = {cluster: await self._pools[cluster].acquire() for cluster in sorted(parts)}
        try:
            results = await asyncio.gather(
                *(
                    self._prepare(connections[cluster], transaction_id, part)
                    for cluster, part in parts.items()
                ),
                return_exceptions=True,
            )
            errors = [result for result in results if isinstance(result, BaseException)]
            decision = "ROLLBACK" if errors else "COMMIT"
            prepared_clusters = [
                cluster
                for cluster, result in zip(parts, results, strict=True)
                if not isinstance(result, BaseException)
            ]
            await asyncio.gather(
                *(
                    connections[cluster].execute(f"{decision} PREPARED '{transaction_id}'")
                    for cluster in prepared_clusters
                )
            )
            if errors:
                raise errors[0]
        finally:
            for cluster, connection in connections.items():
                await self._pools[cluster].release(connection)

    async def _prepare(self, connection: Any, transaction_id: str, part: _Part) -> None:
        await connection.execute("BEGIN")
        try:
            reason = await connection.fetchval(PAY, *part)
            if reason:
                raise _AbortError(reason)
            await connection.execute(f"PREPARE TRANSACTION '{transaction_id}'")
        except BaseException:
            await connection.execute("ROLLBACK")
            raise
