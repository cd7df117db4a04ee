"""A new client asks for a transaction's outcome after the payer's account has moved to another cluster."""

import asyncio
from pathlib import Path

from consensus.client.bank import BankClient
from consensus.protocol.messages.client import Status
from consensus.protocol.types import SCOPED_PREFIX, TxId
from tests.node.cluster import SECRET, Bank, topology

PAYER, PAYEE = 1, 2
"""Both accounts start in cluster 1."""


async def move_to_cluster_2(bank: Bank, account: int) -> None:
    """Move an account from cluster 1 to cluster 2, and wait until it is served there."""
    leader = await bank.leader()
    async with asyncio.timeout(20):
        while True:
            progress = await bank.call(leader, "move", plan="00" * 8, part=0, to=2, accounts=[account])
            if progress["over"]:
                return
            await asyncio.sleep(0.02)


async def test_new_client_resolves_outcomes_at_the_new_owner_of_the_payer(tmp_path: Path) -> None:
    bank = Bank(topology(2), tmp_path)
    bank.start()
    # Wait until both clusters have a leader.
    await bank.wait_status(
        lambda statuses: sum(bool(status["established"]) for status in statuses.values()) == 2
    )
    async with BankClient(bank.topology, SECRET) as old_client:
        assert await old_client.ready()
        payment = await old_client.transfer(PAYER, PAYEE, 5, tx_id=old_client.new_tx_id())
        unsent_id = old_client.new_tx_id()
        await move_to_cluster_2(bank, PAYER)
    async with BankClient(bank.topology, SECRET) as new_client:
        committed = await new_client.resolve(payment.id, payer=PAYER)
        aborted = await new_client.resolve(unsent_id, payer=PAYER)
        assert (committed.outcome, committed.stored) == ("committed", payment.stored)
        assert aborted.stored is not None and aborted.stored.status == Status.COORDINATOR_TIMEOUT
        assert aborted.clusters == (2,), "the new owner aborts the transaction, not the old one"
        # Without the payer, a missing session proves nothing. With it, the payer's owner can end the id.
        unknown = await new_client.resolve(TxId(bytes(16), 1), cluster=2)
        assert (unknown.outcome, unknown.reason) == ("unknown", "session_expired")
        never_ran = await new_client.resolve(TxId(bytes(16), 1), payer=PAYER)
        assert (never_ran.outcome, never_ran.reason) == ("aborted", "coordinator_timeout")
    await bank.close()


async def test_a_cluster_that_cannot_know_an_outcome_does_not_report_an_abort(tmp_path: Path) -> None:
    bank = Bank(topology(2), tmp_path)
    bank.start()
    async with BankClient(bank.topology, SECRET) as old_client:
        assert await old_client.ready(30)
        payment = await old_client.transfer(PAYER, PAYEE, 5, deadline_s=30)
    async with BankClient(bank.topology, SECRET) as new_client:
        results = [await new_client.resolve(payment.id, cluster=each, deadline_s=30) for each in (2, 1)]
        results.append(await new_client.resolve(TxId(SCOPED_PREFIX + bytes(12), 1), payer=PAYER))
    await bank.close()
    assert [(result.outcome, result.reason) for result in results] == [
        ("unknown", "no_payer"),
        ("committed", None),
        ("unknown", "other_scope"),
    ]
