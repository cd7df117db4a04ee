"""Runs the benchmark on other database systems (engines), then checks the total money and the replicas."""

from collections.abc import Callable

import pytest

from consensus.benchmark.engines import etcd, postgres
from consensus.benchmark.engines.client import EngineClient
from consensus.benchmark.engines.missing import MissingError
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import run_bench
from consensus.benchmark.smallbank import SHARES
from consensus.benchmark.stream import CONDITION_FAILED
from consensus.cli.bench import engines as bench_engines
from consensus.supervisor.temporary_bank import topology_of


def is_installed(find_program: Callable[[], object]) -> bool:
    try:
        find_program()
    except MissingError:
        return False
    return True


ENGINES = [
    pytest.param(
        "postgres",
        {"insufficient_funds", "lock_timeout"},
        marks=pytest.mark.skipif(
            not is_installed(postgres.postgres_bin_folder),
            reason="PostgreSQL is not installed: apt-get install postgresql",
        ),
    ),
    pytest.param(
        "etcd",
        {"insufficient_funds", "lock_conflict"},
        marks=pytest.mark.skipif(
            not is_installed(etcd.etcd_path), reason="etcd is not installed: apt-get install etcd-server"
        ),
    ),
]


@pytest.mark.deep
@pytest.mark.parametrize(("engine", "abort_reasons"), ENGINES)
async def test_engine_runs_the_benchmark_and_conserves_money(engine: str, abort_reasons: set[str]) -> None:
    topology = topology_of(2, 3, 200, 50)
    transfer_options = BenchOptions(
        clients=8, transactions=400, warmup_s=0.0, cross_pct=40.0, read_pct=20.0, amount_max=40
    )
    # SmallBank reads accounts and then writes them. With only 200 accounts, another client often changes
    # an account in between, so this load also tests how the engine handles such conflicts.
    smallbank_options = BenchOptions(
        clients=8, transactions=200, warmup_s=0.0, cross_pct=40.0, mix="smallbank"
    )
    async with bench_engines.running(engine, topology, transfer_options) as running_engine:
        await _check_version_conditions(running_engine.dial("", 1))
        for options in (transfer_options, smallbank_options):
            result = await run_bench(topology, "", options, engine=running_engine)
            assert result["conserved"] and result["replicas_agree"], result["audit"]
            assert result["unknown"] == 0 and result["by_kind"]["cross"]["throughput_tps"] > 0
            finished_count = result["committed"] + result["reads"] + sum(result["aborted"].values())
            assert finished_count == options.transactions
            assert set(result["aborted"]) <= abort_reasons
    assert set(result["by_operation"]) == set(SHARES)


async def _check_version_conditions(client: EngineClient) -> None:
    """Check that a transfer commits only if the accounts have the versions that it requires.

    The bank must be unused, with 50 in each account and two shards (accounts 1 to 100 and 101 to 200).
    ``look`` returns {account: (version, balance)}. ``transfer`` takes (account, delta, account, delta, …)
    and {account: required version}, and returns None if the transfer commits.
    """
    await client.start()
    assert await client.look((1, 2)) == {1: (0, 50), 2: (0, 50)}
    assert await client.transfer((1, -5, 2, 5, 3, 0), {1: 0, 2: 0}) is None
    assert await client.look((1, 2, 3)) == {1: (1, 45), 2: (1, 55), 3: (0, 50)}
    assert await client.transfer((1, -5, 2, 5), {1: 1, 2: 0}) == CONDITION_FAILED
    assert await client.transfer((1, -5, 101, 5), {1: 0}) == CONDITION_FAILED, "across shards, too"
    assert await client.transfer((1, -5, 101, 5), {1: 1, 101: 0}) is None
    # A condition may name an account outside the transfer. This one holds, since 102 has never changed.
    assert await client.transfer((1, -5, 2, 5), {102: 0}) is None
    await client.close()
