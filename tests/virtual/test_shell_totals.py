"""The shell's total of a range comes only from nodes that have data."""

import asyncio

from consensus.cli.shell.commands import Shell
from consensus.cli.shell.local import local_backend
from tests.client.test_shell import Session
from tests.virtual.bank import SECRET, Setup, on_virtual_bank


@on_virtual_bank(Setup(accounts=60, balance=10))
async def test_a_node_that_has_lost_its_disk_gives_no_total(bank):
    session = Session()
    async with local_backend(bank.topology, SECRET) as backend:
        session.shell = Shell(backend, session.shell._console)
        await session.type("send 1 5 7")
        assert "total 13" in await session.type("printbalance 1..2")
        for node in bank.topology.clusters[0].members:
            bank.kill(node)
        bank.wipe(1)
        bank.start(1)
        await asyncio.sleep(5)
        assert "cluster 1" in await session.type("printbalance 1..2", fails=True)
