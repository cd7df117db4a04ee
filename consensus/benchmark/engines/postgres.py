"""Runs PostgreSQL as a sharded bank: each of the bank's clusters becomes a primary with two standbys.

A transfer within a shard is one call of the SQL function ``pay``. For a transfer across shards, the client
runs PREPARE TRANSACTION on each primary, then commits on each. A commit waits until one of the two standbys
has also synced it (``synchronous_standby_names = 'ANY 1'``), so it is on two of three disks, as in the bank.
Unlike the bank, this setup has no failover, and it does not recover from a client that crashes between
prepare and commit.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

import asyncpg

from consensus.benchmark.engines.missing import binaries
from consensus.protocol.topology import Cluster, Topology
from consensus.protocol.types import ClusterId
from consensus.supervisor.ports import free_ports

STANDBYS: Final = 2
START_S: Final = 60.0
POLL_S: Final = 0.1
USER: Final = "postgres"
DATABASE: Final = "postgres"
SETTLE_S: Final = 20.0
"""How long the audit waits for the standbys to catch up with their primary."""
SCHEMA: Final = """
CREATE TABLE accounts (
  id integer PRIMARY KEY, balance bigint NOT NULL CHECK (balance >= 0), version integer NOT NULL
) WITH (fillfactor = 70);
CREATE FUNCTION pay(ids integer[], deltas bigint[], seen integer[], versions integer[])
  RETURNS text LANGUAGE plpgsql AS $$
DECLARE
  short boolean;
  found integer;
BEGIN
  PERFORM 1 FROM accounts WHERE id = ANY (ids || seen) ORDER BY id FOR UPDATE;
  IF EXISTS (SELECT FROM accounts a JOIN unnest(seen, versions) AS s (id, version) USING (id)
             WHERE a.version <> s.version) THEN RETURN 'condition_failed'; END IF;
  SELECT count(*), bool_or(a.balance + l.delta < 0) INTO found, short
    FROM accounts a JOIN unnest(ids, deltas) AS l (id, delta) USING (id);
  IF found < cardinality(ids) THEN RETURN 'unknown_account'; END IF;
  IF short THEN RETURN 'insufficient_funds'; END IF;
  UPDATE accounts a SET balance = a.balance + l.delta, version = a.version + (l.delta <> 0)::integer
    FROM unnest(ids, deltas) AS l (id, delta) WHERE a.id = l.id;
  RETURN '';
END $$;
"""
"""The accounts table, and the function ``pay``.

``pay`` adds ``deltas`` to the accounts ``ids``, provided that each account in ``seen`` still has the version
given in ``versions``. It returns the abort reason, or an empty string on success.
"""


STREAMING: Final = """
SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'quorum'
"""
"""Counts the standbys that receive a primary's log and can acknowledge its commits."""
STATE: Final = """
SELECT sum(balance), md5(string_agg(id || ':' || balance || ':' || version, ',' ORDER BY id)) FROM accounts
"""
"""Selects the total balance and a digest of all rows."""


class Server(NamedTuple):
    """One PostgreSQL process, its port and its data folder."""

    port: int
    folder: Path


class Shard(NamedTuple):
    cluster: Cluster
    primary: Server
    standbys: list[Server]


class PostgresBank(NamedTuple):
    """The running servers. ``socket`` is the folder that holds their Unix sockets."""

    topology: Topology
    shards: dict[ClusterId, Shard]
    socket: Path
    version: str


@asynccontextmanager
async def postgres_bank(topology: Topology, clients: int) -> AsyncIterator[PostgresBank]:
    """Start primaries and standbys with the accounts of their shards; they are deleted at the end.

    Raises:
        MissingError: PostgreSQL is not installed.
        RuntimeError: a server did not start; the message includes the tail of its output.
    """
    bin_folder = binaries()
    home = Path(tempfile.mkdtemp(prefix="paxos-bank-postgres-"))
    home.chmod(0o755)
    if os.getuid() == 0:
        shutil.chown(home, USER)
    ports = iter(free_ports(len(topology.clusters) * (1 + STANDBYS)))
    started: list[Server] = []
    run = _Commands(bin_folder, home)
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task is not None
    loop.add_signal_handler(signal.SIGTERM, task.cancel)
    try:
        shards: dict[ClusterId, Shard] = {}
        for cluster in topology.clusters:
            primary = Server(next(ports), home / f"primary-{cluster.id}")
            await run("initdb", "-D", primary.folder, "-A", "trust", "-U", USER, "--no-sync")
            _configure(primary, home, clients, [f"standby_{i + 1}" for i in range(STANDBYS)])
            await run.start(primary, started)
            shards[cluster.id] = Shard(cluster, primary, [])
            await _create_accounts(primary, home, cluster, topology.initial_balance)
            for i in range(STANDBYS):
                standby = Server(next(ports), home / f"standby-{cluster.id}-{i + 1}")
                name = f"standby_{i + 1}"
                source = f"host={home} port={primary.port} user={USER} application_name={name}"
                await run(
                    "pg_basebackup", "-D", standby.folder, "-d", source, "-R", "-c", "fast", "-X", "stream"
                )
                _configure(standby, home, clients, [])
                await run.start(standby, started)
                shards[cluster.id].standbys.append(standby)
            await _wait_for_standbys(primary, home)
        version = await _version(shards[topology.clusters[0].id].primary, home)
        yield PostgresBank(topology, shards, home, version)
    finally:
        for server in reversed(started):
            await run("pg_ctl", "-D", server.folder, "-m", "immediate", "stop", check=False)
        loop.remove_signal_handler(signal.SIGTERM)
        shutil.rmtree(home, ignore_errors=True)


class _Commands:
    """Runs PostgreSQL's programs. They refuse to run as root, so root runs them as the user ``postgres``."""

    def __init__(self, bin_folder: Path, home: Path) -> None:
        self._bin_folder = bin_folder
        self._home = home
        self._as_user = ("runuser", "-u", USER, "--") if os.getuid() == 0 else ()

    async def __call__(self, name: str, *arguments: object, check: bool = True) -> None:
        # The output goes to a file, since a server started by pg_ctl would keep a pipe open.
        with tempfile.TemporaryFile() as output:
            process = await asyncio.create_subprocess_exec(
                *self._as_user,
                str(self._bin_folder / name),
                *map(str, arguments),
                cwd=self._home,
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.DEVNULL,
                stderr=output,
            )
            exit_status = await process.wait()
            if exit_status != 0 and check:
                output.seek(0)
                output_tail = output.read().decode("utf-8", "replace")[-500:]
                raise RuntimeError(f"{name} failed: {output_tail}")

    async def start(self, server: Server, started: list[Server]) -> None:
        """Start a server. It is added to ``started`` first, so that it is stopped even if this fails."""
        log = server.folder / "server.log"
        started.append(server)
        await self("pg_ctl", "-D", server.folder, "-l", log, "-w", "-t", int(START_S), "start")


def _configure(server: Server, home: Path, clients: int, standbys: list[str]) -> None:
    """Append the settings that the benchmark needs to the server's ``postgresql.conf``."""
    # Each client may hold a connection and a prepared transaction on every primary.
    max_connections = clients + 20
    lines = [
        "listen_addresses = ''",
        f"port = {server.port}",
        f"unix_socket_directories = '{home}'",
        f"max_connections = {max_connections}",
        f"max_prepared_transactions = {max_connections}",
        "hot_standby = on",
        "shared_buffers = '128MB'",
        "lock_timeout = '1s'",
        "deadlock_timeout = '50ms'",
    ]
    if standbys:
        lines.append(f"synchronous_standby_names = 'ANY 1 ({', '.join(standbys)})'")
    else:
        lines.append("synchronous_standby_names = ''")
    with (server.folder / "postgresql.conf").open("a", encoding="utf-8") as file:
        file.write("\n".join(["", *lines, ""]))


async def connect(socket: Path, port: int) -> Any:
    return await asyncpg.connect(host=str(socket), port=port, user=USER, database=DATABASE)


async def _create_accounts(server: Server, home: Path, cluster: Cluster, balance: int) -> None:
    connection = await connect(home, server.port)
    try:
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
    finally:
        await connection.close()


async def _wait_for_standbys(server: Server, home: Path) -> None:
    """Wait until both standbys receive the log."""
    connection = await connect(home, server.port)
    try:
        async with asyncio.timeout(START_S):
            while await connection.fetchval(STREAMING) < STANDBYS:  # noqa: ASYNC110  (PostgreSQL sends no event)
                await asyncio.sleep(POLL_S)
    finally:
        await connection.close()


async def _version(server: Server, home: Path) -> str:
    connection = await connect(home, server.port)
    try:
        return str(await connection.fetchval("SHOW server_version"))
    finally:
        await connection.close()


async def audit(bank: PostgresBank) -> dict[str, Any]:
    """Add up the money of all shards, and compare standbys with their primary.

    The result is like that of :func:`consensus.benchmark.audit.audit`.
    """
    total = 0
    clusters: list[dict[str, Any]] = []
    for cluster, shard in bank.shards.items():
        states = [await _state(bank, server) for server in (shard.primary, *shard.standbys)]
        for _ in range(round(SETTLE_S / POLL_S)):
            if len(set(states)) == 1:
                break
            await asyncio.sleep(POLL_S)
            states = [await _state(bank, server) for server in (shard.primary, *shard.standbys)]
        shard_total, _digest, prepared = states[0]  # the primary's state
        total += shard_total
        agree = len(set(states)) == 1 and not prepared
        clusters.append({"cluster": cluster, "agree": agree, "total": shard_total, "prepared": prepared})
    expected = bank.topology.accounts * bank.topology.initial_balance
    return {
        "conserved": total == expected,
        "replicas_agree": all(entry["agree"] for entry in clusters),
        "audit": {"total": total, "expected_total": expected, "clusters": clusters},
    }


async def _state(bank: PostgresBank, server: Server) -> tuple[int, str, int]:
    """The total balance, a digest of all rows, and the number of transactions that are still prepared."""
    connection = await connect(bank.socket, server.port)
    try:
        row = await connection.fetchrow(STATE)
        prepared = await connection.fetchval("SELECT count(*) FROM pg_prepared_xacts")
        return int(row[0]), str(row[1]), int(prepared)
    finally:
        await connection.close()
