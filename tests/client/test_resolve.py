"""``resolve()``, which finds the final outcome of a transaction whose reply never arrived.

A transaction id is a session and a number. The client settles a number once it has the outcome. An unsettled
number limits how far its session can advance, so these tests also cover sessions that fill up.
"""

import asyncio
from typing import Any

import pytest

from consensus.client import dispatcher
from consensus.client.bank import BankClient
from consensus.client.delivery import session
from consensus.client.errors import ClientSaturatedError, UnknownTransactionError
from consensus.client.results import TxResult
from consensus.protocol.messages.client import Open, Refusal, Refused, ResolveRequest, Status, Submit
from consensus.protocol.types import TxId
from tests.client.fake_node import FakeBank, FakeNode, start_fake_bank
from tests.waiting import until


@pytest.fixture
def no_resends(monkeypatch: pytest.MonkeyPatch) -> None:
    """For tests that count requests. On a busy machine, an answer may take longer than the timer."""
    monkeypatch.setattr("consensus.client.delivery.resolves.RESEND_S", 60.0)


async def send_unanswered_transfer(bank: FakeBank, client: BankClient) -> TxResult:
    """Send a transfer that the leader receives but never answers, and return its "unknown" result."""
    bank.nodes[1].script = lambda node, message: [] if isinstance(message, Submit) else None
    tx_id = client.new_tx_id()
    assert await client.wait_open(tx_id, [1], timeout_s=20)  # or the deadline may pass before it is sent
    result = await client.transfer(1, 2, 1, deadline_s=0.1, tx_id=tx_id)
    assert result.outcome == "unknown"
    await until(bank.nodes[1].submits)
    bank.nodes[1].script = None
    return result


async def test_resolve_settles_the_number(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    lost_transfer = await send_unanswered_transfer(bank, client)

    def abort_on_resolve(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, ResolveRequest):
            return [node.commit(message, message.numbers, Status.COORDINATOR_TIMEOUT)]
        return None

    bank.nodes[1].script = abort_on_resolve
    result = await client.resolve(lost_transfer.id)
    assert (result.outcome, result.reason, result.final) == ("aborted", "coordinator_timeout", True)
    assert result.accounts == {1: {"version": 1, "balance": 9}, 2: {"version": 1, "balance": 11}}
    await client.transfer(1, 2, 1)
    assert bank.nodes[1].submits()[-1].settled_below == 2


@pytest.mark.usefixtures("no_resends")
async def test_concurrent_resolves_send_one_request(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    lost_transfer = await send_unanswered_transfer(bank, client)
    bank.nodes[1].script = lambda node, message: (
        [node.commit(message, message.numbers)] if isinstance(message, ResolveRequest) else None
    )
    results = await asyncio.gather(client.resolve(lost_transfer.id), client.resolve(lost_transfer.id))
    assert [result.outcome for result in results] == ["committed", "committed"]
    assert sum(isinstance(message, ResolveRequest) for message in bank.nodes[1].heard) == 1


async def test_late_reply_answers_resolve_without_a_request(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    lost_transfer = await send_unanswered_transfer(bank, client)
    await bank.nodes[1].send_to_clients(
        bank.nodes[1].commit(bank.nodes[1].submits()[0], [lost_transfer.id.number])
    )
    await client.transfer(3, 4, 1)
    assert (await client.resolve(lost_transfer.id)).outcome == "committed"
    assert not any(isinstance(message, ResolveRequest) for message in bank.nodes[1].heard)


async def test_resolve_without_an_answer_stays_unknown(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    lost_transfer = await send_unanswered_transfer(bank, client)
    for node in bank.nodes.values():
        node.silent = True
    result = await client.resolve(lost_transfer.id, deadline_s=0.2)
    assert (result.outcome, result.final) == ("unknown", False)


@pytest.mark.usefixtures("no_resends")
async def test_resolve_in_an_expired_session_stays_unknown(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    foreign_tx_id = TxId(bytes(16), 7)
    bank.nodes[1].script = lambda node, message: (
        [Refused(message.session, message.numbers, Refusal.SESSION_EXPIRED)]
        if isinstance(message, ResolveRequest)
        else None
    )
    result = await client.resolve(foreign_tx_id, cluster=1)
    assert (result.outcome, result.reason) == ("unknown", "session_expired")
    assert sum(isinstance(message, ResolveRequest) for message in bank.nodes[1].heard) == 1


async def test_resolve_opens_its_own_session_in_a_cluster_that_never_got_it(bank, connect) -> None:
    def without_the_first_open(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, ResolveRequest):
            if any(isinstance(each, Open) and each.in_doubt for each in node.heard):
                return [node.commit(message, message.numbers, Status.COORDINATOR_TIMEOUT)]
            return [Refused(message.session, message.numbers, Refusal.SESSION_EXPIRED)]
        return [] if isinstance(message, Open) and not message.in_doubt else None

    client = await connect(bank)
    bank.nodes[1].script = without_the_first_open
    assert (await client.resolve(client.new_tx_id(keep=True), payer=1, deadline_s=60)).outcome == "aborted"


async def test_resolve_follows_a_redirect(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.elect(2)
    bank.nodes[1].script = lambda node, message: (
        [Refused(message.session, message.numbers, Refusal.NOT_LEADER, leader=2)]
        if isinstance(message, ResolveRequest)
        else None
    )
    bank.nodes[2].script = lambda node, message: (
        [node.commit(message, message.numbers)] if isinstance(message, ResolveRequest) else None
    )
    assert (await client.resolve(TxId(bytes(16), 7), cluster=1)).outcome == "committed"


async def test_resolve_of_another_clients_id_needs_a_valid_cluster(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    for cluster in (None, 9):
        with pytest.raises(UnknownTransactionError):
            await client.resolve(TxId(bytes(16), 7), cluster=cluster)


async def test_an_unresolved_number_does_not_stop_the_client(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "SPAN_MAX", 8)
    client = await connect(bank)
    lost_transfer = await send_unanswered_transfer(bank, client)
    for _ in range(30):
        assert (await client.transfer(1, 2, 1)).outcome == "committed"
    spans = [submit.items[-1].number - submit.settled_below for submit in bank.nodes[1].submits()]
    assert max(spans) <= 8
    assert len({submit.session for submit in bank.nodes[1].submits()}) == 2, (
        "one additional session is enough"
    )
    bank.nodes[1].script = lambda node, message: (
        [node.commit(message, message.numbers)] if isinstance(message, ResolveRequest) else None
    )
    assert (await client.resolve(lost_transfer.id)).outcome == "committed", "the old session is not forgotten"


async def test_client_refuses_too_many_outstanding_transactions(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "SPAN_MAX", 4)
    monkeypatch.setattr(dispatcher, "OUTSTANDING_MAX", 10)
    client = await connect(bank)
    bank.nodes[1].silent = True
    results: list[TxResult] = []
    # The limit of 10 is checked only when a new session is needed, so three sessions of 4 fill up.
    for _ in range(12):
        client.submit_nowait((1, -1, 2, 1), results.append, conditions=(), deadline_s=0.3)
    with pytest.raises(ClientSaturatedError):
        client.submit_nowait((1, -1, 2, 1), results.append, conditions=(), deadline_s=0.3)
    await until(lambda: len(results) == 12)
    bank.nodes[1].silent = False
    assert (await client.transfer(1, 2, 1)).outcome == "committed"


def script_with_owner(cluster: int, epoch: int = 1) -> Any:
    """Return a node script for a bank in which ``cluster`` owns the paying account, account 1.

    Nodes of that cluster resolve every transaction as committed. Other nodes refuse with WRONG_OWNER, and
    name the owner unless ``epoch`` is 0.
    """

    def answer(node: FakeNode, message: Any) -> list[Any] | None:
        if not isinstance(message, ResolveRequest):
            return None
        if node.cluster == cluster:
            return [node.commit(message, message.numbers)]
        owner_hint = (1, cluster, epoch) if epoch else ()
        return [
            Refused(
                message.session,
                message.numbers,
                Refusal.WRONG_OWNER,
                leader=0,
                retry_after_ms=5,
                owners=owner_hint,
            )
        ]

    return answer


@pytest.mark.parametrize("epoch", [1, 0], ids=["the refusal names the owner", "nobody names the owner"])
async def test_resolve_follows_a_payer_that_has_moved(connect: Any, epoch: int) -> None:
    bank = await start_fake_bank(3)
    client = await connect(bank)
    for node in bank.nodes.values():
        node.script = script_with_owner(3, epoch)
    result = await client.resolve(TxId(bytes(16), 7), cluster=1, payer=1)
    assert (result.outcome, result.clusters) == ("committed", (3,))
    resolve_requests = [
        message
        for node in bank.nodes.values()
        for message in node.heard
        if isinstance(message, ResolveRequest)
    ]
    assert {message.payers for message in resolve_requests} == {(1,)}
    await bank.stop()


async def test_resolve_needs_a_payer_or_a_cluster(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].script = script_with_owner(1)
    assert (await client.resolve(TxId(bytes(16), 7), payer=100)).outcome == "committed"
    with pytest.raises(UnknownTransactionError):
        await client.resolve(TxId(bytes(16), 7), payer=101)
    assert (await client.resolve(TxId(bytes(16), 7), payer=101, cluster=1)).outcome == "committed"
    with pytest.raises(ValueError, match="payer"):
        await client.resolve(TxId(bytes(16), 7), payer="1")


async def test_wait_open_succeeds_only_once_the_payers_cluster_has_opened_the_session(bank, connect):
    client = await connect(bank)
    bank.nodes[1].script = lambda node, message: [] if isinstance(message, Open) else None
    tx_id = client.new_tx_id(keep=True)
    assert not await client.wait_open(tx_id, (1,), timeout_s=0.2)
    bank.nodes[1].script = None
    assert await client.wait_open(tx_id, (1,))


async def test_refused_resolve_does_not_answer_an_attempt(bank: FakeBank, connect: Any) -> None:
    """The transfer is still in the leader's hands, so it must not end as ``refused``."""
    client = await connect(bank)

    def still_open(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, ResolveRequest):
            return [Refused(message.session, message.numbers, Refusal.IN_DOUBT)]
        return [] if isinstance(message, Submit) else None

    bank.nodes[1].script = still_open
    tx_id = client.new_tx_id()
    transfer = asyncio.create_task(client.transfer(1, 2, 1, tx_id=tx_id, deadline_s=60))
    await until(bank.nodes[1].submits)
    resolve = asyncio.create_task(client.resolve(tx_id, deadline_s=60))
    await until(lambda: sum(isinstance(message, ResolveRequest) for message in bank.nodes[1].heard) >= 2)
    await client.transfer(3, 4, 1, deadline_s=0.01)  # by now, the refusals have arrived
    await client.close()
    assert ((await transfer).outcome, (await resolve).outcome) == ("unknown", "unknown")
