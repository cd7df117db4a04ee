"""What the report form asks for, and when a case has it."""

from __future__ import annotations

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
from consensus.course.report.prints import Row, Table, accounts_by_cluster
from consensus.course.report.resharding import why_moved
from consensus.course.report.runner import plan_stages
from consensus.course.report.views import missing_view_errors, with_causes
from consensus.course.testset.parser import TestSet, parse
from consensus.course.testset.report import CommandResult
from consensus.protocol.topology_file import generate

BANK = generate(3, 3, 9_000, 10)


def set_of(commands: str, number: int = 1, live: str = "n1-n9") -> TestSet:
    rows = "".join(f'{number},"{command}",{live}\n' for command in commands.split())
    return parse(f"Set Number,Transactions,Live Nodes\n{rows}".encode())[0]


def ended(test_set: TestSet) -> list[CommandResult]:
    return [CommandResult(command.text, None, command.kind, "ok") for command in test_set.commands]


def test_there_are_fifteen_cases() -> None:
    assert [case.number for case in CASES] == list(range(1, 16))


def test_accounts_are_those_of_the_set_and_single_ones_between() -> None:
    found = accounts_by_cluster(set_of("(3001,3,1) (3003,3004,1) (9,3,1) F(n1)"), BANK)
    assert [(cluster.id, accounts) for cluster, accounts in found.items()] == [
        (1, [3, 9]), (2, [3001, 3002, 3003, 3004]),
    ]  # fmt: skip


def test_what_is_measured_runs_alone_and_sets_run_on_banks_that_they_fit() -> None:
    fives = set_of("(1,1801,1)", 15, "n1 n2 n3 n6 n7 n8 n11 n12 n13 n16 n17 n18 n21 n22 n23")
    sets = {number: set_of("(1,2,1)", number) for number in range(1, 11)} | {15: fives}
    found = [
        (str(stage.shape.size), stage.banks, [case.number for case in stage.cases])
        for stage in plan_stages(CASES, sets)
    ]
    assert found == [
        ("3 clusters of 3", 2, [1, 2, 3, 4, 5, 6, 7, 8, 9]),
        ("5 clusters of 5", 1, [15]),
        ("3 clusters of 3", 1, [10]),
        ("3 clusters of 3", 1, [11, 12, 13, 14]),
    ]


def test_a_case_without_something_that_the_form_asks_for_is_not_ok() -> None:
    case = Case(3, "", (Part.BALANCES, Part.VIEWS))
    table = Table([7], [Row(1, True, [None]), Row(2, False, [9])])
    filled = CaseResult(3, "", tables=[table])
    conclude(case, filled, 1.0)
    assert (filled.ok, filled.wrong) == (False, ["the form asks for PrintView, which is missing"])
    whole = CaseResult(3, "", tables=[table], views=[])
    conclude(case, whole, 1.0)
    assert whole.ok
    empty = CaseResult(3, "", tables=[Table([7], [Row(1, False, [None])])], views=[])
    conclude(case, empty, 1.0)
    assert empty.wrong == ["the form asks for PrintBalance, which is missing"]


def test_a_new_leader_has_a_cause() -> None:
    test_set = set_of("F(n7) F(n4) (1,2,1)", live="n1 n2 n4 n5 n7 n8 n9")
    views: list[dict[str, Any]] = [
        {"cluster": 1, "leader": 2},
        {"cluster": 3, "leader": 9},
        {"cluster": 3, "leader": 8},
    ]
    assert [view["why"] for view in with_causes(views, test_set, ended(test_set), BANK)] == [
        "n1 led before and did not fail: its heartbeats came late on a busy machine",
        "n7, which led before, failed",
        "n9 led before and did not fail: its heartbeats came late on a busy machine",
    ]
    assert missing_view_errors(views, test_set, ended(test_set), BANK) == []  # n4 left no majority behind
    assert missing_view_errors(views[:1], test_set, ended(test_set), BANK) == [
        "n7, which led cluster 3, failed, but no other node took over"
    ]


def rounds(*times_ms: float) -> list[Round]:
    return [Round(1_000, time, time) for time in times_ms]


@pytest.mark.parametrize(
    ("others", "differs", "said"),
    [
        ([0.5] * ROUNDS, True, "Reads at eventual were faster in each of 6 rounds"),
        ([2.0] * ROUNDS, True, "Reads at linearizable were faster in each of 6 rounds"),
        ([0.5] * (ROUNDS - 1) + [2.0], False, "No difference that 6 rounds show"),
        ([1.0] * ROUNDS, False, "No difference that 6 rounds show"),
    ],
)
def test_levels_differ_only_if_one_is_faster_each_time(others: list[float], differs: bool, said: str) -> None:
    found = compare_rounds({"linearizable": rounds(*[1.0] * ROUNDS), "eventual": rounds(*others)})
    assert found.differs is differs and found.text.startswith(said)


def test_a_report_of_the_first_release_can_still_be_written() -> None:
    latency = {"mean": 1.0, "p50": 1.0, "p95": 2.0, "p99": 2.0}
    row = {
        "command": "(1,2,1)", "level": None, "kind": "transfer", "outcome": "aborted", "resolved": None,
        "reason": "insufficient_funds", "balance": None, "latency_ms": 1.0,
    }  # fmt: skip
    found = {
        "set": 1, "live": [1, 2], "commands": [row], "balances": {"1": {"1": 10}}, "views": [], "notes": [],
        "performance": {"throughput_tps": 5.0, "latency_ms": latency},
    }  # fmt: skip
    bench = {"throughput_tps": 9.0, "latency_ms": latency, "committed": 7, "aborted": {}}
    case = {
        "case": 1, "title": "Old", "ok": True, "wrong": [], "inputs": [{"bench": "--clients 5"}],
        "sets": [found], "benches": [bench], "seconds": 1.0,
        "reshard": {"reason": "", "moved": 1, "moves": [[5, 1, 2]], "before_pct": 9.0, "predicted_pct": 1.0},
    }  # fmt: skip
    written = htmlfile.render_html({"cases": [case], "passed": 1, "commit": "", "machine": {}})
    assert "(5, c1, c2)" in written and "--clients 5" in written and "insufficient_funds" in written


async def test_a_form_that_is_cancelled_ends_although_its_load_fails_then(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    begun = asyncio.Event()

    @asynccontextmanager
    async def running(*args: Any) -> AsyncIterator[Any]:
        yield SimpleNamespace(topology=BANK)

    async def fill_load(*args: Any) -> None:
        assert not begun.is_set(), "another case begins"
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            raise ClientError("the client is closed")

    monkeypatch.setattr(runner, "start_temporary_bank", running)
    monkeypatch.setattr(runner, "fill_load", fill_load)
    listener = SimpleNamespace(begins=lambda case: None, ends=lambda filled: None)
    form = asyncio.create_task(runner.fill([CASES[10], CASES[13]], [], listener))
    async with asyncio.timeout(10):
        await begun.wait()
        form.cancel()
        with pytest.raises(asyncio.CancelledError):
            await form


def test_an_account_moves_for_the_transfers_that_went_across_clusters() -> None:
    transactions = [(1, 4001), (4001, 2), (4001, 4002), (5, 6), (4001, 7001)]
    moved = {4001: 1, 7001: 1}
    assert why_moved(transactions, 4001, moved, BANK) == (
        "of its 4 transfers 3 went across clusters, and 1 would now"
    )
