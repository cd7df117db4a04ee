"""Operator connections, which send admin commands to one node, and the blocking client for threads."""

import asyncio
import threading
from typing import Any

import pytest

from consensus.client.errors import OperatorError, SecretError
from consensus.client.operator import Operator
from consensus.client.sync import SyncBankClient
from consensus.protocol.messages.control import Command, CommandReply, Role, Telemetry
from tests.client.fake_node import SECRET, FakeBank, FakeNode
from tests.waiting import until


@pytest.fixture
async def make_operator(bank: FakeBank) -> Any:
    """A function that creates an Operator for a node. The operators are closed after the test."""
    operators: list[Operator] = []

    def create(node: int = 1, secret: str = SECRET, **options: Any) -> Operator:
        operators.append(Operator("127.0.0.1", bank.nodes[node].port, secret, **options))
        return operators[-1]

    yield create
    for operator in operators:
        await operator.close()


def script_replying(body: Any, ok: bool = True) -> Any:
    def script(node: FakeNode, message: Any) -> list[Any] | None:
        return [CommandReply(message.id, ok, body)] if isinstance(message, Command) else None

    return script


async def test_calls_return_the_reply_and_share_one_connection(bank: FakeBank, make_operator: Any) -> None:
    bank.nodes[1].script = script_replying({"node": 1})
    operator = make_operator()
    assert await operator.call("accounts", ids=[1, 2]) == {"node": 1}
    assert await operator.call("status") == {"node": 1}
    assert [(m.name, m.args) for m in bank.nodes[1].heard] == [("accounts", {"ids": [1, 2]}), ("status", {})]
    assert [hello.role for hello in bank.nodes[1].hellos] == [Role.OPERATOR], "both calls use one connection"


async def test_answers_may_come_in_any_order(bank: FakeBank, make_operator: Any) -> None:
    pending_commands: list[Command] = []

    def answer_both_in_reverse(node: FakeNode, message: Any) -> list[Any]:
        pending_commands.append(message)
        if len(pending_commands) < 2:
            return []
        return [CommandReply(command.id, True, command.name) for command in reversed(pending_commands)]

    bank.nodes[1].script = answer_both_in_reverse
    operator = make_operator()
    assert await asyncio.gather(operator.call("a"), operator.call("b")) == ["a", "b"]


async def test_refused_command_raises_with_its_reason(bank: FakeBank, make_operator: Any) -> None:
    bank.nodes[1].script = script_replying({"error": "no such command"}, ok=False)
    with pytest.raises(OperatorError, match="nonsense: no such command"):
        await make_operator().call("nonsense")


async def test_call_to_a_silent_node_times_out(bank: FakeBank, make_operator: Any) -> None:
    bank.nodes[1].script = script_replying({})
    operator = make_operator()
    await operator.call("status")  # connecting must not count against the short timeout
    bank.nodes[1].silent = True
    with pytest.raises(TimeoutError, match="did not answer within"):
        await operator.call("status", timeout_s=0.1)


async def test_call_to_a_stopped_node_reports_it_unreachable(bank: FakeBank, make_operator: Any) -> None:
    await bank.nodes[1].stop()
    with pytest.raises(TimeoutError, match="cannot be reached"):
        await make_operator().call("status", timeout_s=0.2)


async def test_wrong_secret_raises_secret_error(bank: FakeBank, make_operator: Any) -> None:
    with pytest.raises(SecretError, match="refuses this secret; the right one is in the file") as raised:
        await make_operator(secret="wrong").call("status", timeout_s=60)
    assert isinstance(raised.value, TimeoutError), (
        "programs that catch TimeoutError must catch this error too"
    )


async def test_broken_connection_fails_the_call_and_the_next_call_reconnects(
    bank: FakeBank, make_operator: Any
) -> None:
    bank.nodes[1].silent = True
    operator = make_operator()
    call = asyncio.create_task(operator.call("fail"))
    await until(lambda: bank.nodes[1].heard)
    await bank.nodes[1].stop()
    with pytest.raises(ConnectionError, match="broke"):
        await call
    bank.nodes[1].silent = False
    bank.nodes[1].script = script_replying("again")
    await bank.nodes[1].start()
    assert await operator.call("status") == "again"


async def test_telemetry_reaches_the_callback(bank: FakeBank, make_operator: Any) -> None:
    telemetry_messages: list[Telemetry] = []

    def reply_with_telemetry(node: FakeNode, message: Any) -> list[Any]:
        return [CommandReply(message.id, True, {}), Telemetry(1, {"node": 1}, [])]

    bank.nodes[1].script = reply_with_telemetry
    await make_operator(on_telemetry=telemetry_messages.append).call("watch", hz=5.0, level=0)
    await until(lambda: telemetry_messages)
    assert telemetry_messages[0].status == {"node": 1}


async def test_sync_client_serves_several_threads(bank: FakeBank) -> None:
    outcomes: list[str] = []

    def use_client() -> None:
        with SyncBankClient(bank.topology, SECRET) as client:
            assert client.ready(5.0)

            def send_transfers() -> None:
                outcomes.extend(client.transfer(1, 2, 1).outcome for _ in range(5))

            threads = [threading.Thread(target=send_transfers) for _ in range(3)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            outcomes.append(client.submit([(1, -1), (2, 1)]).outcome)
            outcomes.append(client.read([1]).outcome)
        client.close()

    await asyncio.to_thread(use_client)
    assert outcomes == ["committed"] * 16 + ["ok"]
