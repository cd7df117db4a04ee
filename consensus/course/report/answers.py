"""The result of one case of the course's report form, and the check that it is complete.

PrintBalance, PrintDB, PrintView and PrintReshard are the course's names for outputs that the form requests.
"""

from __future__ import annotations

from typing import Any

import msgspec

from consensus.course.report.cases import Case, Part
from consensus.course.report.levels import Comparison
from consensus.course.report.prints import Table
from consensus.course.report.reasons import Reasons


class Filled(msgspec.Struct):
    """The result of a case.

    Attributes:
        case, title: number and name of the case.
        ok: whether the case has everything that the form asks for, and no error.
        wrong: a sentence for each error and each missing part.
        inputs: the commands and live nodes of a set, or the options of each benchmark.
        sets: the reports of its test sets, in the format of ``manage.py testset --json``.
        benches: the results of its benchmarks, in the format of ``manage.py bench --json``.
        reshard: the account moves that PrintReshard lists, and the balances of some moved accounts
            afterwards.
        seconds: how long the case took.
        asks: the parts that the form asks for.
        bank: the clusters and nodes of its bank.
        notes: remarks about the run.
        tables: PrintBalance for each cluster, or PrintDB.
        views: each new leader's NEW-VIEW message with all its parameters, and its cause in ``why``.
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


def conclude(case: Case, filled: Filled, seconds: float) -> None:
    """Record the duration and any missing parts of the form, and set ``ok`` if nothing is wrong."""
    is_present = {
        Part.BALANCES: bool(filled.tables) and all(map(_is_complete, filled.tables)),
        Part.DATABASE: bool(filled.tables) and all(map(_is_complete, filled.tables)),
        Part.VIEWS: filled.views is not None,
        Part.REASONS: filled.reasons is not None,
        Part.RESHARD: filled.reshard is not None and bool(filled.reshard["balances"]),
        Part.PERFORMANCE: _is_measured(filled),
        Part.LEVELS: filled.levels is not None,
    }
    if not filled.wrong:
        filled.wrong = [
            f"the form asks for {part}, which is missing" for part in case.parts if not is_present[part]
        ]
    filled.seconds = round(seconds, 1)
    filled.ok = not filled.wrong


def _is_complete(table: Table) -> bool:
    """Whether the table has accounts, and each has a balance on some node."""
    return bool(table.accounts) and all(
        any(row.balances[i] is not None for row in table.rows) for i in range(len(table.accounts))
    )


def _is_measured(filled: Filled) -> bool:
    metrics = [result["performance"] for result in filled.sets] + filled.benches
    return bool(metrics) and all(result["throughput_tps"] > 0 for result in metrics)
