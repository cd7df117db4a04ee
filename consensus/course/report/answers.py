"""One filled-in case of the form, and the check that it is complete."""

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
        ok: the case has everything that the form asks for, and no error.
        wrong: a sentence for each error and each missing part.
        inputs: the commands and live nodes of a set, or the options of each load.
        sets: as ``manage.py testset --json`` prints them.
        benches: as ``manage.py bench --json`` prints them.
        reshard: the moves of PrintReshard, and the balances of some moved accounts afterwards.
        seconds: how long the case took.
        asks: the parts that the form asks for.
        bank: the clusters and nodes of its bank.
        notes: remarks about the run.
        tables: PrintBalance for each cluster, or PrintDB.
        views: PrintView: each NEW-VIEW with all its parameters, and in ``why`` its cause.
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
    """Set ``ok``: the case has no error, and no part of the form is missing."""
    is_present = {
        Part.BALANCES: bool(filled.tables) and all(map(_is_whole, filled.tables)),
        Part.DATABASE: bool(filled.tables) and all(map(_is_whole, filled.tables)),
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


def _is_whole(table: Table) -> bool:
    """Whether the table has accounts, and each has a balance on some node."""
    return bool(table.accounts) and all(
        any(row.balances[i] is not None for row in table.rows) for i in range(len(table.accounts))
    )


def _is_measured(filled: Filled) -> bool:
    metrics = [each["performance"] for each in filled.sets] + filled.benches
    return bool(metrics) and all(each["throughput_tps"] > 0 for each in metrics)
