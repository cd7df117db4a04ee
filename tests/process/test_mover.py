"""A plan is carried out on real processes under load: by a mover that dies half-way, and by the next one."""

from __future__ import annotations

import asyncio
from copy import deepcopy

import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.protocol.types import AccountId, ClusterId
from consensus.redistribution.mover import ABORTED, DONE, AccountMove, MoveBatch, Mover
from consensus.supervisor.launcher import LocalBank
from tests.process.load import Load, leader_of
from tests.process.test_migration import BUSY, DEPOSED, homes_of, verify

PLAN = "5a" * 16


@pytest.fixture(autouse=True)
def short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """The load goes on while a mover pauses. No test here measures latency, and the attempts stay as many."""
    monkeypatch.setattr("consensus.redistribution.mover.BASELINE_WAIT_S", 0.1)
    monkeypatch.setattr("consensus.redistribution.mover.RETRY_DELAY_MAX_S", 0.15)


class Kept:
    """What a mover saved, as a database would keep it."""

    def __init__(self, enough: int = 1) -> None:
        self.parts: dict[int, MoveBatch] = {}
        self.some_moved = asyncio.Event()
        """Set when ``enough`` accounts have."""
        self._enough = enough

    async def save(self, part: MoveBatch) -> None:
        self.parts[part.number] = deepcopy(part)
        if sum(len(part.moved) for part in self.parts.values()) >= self._enough:
            self.some_moved.set()


def steps_of(bank: LocalBank) -> list[AccountMove]:
    """Half of every cluster's accounts to the next one."""
    steps: list[AccountMove] = []
    clusters = bank.topology.clusters
    for i, cluster in enumerate(clusters):
        target = clusters[(i + 1) % len(clusters)].id
        steps += [
            AccountMove(a, cluster.id, target) for a in range(cluster.first_account, cluster.last_account, 2)
        ]
    return steps


async def test_a_plan_survives_its_mover_and_a_leader(bank: LocalBank) -> None:
    homes: dict[AccountId, ClusterId] = homes_of(bank)
    steps = steps_of(bank)
    kept = Kept(enough=4)
    async with Load(bank, clients=12) as load, AdminClient(bank.topology, bank.secret) as fleet:
        await load.progress(50)
        first = Mover(bank.topology, PLAN, steps, fleet.ask_one, kept.save)
        going = asyncio.create_task(first.run())
        await kept.some_moved.wait()
        victim = await leader_of(bank, 1)
        bank.kill(victim)
        going.cancel()
        await asyncio.gather(going, return_exceptions=True)

        second = Mover(bank.topology, PLAN, steps, fleet.ask_one, kept.save, parts=kept.parts.values())
        second.pause()
        going = asyncio.create_task(second.run())
        second.resume()
        while not going.done():
            await load.progress(20)
        assert await going == DONE
        assert (second.moved, second.given_up) == ({step.account for step in steps}, {})
        homes.update({step.account: step.target for step in steps})

        back = [AccountMove(step.account, step.target, step.source) for step in reversed(steps)]
        undone = Kept()
        third = Mover(bank.topology, "5b" * 16, back, fleet.ask_one, undone.save)
        going = asyncio.create_task(third.run())
        await undone.some_moved.wait()
        third.abort()
        assert await going == ABORTED
        homes.update({step.account: step.target for step in back if step.account in third.moved})

        bank.restart(victim)
        await bank.wait_ready()
        await load.progress(20)
        await verify(load, homes, BUSY | DEPOSED)


async def test_an_account_that_others_always_lock_moves_all_the_same(bank: LocalBank) -> None:
    """It is asked for until a part comes between two transactions."""
    hot, here, there = 1, *[cluster.id for cluster in bank.topology.clusters[:2]]
    afar = bank.topology.clusters[2]
    client = BankClient(bank.topology, bank.secret, name="hot")

    fought_over = asyncio.Event()

    async def pay(other: AccountId) -> None:
        while True:
            for payer, payee in ((hot, other), (other, hot)):
                if (await client.transfer(payer, payee, 1)).reason == "lock_conflict":
                    fought_over.set()

    async with AdminClient(bank.topology, bank.secret) as fleet:
        await client.start()
        payers = [asyncio.create_task(pay(afar.first_account + i)) for i in range(12)]
        try:
            await fought_over.wait()
            mover = Mover(bank.topology, PLAN, [AccountMove(hot, here, there)], fleet.ask_one, Kept().save)
            assert await mover.run() == DONE
        finally:
            for payer in payers:
                payer.cancel()
            await asyncio.gather(*payers, return_exceptions=True)
            await client.close()
    assert (mover.moved, mover.given_up) == ({hot}, {})
