"""Moves accounts between clusters of real processes, under load and while leaders are killed.

A plan consists of numbered *parts*. Each part moves one batch of accounts from one cluster to another.
"""

import asyncio
import time
from typing import Any

import pytest

from consensus.client.bank import BankClient
from consensus.client.operator import Operator
from consensus.client.results import COMMITTED, REFUSED
from consensus.protocol.messages.client import Level
from consensus.protocol.types import AccountId, ClusterId
from consensus.supervisor.launcher import LocalBank
from tests.process.load import SETTLE_S, Load, check_replicas_agree, leader_of, send_command

PLAN_ID = "00" * 16


async def run_part(
    bank: LocalBank, part: int, source: ClusterId, target: ClusterId, accounts: list[AccountId]
) -> dict[str, Any]:
    """Run one part of the plan, and return the final reply of the source cluster's leader.

    The request is repeated until the part has finished. Every repeat has the same plan id and part number.
    """
    deadline = time.monotonic() + SETTLE_S
    while True:
        for node in bank.topology.cluster_by_id[source].members:
            address = bank.topology.nodes[node]
            try:
                async with Operator(address.host, address.port, bank.secret) as operator:
                    reply = await operator.call("move", plan=PLAN_ID, part=part, to=target, accounts=accounts)
            except TimeoutError, ConnectionError:
                continue
            if reply["leads"] and reply["over"]:
                return reply  # type: ignore[no-any-return]
        assert time.monotonic() < deadline, f"part {part} did not finish in time"
        await asyncio.sleep(0.02)


async def move_accounts(
    bank: LocalBank, part: int, source: ClusterId, target: ClusterId, accounts: set[AccountId]
) -> int:
    """Move all ``accounts``, starting with part number ``part``. Returns the next unused part number.

    Accounts that were busy, or whose move was rolled back, are tried again in a new part.
    """
    remaining = set(accounts)
    while remaining:
        reply = await run_part(bank, part, source, target, sorted(remaining))
        part += 1
        if reply["phase"] == "flipped":  # the move has committed
            remaining -= set(reply["taken"])
    return part


ABORT_REASONS_UNDER_LOAD = {"insufficient_funds", "lock_timeout", "lock_conflict"}
ABORT_REASONS_AFTER_LEADER_LOSS = {"coordinator_timeout", "participant_unavailable"}


async def verify_accounts(
    load: Load, owners: dict[AccountId, ClusterId], allowed_reasons: set[str] = ABORT_REASONS_UNDER_LOAD
) -> None:
    """Check that every acknowledged transfer happened once, and that only its owner stores an account."""
    await load.stop()
    bank = load.bank
    assert not [result for result in load.results if result.outcome == REFUSED]
    expected = load.expected_accounts()
    for cluster in bank.topology.clusters:
        await check_replicas_agree(bank, cluster.members)
        expected_rows = {
            account: expected[account] for account, owner in owners.items() if owner == cluster.id
        }
        for node in cluster.members:
            rows = await send_command(bank, node, "accounts", after=0, limit=10_000)
            actual_rows = {account: (balance, version) for account, balance, version, *_ in rows["accounts"]}
            assert actual_rows == expected_rows, f"node {node}"
    assert {result.reason for result in load.results if result.outcome != COMMITTED} <= allowed_reasons


def initial_owners(bank: LocalBank) -> dict[AccountId, ClusterId]:
    return {
        account: cluster.id
        for cluster in bank.topology.clusters
        for account in range(cluster.first_account, cluster.last_account + 1)
    }


async def test_accounts_move_under_load_and_clients_follow(bank: LocalBank) -> None:
    owners = initial_owners(bank)
    async with Load(bank, clients=12) as load:
        await load.wait_for_commits(50)
        await asyncio.gather(
            move_accounts(bank, part=0, source=1, target=2, accounts=set(range(1, 9))),
            move_accounts(bank, part=1_000, source=2, target=3, accounts=set(range(21, 29))),
            move_accounts(bank, part=2_000, source=3, target=1, accounts=set(range(41, 49))),
        )
        await load.wait_for_commits(50)
        for first_account, target in ((1, 2), (21, 3), (41, 1)):
            owners.update(dict.fromkeys(range(first_account, first_account + 8), target))
        await verify_accounts(load, owners)
        # A new client still has the initial shard map, so the old owner has to redirect it.
        async with Load(bank, clients=1) as new_load:
            result = await new_load.client.transfer(1, 21, 1)
            assert result.outcome == COMMITTED and set(result.clusters) == {2, 3}
        async with BankClient(bank.topology, bank.secret) as reader:
            for level in (Level.LINEARIZABLE, Level.BOUNDED, Level.EVENTUAL):
                assert (await reader.read([41], level=level)).outcome == "ok"


@pytest.mark.deep
async def test_moves_complete_although_leaders_are_killed(bank: LocalBank) -> None:
    owners = initial_owners(bank)
    async with Load(bank, clients=12) as load:
        await load.wait_for_commits(50)
        part = 0
        for round_number in range(6):
            accounts = set(range(1 + 3 * round_number, 4 + 3 * round_number))
            move_task = asyncio.create_task(move_accounts(bank, part, source=1, target=2, accounts=accounts))
            victim = await leader_of(bank, 1 if round_number % 2 else 2)
            bank.kill(victim)
            part = await move_task
            bank.restart(victim)
            await bank.wait_ready()
            owners.update(dict.fromkeys(accounts, 2))
        await load.wait_for_commits(20)
        await verify_accounts(load, owners, ABORT_REASONS_UNDER_LOAD | ABORT_REASONS_AFTER_LEADER_LOSS)


async def test_moved_accounts_stay_moved_after_a_restart_of_everything(bank: LocalBank) -> None:
    owners = initial_owners(bank)
    async with Load(bank, clients=6, deadline_s=SETTLE_S) as load:
        await load.wait_for_commits(20)
        await move_accounts(bank, part=0, source=1, target=3, accounts={1, 2, 3})
        for node in bank.children:
            bank.restart(node)
        await bank.wait_ready()
        await load.wait_for_commits(20)
        owners.update(dict.fromkeys((1, 2, 3), 3))
        await verify_accounts(load, owners, ABORT_REASONS_UNDER_LOAD | ABORT_REASONS_AFTER_LEADER_LOSS)
