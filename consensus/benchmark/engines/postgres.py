"""Runs PostgreSQL as a sharded bank: each of the bank's clusters becomes a primary with two standbys.

A transfer within a shard is one call of the SQL function ``pay``. For a transfer across shards, the client
runs PREPARE TRANSACTION on each primary, then commits on each.

A commit waits until one of the two standbys has also synced it (``synchronous_standby_names = 'ANY 1'``).
Every commit is therefore on two of three disks, as in the bank.

Unlike the bank, this setup has no failover, and it does not recover from a client that crashes between
prepare and commit.
"""

import asyncio
import itertools
import os
import shutil
import tempfile
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

import asyncpg

from consensus.benchmark.engines.client import EngineClient, settled_states
from consensus.benchmark.engines.missing import postgres_bin_folder
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId
from consensus.supervisor.ports import free_ports
from consensus.supervisor.temporary_bank import temporary_folder

STANDBYS: Final = 2
START_S: Final = 60.0
POLL_S: Final = 0.1
USER: Final = "postgres"
DATABASE: Final = "postgres"
SETTLE_S: Final = 20.0
SCHEMA: Final = """
CREATE TABLE accounts (
  id integer PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0), version integer NOT NULL
) WITH (fillfactor = 70);
CREATE FUNCTION pay(ids integer[], deltas bigint[], read_ids integer[], versions integer[])
  RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  is_overdrawn boolean;
  account_count integer;
BEGIN
  PERFORM 1 FROM accounts WHERE id = ANY (ids || read_ids) ORDER BY id FOR UPDATE;
  IF EXISTS (SELECT FROM accounts a JOIN unnest(read_ids, versions) AS s (id, version) USING (id)
             WHERE a.version <> s.version) THEN RETURN 'condition_failed'; END IF;
  SELECT count(*), bool_or(a.balance + l.delta < 0) INTO account_count, is_overdrawn
    FROM accounts a JOIN unnest(ids, deltas) AS l (id, delta) USING (id);
  IF account_count < cardinality(ids) THEN RETURN 'unknown_account'; END IF;
  IF is_overdrawn THEN RETURN 'insufficient_funds'; END IF;
  UPDATE accounts a SET balance = a.balance + l.delta, version = a.version + (l.delta <> 0)::integer
    FROM unnest(ids, deltas) AS l (id, delta) WHERE a.id = l.id;
  RETURN '';
END $$;
"""
"""The accounts table, and the function ``pay``.

``pay`` adds ``deltas`` to the accounts ``ids``, provided that each account in ``read_ids`` still has the
version given in ``versions``. It returns the abort reason, or an empty string on success.
"""


COUNT_STANDBYS_QUERY: Final = """
SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'
"""
STATE_QUERY: Final = """
SELECT sum(balance), md5(string_agg(id || ':' || balance || ':' || version, ',' ORDER BY id)) FROM accounts
"""

PAY: Final = "SELECT pay($1::integer[], $2::bigint[], $3::integer[], $4::integer[])"
READ: Final = "SELECT id, version, balance FROM accounts WHERE id = ANY ($1::integer[])"
LOCK_ERRORS: Final = (asyncpg.LockNotAvailableError, asyncpg.DeadlockDetectedError)


class Server(NamedTuple):
    port: int
    folder: Path

    @property
    def address(self) -> dict[str, Any]:
        """The arguments for connecting. The Unix sockets of all servers are beside their folders."""
        return {"host": str(self.folder.parent), "port": self.port, "user": USER, "database": DATABASE}


class Shard(NamedTuple):
    primary: Server
    standbys: list[Server]


class PostgresBank(NamedTuple):
    topology: Topology
    shards: dict[ClusterId, Shard]
    version: str


@asynccontextmanager
async def postgres_bank(topology: Topology, clients: int) -> AsyncIterator[PostgresBank]:
    bin_folder = postgres_bin_folder()
    with temporary_folder("paxos-bank-postgres-") as temp_folder:
        temp_folder.chmod(0o755)
        if os.getuid() == 0:
            shutil.chown(temp_folder, USER)
        ports = iter(free_ports(len(topology.clusters) * (1 + STANDBYS)))
        async with _ProgramRunner(bin_folder, temp_folder) as run_program:
            shards: dict[ClusterId, Shard] = {}
            for cluster in topology.clusters:
                primary = Server(next(ports), temp_folder / f"primary-{cluster.id}")
                await run_program("initdb", "-D", primary.folder, "-A", "trust", "-U", USER, "--no-sync")
                _configure(primary, clients, [f"standby_{i + 1}" for i in range(STANDBYS)])
                await run_program.start_server(primary)
                shards[cluster.id] = Shard(primary, [])
                await _create_accounts(primary, cluster, topology.initial_balance)
                for i in range(STANDBYS):
                    standby = Server(next(ports), temp_folder / f"standby-{cluster.id}-{i + 1}")
                    standby_name = f"standby_{i + 1}"
                    primary_conninfo = (
                        f"host={temp_folder} port={primary.port} user={USER} application_name={standby_name}"
                    )
                    # Copy the primary's data. -R configures the copy as a standby.
                    options = ("-d", primary_conninfo, "-R", "-c", "fast", "-X", "stream")
                    await run_program("pg_basebackup", "-D", standby.folder, *options)
                    _configure(standby, clients, [])
                    await run_program.start_server(standby)
                    shards[cluster.id].standbys.append(standby)
                await _wait_for_standbys(primary)
            async with _connected(primary) as connection:
                version = await connection.fetchval("SHOW server_version")
            yield PostgresBank(topology, shards, version)


class _ProgramRunner(AsyncExitStack):
    """Runs PostgreSQL's programs, and on exit stops the servers that it has started.

    The programs refuse to run as root. If this process is root, it runs them as the user ``postgres``.
    """

    def __init__(self, bin_folder: Path, temp_folder: Path) -> None:
        super().__init__()
        self._bin_folder = bin_folder
        self._working_folder = temp_folder
        self._runuser_prefix = ("runuser", "-u", USER, "--") if os.getuid() == 0 else ()

    async def __call__(self, program: str, *arguments: object, check: bool = True) -> None:
        # Collect stderr in a file, because a server started by pg_ctl would keep a pipe open.
        with tempfile.TemporaryFile() as stderr_file:
            process = await asyncio.create_subprocess_exec(
                *self._runuser_prefix,
                str(self._bin_folder / program),
                *map(str, arguments),
                cwd=self._working_folder,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.DEVNULL,
                stderr=stderr_file,
            )
            exit_status = await process.wait()
            if exit_status != 0 and check:
                stderr_file.seek(0)
                stderr_tail = stderr_file.read().decode("utf-8", "replace")[-500:]
                raise RuntimeError(f"{program} failed: {stderr_tail}")

    async def start_server(self, server: Server) -> None:
        """Start a server. Its stop is arranged first, so that a failed start is cleaned up."""
        log = server.folder / "server.log"
        self.push_async_callback(self, "pg_ctl", "-D", server.folder, "-m", "immediate", "stop", check=False)
        await self("pg_ctl", "-D", server.folder, "-l", log, "-w", "-t", int(START_S), "start")


def _configure(server: Server, clients: int, standby_names: list[str]) -> None:
    # Each client may hold a connection and a prepared transaction on every primary.
    max_connections = clients + 20
    quorum = f"ANY 1 ({', '.join(standby_names)})" if standby_names else ""
    lines = [
        "listen_addresses = ''",
        f"port = {server.port}",
        f"unix_socket_directories = '{server.folder.parent}'",
        f"max_connections = {max_connections}",
        f"max_prepared_transactions = {max_connections}",
        "hot_standby = on",
        "shared_buffers = '128MB'",
        "lock_timeout = '1s'",
        "deadlock_timeout = '50ms'",
        f"synchronous_standby_names = '{quorum}'",
    ]
    with (server.folder / "postgresql.conf").open("a", encoding="utf-8") as file:
        file.write("\n".join(["", *lines, ""]))


@asynccontextmanager
async def _connected(server: Server) -> AsyncIterator[Any]:
    connection = await asyncpg.connect(**server.address)
    try:
        yield connection
    finally:
        await connection.close()


async def _create_accounts(server: Server, cluster: Cluster, balance: int) -> None:
    async with _connected(server) as connection:
        # The standbys do not exist yet, so commits must not wait for them.
        await connection.execute("SET synchronous_commit = local")
        await connection.execute(SCHEMA)
        await connection.execute(
            "INSERT INTO accounts SELECT id, $3, 0 FROM generate_series($1::integer, $2::integer) AS id",
            cluster.first_account,
            cluster.last_account,
            balance,
        )
        await connection.execute("VACUUM ANALYZE accounts")


async def _wait_for_standbys(server: Server) -> None:
    async with _connected(server) as connection:
        async with asyncio.timeout(START_S):
            while await connection.fetchval(COUNT_STANDBYS_QUERY) < STANDBYS:  # noqa: ASYNC110  (PostgreSQL sends no event)
                await asyncio.sleep(POLL_S)


async def audit(bank: PostgresBank) -> dict[str, Any]:
    """Check that money is conserved, that standbys equal their primaries, and that nothing is left prepared.

    The result has the form of :func:`consensus.supervisor.audit.audit`.
    """
    total = 0
    cluster_reports: list[dict[str, Any]] = []
    for cluster_id, shard in bank.shards.items():
        servers = (shard.primary, *shard.standbys)
        states = await settled_states(_fetch_state, servers, SETTLE_S, POLL_S)
        shard_total, _digest, prepared_count = states[0]  # the primary's state
        total += shard_total
        replicas_agree = len(set(states)) == 1 and not prepared_count
        cluster_reports.append(
            {"cluster": cluster_id, "agree": replicas_agree, "total": shard_total, "prepared": prepared_count}
        )
    expected_total = bank.topology.accounts * bank.topology.initial_balance
    return {
        "conserved": total == expected_total,
        "replicas_agree": all(report["agree"] for report in cluster_reports),
        "audit": {"total": total, "expected_total": expected_total, "clusters": cluster_reports},
    }


async def _fetch_state(server: Server) -> tuple[int, str, int]:
    async with _connected(server) as connection:
        total, digest = await connection.fetchrow(STATE_QUERY)
        prepared_count = await connection.fetchval("SELECT count(*) FROM pg_prepared_xacts")
        return int(total), str(digest), int(prepared_count)


class _Part(NamedTuple):
    """One shard's part of a transfer. The fields are the arguments of the SQL function ``pay``."""

    accounts: list[int]
    deltas: list[int]
    read_accounts: list[int]
    versions: list[int]


class _AbortError(Exception): ...


async def _skip_reset(connection: Any) -> None:
    """Skip the pool's connection reset: it costs a query, and transfers leave no transaction open."""


class PostgresClient(EngineClient):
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
                **shard.primary.address, min_size=self._pool_size, max_size=self._pool_size, reset=_skip_reset
            )

    async def disconnect(self) -> None:
        await asyncio.gather(*(pool.close() for pool in self._pools.values()))

    async def transfer(self, legs: tuple[int, ...], versions: dict[int, int]) -> str | None:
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
            await asyncio.gather(
                *(
                    connections[cluster].execute(f"{decision} PREPARED '{transaction_id}'")
                    for cluster, result in zip(parts, results, strict=True)
                    if not isinstance(result, BaseException)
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
