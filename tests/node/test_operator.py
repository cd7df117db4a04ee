"""Tests of the commands that an operator sends to a node: their replies, effects and errors.

Each cluster has three nodes and 30 accounts, and each account starts with a balance of 100.
"""

import asyncio
from pathlib import Path
from typing import Any

import pytest

from consensus.client.bank import BankClient
from consensus.client.errors import OperatorError
from consensus.net.wire import Wire
from consensus.node import operator as operator_module
from consensus.node.operator import CommandHandler
from consensus.protocol import codec
from consensus.protocol.messages.control import Command, CommandReply
from tests.node.cluster import SECRET, Bank, topology
from tests.waiting import until


async def commit_transfers(bank: Bank, *transfers: tuple[int, int, int]) -> None:
    """Commit transfers one after the other. Each is given as (sender, receiver, amount)."""
    client = BankClient(bank.topology, SECRET)
    await client.start()
    for sender, receiver, amount in transfers:
        result = await client.transfer(sender, receiver, amount, deadline_s=15.0)
        assert result.outcome == "committed"
    await client.close()


async def test_status_has_the_keys_that_callers_rely_on(bank: Bank) -> None:
    status = await bank.call(1, "status")
    required_keys = (
        "node cluster incarnation role state ballot leader watermark applied proposed checkpoint lag queue "
        "in_flight sessions epoch counters journal_bytes uptime_s hash"
    )
    assert set(required_keys.split()) <= status.keys()
    assert (status["node"], status["cluster"], status["incarnation"], status["state"]) == (1, 1, 1, "up")
    assert status["uptime_s"] > 0
    assert status["journal_bytes"] > 0


async def test_accounts_and_summary_commands_return_balances(bank: Bank) -> None:
    leader = await bank.leader()
    await commit_transfers(bank, (3, 9, 25), (4, 9, 5))
    body = await bank.call(leader, "accounts", ids=[3, 9, 77])
    # A row is [id, balance, version, epoch]. Account 77 does not exist.
    assert body["accounts"] == [[3, 75, 1, 0], [9, 130, 2, 0]]
    body = await bank.call(leader, "accounts", after=0, limit=2, changed=True)
    assert (body["accounts"], body["next"]) == ([[3, 75, 1, 0], [4, 95, 1, 0]], 4)
    body = await bank.call(leader, "accounts", after=4, limit=100, changed=True)
    assert (body["accounts"], body["next"]) == ([[9, 130, 2, 0]], None)
    assert len((await bank.call(leader, "accounts"))["accounts"]) == 30
    summary = await bank.call(leader, "summary", **{"from": 3, "to": 9})
    assert {key: summary[key] for key in ("count", "min", "max", "total")} == {
        "count": 7,
        "min": 75,
        "max": 130,
        "total": 700,
    }


async def test_log_views_hash_locks_and_wal_commands_describe_the_replica(bank: Bank) -> None:
    leader = await bank.leader()
    await commit_transfers(bank, (3, 9, 25))
    body = await bank.call(leader, "log", after=0, limit=500)
    kinds = [entry["kind"] for row in body["entries"] for entry in row["entries"]]
    assert "OpenSession" in kinds
    assert "Transact" in kinds
    assert body["entries"][-1]["state"] == "applied"
    assert [view["leader"] for view in (await bank.call(leader, "views"))["views"]] == [
        view.body.ballot.node for view in bank.nodes[leader].node.replica.machine.state.views
    ]
    current_hash = await bank.call(leader, "hash")
    assert len(current_hash["hash"]) == 32
    assert current_hash["slot"] == (await bank.call(leader, "status"))["applied"]
    assert await bank.call(leader, "hash", slot=1_000_000) == {"slot": 1_000_000, "hash": None}
    assert await bank.call(leader, "locks") == {"locks": [], "waiting": []}
    assert await bank.call(leader, "wal") == {"records": [], "unfinished": []}


async def test_coordinator_and_participant_report_the_same_outcome(tmp_path: Path) -> None:
    bank = Bank(topology(2), tmp_path)
    bank.start()
    client = BankClient(bank.topology, SECRET)
    await client.start()
    try:
        assert (await client.transfer(1, 31, 1, deadline_s=20.0)).outcome == "committed"
        # The command "ends" lists outcomes: "finished" as a participant, "known" as the coordinator.
        # Node 4 is in the participant cluster, and node 1 in the coordinator cluster.
        participant_outcomes: list[dict[str, Any]] = []
        async with asyncio.timeout(20):
            while not participant_outcomes:
                participant_outcomes = (await bank.call(4, "ends"))["finished"]
        assert (participant_outcomes[0]["coordinator"], participant_outcomes[0]["commit"]) == (1, True)
        tx_id = participant_outcomes[0]["tx"]
        coordinator_outcomes: list[dict[str, Any]] = []
        async with asyncio.timeout(20):
            # "number" becomes None once all participants have acknowledged the decision.
            while not coordinator_outcomes or coordinator_outcomes[0]["number"] is not None:
                coordinator_outcomes = (await bank.call(1, "ends", txs=[tx_id]))["known"]
        assert coordinator_outcomes[0].pop("slot") > participant_outcomes[0]["number"]
        assert coordinator_outcomes == [{"tx": tx_id, "number": None, "commit": True, "prepared_in": [2]}]
        with pytest.raises(OperatorError, match="txs"):
            await bank.call(1, "ends", txs=["x"])
    finally:
        await client.close()
        await bank.close()


async def test_resetting_the_counters_also_resets_the_latencies(bank: Bank) -> None:
    leader = await bank.leader()
    await commit_transfers(bank, (3, 9, 25), (3, 9, 25))
    latency_stats = await bank.call(leader, "latency")
    assert latency_stats["throughput_tps"] > 0
    assert latency_stats["latency_ms"]["count"] == 2
    assert 0 < latency_stats["latency_ms"]["p50"] <= latency_stats["latency_ms"]["p99"]
    counters = await bank.call(leader, "counters", reset=True)
    assert counters["transactions_committed"] == 2
    assert counters["uptime_s"] > 0
    assert (await bank.call(leader, "counters"))["transactions_committed"] == 0
    assert (await bank.call(leader, "latency"))["latency_ms"]["count"] == 0


async def test_audit_started_at_the_leader_is_reported_by_every_node(bank: Bank) -> None:
    leader = await bank.leader()
    await commit_transfers(bank, (3, 9, 25))
    assert (await bank.call(leader, "audit", number=5)) == {
        "incarnation": 1,
        "serving": [1],
        "retired": False,
        "last": 0,
        "report": None,
    }
    # A cut is the consistent snapshot on which an audit is made.
    await bank.call(leader, "cut", number=5)
    await until(lambda: all(5 in running.node.replica.machine.audits for running in bank.nodes.values()))
    for node_id in bank.nodes:
        body = await bank.call(node_id, "audit", number=5)
        report = body["report"]
        assert (body["last"], report["balances"], report["accounts"]) == (5, 3_000, 30)
        assert (report["prepared"], report["committed"]) == ([], [])


@pytest.mark.parametrize(
    ("name", "args", "expected_error"),
    [
        ("dance", {}, "there is no command 'dance'"),
        ("status", {"now": 1}, "unknown field `now`"),
        ("begin", {}, "missing required field `id`"),
        ("begin", {"id": "../lock"}, "matching regex"),
        ("begin", {"id": "a" * 16}, "lost that command's seal"),
        ("seal", {"seal": {"number": 2, "id": "a" * 16}, "ticket": ""}, "since it was asked"),
        ("unseal", {"id": 2, "number": 2}, "Expected `str`, got `int`"),
        ("link", {"to": 1, "cut": True}, "node 1 has no link to node 1"),
        ("link", {"to": 9, "cut": True}, "node 1 has no link to node 9"),
        ("link", {"to": 2, "loss": 1.5}, "Expected `float` <= 1.0"),
        ("link", {"to": 2, "delay_ms": -1}, "Expected `float` >= 0.0"),
        ("watch", {"hz": 1.0, "level": 3}, "Expected `int` <= 2"),
        ("accounts", {"limit": 0}, "Expected `int` >= 1"),
        ("accounts", {"ids": [-1]}, "Expected `int` >= 0"),
        ("summary", {"from": 1}, "missing required field `to`"),
        ("log", {"limit": 10**6}, "Expected `int` <= "),
    ],
)
async def test_invalid_command_is_refused_with_the_reason(
    bank: Bank, name: str, args: dict[str, Any], expected_error: str
) -> None:
    with pytest.raises(OperatorError, match=expected_error):
        await bank.call(1, name, **args)
    assert (await bank.call(1, "status"))["incarnation"] == 1


async def test_a_seal_for_an_earlier_incarnation_is_refused(bank: Bank) -> None:
    ticket = (await bank.call(1, "formation"))["ticket"]
    with pytest.raises(OperatorError, match="incarnation 1 cannot follow 1"):
        await bank.call(1, "seal", seal={"number": 1, "id": "a" * 16}, ticket=ticket)


async def test_stop_command_exits_with_status_0(bank: Bank) -> None:
    running = bank.nodes.pop(2)
    await bank.call(2, "stop")
    assert await running.task == 0
    running.folder.close()


class RecordingWire:
    """A fake connection that stores the replies that are sent on it."""

    def __init__(self) -> None:
        self.replies: list[CommandReply] = []

    def send(self, data: bytes) -> None:
        assert len(data) <= codec.FRAME_BYTES_MAX
        messages = codec.decode_frame(codec.frame(0, [data], 1))[1]
        self.replies.append(messages[0])  # type: ignore[arg-type]


async def test_reply_too_large_for_a_frame_is_truncated_or_refused(
    bank: Bank, monkeypatch: pytest.MonkeyPatch
) -> None:
    recording_wire = RecordingWire()
    wire: Wire = recording_wire  # type: ignore[assignment]
    handler = CommandHandler(bank.nodes[1].node)
    monkeypatch.setattr(operator_module, "REPLY_BYTES_MAX", 200)
    handler.execute(wire, [Command(1, "accounts", {"limit": 1_000}), Command(2, "status")])
    accounts_reply, status_reply = recording_wire.replies
    assert accounts_reply.ok
    assert 0 < len(accounts_reply.body["accounts"]) < 30
    assert accounts_reply.body["next"] == accounts_reply.body["accounts"][-1][0]
    assert not status_reply.ok
    assert "too large" in status_reply.body["error"]
    views = [{"number": number, "slots": "x" * 50} for number in range(20)]
    monkeypatch.setattr(operator_module.inspect, "views", lambda _: {"views": views})
    handler.execute(wire, [Command(3, "views")])
    assert recording_wire.replies[-1].body["views"] == views[-2:]
    assert recording_wire.replies[-1].body["truncated"] is True


async def test_command_that_raises_gets_an_error_reply(bank: Bank, monkeypatch: pytest.MonkeyPatch) -> None:
    def raise_error(*_: object) -> None:
        raise KeyError("nobody thought of this")

    monkeypatch.setattr(operator_module.inspect, "log", raise_error)
    with pytest.raises(OperatorError, match="log: the command failed; the node's log has the reason"):
        await bank.call(1, "log")
    assert (await bank.call(1, "status"))["node"] == 1


async def test_commands_are_served_while_the_node_is_failed(tmp_path: Path) -> None:
    bank = Bank(topology(), tmp_path)
    bank.start(1)
    await bank.call(1, "fail")
    assert (await bank.call(1, "status"))["state"] == "failed"
    assert len((await bank.call(1, "accounts"))["accounts"]) == 30
    await bank.call(1, "recover")
    assert (await bank.call(1, "status"))["state"] == "up"
    await bank.close()
