"""The benchmark of hubs sends what its rows say."""

from random import Random

import pytest

from consensus.benchmark.options import BenchOptions
from consensus.cli.bench.harness import Report, standard_topology
from consensus.cli.bench.hub_rows import ONE_HUB, SEVERAL_HUBS, group
from tests.virtual.bank import Setup, on_virtual_bank


def test_every_transfer_crosses_and_the_hub_is_on_its_side():
    topology, random = standard_topology(), Random(1)
    sides = {}
    for load, (draw, _) in {"uniform": (ONE_HUB.baseline, 1), **ONE_HUB.loads}.items():
        pairs = [[account for account, _ in draw(topology.clusters, random)] for _ in range(50)]
        assert all((sender - 1) // 3_000 != (receiver - 1) // 3_000 for sender, receiver in pairs)
        sides[load] = {pair.index(1) if 1 in pair else None for pair in pairs}
    assert sides == {"uniform": {None}, "a hub pays": {0}, "a hub receives": {1}, "a hub does both": {0, 1}}


@pytest.mark.long
@on_virtual_bank(Setup(nodes=1, far_s=0.01, balance=5))
async def test_a_hub_that_runs_out_of_money_misses_the_target_for_failures(bank):
    async def on_this_bank(measurement):
        return await measurement(bank.topology, bank.secret)

    report = Report()
    await report.measure(group(ONE_HUB, on_this_bank, BenchOptions(duration_s=0.3, warmup_s=0)), rounds=1)
    *rates, failed = report.rows
    assert all(row.value > 0 for row in rates)
    assert failed.met is False and report.conserved


@pytest.mark.long
@on_virtual_bank(Setup(nodes=1, far_s=0.03, balance=10**4))
async def test_transactions_that_conflict_keep_a_sixth_of_one_hubs_rate_and_none_fails(bank):
    async def on_this_bank(measurement):
        return await measurement(bank.topology, bank.secret)

    report, options = Report(), BenchOptions(duration_s=0.6, warmup_s=0.1)
    await report.measure(group(SEVERAL_HUBS, on_this_bank, options), rounds=1)
    *shares, failed = report.rows
    assert len(shares) == 3 and all(row.value > 1 / 6 for row in shares), [row.value for row in shares]
    assert failed.met and report.conserved
