"""``bench --engine``: starts etcd, PostgreSQL or a user's program (``command:./my-bank``) for one run."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

from consensus.benchmark.engines import COMMAND, ENGINES, ETCD, PAXOS, POSTGRES, TITLES
from consensus.benchmark.engines.missing import MissingError, require
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.parameters import SMALLBANK, TRANSFERS
from consensus.benchmark.runner import Engine
from consensus.benchmark.ycsb import CONFIGURABLE_WORKLOAD, READ_MODIFY_WRITE_WORKLOADS
from consensus.cli.common.command import UsageError
from consensus.protocol.topology import Topology

CONDITIONAL_MIXES: Final = frozenset((SMALLBANK, *READ_MODIFY_WRITE_WORKLOADS))
"""The values of ``--mix`` that include conditional transfers. A user's program cannot be sent those."""


class EngineChoices(tuple[str, ...]):
    """The ``choices`` of ``--engine``. It also accepts any value that starts with ``command:``."""

    __slots__ = ()

    def __contains__(self, name: object) -> bool:
        return super().__contains__(name) or (isinstance(name, str) and name.startswith(COMMAND))


CHOICES: Final = EngineChoices((*ENGINES, f"{COMMAND}PROGRAM"))


def check(options: dict[str, Any], bench: BenchOptions) -> None:
    for name in ("site", "bank"):
        if options[name]:
            raise UsageError(f"--{name}: goes with --engine {PAXOS} only")
    if bench.generators > 1:
        raise UsageError(f"--generators: more than one goes with --engine {PAXOS} only")
    if options["engine"].startswith(COMMAND):
        _check_program(options, bench)
        return
    try:
        require(options["engine"])
    except MissingError as error:
        raise UsageError(f"--engine {options['engine']}: {error}") from error


def _check_program(options: dict[str, Any], bench: BenchOptions) -> None:
    from consensus.cli.common.judged_program import resolve_command
    from consensus.course.judge.load_engine import OUTSTANDING_MAX

    engine_option = f"--engine {COMMAND}…"
    if bench.clients > OUTSTANDING_MAX:
        raise UsageError(
            f"--clients: a program is sent at most {OUTSTANDING_MAX} requests at a time, "
            f"not {bench.clients:,}; add --clients {OUTSTANDING_MAX}"
        )
    for name in ("connections", "consistency", "max_age_ms"):
        if options[name]:
            raise UsageError(f"--{name.replace('_', '-')}: {engine_option} has no such choice; leave it out")
    is_custom_mix_with_conditions = bench.mix == CONFIGURABLE_WORKLOAD and bench.modify_pct != 0
    if bench.mix in CONDITIONAL_MIXES or is_custom_mix_with_conditions:
        raise UsageError(
            f"--mix: {bench.mix} needs conditional transfers, which {engine_option} does not support; "
            f"use --mix {TRANSFERS}, ycsb-a, ycsb-b or ycsb-c"
        )
    try:
        resolve_command(options["engine"].removeprefix(COMMAND))  # raises if the program cannot be started
    except UsageError as error:
        raise UsageError(f"--engine: {error}") from error


def adjust_sizes(engine: str, sizes: dict[str, int]) -> dict[str, int]:
    """Return the bank's ``sizes`` as ``engine`` needs them.

    A user's program needs the same number of accounts in every cluster, so for it the count is rounded up.
    """
    if not engine.startswith(COMMAND):
        return sizes
    accounts, clusters = sizes["accounts"], max(1, sizes["clusters"])
    padding = -accounts % clusters  # up to the next multiple of clusters
    return {**sizes, "accounts": accounts + padding}


def connections(engine: str, topology: Topology, bench: BenchOptions) -> int:
    """The number of connections that the load uses. A user's program has only one: its stdin."""
    return 1 if engine.startswith(COMMAND) else bench.connection_count(len(topology.clusters))


@asynccontextmanager
async def running(engine: str, topology: Topology, bench: BenchOptions) -> AsyncIterator[Engine]:
    if engine.startswith(COMMAND):
        from consensus.cli.common.judged_program import memory_limit_gb, resolve_command
        from consensus.course.judge.load_engine import program_engine

        command = resolve_command(engine.removeprefix(COMMAND))
        async with program_engine(command, topology, memory_limit_gb()) as program:
            yield program
        return
    engine_context = {POSTGRES: _run_postgres(topology, bench), ETCD: _run_etcd(topology)}[engine]
    try:
        async with engine_context as running_engine:
            yield running_engine
    except MissingError as error:
        raise UsageError(f"--engine {engine}: {error}") from error


@asynccontextmanager
async def _run_postgres(topology: Topology, bench: BenchOptions) -> AsyncIterator[Engine]:
    # Imported here, since the client takes a second to load and may not be installed.
    from consensus.benchmark.engines import postgres
    from consensus.benchmark.engines.postgres import PostgresClient

    async with postgres.postgres_bank(topology, bench.clients) as bank:
        description = {
            "name": TITLES[POSTGRES],
            "version": bank.version,
            "servers": len(topology.clusters) * (1 + postgres.STANDBYS),
            "durability": "synced on the primary and on one of two standbys before a commit is acknowledged",
        }
        yield Engine(
            dial=lambda _, clients: PostgresClient(bank, clients),
            audit=lambda: postgres.audit(bank),
            about=description,
        )


@asynccontextmanager
async def _run_etcd(topology: Topology) -> AsyncIterator[Engine]:
    from consensus.benchmark.engines import etcd
    from consensus.benchmark.engines.etcd_client import EtcdClient

    async with etcd.etcd_bank(topology) as bank:
        description = {
            "name": TITLES[ETCD],
            "version": bank.version,
            "servers": etcd.MEMBERS,
            "durability": "synced on a majority of the three members before a commit is acknowledged",
        }
        yield Engine(dial=lambda _, __: EtcdClient(bank), audit=lambda: etcd.audit(bank), about=description)
