"""How the client handles outcomes, refusals, silent nodes, duplicate replies, leader changes and resets.

Node 1 leads at first. A fake node's ``script`` returns its replies: ``[]`` for none, None for the usual ones.
"""

import asyncio
from typing import Any

import pytest

from consensus.client.bank import BankClient
from consensus.client.delivery import cluster_channel
from consensus.client.errors import ClientError
from consensus.client.results import TxResult
from consensus.protocol.messages.client import Leads, Open, Refusal, Refused, Status, Submit, WhoLeads
from consensus.protocol.types import Ballot, TxId
from tests.client.fake_node import FakeBank, FakeNode, start_fake_bank
from tests.waiting import until


def refusing_script(reason: Refusal, times: int, **fields: Any) -> Any:
    """A script that refuses the first ``times`` submits."""
    refusals_left = times

    def script(node: FakeNode, message: Any) -> list[Any] | None:
        nonlocal refusals_left
        if isinstance(message, Submit) and refusals_left > 0:
            refusals_left -= 1
            return [Refused(message.session, [item.number for item in message.items], reason, **fields)]
        return None

    return script


async def test_committed_result_has_position_and_balances(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    result = await client.transfer(1, 2, 1)
    assert (result.outcome, result.reason, result.kind) == ("committed", None, "intra")
    assert result.positions == [{"cluster": 1, "ballot": [1, 1], "slot": 1, "index": 0}]
    assert result.accounts == {1: {"version": 1, "balance": 9}, 2: {"version": 1, "balance": 11}}
    assert result.to_json()["accounts"]["2"] == {"version": 1, "balance": 11}
    assert bank.nodes[1].submits()[0].items[0].legs == (1, -1, 2, 1)


async def test_aborted_result_has_the_reason_from_the_node(bank: FakeBank, connect: Any) -> None:
    def script(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, Submit):
            return [node.commit(message, [message.items[0].number], Status.INSUFFICIENT_FUNDS)]
        return None

    bank.nodes[1].script = script
    client = await connect(bank)
    result = await client.transfer(1, 2, 1)
    assert (result.outcome, result.reason, result.final) == ("aborted", "insufficient_funds", True)


async def test_submits_in_one_event_loop_turn_share_a_message(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    results: list[TxResult] = []
    for i in range(50):
        client.submit_nowait((i + 1, -1, i + 2, 1), results.append)
    await until(lambda: len(results) == 50)
    assert len(bank.nodes[1].submits()) == 1
    assert bank.nodes[1].submitted_numbers() == list(range(1, 51))


async def test_settled_below_stops_at_an_unanswered_transaction(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    held_submits: list[Submit] = []

    def hold_second_transaction(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, Submit) and message.items[0].number == 2 and not held_submits:
            held_submits.append(message)
            return []
        return None

    bank.nodes[1].script = hold_second_transaction
    await client.transfer(1, 2, 1)
    held_transfer = asyncio.create_task(client.transfer(3, 4, 1))
    await until(lambda: held_submits)
    await client.transfer(5, 6, 1)
    await client.transfer(5, 6, 1)
    assert [submit.settled_below for submit in bank.nodes[1].submits()] == [1, 2, 2, 2]
    await bank.nodes[1].send_to_clients(bank.nodes[1].commit(held_submits[0], [2]))
    assert (await held_transfer).outcome == "committed"
    await client.transfer(5, 6, 1)
    assert bank.nodes[1].submits()[-1].settled_below == 5


@pytest.mark.parametrize(
    "reason", [Refusal.OVERLOADED, Refusal.UNAVAILABLE, Refusal.MIGRATING, Refusal.WRONG_OWNER]
)
async def test_refusal_is_retried_with_the_same_id(bank: FakeBank, connect: Any, reason: Refusal) -> None:
    bank.nodes[1].script = refusing_script(reason, 3, retry_after_ms=5)
    client = await connect(bank)
    result = await client.transfer(1, 2, 1)
    assert result.outcome == "committed"
    assert bank.nodes[1].submitted_numbers() == [1, 1, 1, 1]


async def test_wrong_owner_hint_is_followed_without_waiting(
    connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank = await start_fake_bank(clusters=2)
    # Raise the limit on waits, so that a client that waited for retry_after_ms would miss its deadline.
    monkeypatch.setattr(cluster_channel, "RETRY_MAX_S", 60.0)
    try:
        # `owners` holds (account, cluster, epoch) triples: accounts 1 and 2 have moved to cluster 2.
        hints = {"retry_after_ms": 60_000, "owners": (1, 2, 1, 2, 2, 1)}
        bank.nodes[1].script = refusing_script(Refusal.WRONG_OWNER, 1, **hints)
        client = await connect(bank)
        assert (await client.transfer(1, 2, 1)).outcome == "committed"
        assert (len(bank.nodes[1].submits()), len(bank.nodes[4].submits())) == (1, 1)
        assert (await client.transfer(2, 1, 1)).outcome == "committed"
        assert len(bank.nodes[1].submits()) == 1, "the client also learned the new owner of account 2"
    finally:
        await bank.stop()


async def test_a_new_owner_that_is_down_is_the_cause_and_not_the_move(connect: Any) -> None:
    bank = await start_fake_bank(clusters=2)
    try:
        bank.nodes[1].script = refusing_script(Refusal.WRONG_OWNER, 1, owners=(1, 2, 1))
        client = await connect(bank)
        for node in (4, 5, 6):
            await bank.nodes[node].stop()
        await until(lambda: 4 in client.failures)
        result = await client.transfer(1, 2, 1, deadline_s=0.3)
        assert (result.outcome, result.reason) == ("refused", "unavailable")
    finally:
        await bank.stop()


async def test_transfer_refused_until_the_deadline_reports_the_last_refusal(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_channel, "RETRY_MAX_S", 60.0)
    waits_ms = iter([5])

    def script(node: FakeNode, message: Any) -> list[Any] | None:
        if not isinstance(message, Submit):
            return None
        # The second refusal asks for a wait beyond the deadline, so no attempt is in flight at the deadline.
        wait_ms = next(waits_ms, 10_000)
        return [Refused(message.session, [1], Refusal.OVERLOADED, retry_after_ms=wait_ms)]

    bank.nodes[1].script = script
    client = await connect(bank)
    result = await client.transfer(1, 2, 1, deadline_s=0.5)
    assert (result.outcome, result.reason, result.final) == ("refused", "overloaded", False)
    assert bank.nodes[1].submitted_numbers() == [1, 1]
    # The refused transaction can no longer run, so settled_below moves past its number.
    bank.nodes[1].script = None
    await client.transfer(1, 2, 1)
    assert bank.nodes[1].submits()[-1].settled_below == 2


async def test_unsupported_refusal_is_not_retried(bank: FakeBank, connect: Any) -> None:
    bank.nodes[1].script = refusing_script(Refusal.UNSUPPORTED, 1)
    client = await connect(bank)
    assert (await client.transfer(1, 2, 1)).reason == "unsupported"
    assert bank.nodes[1].submitted_numbers() == [1]


async def test_unsent_transfer_is_refused_rather_than_unknown(bank: FakeBank, connect: Any) -> None:
    for node in bank.nodes.values():
        await node.stop()
    client = await connect(bank, ready=False)
    result = await client.transfer(1, 2, 1, deadline_s=0.2)
    assert (result.outcome, result.reason) == ("refused", "unavailable")


@pytest.mark.long
async def test_silence_ends_unknown_and_holds_the_number(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    for node in bank.nodes.values():
        node.silent = True
    result = await client.transfer(1, 2, 1, deadline_s=1.5)
    assert (result.outcome, result.final) == ("unknown", False)
    assert len(bank.nodes[1].submitted_numbers()) >= 2, "an unanswered transaction is resent"
    assert set(bank.nodes[1].submitted_numbers()) == {1}
    for node in bank.nodes.values():
        node.silent = False
    await client.transfer(1, 2, 1)
    assert bank.nodes[1].submits()[-1].settled_below == 1


@pytest.mark.long
async def test_refusal_after_an_unanswered_attempt_gives_unknown(bank: FakeBank, connect: Any) -> None:
    submits: list[Submit] = []

    def ignore_first_then_refuse(node: FakeNode, message: Any) -> list[Any] | None:
        if not isinstance(message, Submit):
            return None
        submits.append(message)
        if len(submits) == 1:
            return []
        return [Refused(message.session, [1], Refusal.OVERLOADED, retry_after_ms=5)]

    bank.nodes[1].script = ignore_first_then_refuse
    client = await connect(bank)
    result = await client.transfer(1, 2, 1, deadline_s=1.5)
    assert len(submits) > 1
    assert (result.outcome, result.reason) == ("unknown", "overloaded")


async def test_duplicate_answers_count_once(bank: FakeBank, connect: Any) -> None:
    def reply_twice(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, Submit):
            reply = node.commit(message, [item.number for item in message.items])
            return [reply, reply]
        return None

    bank.nodes[1].script = reply_twice
    client = await connect(bank)
    results: list[TxResult] = []
    client.submit_nowait((1, -1, 2, 1), results.append)
    client.submit_nowait((3, -1, 4, 1), results.append)
    await until(lambda: len(results) == 2)
    assert (await client.transfer(5, 6, 1)).outcome == "committed"
    assert [result.id.number for result in results] == [1, 2]


async def test_redirect_is_followed(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.elect(2)
    result = await client.transfer(1, 2, 1)
    assert result.outcome == "committed"
    assert result.positions[0]["ballot"] == [2, 2]
    assert client.leaders == {1: 2}


async def test_client_escapes_a_redirect_loop_of_two_stale_nodes(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.elect(3, among=(3,))
    bank.nodes[1].leader, bank.nodes[2].leader = 2, 1
    result = await client.transfer(1, 2, 1)
    assert (result.outcome, client.leaders) == ("committed", {1: 3})
    assert len(bank.nodes[1].submitted_numbers()) + len(bank.nodes[2].submitted_numbers()) < 10


async def test_pending_transfer_is_resent_to_an_announced_leader(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_channel, "RESEND_S", 60.0)
    client = await connect(bank)
    bank.nodes[1].script = lambda node, message: []
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 1))
    await until(bank.nodes[1].submits)
    bank.elect(3)
    await bank.nodes[1].send_to_clients(Leads(1, Ballot(2, 3), 3))
    assert (await pending_transfer).outcome == "committed"
    assert bank.nodes[3].submitted_numbers() == [1]


async def test_leader_announcement_with_a_lower_ballot_is_ignored(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.elect(2, in_round=5)
    await bank.nodes[1].send_to_clients(Leads(1, Ballot(5, 2), 2))
    await until(lambda: client.leaders == {1: 2})
    await bank.nodes[1].send_to_clients(Leads(1, Ballot(4, 3), 3))
    assert (await client.transfer(1, 2, 1)).outcome == "committed"
    assert client.leaders == {1: 2}


async def test_client_probes_for_a_new_leader_after_silence(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].silent = True
    bank.elect(2, among=(2, 3))
    result = await client.transfer(1, 2, 1)
    assert result.outcome == "committed"
    assert any(isinstance(message, WhoLeads) for message in bank.nodes[3].heard)


@pytest.mark.long
async def test_slow_leader_is_probed_before_the_other_nodes(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_channel, "PROBE_AFTER_SILENCE_S", 60.0)
    client = await connect(bank)
    bank.nodes[1].script = lambda node, message: [] if isinstance(message, Submit) else None
    probes_before = sum(isinstance(message, WhoLeads) for message in bank.nodes[1].heard)
    await client.transfer(1, 2, 1, deadline_s=1.5)
    assert sum(isinstance(message, WhoLeads) for message in bank.nodes[1].heard) > probes_before
    assert not bank.nodes[2].hellos
    assert not bank.nodes[3].hellos


async def test_pending_transfer_is_resent_to_a_reelected_leader(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_channel, "RESEND_S", 60.0)
    client = await connect(bank)
    bank.nodes[1].script = lambda node, message: []
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 1))
    await until(bank.nodes[1].submits)
    bank.nodes[1].script = None
    bank.elect(1, in_round=3)
    await bank.nodes[1].send_to_clients(Leads(1, Ballot(3, 1), 1))
    assert (await pending_transfer).outcome == "committed"


@pytest.mark.long
async def test_resend_is_delayed_while_the_leader_answers_other_transactions(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_channel, "EXTRA_RESEND_DELAY_S", 60.0)
    monkeypatch.setattr(cluster_channel, "SILENT_S", 60.0)  # a pause of this process is no silence
    client = await connect(bank)

    def hold_first_transaction(node: FakeNode, message: Any) -> list[Any] | None:
        if not isinstance(message, Submit):
            return None
        return [node.commit(message, [item.number for item in message.items if item.number != 1])]

    bank.nodes[1].script = hold_first_transaction
    held_transfer = asyncio.create_task(client.transfer(1, 2, 1, deadline_s=0.6))
    await until(bank.nodes[1].submits)
    while not held_transfer.done():
        await client.transfer(3, 4, 1)
    assert bank.nodes[1].submitted_numbers().count(1) == 1


async def test_pending_transfer_is_resent_to_a_leader_that_returns_from_a_long_silence(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_channel, "RESEND_S", 60.0)
    client = await connect(bank)
    leader = bank.nodes[1]
    leader.silent = True
    leader.heard.clear()
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 1, deadline_s=10))
    await until(lambda: leader.heard.count(WhoLeads()) >= 3)
    leader.silent = False
    assert (await pending_transfer).outcome == "committed"
    assert leader.submitted_numbers() == [1, 1]


async def test_client_finds_the_successor_of_a_dead_leader(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    await bank.nodes[1].stop()
    bank.elect(3, among=(2, 3))
    assert (await client.transfer(1, 2, 1)).outcome == "committed"
    assert client.leaders == {1: 3}


async def test_pending_transfer_is_resent_to_a_restarted_leader(
    bank: FakeBank, connect: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_channel, "RESEND_S", 60.0)
    client = await connect(bank)
    bank.nodes[1].silent = True
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 1))
    await until(bank.nodes[1].submits)
    await bank.nodes[1].stop()
    bank.nodes[1].silent = False
    await bank.nodes[1].start()
    assert (await pending_transfer).outcome == "committed"
    assert set(bank.nodes[1].submitted_numbers()) == {1}


async def test_bank_reset_makes_pending_transfers_unknown(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    old_session = next(message for message in bank.nodes[1].heard if isinstance(message, Open)).session
    bank.nodes[1].script = lambda node, message: [] if isinstance(message, Submit) else None
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 1))
    await until(bank.nodes[1].submits)
    bank.nodes[1].script = None
    bank.reset()
    await bank.nodes[1].send_to_clients(Leads(1, Ballot(1, 1), 1))
    assert (await pending_transfer).outcome == "unknown"
    assert (await client.transfer(1, 2, 1)).outcome == "committed"
    last_submit = bank.nodes[1].submits()[-1]
    assert last_submit.session != old_session, "a new incarnation needs a new session"
    assert (last_submit.settled_below, last_submit.items[0].number) == (1, 1)


async def test_frames_of_an_earlier_incarnation_are_ignored(bank: FakeBank, connect: Any) -> None:
    bank.nodes[1].incarnation = 2
    client = await connect(bank)
    assert client.incarnation == 2
    bank.nodes[1].script = lambda node, message: [] if isinstance(message, Submit) else None
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 1, deadline_s=0.3))
    await until(bank.nodes[1].submits)
    bank.nodes[1].incarnation = 1
    await bank.nodes[1].send_to_clients(bank.nodes[1].commit(bank.nodes[1].submits()[0], [1]))
    assert (await pending_transfer).outcome == "unknown"


async def test_an_expired_session_is_not_reopened(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].script = refusing_script(Refusal.SESSION_EXPIRED, 1)
    first_result = await client.transfer(1, 2, 1)
    assert (first_result.outcome, first_result.reason) == ("refused", "session_expired")
    assert (await client.transfer(1, 2, 1)).outcome == "committed"
    sessions = [submit.session for submit in bank.nodes[1].submits()]
    assert sessions[0] != sessions[1]
    opened_sessions = [message.session for message in bank.nodes[1].heard if isinstance(message, Open)]
    assert opened_sessions.count(sessions[0]) == 1


async def test_refusal_of_a_late_duplicate_keeps_the_session(bank: FakeBank, connect: Any) -> None:
    """A leader refuses a late copy of a settled transaction as SESSION_EXPIRED, but the session is valid."""
    client = await connect(bank)
    first_id = (await client.transfer(1, 2, 1)).id
    await bank.nodes[1].send_to_clients(Refused(first_id.session, [first_id.number], Refusal.SESSION_EXPIRED))
    # This transfer's reply arrives after the refusal, so waiting for it ensures that the refusal is handled.
    await client.transfer(1, 2, 1)
    third_result = await client.transfer(1, 2, 1)
    assert (third_result.outcome, third_result.id.session) == ("committed", first_id.session)
    assert third_result.id.number == first_id.number + 2


async def test_transaction_is_sent_to_the_cluster_of_the_payer(connect: Any) -> None:
    bank = await start_fake_bank(clusters=2)
    try:
        client = await connect(bank)
        result = await client.submit([(1, 3), (150, -3)])
        assert result.clusters == (2, 1), "the cluster of the first debited leg coordinates"
        assert result.kind == "cross"
        assert (await client.transfer(150, 151, 1)).clusters == (2,)
        assert bank.nodes[4].submitted_numbers() == [
            1,
            2,
        ]  # node 4 leads cluster 2, which owns accounts 101–200
        assert bank.nodes[1].submitted_numbers() == []
    finally:
        await bank.stop()


async def test_unknown_payer_is_routed_by_the_receiver_or_else_to_cluster_1(connect: Any) -> None:
    bank = await start_fake_bank(clusters=2)
    try:
        client = await connect(bank)
        assert (await client.transfer(9_999, 150, 1)).clusters == (2,)
        assert (await client.transfer(-5, 9_999, 1)).clusters == (1,)
    finally:
        await bank.stop()


@pytest.mark.parametrize(
    "legs",
    [
        [], [(1, 2, 3)], [(1, "2")], [(1, 1.0), (2, -1)], [(1, True), (2, -1)], [(1, 2**63), (2, 1)],
        [1, 2, 3], [(1, 1)] * 17,
    ],
)  # fmt: skip
async def test_malformed_legs_raise_before_sending(bank: FakeBank, connect: Any, legs: Any) -> None:
    client = await connect(bank)
    with pytest.raises(ValueError, match=r"^legs: "):
        await client.submit(legs)
    assert not bank.nodes[1].submits()


async def test_a_reserved_id_can_be_used_once(bank: FakeBank, connect: Any) -> None:
    client: BankClient = await connect(bank)
    tx_id = client.new_tx_id()
    await client.transfer(1, 2, 1)
    assert bank.nodes[1].submits()[-1].settled_below == tx_id.number, "a reserved number is not settled"
    result = await client.transfer(1, 2, 1, tx_id=tx_id)
    assert (result.outcome, result.id) == ("committed", tx_id)
    await client.transfer(1, 2, 1)
    assert bank.nodes[1].submits()[-1].settled_below == 3
    for unusable_id in (tx_id, TxId(bytes(16), 1)):
        with pytest.raises(ClientError, match="not an unused id"):
            await client.transfer(1, 2, 1, tx_id=unusable_id)
    dropped_id = client.new_tx_id()
    client.drop_tx_id(dropped_id)
    await client.transfer(1, 2, 1)
    assert bank.nodes[1].submits()[-1].settled_below == dropped_id.number + 1


async def test_failing_callback_does_not_stop_other_callbacks(
    bank: FakeBank, connect: Any, caplog: pytest.LogCaptureFixture
) -> None:
    client = await connect(bank)
    results: list[TxResult] = []

    def failing_callback(result: TxResult) -> None:
        raise RuntimeError("on purpose")

    client.submit_nowait((1, -1, 2, 1), failing_callback)
    client.submit_nowait((1, -1, 2, 1), results.append)
    await until(lambda: results)
    assert "on purpose" in caplog.text


async def test_close_makes_pending_transfers_unknown(bank: FakeBank, connect: Any) -> None:
    client = await connect(bank)
    bank.nodes[1].silent = True
    pending_transfer = asyncio.create_task(client.transfer(1, 2, 1))
    await until(bank.nodes[1].submits)
    await client.close()
    assert (await pending_transfer).outcome == "unknown"
    with pytest.raises(ClientError, match="closed"):
        await client.transfer(1, 2, 1)


async def test_transfer_before_start_raises(bank: FakeBank) -> None:
    client = BankClient(bank.topology, "")
    with pytest.raises(ClientError, match="not started"):
        await client.transfer(1, 2, 1)


@pytest.mark.parametrize(("receiver", "amount"), [(22, -1), (22, 0), (21, 5), (22, 10**15 + 1)])
async def test_invalid_transfer_raises_before_sending(
    bank: FakeBank, connect: Any, receiver: int, amount: int
) -> None:
    client = await connect(bank)
    with pytest.raises(ValueError, match="must be"):
        await client.transfer(21, receiver, amount)
    assert (await client.submit((21, 5, 22, -5))).outcome == "committed", "the credit may come first"
    assert [list(submit.items[0].legs) for submit in bank.nodes[1].submits()] == [[21, 5, 22, -5]]
