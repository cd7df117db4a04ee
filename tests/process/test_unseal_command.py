"""``paxos-bank unseal`` as a process, on real nodes."""

from consensus.client.admin_client import AdminClient
from consensus.client.bank import BankClient
from consensus.client.sealing import Sealing
from tests.process.test_history_command import run


async def test_it_frees_a_stopped_bank_with_its_data_once_every_node_answers(new_bank):
    bank = await new_bank(1, 3, 10, 100)
    async with BankClient(bank.topology, bank.secret) as client:
        assert (await client.transfer(1, 2, 7)).outcome == "committed"
    async with AdminClient(bank.topology, bank.secret) as admin:
        seal = {"number": 2, "id": "a" * 16, "title": "A reset", "clusters": [1]}
        for node, answer in (await Sealing(bank.topology, admin.call, "A reset").ask()).items():
            await admin.call(node, "seal", seal=seal, ticket=answer.ticket)
    bank.pause(3)
    status, _, error = await run(bank, "unseal")
    assert status == 1 and "node 3 cannot take part" in error
    bank.resume(3)
    status, output, _ = await run(bank, "unseal")
    assert status == 0 and "withdrawn" in output
    async with BankClient(bank.topology, bank.secret) as client:
        assert await client.balances([1, 2]) == {1: 93, 2: 107}
