"""What a node tells an operator in the middle of a transfer."""

import asyncio

from tests.virtual.bank import Setup, on_virtual_bank, until

FAR = Setup(clusters=2, accounts=20, near_s=0.005, far_s=0.05)


@on_virtual_bank(FAR)
async def test_a_leader_shows_its_slot_in_flight_and_its_unacknowledged_decision(bank):
    async with bank.client() as client, bank.admin() as admin:
        await client.transfer(1, 2, 1)
        node = bank.leader(1)
        await until(lambda: not node.replica.leader.in_flight)
        paying = asyncio.create_task(client.transfer(1, 11, 5))
        await until(lambda: node.replica.leader.in_flight)
        status = node.status()
        assert status["in_flight"] == 1
        assert status["unchosen"] == [status["proposed"], *node.replica.leader.ballot]
        tx = str((await paying).id)
        (known,) = (await admin.call(node.me, "ends", txs=[tx]))["known"]
        assert known == {"tx": tx, "number": status["proposed"], "commit": True}
