"""The runner of test sets, against a fake bank: ordering, concurrency, unknown outcomes and the report.

In a test set, ``(1, 2, 5)`` transfers 5 from account 1 to account 2, and ``(1)`` or ``(1,)`` reads account 1.
``F(n3)`` makes node 3 fail, ``R(n3)`` recovers it, and ``LF`` makes the leader fail. These three commands are
*barriers*: they wait until the live replicas have applied the earlier transfers.

A transfer is *answered* once its client has a final outcome. Otherwise its outcome is *unknown*, and the
runner tries to *resolve* it later by asking the bank.
"""

import asyncio
from typing import Any

import pytest

from consensus.client.admin_client import AdminClient
from consensus.client.delivery.routing import Directory
from consensus.client.results import ReadValues, TxResult
from consensus.course.testset import runner
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.report import CommandResult, performance
from consensus.protocol.messages.client import Level, Outcome
from consensus.protocol.topology_file import generate
from consensus.protocol.types import Ballot, TxId

TOPOLOGY = generate()
ALL_NODES = "[" + ", ".join(f"n{node}" for node in TOPOLOGY.nodes) + "]"


def make_set(*commands: str, live: str = ALL_NODES) -> TestSet:
    rows = "".join(f',"{command}",\n' for command in commands)
    return parse(f'Set Number,Transactions,Live Nodes\n1,,"{live}"\n{rows}'.encode())[0]


class FakeAdminClient:
    """Stands in for the admin client and the nodes behind it. :class:`FakeClient` advances their slots."""

    def __init__(self) -> None:
        self.topology = TOPOLOGY
        self.calls: list[tuple[int, str]] = []
        self.applied_slot_by_node = dict.fromkeys(TOPOLOGY.nodes, 0)
        self.last_slot_by_cluster = dict.fromkeys(TOPOLOGY.cluster_by_id, 0)
        self.locks: dict[int, list[str]] = {}
        self.views: dict[int, list[dict[str, Any]]] = {}
        self.awaited_leaders: dict[int, int] = {}
        self.hold_calls: list[tuple[list[int], float, int]] = []
        """For each call of :meth:`hold`: its nodes, its span, and the length of ``calls`` at that time."""

    async def call(self, node: int, name: str, **args: Any) -> Any:
        self.calls.append((node, name))

    async def ask(self, nodes: Any, name: str, **args: Any) -> dict[int, Any]:
        if name == "accounts":
            assert len(args["ids"]) <= 10_000, "a real node rejects a request for more accounts"
            # The second field is the balance. It differs by node, so that a test can tell the nodes apart.
            return {
                node: {"accounts": [[account, 10 * node, 1, 0] for account in args["ids"]]} for node in nodes
            }
        if name == "locks":
            return {
                node: {"locks": [{"account": 1, "tx": tx} for tx in self.locks.get(node, [])]}
                for node in nodes
            }
        return {node: {"views": self.views.get(node, [])} for node in nodes}

    async def statuses(self, nodes: Any, timeout_s: float) -> dict[int, Any]:
        return {node: self.status(node) for node in nodes}

    def status(self, node: int) -> dict[str, Any]:
        cluster = TOPOLOGY.cluster_by_node[node]
        failed_nodes = {other for other, name in self.calls if name == "fail"}
        leader = next((other for other in cluster.members if other not in failed_nodes), 0)
        return {
            "role": "leader" if node == leader else "follower",
            "established": True,
            "ballot": [1, leader],
            "queue": 0,
            "proposed": self.last_slot_by_cluster[cluster.id],
            "watermark": self.last_slot_by_cluster[cluster.id],
            "applied": self.applied_slot_by_node[node],
        }

    async def hold(self, nodes: Any, span_s: float) -> None:
        """Record a request to suspend elections. A span of 0 ends the suspension."""
        self.hold_calls.append((list(nodes), span_s, len(self.calls)))

    async def wait_led_by(self, leaders: dict[int, int], timeout_s: float) -> None:
        self.awaited_leaders = leaders


class FakeClient:
    """Commits each transfer after a short delay, unless the test has scripted another outcome.

    The number in a transfer's id is its sender's account.
    """

    def __init__(self, admin: FakeAdminClient) -> None:
        self.directory = Directory(TOPOLOGY)
        self.admin = admin
        self.accounts_in_progress: list[int] = []
        self.concurrent_groups: list[set[int]] = []
        """For each finished request: the first accounts of all requests that were in progress then."""
        self.request_log: list[tuple[int, ...]] = []
        """In order of starting: (sender, receiver, amount), (account,) to read, (-sender,) to resolve."""
        self.scripted_outcomes: dict[int, str] = {}
        """Outcomes by a request's first account. The key ``-sender`` gives the outcome of resolving."""
        self.resolved_senders: list[int] = []
        self.lagging_nodes: set[int] = set()
        """Nodes that do not apply transfers. All other nodes apply them immediately."""
        self.reads: list[tuple[Level, int, tuple[int, ...]]] = []

    async def ready(self, timeout_s: float) -> None:
        return None

    async def submit(self, legs: tuple[int, ...], **_: Any) -> TxResult:
        sender, _, receiver, amount = legs
        clusters = self.directory.clusters_of(legs)
        await self._simulate_request(sender, (sender, receiver, amount))
        outcome = self.scripted_outcomes.get(sender, "committed")
        return self._result(TxId(bytes(16), sender), clusters, legs, outcome)

    def _result(self, tx_id: TxId, clusters: Any, legs: Any, outcome: str) -> TxResult:
        stored_outcome = None
        if outcome in ("committed", "aborted"):
            self.admin.last_slot_by_cluster[clusters[0]] += 1
            slot = self.admin.last_slot_by_cluster[clusters[0]]
            stored_outcome = Outcome(int(outcome == "aborted"), slot, 0, Ballot(1, 1), ())
            for node in TOPOLOGY.cluster_by_id[clusters[0]].members:
                if node not in self.lagging_nodes:
                    self.admin.applied_slot_by_node[node] = slot
        reason = None if outcome == "committed" else "why"
        return TxResult(tx_id, outcome, reason, clusters, legs, stored_outcome, 0, 2.0)

    async def read(self, accounts: Any, level: Level, **fields: Any) -> ReadValues:
        self.reads.append((level, fields["bound_ms"], fields["versions"]))
        await self._simulate_request(accounts[0], tuple(accounts))
        if self.scripted_outcomes.get(accounts[0]) == "refused":
            return ReadValues("refused", "unavailable", 1, 0, {}, 0, 5.0)
        # Every account has version 1 and balance 7.
        return ReadValues("ok", None, 1, 0, {accounts[0]: (1, 7)}, 0, 1.0)

    async def resolve(self, tx_id: TxId, **_: Any) -> TxResult:
        self.resolved_senders.append(tx_id.number)
        self.request_log.append((-tx_id.number,))
        return self._result(tx_id, (1,), (), self.scripted_outcomes.get(-tx_id.number, "committed"))

    async def _simulate_request(self, account: int, log_entry: tuple[int, ...]) -> None:
        self.request_log.append(log_entry)
        self.accounts_in_progress.append(account)
        await asyncio.sleep(0.005)
        self.concurrent_groups.append(set(self.accounts_in_progress))
        self.accounts_in_progress.remove(account)


class FakeBank:
    def __init__(self) -> None:
        self.admin = FakeAdminClient()
        self.client = FakeClient(self.admin)

    async def run(self, test_set: TestSet) -> Any:
        return await runner._Run(self.admin, self.client, test_set, 1.0).run()  # type: ignore[arg-type]


async def test_commands_on_different_accounts_run_concurrently() -> None:
    bank = FakeBank()
    await bank.run(make_set("(1, 2, 1)", "(3, 4, 1)", "(5,)"))
    assert {1, 3, 5} in bank.client.concurrent_groups


async def test_commands_that_share_an_account_run_in_order() -> None:
    bank = FakeBank()
    await bank.run(make_set("(1, 2, 1)", "(2, 3, 1)", "(3,)", "(4, 1, 1)"))
    assert bank.client.request_log[0] == (1, 2, 1)
    assert bank.client.request_log.index((2, 3, 1)) < bank.client.request_log.index((3,))
    assert not any(
        {1, 2} <= group or {2, 3} <= group or {1, 4} <= group for group in bank.client.concurrent_groups
    )
    assert {2, 4} in bank.client.concurrent_groups, (
        "the transfers from 2 and 4 wait only for the first transfer"
    )


async def test_the_first_live_node_of_each_cluster_leads_before_the_first_command() -> None:
    """Until then, elections are suspended on the other nodes. A cluster without a majority is skipped."""
    bank = FakeBank()
    await bank.run(make_set("(1, 2, 1)", live="[n2, n3, n4, n5, n9]"))
    assert bank.admin.awaited_leaders == {1: 2, 2: 4}  # by cluster
    fail_call_count = len(TOPOLOGY.nodes) - 5  # one call for each node that is not live
    # Elections resume first on n2, which must replace n1 as leader, and then on all nodes.
    assert bank.admin.hold_calls == [([2], 0, fail_call_count), (list(TOPOLOGY.nodes), 0, fail_call_count)]


async def test_fail_and_recover_are_barriers() -> None:
    bank = FakeBank()
    report = await bank.run(make_set("(1, 2, 1)", "F(n9)", "(3, 4, 1)", "R(n9)", "(5, 6, 1)"))
    assert all(len(group) == 1 for group in bank.client.concurrent_groups)
    assert bank.admin.calls == [(9, "fail"), (9, "recover")]
    assert [row.outcome for row in report.commands] == ["committed", "ok", "committed", "ok", "committed"]


async def test_barrier_waits_until_live_replicas_have_applied_answered_transfers() -> None:
    bank = FakeBank()
    bank.client.lagging_nodes = {3}
    run_task = asyncio.create_task(bank.run(make_set("(1, 2, 1)", "F(n1)")))
    await asyncio.sleep(0.05)
    assert bank.admin.calls == []
    bank.admin.applied_slot_by_node[3] = 1
    report = await run_task
    assert (bank.admin.calls, report.notes) == ([(1, "fail")], [])


async def test_barrier_waits_until_other_clusters_release_locks_of_answered_transfers() -> None:
    bank = FakeBank()
    # Node 6 holds locks for the set's transfer (number 1) and for an unrelated one (number 99).
    bank.admin.locks = {6: [str(TxId(bytes(16), 1)), str(TxId(bytes(16), 99))]}
    run_task = asyncio.create_task(bank.run(make_set("(1, 3001, 1)", "F(n1)")))
    await asyncio.sleep(0.05)
    assert bank.admin.calls == []
    bank.admin.locks = {6: [str(TxId(bytes(16), 99))]}  # the barrier ignores the unrelated lock
    report = await run_task
    assert (bank.admin.calls, report.notes) == ([(1, "fail")], [])


async def test_barrier_timeout_is_noted_in_the_report(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "SETTLE_TIMEOUT_S", 0.05)
    bank = FakeBank()
    bank.client.lagging_nodes = {3}
    report = await bank.run(make_set("(1, 2, 1)", "F(n1)"))
    assert any("before F(n1)" in note for note in report.notes)


async def test_failed_replicas_are_not_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(runner, "SETTLE_TIMEOUT_S", 0.05)
    bank = FakeBank()
    bank.client.lagging_nodes = {3}
    report = await bank.run(make_set("(1, 2, 1)", live="[n1, n2]"))
    assert report.notes == []
    assert sorted(bank.admin.calls) == [(node, "fail") for node in range(3, 10)]


async def test_unknown_outcome_is_resolved_when_a_node_recovers() -> None:
    bank = FakeBank()
    bank.client.scripted_outcomes = {1: "unknown", -1: "aborted"}
    report = await bank.run(make_set("F(n2)", "F(n3)", "(1, 2, 1)", "R(n2)", "(1, 2, 1)"))
    first_transfer = report.commands[2]
    assert (first_transfer.outcome, first_transfer.resolved, first_transfer.reason) == (
        "unknown",
        "aborted",
        "why",
    )
    # The first transfer is resolved at R(n2), and the second at the end of the set.
    assert bank.client.request_log == [(1, 2, 1), (-1,), (1, 2, 1), (-1,)]


async def test_unknown_outcome_stays_unresolved_without_a_majority() -> None:
    bank = FakeBank()
    bank.client.scripted_outcomes = {1: "unknown"}
    report = await bank.run(make_set("F(n2)", "F(n3)", "(1, 2, 1)"))
    assert (report.commands[2].outcome, report.commands[2].resolved) == ("unknown", None)
    assert bank.client.resolved_senders == []


async def test_json_report_has_the_expected_fields() -> None:
    bank = FakeBank()
    view = {"number": 1, "slot": 4, "ballot": [2, 2], "leader": 2, "watermark": 3, "checkpoint": 0}
    bank.admin.views = {2: [{**view, "slots": [{"slot": 4}, {"slot": 5}]}]}
    bank.client.scripted_outcomes = {3004: "refused"}
    report_json = (await bank.run(make_set("(21, 700, 2)", "(21,)", "(3004,)"))).to_json()
    assert report_json["commands"][0] == {
        "command": "(21, 700, 2)",
        "level": "linearizable",
        "kind": "transfer",
        "outcome": "committed",
        "resolved": None,
        "reason": None,
        "balance": None,
        "latency_ms": 2.0,
    }
    assert [row["balance"] for row in report_json["commands"]] == [None, 7, None]
    assert report_json["balances"]["21"] == {"1": 10, "2": 20, "3": 30}
    assert report_json["balances"]["3004"] == {"4": 40, "5": 50, "6": 60}
    assert report_json["views"] == [{**view, "cluster": 1, "slots": 2}]
    assert report_json["performance"]["latency_ms"] == {"mean": 1.5, "p50": 1.0, "p99": 2.0}


def test_performance_counts_only_answered_commands() -> None:
    rows = [
        CommandResult("a", None, "transfer", "committed", latency_ms=1.0, answered=True),
        CommandResult("b", None, "transfer", "aborted", latency_ms=3.0, answered=True),
        CommandResult("c", None, "transfer", "unknown", latency_ms=5000.0),
    ]
    statistics = performance(rows, 0.5)
    assert statistics == {"throughput_tps": 2.0, "latency_ms": {"mean": 2.0, "p50": 1.0, "p99": 3.0}}
    assert performance([], 0.0)["latency_ms"]["mean"] is None


async def test_reads_use_their_consistency_level() -> None:
    bank = FakeBank()
    report = await bank.run(
        make_set("(7)", "(7, ryw)", "(7, bounded)", "(7, eventual)", "(7, lease)", "(9, ryw)")
    )
    bound_ms_by_level_and_versions = {
        (level, versions): bound_ms for level, bound_ms, versions in bank.client.reads
    }
    assert bound_ms_by_level_and_versions == {
        (Level.LINEARIZABLE, ()): 0,
        (Level.RYW, (1,)): 0,
        (Level.BOUNDED, ()): 1_000,
        (Level.EVENTUAL, ()): 0,
        (Level.LEASE, ()): 0,
        (Level.RYW, (0,)): 0,
    }
    assert [row.level for row in report.commands][:3] == ["linearizable", "ryw", "bounded"]


async def test_invalid_transfers_are_refused_and_valid_ones_still_run() -> None:
    bank = FakeBank()
    test_set = make_set("(5, 6, 0)", "(5, 5, 1)", "(5, 6, -2)", "(5, 6, 1)")
    report = await bank.run(test_set)
    assert [row.outcome for row in report.commands] == ["refused", "refused", "refused", "committed"]
    assert [str(row.reason).split(":")[0] for row in report.commands[:3]] == ["amount", "receiver", "amount"]
    assert bank.client.request_log == [(5, 6, 1)]


async def test_nonexistent_nodes_are_noted_in_the_report() -> None:
    bank = FakeBank()
    report = await bank.run(make_set("(1, 2, 1)", "F(n12)", "LF", live=ALL_NODES[:-1] + ", n10, n11]"))
    assert report.notes == ["this bank has no n10, n11"]
    assert report.live == list(TOPOLOGY.nodes)
    assert [row.outcome for row in report.commands] == ["committed", "refused", "refused"]
    assert [row.reason for row in report.commands[1:]] == [
        "this bank has no n12",
        "LF needs a bank of one cluster with a leader",
    ]


async def test_reason_names_the_cluster_that_has_no_majority() -> None:
    bank = FakeBank()
    bank.client.scripted_outcomes = {1: "refused", 2: "unknown"}
    report = await bank.run(make_set("F(n2)", "F(n3)", "(1)", "(2, 3001, 1)", "(5, eventual)"))
    no_majority_reason = "cluster 1 has no majority (n1 of n1-n3)"
    assert [row.reason for row in report.commands[2:]] == [no_majority_reason, no_majority_reason, None]
    assert report.commands[4].balance == 7


async def test_balances_are_complete_when_they_need_several_requests(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("consensus.course.testset.prints.ASKED_MAX", 2)
    report = await FakeBank().run(make_set("(1, 2, 1)", "(3, 4, 1)", "(5)"))
    assert list(report.balances) == ["1", "2", "3", "4", "5"]
    assert all(len(balance_by_node) == 3 for balance_by_node in report.balances.values())


async def test_cancelled_run_resumes_elections(monkeypatch: pytest.MonkeyPatch) -> None:
    """If elections stayed suspended, a cluster could not replace a leader that fails afterwards."""
    admin_calls: list[tuple[str, dict[str, Any]]] = []
    reset_started = asyncio.Event()

    class HangingAdminClient(AdminClient):
        async def reset(self, timeout_s: float = 15.0, hold_s: float = 0.0) -> int:
            admin_calls.append(("reset", {"hold_s": hold_s}))
            reset_started.set()
            await asyncio.Event().wait()
            return 1

        async def hold(self, nodes: Any, span_s: float) -> None:
            admin_calls.append(("hold", {"span_s": span_s}))

    monkeypatch.setattr(runner, "AdminClient", HangingAdminClient)
    run_task = asyncio.create_task(runner.SetRunner(TOPOLOGY, "secret").run(make_set("(1)")))
    await reset_started.wait()
    run_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await run_task
    assert admin_calls == [("reset", {"hold_s": runner.ELECTION_HOLD_S}), ("hold", {"span_s": 0})]
