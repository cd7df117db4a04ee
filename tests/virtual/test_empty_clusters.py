"""Clusters that began without accounts, or have given all of them away."""

import asyncio

from consensus.client.bank import BankClient
from consensus.protocol.topology import Node
from tests.virtual.bank import Setup, on_virtual_bank
from tests.virtual.former_owners import move


class Grown(Setup):
    def topology(self):
        return super().topology().with_cluster(2, (Node(2, "127.0.0.1", 9_999),))


@on_virtual_bank(Grown(clusters=1, nodes=1, accounts=10, limits={"checkpoint_slots": 1}))
async def test_an_emptied_cluster_restarts_and_an_earlier_topology_finds_the_added_one(bank):
    await move(bank, dict.fromkeys(range(1, 11), 2), source=1)
    bank.kill(1)
    bank.start(1)
    await bank.healthy()
    assert not bank.nodes[1].replica.damage
    async with BankClient(Setup.topology(bank.setup), bank.secret) as client:
        assert (await client.transfer(1, 2, 5)).outcome == "committed"


@on_virtual_bank(Setup(accounts=30, constants={"consensus.core.replica.checkpoints:FORWARDS_MAX": 5}))
async def test_moved_accounts_do_not_pile_up_for_one_hash(bank):
    await move(bank, dict.fromkeys(range(1, 11), 2), source=1)
    await asyncio.sleep(0.1)
    for node in bank.topology.cluster_by_id[1].members:
        state = bank.nodes[node].replica.machine.state
        assert len(state.moves.forwards) == 10
        assert len(state.moves.hashed_forwards) + len(state.dirty_forwards) < 5
