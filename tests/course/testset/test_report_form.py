"""Filling in the course's report form.

The form has numbered *cases*. Each case runs a test set or a load, and asks for certain outputs, such as
balances (PrintBalance) or *views*, which are the terms of leaders (PrintView).

In a test set, ``(1,2,4)`` transfers 4 from account 1 to account 2, and ``F(n7)`` makes node 7 fail.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from consensus.client.errors import ClientError
from consensus.course.report import htmlfile, runner
from consensus.course.report.answers import CaseResult, conclude
from consensus.course.report.cases import CASES, Case, Part
from consensus.course.report.levels import ROUNDS, Round, compare_rounds
from consensus.course.report.prints import Row, Table, accounts_by_cluster, why_moved
from consensus.course.report.reasons import missing_view_errors, with_causes
from consensus.course.report.runner import plan_stages
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.report import CommandResult
from consensus.protocol.topology_file import generate

TOPOLOGY = generate(clusters=3, nodes=3, accounts=9_000, balance=10)


def make_set(commands: str, number: int = 1, live: str = "n1-n9") -> TestSet:
    rows = "".join(f'{number},"{command}",{live}\n' for command in commands.split())
    return parse(f"Set Number,Transactions,Live Nodes\n{rows}".encode())[0]


def ok_results(test_set: TestSet) -> list[CommandResult]:
    return [CommandResult(command.text, None, command.kind, "ok") for command in test_set.commands]


def test_there_are_fifteen_cases() -> None:
    assert [case.number for case in CASES] == list(range(1, 16))


def test_tables_list_the_accounts_of_the_set_and_fill_small_gaps() -> None:
    listed_accounts = accounts_by_cluster(make_set("(3001,3,1) (3003,3004,1) (9,3,1) F(n1)"), TOPOLOGY)
    assert [(cluster.id, accounts) for cluster, accounts in listed_accounts.items()] == [
        (1, [3, 9]), (2, [3001, 3002, 3003, 3004]),
    ]  # fmt: skip


def test_measured_cases_run_alone_and_sets_run_on_banks_that_fit() -> None:
    # These live nodes fit only five clusters of five.
    set_15 = make_set("(1,1801,1)", 15, "n1 n2 n3 n6 n7 n8 n11 n12 n13 n16 n17 n18 n21 n22 n23")
    sets = {number: make_set("(1,2,1)", number) for number in range(1, 11)} | {15: set_15}
    stages = [
        (str(stage.shape.size), stage.banks, [case.number for case in stage.cases])
        for stage in plan_stages(CASES, sets)
    ]
    assert stages == [  # bank size, number of banks that run in parallel, case numbers
        ("3 clusters of 3", 2, [1, 2, 3, 4, 5, 6, 7, 8, 9]),
        ("5 clusters of 5", 1, [15]),
        ("3 clusters of 3", 1, [10]),
        ("3 clusters of 3", 1, [11, 12, 13, 14]),
    ]


def test_case_that_lacks_a_required_output_is_not_ok() -> None:
    case = Case(3, "", (Part.BALANCES, Part.VIEWS))
    table = Table(accounts=[7], rows=[Row(1, down=True, balances=[None]), Row(2, down=False, balances=[9])])
    result_without_views = CaseResult(3, "", tables=[table])
    conclude(case, result_without_views, 1.0)
    assert (result_without_views.ok, result_without_views.wrong) == (
        False,
        ["the form asks for PrintView, which is missing"],
    )
    complete_result = CaseResult(3, "", tables=[table], views=[])
    conclude(case, complete_result, 1.0)
    assert complete_result.ok
    result_without_balances = CaseResult(
        3, "", tables=[Table(accounts=[7], rows=[Row(1, down=False, balances=[None])])], views=[]
    )
    conclude(case, result_without_balances, 1.0)
    assert result_without_balances.wrong == ["the form asks for PrintBalance, which is missing"]


def test_leader_changes_are_explained_and_missing_ones_reported() -> None:
    test_set = make_set("F(n7) F(n4) (1,2,1)", live="n1 n2 n4 n5 n7 n8 n9")
    views: list[dict[str, Any]] = [
        {"cluster": 1, "leader": 2},
        {"cluster": 3, "leader": 9},
        {"cluster": 3, "leader": 8},
    ]
    assert [view["why"] for view in with_causes(views, test_set, ok_results(test_set), TOPOLOGY)] == [
        "n1 led before and did not fail: its heartbeats came late on a busy machine",
        "n7, which led before, failed",
        "n9 led before and did not fail: its heartbeats came late on a busy machine",
    ]
    # Cluster 2 needs no new view, because it has no majority after n4 fails.
    assert missing_view_errors(views, test_set, ok_results(test_set), TOPOLOGY) == []
    assert missing_view_errors(views[:1], test_set, ok_results(test_set), TOPOLOGY) == [
        "n7, which led cluster 3, failed, but no other node took over"
    ]


def make_rounds(*latencies_ms: float) -> list[Round]:
    return [Round(throughput_tps=1_000, p50_ms=latency, p99_ms=latency) for latency in latencies_ms]


@pytest.mark.parametrize(
    ("eventual_latencies_ms", "differs", "expected_text"),
    [
        ([0.5] * ROUNDS, True, "Reads at eventual were faster in each of 6 rounds"),
        ([2.0] * ROUNDS, True, "Reads at linearizable were faster in each of 6 rounds"),
        ([0.5] * (ROUNDS - 1) + [2.0], False, "No difference that 6 rounds show"),
        ([1.0] * ROUNDS, False, "No difference that 6 rounds show"),
    ],
)
def test_consistency_levels_differ_only_if_one_is_faster_in_every_round(
    eventual_latencies_ms: list[float], differs: bool, expected_text: str
) -> None:
    comparison = compare_rounds(
        {"linearizable": make_rounds(*[1.0] * ROUNDS), "eventual": make_rounds(*eventual_latencies_ms)}
    )
    assert comparison.differs is differs and comparison.text.startswith(expected_text)


def test_report_data_from_the_first_release_still_renders() -> None:
    latency = {"mean": 1.0, "p50": 1.0, "p95": 2.0, "p99": 2.0}
    row = {
        "command": "(1,2,1)", "level": None, "kind": "transfer", "outcome": "aborted", "resolved": None,
        "reason": "insufficient_funds", "balance": None, "latency_ms": 1.0,
    }  # fmt: skip
    set_report = {
        "set": 1, "live": [1, 2], "commands": [row], "balances": {"1": {"1": 10}}, "views": [], "notes": [],
        "performance": {"throughput_tps": 5.0, "latency_ms": latency},
    }  # fmt: skip
    bench = {"throughput_tps": 9.0, "latency_ms": latency, "committed": 7, "aborted": {}}
    case = {
        "case": 1, "title": "Old", "ok": True, "wrong": [], "inputs": [{"bench": "--clients 5"}],
        "sets": [set_report], "benches": [bench], "seconds": 1.0,
        "reshard": {"reason": "", "moved": 1, "moves": [[5, 1, 2]], "before_pct": 9.0, "predicted_pct": 1.0},
    }  # fmt: skip
    html = htmlfile.render_html({"cases": [case], "passed": 1, "commit": "", "machine": {}})
    assert "(5, c1, c2)" in html and "--clients 5" in html and "insufficient_funds" in html


async def test_cancellation_stops_the_form_even_if_the_load_then_raises(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    load_started = asyncio.Event()

    @asynccontextmanager
    async def start_fake_bank(*args: Any) -> AsyncIterator[Any]:
        yield SimpleNamespace(topology=TOPOLOGY)

    async def fill_load(*args: Any) -> None:
        assert not load_started.is_set(), "a second case started after the cancellation"
        load_started.set()
        try:
            await asyncio.Event().wait()
        finally:
            raise ClientError("the client is closed")

    monkeypatch.setattr(runner, "start_temporary_bank", start_fake_bank)
    monkeypatch.setattr(runner, "fill_load", fill_load)
    listener = SimpleNamespace(begins=lambda case: None, ends=lambda result: None)
    load_cases = [CASES[10], CASES[13]]
    form_task = asyncio.create_task(runner.fill(load_cases, [], listener))
    async with asyncio.timeout(10):
        await load_started.wait()
        form_task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await form_task


def test_account_move_is_explained_by_its_cross_cluster_transfers() -> None:
    transactions = [(1, 4001), (4001, 2), (4001, 4002), (5, 6), (4001, 7001)]
    new_cluster_by_account = {4001: 1, 7001: 1}
    assert why_moved(transactions, 4001, new_cluster_by_account, TOPOLOGY) == (
        "of its 4 transfers 3 went across clusters, and 1 would now"
    )
