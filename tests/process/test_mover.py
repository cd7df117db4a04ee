"""Tests the mover, which carries out a plan of account moves, on real processes under load."""

import asyncio
from copy import deepcopy

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.protocol.types import AccountId, ClusterId
from consensus.redistribution.mover import ABORTED, DONE, AccountMove, MoveBatch, Mover
from consensus.supervisor.launcher import LocalBank
from tests.process.load import Load, leader_of
from tests.process.test_migration import (
    ABORT_REASONS_AFTER_LEADER_LOSS,
    ABORT_REASONS_UNDER_LOAD,
    initial_owners,
    verify_accounts,
)
from tests.waiting import until

PLAN_ID = "5a" * 16


class PartStore:
    """Stands in for the database in which a mover saves the parts (batches of moves) of its plan."""

    def __init__(self, moved_threshold: int = 1) -> None:
        self.parts: dict[int, MoveBatch] = {}
        self.threshold_reached = asyncio.Event()
        """Set once ``moved_threshold`` accounts have moved."""
        self._moved_threshold = moved_threshold

    async def save(self, part: MoveBatch) -> None:
        self.parts[part.number] = deepcopy(part)
        if sum(len(part.moved) for part in self.parts.values()) >= self._moved_threshold:
            self.threshold_reached.set()


def plan_moves(bank: LocalBank) -> list[AccountMove]:
    """A plan that moves half of every cluster's accounts to the next cluster."""
    moves: list[AccountMove] = []
    clusters = bank.topology.clusters
    for i, cluster in enumerate(clusters):
        target = clusters[(i + 1) % len(clusters)].id
        moves += [
            AccountMove(account, cluster.id, target)
            for account in range(cluster.first_account, cluster.last_account, 2)
        ]
    return moves


async def test_plan_survives_the_loss_of_its_mover_and_of_a_leader(bank: LocalBank) -> None:
    owners: dict[AccountId, ClusterId] = initial_owners(bank)
    moves = plan_moves(bank)
    store = PartStore(moved_threshold=4)
    async with Load(bank, clients=12) as load, AdminClient(bank.topology, bank.secret) as admin:
        await load.wait_for_commits(50)
        first_mover = Mover(bank.topology, PLAN_ID, moves, admin.ask_one, store.save)
        mover_task = asyncio.create_task(first_mover.run())
        await store.threshold_reached.wait()
        victim = await leader_of(bank, 1)
        bank.kill(victim)
        mover_task.cancel()
        await asyncio.gather(mover_task, return_exceptions=True)

        # A second mover continues from the parts that the first one saved.
        second_mover = Mover(
            bank.topology, PLAN_ID, moves, admin.ask_one, store.save, parts=store.parts.values()
        )
        second_mover.pause()
        mover_task = asyncio.create_task(second_mover.run())
        second_mover.resume()
        assert await mover_task == DONE
        assert (second_mover.moved, second_mover.given_up) == ({move.account for move in moves}, {})
        owners.update({move.account: move.target for move in moves})

        # A third mover starts to undo the plan, and is aborted after its first moves.
        reverse_moves = [AccountMove(move.account, move.target, move.source) for move in reversed(moves)]
        undo_store = PartStore()
        undo_mover = Mover(bank.topology, "5b" * 16, reverse_moves, admin.ask_one, undo_store.save)
        mover_task = asyncio.create_task(undo_mover.run())
        await undo_store.threshold_reached.wait()
        undo_mover.abort()
        assert await mover_task == ABORTED
        owners.update(
            {move.account: move.target for move in reverse_moves if move.account in undo_mover.moved}
        )

        bank.restart(victim)
        await bank.wait_ready()
        await load.wait_for_commits(20)
        await verify_accounts(load, owners, ABORT_REASONS_UNDER_LOAD | ABORT_REASONS_AFTER_LEADER_LOSS)


async def test_account_under_constant_lock_contention_still_moves(bank: LocalBank) -> None:
    """Convoys hold the account one after the other, so a batch has to take a turn at it."""
    hot_account = 1
    source, target = (cluster.id for cluster in bank.topology.clusters[:2])
    third_cluster = bank.topology.clusters[2]
    client = BankClient(bank.topology, bank.secret, name="hot")

    outcomes: list[str] = []

    async def pay(partner: AccountId) -> None:
        while True:
            for payer, payee in ((hot_account, partner), (partner, hot_account)):
                outcomes.append((await client.transfer(payer, payee, 1)).outcome)

    async with AdminClient(bank.topology, bank.secret) as admin:
        await client.start()
        payment_tasks = [asyncio.create_task(pay(third_cluster.first_account + i)) for i in range(12)]
        try:
            await until(lambda: outcomes.count("committed") >= 100, "the account is busy")
            mover = Mover(
                bank.topology,
                PLAN_ID,
                [AccountMove(hot_account, source, target)],
                admin.ask_one,
                PartStore().save,
            )
            assert await mover.run() == DONE
        finally:
            for task in payment_tasks:
                task.cancel()
            await asyncio.gather(*payment_tasks, return_exceptions=True)
            await client.close()
    assert (mover.moved, mover.given_up) == ({hot_account}, {})
