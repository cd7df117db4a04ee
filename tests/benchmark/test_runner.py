"""The benchmark runner, and the audit that follows a run, tested against scripted fake nodes.

The fake bank has two clusters. Node 1 leads nodes 1 to 3, and node 4 leads nodes 4 to 6.
"""

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from consensus.benchmark.generator import LoadError
from consensus.benchmark.load import Load, Share
from consensus.benchmark.options import BenchOptions
from consensus.benchmark.runner import final_checks, run_bench
from consensus.client.admin_client import AdminClient
from consensus.client.results import ReadValues, TxResult
from consensus.core.bank.audit import AuditReport, to_document
from consensus.protocol.messages.client import Read, Status, Submit
from consensus.protocol.messages.control import Command, CommandReply
from consensus.protocol.topology_file import generate
from consensus.protocol.types import TxId
from consensus.supervisor.audit import _compare_replicas, audit
from tests.client.fake_node import SECRET, FakeBank, FakeNode, start_fake_bank


class FakeAdminReplies:
    """Answers admin commands on behalf of the fake nodes. Tests change the attributes to fake a defect.

    A *cut* is the consistent snapshot of all clusters in which an audit adds up the balances.
    """

    def __init__(self) -> None:
        self.applied_slot_by_node = dict.fromkeys(range(1, 7), 5)
        self.hash_by_node = dict.fromkeys(range(1, 7), "aa")
        self.total_by_node = dict.fromkeys(range(1, 7), 1_000)
        self.cut_total_by_cluster = {1: 1_000, 2: 1_000}

    def script(self, node: FakeNode, message: Any) -> list[Any] | None:
        if not isinstance(message, Command):
            return None
        applied_slot = self.applied_slot_by_node[node.id]
        leads = node.id in (1, 4)
        term = {"node": node.id, "incarnation": 1, "ballot": [1, 1], "established": leads}
        role = "leader" if leads else "follower"
        body = {
            "status": {**term, "role": role, "applied": applied_slot, "watermark": applied_slot},
            "hash": {"slot": applied_slot, "hash": self.hash_by_node[node.id]},
            "summary": {"total": self.total_by_node[node.id]},
            "cut": {},
            "audit": {
                "incarnation": 1,
                "serving": [],
                "retired": False,
                "last": 0,
                "report": self._audit_report(node, message),
            },
        }[message.name]
        return [CommandReply(message.id, True, body)]

    def _audit_report(self, node: FakeNode, message: Command) -> dict[str, Any]:
        cut_number = message.args.get("number", 1)
        report = AuditReport(
            cut_number,
            node.cluster,
            slot=5,
            accounts=100,
            balances=self.cut_total_by_cluster[node.cluster],
            prepared=[],
            committed=[],
        )
        return to_document(report)


@pytest.fixture
async def bank() -> AsyncIterator[FakeBank]:
    bank = await start_fake_bank(2)
    yield bank
    await bank.stop()


@pytest.fixture
def admin_replies(bank: FakeBank) -> FakeAdminReplies:
    """Make every node of the fake bank answer admin commands."""
    replies = FakeAdminReplies()
    for node in bank.nodes.values():
        node.script = replies.script
    return replies


async def test_each_client_has_one_operation_in_flight(
    bank: FakeBank, admin_replies: FakeAdminReplies
) -> None:
    result = await run_bench(bank.topology, SECRET, BenchOptions(clients=10, transactions=500, warmup_s=0.0))
    assert (result["committed"], result["unknown"]) == (500, 0)
    assert (result["conserved"], result["replicas_agree"]) == (True, True)
    assert result["throughput_tps"] > 0
    for leader in (bank.nodes[1], bank.nodes[4]):
        assert len(leader.hellos) == 2, "one socket for the load, one for the audit"
        assert max(len(submit.items) for submit in leader.submits()) == 5, "five clients per cluster"


class AnswerOnCloseConnection:
    """A connection that answers its last operation while it is being closed."""

    def __init__(self) -> None:
        self.callbacks: list[Any] = []

    def submit_nowait(self, legs: Any, on_done: Any, **_: Any) -> None:
        self.callbacks.append(on_done)

    async def close(self) -> None:
        unknown_result = TxResult(TxId(bytes(16), 1), "unknown", None, (1,), (), None, 0, 1.0)
        self.callbacks[-1](unknown_result)


async def test_cancelled_load_starts_no_more_operations() -> None:
    connections: list[AnswerOnCloseConnection] = []

    def dial(*_: object) -> AnswerOnCloseConnection:
        connections.append(AnswerOnCloseConnection())
        return connections[-1]

    options = BenchOptions(clients=2, duration_s=60.0, warmup_s=0.0)
    load = Load(generate(clusters=2, nodes=1, accounts=60), SECRET, options, Share(), dial)
    measure_task = asyncio.create_task(load.measure(0.0))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    measure_task.cancel()
    await load.close()
    assert [len(connection.callbacks) for connection in connections] == [1, 1]


async def test_each_client_can_have_a_separate_socket(
    bank: FakeBank, admin_replies: FakeAdminReplies, monkeypatch: pytest.MonkeyPatch
) -> None:
    # After a stall of 150 ms, a client rightly dials the followers to ask who leads.
    monkeypatch.setattr("consensus.client.delivery.cluster_channel.ClusterChannel.probe", lambda self: None)
    await run_bench(
        bank.topology, SECRET, BenchOptions(clients=6, connections=6, transactions=60, warmup_s=0.0)
    )
    # Each socket sends one hello. Every node has one audit socket, and each leader also has three clients.
    assert [len(node.hellos) for node in bank.nodes.values()] == [4, 1, 1, 4, 1, 1]
    assert max(len(submit.items) for submit in bank.nodes[1].submits()) == 1


async def test_read_only_load_submits_no_transactions(
    bank: FakeBank, admin_replies: FakeAdminReplies
) -> None:
    options = BenchOptions(clients=4, transactions=60, warmup_s=0.0, read_pct=100)
    result = await run_bench(bank.topology, SECRET, options)
    assert result["reads"] > 0
    assert result["committed"] == 0
    assert not any(isinstance(message, Submit) for message in bank.nodes[1].heard)
    assert any(isinstance(message, Read) for message in bank.nodes[1].heard)


async def test_audit_adds_up_the_totals_of_all_clusters(
    bank: FakeBank, admin_replies: FakeAdminReplies
) -> None:
    admin_replies.cut_total_by_cluster = {1: 900, 2: 1_100}
    async with AdminClient(bank.topology, SECRET) as admin_client:
        audit_result = await audit(admin_client)
        assert (audit_result["conserved"], audit_result["audit"]["total"]) == (True, 2_000)
        admin_replies.cut_total_by_cluster[2] = 1_099
        audit_result = await audit(admin_client)
    assert (audit_result["conserved"], audit_result["replicas_agree"]) == (False, True)
    assert (audit_result["audit"]["total"], audit_result["audit"]["expected_total"]) == (1_999, 2_000)


async def test_audit_detects_replicas_with_different_totals(
    bank: FakeBank, admin_replies: FakeAdminReplies
) -> None:
    admin_replies.total_by_node[5] = 999
    async with AdminClient(bank.topology, SECRET) as admin_client:
        audit_result = await audit(admin_client)
    assert (audit_result["conserved"], audit_result["replicas_agree"]) == (True, False)
    assert audit_result["audit"]["clusters"][1]["totals"] == [1000, 999, 1000]


async def test_audit_cannot_tell_if_a_cluster_is_down(
    bank: FakeBank, admin_replies: FakeAdminReplies
) -> None:
    for member in (4, 5, 6):
        await bank.nodes[member].stop()
    async with AdminClient(bank.topology, SECRET) as admin_client:
        audit_result = await audit(admin_client, timeout_s=1.2)
    assert (audit_result["conserved"], audit_result["audit"]["total"]) == (None, None)
    assert "cluster 2" in audit_result["audit"]["error"]


async def test_audit_detects_replicas_with_different_hashes(
    bank: FakeBank, admin_replies: FakeAdminReplies
) -> None:
    admin_replies.hash_by_node[3] = "bb"
    async with AdminClient(bank.topology, SECRET) as admin_client:
        audit_result = await audit(admin_client)
    assert (audit_result["conserved"], audit_result["replicas_agree"]) == (True, False)


async def test_replicas_that_never_reach_the_same_slot_are_not_compared(
    bank: FakeBank, admin_replies: FakeAdminReplies, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("consensus.benchmark.runner.audit", partial(audit, timeout_s=0.2))
    admin_replies.applied_slot_by_node[2] = 4
    async with AdminClient(bank.topology, SECRET) as admin_client:
        audit_result = await final_checks(admin_client)
    assert audit_result["replicas_agree"] is None and "not compared" in audit_result["notes"][-1]


class AbortingLeaders:
    """Makes the leaders abort the first ``aborts_per_transfer`` attempts of every transfer.

    ``attempts`` counts the attempts of each transfer. A transfer is identified by its legs, which are
    (payer, -amount, payee, amount).
    """

    def __init__(self, admin_replies: FakeAdminReplies, aborts_per_transfer: int, reason: Status) -> None:
        self.admin_replies = admin_replies
        self.aborts_per_transfer = aborts_per_transfer
        self.reason = reason
        self.attempts: Counter[tuple[int, ...]] = Counter()

    def script(self, node: FakeNode, message: Any) -> list[Any] | None:
        if not isinstance(message, Submit) or node.leader != node.id:
            return self.admin_replies.script(node, message)
        answers: list[Any] = []
        for item in message.items:
            self.attempts[item.legs] += 1
            status = 0 if self.attempts[item.legs] > self.aborts_per_transfer else int(self.reason)
            answers.append(node.commit(message, [item.number], status))
        return answers


def make_leaders_abort(
    bank: FakeBank,
    admin_replies: FakeAdminReplies,
    aborts_per_transfer: int,
    reason: Status = Status.LOCK_CONFLICT,
) -> AbortingLeaders:
    leaders = AbortingLeaders(admin_replies, aborts_per_transfer, reason)
    for node in bank.nodes.values():
        node.script = leaders.script
    return leaders


async def test_lock_conflicts_are_retried(bank: FakeBank, admin_replies: FakeAdminReplies) -> None:
    leaders = make_leaders_abort(bank, admin_replies, aborts_per_transfer=2)
    result = await run_bench(
        bank.topology, SECRET, BenchOptions(clients=1, transactions=6, warmup_s=0.0, amount_max=10**6)
    )
    assert (result["committed"], result["aborted"], result["transfers"]) == (6, {}, 6)
    assert (result["attempts"], result["retried"]) == (18, {"lock_conflict": 12})
    assert list(leaders.attempts.values()).count(3) >= 6


async def test_retries_stop_at_the_limit(bank: FakeBank, admin_replies: FakeAdminReplies) -> None:
    leaders = make_leaders_abort(bank, admin_replies, aborts_per_transfer=100, reason=Status.LOCK_TIMEOUT)
    options = BenchOptions(clients=1, transactions=2, warmup_s=0.0, retries=3, amount_max=10**6)
    result = await run_bench(bank.topology, SECRET, options)
    assert (result["committed"], result["aborted"]) == (0, {"lock_timeout": 2})
    assert (result["attempts"], result["retried"]) == (8, {"lock_timeout": 6})
    assert max(leaders.attempts.values()) == 4


async def test_insufficient_funds_are_not_retried(bank: FakeBank, admin_replies: FakeAdminReplies) -> None:
    make_leaders_abort(bank, admin_replies, aborts_per_transfer=100, reason=Status.INSUFFICIENT_FUNDS)
    result = await run_bench(bank.topology, SECRET, BenchOptions(clients=1, transactions=3, warmup_s=0.0))
    assert (result["aborted"], result["attempts"]) == ({"insufficient_funds": 3}, 3)
    assert result["longest_without_success_ms"] > 0


async def test_open_loop_measures_latency_from_the_scheduled_time(
    bank: FakeBank, admin_replies: FakeAdminReplies
) -> None:
    options = BenchOptions(clients=1, transactions=200, warmup_s=0.0, rate=1_000_000.0, arrivals="constant")
    result = await run_bench(bank.topology, SECRET, options)
    assert result["committed"] == 200
    # At this rate, all transfers are due at the start, but the single client sends them one at a time.
    # The last transfer therefore waits for almost the whole run, whatever the speed of the machine.
    assert result["latency_ms"]["max"] > 0.8 * 1e3 * result["duration_s"]


async def test_replay_sends_the_transfers_in_the_file(
    bank: FakeBank, admin_replies: FakeAdminReplies, tmp_path: Path
) -> None:
    file = tmp_path / "transfers.csv"
    file.write_text("time,from,to,amount\n0,1,2,5\n0.01,150,160,6\n0.02,3,170,7\n")
    result = await run_bench(bank.topology, SECRET, BenchOptions(clients=4, replay=str(file), warmup_s=5.0))
    assert (result["committed"], result["transfers"]) == (3, 3)
    assert result["by_kind"]["cross"]["latency_ms"]["mean"] is not None
    sent_legs = sorted(
        item.legs for node in (1, 4) for submit in bank.nodes[node].submits() for item in submit.items
    )
    # The legs of a transfer are (payer, -amount, payee, amount).
    assert sent_legs == [(1, -5, 2, 5), (3, -7, 170, 7), (150, -6, 160, 6)]


async def test_idle_time_does_not_count_as_time_without_success(
    bank: FakeBank, admin_replies: FakeAdminReplies, tmp_path: Path
) -> None:
    answer_delay_ms = 50

    def delay_transfers(node: FakeNode, message: Any) -> list[Any] | None:
        if isinstance(message, Submit):
            time.sleep(answer_delay_ms / 1e3)
        return admin_replies.script(node, message)

    bank.nodes[1].script = delay_transfers
    file = tmp_path / "transfers.csv"
    file.write_text("time,from,to,amount\n0,1,2,5\n0.3,1,2,5\n")
    result = await run_bench(bank.topology, SECRET, BenchOptions(clients=4, replay=str(file)))
    assert result["committed"] == 2
    # Only the wait for an answer counts, which is part of a transfer's latency. The idle time between the
    # two transfers does not. The 0.1 ms allow for rounding.
    assert answer_delay_ms <= result["longest_without_success_ms"] <= result["latency_ms"]["max"] + 0.1


@pytest.mark.parametrize(
    ("options", "option_name"),
    [
        (BenchOptions(clients=0), "clients"),
        (BenchOptions(clients=5, connections=6), "connections"),
        (BenchOptions(duration_s=0), "duration"),
        (BenchOptions(read_pct=101), "read-only"),
        (BenchOptions(cross_pct=-1), "cross-shard"),
        (BenchOptions(retries=1_000), "retries"),
        (BenchOptions(distribution="normal"), "distribution"),
        (BenchOptions(consistency="strong"), "consistency"),
    ],
)
async def test_invalid_option_is_refused_by_name(
    bank: FakeBank, options: BenchOptions, option_name: str
) -> None:
    with pytest.raises(LoadError, match=f"^{option_name}: must (not )?be"):
        await run_bench(bank.topology, SECRET, options)


async def test_unconfirmed_replica_states_are_not_reported() -> None:
    admin_client = AsyncMock(topology=generate(clusters=1, nodes=1, accounts=10))
    # The hashes and totals arrive, but the second query for the hashes, which confirms them, times out.
    admin_client.ask.side_effect = [{1: {"slot": 5, "hash": "aa"}}, {1: {"total": 100}}, TimeoutError]
    assert await _compare_replicas(admin_client, timeout_s=60.0) == []


async def test_missing_answer_is_no_disagreement() -> None:
    admin_client = AsyncMock(topology=generate(clusters=1, nodes=3, accounts=10))
    hashes = {node: {"slot": 5, "hash": "aa"} for node in (1, 2, 3)}
    admin_client.ask.side_effect = [hashes, {1: {"total": 100}}, hashes, TimeoutError]
    assert await _compare_replicas(admin_client, timeout_s=60.0) == []


async def test_etcd_refuses_to_read_an_unknown_account() -> None:
    pytest.importorskip("grpc")
    from consensus.benchmark.engines.etcd_client import EtcdClient

    connection = AsyncMock()
    connection.txn.return_value.responses = [Mock(response_range=Mock(kvs=[]))]
    client = EtcdClient(Mock(topology=generate(clusters=1, nodes=1, accounts=10)))
    client._round_robin = itertools.cycle([connection])
    reads: list[ReadValues] = []
    client.read_nowait((11,), reads.append)
    await client.close()
    assert [(read.outcome, read.reason) for read in reads] == [("refused", "unknown_account")]
