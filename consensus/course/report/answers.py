"""The result of one case of the course's report form, and the check that it is complete."""

from typing import Any

import msgspec

from consensus.course.report.cases import Case, Part
from consensus.course.report.levels import Comparison
from consensus.course.report.prints import Table
from consensus.course.report.reasons import Reasons


class CaseResult(msgspec.Struct):
    """One filled-in case of the form.

    Attributes:
        ok: whether the case has everything that the form asks for, and no error.
        wrong: the error messages, a sentence for each error or missing part.
        inputs: the commands and live nodes of the test set, or the options of each benchmark.
        sets: the reports of its test sets, in the format of ``manage.py testset --json``.
        benches: the results of its benchmarks, in the format of ``manage.py bench --json``.
        reshard: the account moves that PrintReshard lists, and the balances of some moved accounts
            afterwards.
        bank: the size of the bank that it ran on, such as "3 clusters of 3".
        tables: the tables of balances: one from PrintBalance for each cluster, or one from PrintDB.
        views: the output of PrintView, which is the NEW-VIEW message of each new leader. The key ``why``
            holds the cause of the leader change.
        reasons: explanations for the outcome of each command and each balance.
        levels: the comparison of two consistency levels.
    """

    case: int
    title: str
    ok: bool = False
    wrong: list[str] = []
    inputs: list[dict[str, Any]] = []
    sets: list[dict[str, Any]] = []
    benches: list[dict[str, Any]] = []
    reshard: dict[str, Any] | None = None
    seconds: float = 0.0
    asks: list[str] = []
    bank: str = ""
    notes: list[str] = []
    tables: list[Table] = []
    views: list[dict[str, Any]] | None = None
    reasons: Reasons | None = None
    levels: Comparison | None = None


def conclude(case: Case, filled: CaseResult, seconds: float) -> None:
    """Record what a case asks for and how long it took, and set ``ok``.

    If the case has no error yet, each missing part is recorded as an error.
    """
    has_complete_tables = bool(filled.tables) and all(map(_is_complete, filled.tables))
    is_present = {
        Part.BALANCES: has_complete_tables,
        Part.DATABASE: has_complete_tables,
        Part.VIEWS: filled.views is not None,
        Part.REASONS: filled.reasons is not None,
        Part.RESHARD: filled.reshard is not None and bool(filled.reshard["balances"]),
        Part.PERFORMANCE: _has_performance_figures(filled),
        Part.LEVELS: filled.levels is not None,
    }
    if not filled.wrong:
        filled.wrong = [
            f"the form asks for {part}, which is missing" for part in case.parts if not is_present[part]
        ]
    filled.asks, filled.seconds = list(case.parts), round(seconds, 1)
    filled.ok = not filled.wrong


def _is_complete(table: Table) -> bool:
    return bool(table.accounts) and all(
        any(row.balances[i] is not None for row in table.rows) for i in range(len(table.accounts))
    )


def _has_performance_figures(filled: CaseResult) -> bool:
    measurements = [set_report["performance"] for set_report in filled.sets] + filled.benches
    return bool(measurements) and all(measurement["throughput_tps"] > 0 for measurement in measurements)
