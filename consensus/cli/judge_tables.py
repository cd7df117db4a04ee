"""Prints the results of ``manage.py judge``: the marks of each program for each test set."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from consensus.course.judge.judging import Judged
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.protocol import nodes_text

NO_MARK: Final = "no mark, because the judge failed"


def show(console: Console, judged: Judged) -> None:
    for set_marks in judged.sets:
        score = f"{set_marks.marks} of {set_marks.of}" if set_marks.of else "not tested"
        heading = f"Set {set_marks.number}: {score}"
        console.print(f"\n[bold]{heading}[/bold]  {escape(set_marks.title)}")
        if set_marks.balances:
            console.print(_balance_table(set_marks))
        for sentence in set_marks.sentences():
            console.print(sentence, markup=False)
    if judged.failure:
        console.print(f"{NO_MARK}: {judged.failure}", markup=False)
        return
    console.print(f"\n[bold]{judged.marks} of {judged.of} marks[/bold]")
    for text in judged.untested:
        console.print(f"not tested: {text}", markup=False)
    for remark in judged.remarks:
        console.print(f"remark: {remark}", markup=False)


def _balance_table(set_marks: SetMarks) -> Table:
    """A table of the program's answers to ``PrintBalance``, next to the expected (*reference*) balances."""
    table = Table("account", "PrintBalance", "reference", box=None, header_style="bold")
    for account, printed_balances in set_marks.balances.items():
        expected_balances = set_marks.reference.get(account, {})
        expected_text = "the same" if printed_balances == expected_balances else nodes_text(expected_balances)
        table.add_row(str(account), nodes_text(printed_balances), expected_text)
    return table


def show_all(console: Console, programs: Sequence[Judged]) -> None:
    program_with_most_sets = max(programs, key=lambda judged: len(judged.sets))
    set_numbers = [set_marks.number for set_marks in program_with_most_sets.sets]
    table = Table(
        "program", *(f"set {number}" for number in set_numbers), "marks", box=None, header_style="bold"
    )
    for judged in programs:
        cells = [str(marks.marks) if marks.of else "–" for marks in judged.sets] or ["–"] * len(set_numbers)
        total = "no mark" if judged.failure else f"{judged.marks} of {judged.of}"
        table.add_row(escape(judged.program), *cells, total)
    console.print(table)
    names_by_untested: dict[str, list[str]] = {}
    for judged in programs:
        for text in judged.untested:
            names_by_untested.setdefault(text, []).append(judged.program)
        for remark in [f"{NO_MARK}: {judged.failure}"] if judged.failure else judged.remarks:
            console.print(f"{judged.program}: {remark}", markup=False)
    for text, names in names_by_untested.items():
        console.print(f"{', '.join(names)}: not tested: {text}", markup=False)
