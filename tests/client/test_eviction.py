"""A cluster that has evicted a session has forgotten what it ran, so the client must not open it again."""

import asyncio
from typing import Any

from consensus.client import BankClient
from consensus.protocol.messages.client import Leads, Open, Refusal, Refused, ResolveRequest, Submit
from consensus.protocol.types import Ballot
from tests.client.fake_node import SECRET, FakeBank, FakeNode, start_fake_bank
from tests.waiting import until


async def test_evicted_session_is_not_opened_again(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    reserved_id = client.new_tx_id()
    bank.nodes[1].script = lambda node, message: [] if type(message) is Submit else None
    lost = await client.transfer(1, 2, 1, deadline_s=0.1)
    assert lost.outcome == "unknown"

    def evicted(node: FakeNode, message: Any) -> list[Any] | None:
        if type(message) in (Submit, ResolveRequest) and message.session == lost.id.session:
            numbers = [item.number for item in message.items] if type(message) is Submit else message.numbers
            return [Refused(message.session, numbers, Refusal.SESSION_EXPIRED)]
        return None

    bank.nodes[2].script = evicted
    bank.elect(2)
    await bank.nodes[1].send_to_clients(Leads(1, Ballot(2, 2), 2))
    await bank.nodes[1].stop()
    assert (await client.resolve(lost.id, deadline_s=30)).outcome == "unknown"
    assert (await client.transfer(1, 2, 1, deadline_s=30)).reason == "session_expired"
    assert (await client.transfer(1, 2, 1, tx_id=reserved_id, deadline_s=30)).reason == "session_expired"
    later = await client.transfer(1, 2, 1, deadline_s=30)
    assert later.outcome == "committed"
    assert {m.session for m in bank.nodes[2].heard if type(m) is Open} == {later.id.session}


async def test_unanswered_transaction_does_not_follow_its_payer_into_a_cluster_that_evicts() -> None:
    """It ran in cluster 1. Its outcome moved to cluster 2 with the payer, and may have been evicted there."""
    bank = await start_fake_bank(clusters=2)

    def lose_the_answer_then_redirect(node: FakeNode, message: Any) -> list[Any] | None:
        if type(message) is not Submit:
            return None
        if len(node.submits()) == 1:
            return []
        return [Refused(message.session, [1], Refusal.WRONG_OWNER, owners=(1, 2, 1))]

    def full_table(node: FakeNode, message: Any) -> list[Any] | None:
        if type(message) is Open and message.in_doubt:
            return [Refused(message.session, [], Refusal.SESSION_EXPIRED)]
        return None

    bank.nodes[1].script, bank.nodes[4].script = lose_the_answer_then_redirect, full_table
    client = BankClient(bank.topology, SECRET)
    try:
        await client.start(clusters=[1])
        lost = asyncio.create_task(client.transfer(1, 2, 1, deadline_s=60))
        # The refusal makes the client begin another session, in which cluster 2 is usable.
        await until(lambda: len({m.session for m in bank.nodes[1].heard if type(m) is Open}) == 2)
        later = await client.transfer(101, 102, 1, deadline_s=30)
    finally:
        await client.close()
        await bank.stop()
    assert (later.outcome, (await lost).outcome) == ("committed", "unknown")
    assert {submit.session for submit in bank.nodes[4].submits()} == {later.id.session}
