"""A bank of an earlier release is upgraded node by node, while many clients trade with one account."""

import asyncio
from random import Random

import pytest

from consensus.client import BankClient
from consensus.supervisor.launcher import LocalBank
from consensus.verification.checker.history import collect
from consensus.verification.checker.judge import judge
from consensus.verification.nemesis.recorder import Recorder
from tests.process.load import SETTLE_S, check_replicas_agree
from tests.process.releases import COMMITS, node_command, unpack_release
from tests.process.served import ROOT
from tests.process.small_bank import small_topology

ACCOUNTS, BALANCE, HUB = range(1, 61), 1_000, 7


async def trade(recorder, random, stop):
    while not stop.is_set():
        partner = random.choice(ACCOUNTS[HUB:])
        await recorder.transfer(*random.sample((HUB, partner), 2), random.randint(1, 50))
        await recorder.read([HUB])


async def convoys_of(bank):
    return sum(status["counters"].get("convoys", 0) for status in (await bank.statuses()).values())


async def wait_for_more_convoys(bank, recorder, count):
    goal = await convoys_of(bank) + count
    async with asyncio.timeout(SETTLE_S):
        while await convoys_of(bank) < goal:
            await recorder.read([HUB])


@pytest.mark.deep
@pytest.mark.parametrize(("release", "has_convoys"), [("0.5", False), ("0.6", True)])
async def test_convoys_run_whenever_all_nodes_know_them(tmp_path, release, has_convoys):
    released, upgraded, stop = unpack_release(COMMITS[release], tmp_path), set(), asyncio.Event()
    command = node_command(lambda node: ROOT if node in upgraded else released)
    async with (
        LocalBank(small_topology(3, 3, len(ACCOUNTS), BALANCE), tmp_path / "bank", command=command) as bank,
        BankClient(bank.topology, bank.secret) as client,
    ):
        recorder = Recorder(client, dict.fromkeys(ACCOUNTS, BALANCE))
        async with asyncio.TaskGroup() as load:
            for seed in range(30):
                load.create_task(trade(recorder, Random(seed), stop))
            for node in (1, 4, 7, 2, 3, 5, 6, 8, 9):
                await asyncio.sleep(0.5)
                if has_convoys:
                    await wait_for_more_convoys(bank, recorder, 10)
                else:
                    assert await convoys_of(bank) == 0
                upgraded.add(node)
                bank.restart(node)
                await bank.wait_ready()
            await wait_for_more_convoys(bank, recorder, 100)
            stop.set()
        assert all([await recorder.read([account]) for account in ACCOUNTS])
        for cluster in bank.topology.clusters:
            await check_replicas_agree(bank, cluster.members)
    assert not judge(collect(enumerate(recorder.events))).anomalies
