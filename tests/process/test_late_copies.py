"""A late copy arrives while a participant is dead, and after another leader has taken over."""

import asyncio

import pytest
from msgspec.structs import replace

from consensus.client import BankClient
from consensus.client.admin_client import AdminClient
from consensus.core.context import HELD_BACK_MAX
from consensus.net.dial import dial
from consensus.protocol import codec
from consensus.protocol.messages.control import PROTOCOL_VERSION, Hello, Role
from consensus.protocol.messages.txn import PrepareRow, TxPrepare
from consensus.supervisor.launcher import LocalBank
from tests.process.load import SETTLE_S, check_replicas_agree
from tests.process.small_bank import CALM, small_topology

SECOND, THIRD = (4, 5, 6), (7, 8, 9)
LEGS = [(1, -20), (11, 10), (21, 10)]


async def wait_for(admin, node, table, is_wanted):
    async with asyncio.timeout(SETTLE_S):
        while not is_wanted((await admin.call(node, "wal"))[table]):  # noqa: ASYNC110
            await asyncio.sleep(0.02)


async def pay_many(client):
    for _ in range(HELD_BACK_MAX):
        assert (await client.transfer(2, 12, 1, deadline_s=SETTLE_S)).outcome == "committed"


async def send_late_copy(bank, client, tx, attempt_slot):
    """As node 1, whose message was long under way. Returns once cluster 2 has handled it."""
    for node in (bank.topology.nodes[each] for each in SECOND):
        affiliation, welcomed = client.dispatcher.link(2).welcome.affiliation, asyncio.Event()
        wire = await dial(node.host, node.port, bank.secret, lambda *_, e=welcomed: e.set(), lambda _: None)
        wire.incarnation = client.incarnation
        hello = Hello(PROTOCOL_VERSION, Role.PEER, 1, client.incarnation, "late")
        wire.send(codec.encode(replace(hello, affiliation=affiliation)))
        await asyncio.wait_for(welcomed.wait(), SETTLE_S)
        # The second row was never submitted. Its lock shows that the message has arrived.
        rows = [
            PrepareRow(*tx, attempt_slot, 1, (11, 10)),
            PrepareRow(bytes(16), 1, attempt_slot, 1, (13, 10)),
        ]
        wire.send(codec.encode(TxPrepare(1, 0, rows)))
        wire.close()


@pytest.mark.deep
@pytest.mark.parametrize(("commits", "balance"), [(True, 110), (False, 100)])
async def test_a_late_copy_pays_nothing_after_another_leader_has_taken_over(tmp_path, commits, balance):
    topology = replace(small_topology(3, 3, 30, 100), timings=replace(CALM, twopc_ms=2_500))
    async with (
        LocalBank(topology, tmp_path / "bank") as bank,
        BankClient(bank.topology, bank.secret) as client,
        AdminClient(bank.topology, bank.secret) as admin,
    ):
        if commits:  # cluster 3 votes and dies, while cluster 2 delays the decision
            for node in SECOND:
                bank.pause(node)
            paying = asyncio.create_task(client.submit(LEGS, deadline_s=SETTLE_S))
            await wait_for(admin, 7, "records", bool)
            await client.transfer(3, 22, 1)  # its vote follows that one
        for node in THIRD:
            bank.kill(node)
        for node in SECOND:
            bank.resume(node)
        result = await (paying if commits else client.submit(LEGS, deadline_s=SETTLE_S))
        assert result.outcome == ("committed" if commits else "aborted")
        await pay_many(client)
        assert client.leaders[1] == 1
        remembered = [row["tx"] for row in (await admin.call(4, "ends", txs=[]))["finished"]]
        was_remembered = str(result.id) in remembered

        bank.kill(1)
        await pay_many(client)
        await send_late_copy(bank, client, result.id, (await admin.call(2, "status"))["applied"])
        await wait_for(admin, 4, "records", bool)
        await wait_for(admin, 4, "records", lambda records: not records)
        assert await client.balances([11, 13]) == {11: balance, 13: 100}
        assert was_remembered == commits

        for node in (1, *THIRD):
            bank.restart(node)
        await bank.wait_ready()
        await wait_for(admin, 2, "unfinished", lambda decisions: not decisions)
        assert await client.balances([11, 21]) == {11: balance, 21: balance}
        for cluster in bank.topology.clusters:
            await check_replicas_agree(bank, cluster.members)
