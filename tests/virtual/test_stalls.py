"""A node does not take its own stall for another's silence."""

import asyncio
from collections import Counter

import pytest

from tests.virtual.bank import Setup, on_virtual_bank, until

TWO = Setup(clusters=2, nodes=1, balance=10**6, far_s=0.01)


async def pay_through_a_pause(bank, count, clusters, pause_s):
    async with bank.client() as client:
        await client.transfer(9, 209, 1)
        paying = asyncio.gather(*(client.submit([(1, -1), (201, 1)], deadline_s=60) for _ in range(count)))
        await until(lambda: 1 in bank.leader(1).replica.machine.state.cross.locks, every_s=0.001)
        for cluster in clusters:
            bank.processes[cluster].pause(pause_s)
        return Counter(result.reason or result.outcome for result in await paying)


@pytest.mark.parametrize("count", [1, 20])
@on_virtual_bank(TWO)
async def test_a_pause_of_the_whole_machine_aborts_nothing(bank, count):
    assert await pay_through_a_pause(bank, count, (1, 2), 1.5) == {"committed": count}
