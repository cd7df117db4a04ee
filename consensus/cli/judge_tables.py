"""Prints the results of ``manage.py judge``: the marks (points) of each program for each test set."""

from __future__ import annotations

from collections.abc import Sequence

from rich.console import Console
from rich.markup import escape
from rich.table import Table

from consensus.course.judge.judging import Judged
from consensus.course.judge.marks import SetMarks
from consensus.course.judge.protocol import nodes_text


def show(console: Console, judged: Judged) -> None:
    """Print the marks of each set, the program's balances next to the expected ones, and each lost mark."""
    for marks in judged.sets:
        console.print(
            f"\n[bold]Set {marks.number}: {marks.marks} of {marks.of}[/bold]  {escape(marks.title)}"
        )
        if marks.balances:
            console.print(_balances(marks))
        for sentence in marks.sentences():
            console.print(sentence, markup=False)
    console.print(f"\n[bold]{judged.marks} of {judged.of} marks[/bold]")
    for remark in judged.remarks:
        console.print(f"remark: {remark}", markup=False)


def _balances(marks: SetMarks) -> Table:
    """A table of the balances that the program printed (PrintBalance) and the expected ones."""
    table = Table("account", "PrintBalance", "reference", box=None, header_style="bold")
    for account, printed in marks.balances.items():
        reference = marks.reference.get(account, {})
        expected = "the same" if printed == reference else nodes_text(reference)
        table.add_row(str(account), nodes_text(printed), expected)
    return table


def show_all(console: Console, programs: Sequence[Judged]) -> None:
    """Print a row for each program, with a column for each set."""
    with_most_sets = max(programs, key=lambda judged: len(judged.sets))
    set_numbers = [set_marks.number for set_marks in with_most_sets.sets]
    table = Table(
        "program", *(f"set {number}" for number in set_numbers), "marks", box=None, header_style="bold"
    )
    for judged in programs:
        cells = [str(set_marks.marks) for set_marks in judged.sets] or ["–"] * len(set_numbers)
        table.add_row(escape(judged.program), *cells, f"{judged.marks} of {judged.of}")
    console.print(table)
    for judged in programs:
        for remark in judged.remarks:
            console.print(f"{judged.program}: {remark}", markup=False)
