"""The marks that a student's program earns on a test set, with the details of each lost mark."""

from typing import Any, Final

import msgspec

MARKS_MAX: Final = 10
NOT_RUN: Final = "not run"
"""The prefix of ``SetMarks.ended``, the reason why a set ended early, for a set that never started."""
AFTERWARDS: Final = "after the set"
"""The ``Lost.place`` of a mark that is lost in the checks which follow the set's commands."""


class Lost(msgspec.Struct, frozen=True, omit_defaults=True):
    """A lost mark, described by the wrong answer that caused it.

    Attributes:
        place: where in the set it occurred, such as ``command 3`` or ``after the set``.
        command: the command as written in the test file, or the name of a check such as ``PrintDB``.
        possible: what a correct bank answers.
        came: what the program answered.
        at_us: when the answer arrived, in UTC microseconds. 0 stands for the program's most recent answer.
    """

    place: str
    command: str
    possible: str
    came: str
    at_us: int = 0

    def __str__(self) -> str:
        return f"{self.place}, {self.command}: expected {self.possible}; the program answered {self.came}"


class SetMarks(msgspec.Struct):
    """The result of a set.

    Each wrong answer costs one mark. A set that ends early or is forfeited gets none.

    Attributes:
        of: the maximum score, as in "7 of 10"; 0 if the set could show nothing, neither right nor wrong.
        began: whether the program answered the ``reset`` request that opens the set.
        ended: why the set ended early; empty if it did not.
        errors: the last lines of standard error, if the set ended early.
        balances: what the program printed, as account → node → balance.
        reference: the expected balances, in the same form.
        views: the elections that the program reported in answer to the PrintView command.
        recording: a file that shows the set step by step; empty if there is none.
        moved: whether a transfer was seen to move money.
        forfeited: why the right answers earn nothing; empty if they count.
        untested: what the set should have tested but could not, and why.
    """

    number: int
    title: str
    of: int
    marks: int = 0
    lost: list[Lost] = []
    began: bool = False
    ended: str = ""
    errors: list[str] = []
    balances: dict[int, dict[int, int]] = {}
    reference: dict[int, dict[int, int]] = {}
    views: list[dict[str, Any]] = []
    seconds: float = 0.0
    again: str = ""
    recording: str = ""
    moved: bool = False
    forfeited: str = ""
    untested: list[str] = []

    def compute_marks(self) -> None:
        self.marks = 0 if self.ended or self.forfeited else max(0, self.of - len(self.lost))

    def leave_untested(self, reason: str) -> None:
        """Take the set out of the score and out of the maximum."""
        self.of = 0
        self.untested.append(reason)

    def sentences(self) -> list[str]:
        """Lines that say why marks were lost and how to rerun the set; none if it earned full marks."""
        recording_hint = f"; step by step in {self.recording}" if self.recording else ""
        lines = [f"set {self.number}, {lost_mark}{recording_hint}" for lost_mark in self.lost]
        if self.forfeited:
            lines.append(f"set {self.number} gets no marks: {self.forfeited}")
        if self.ended:
            verb = "was" if self.ended.startswith(NOT_RUN) else "ended early:"
            lines.append(f"set {self.number} {verb} {self.ended}{recording_hint}")
            lines += [f"  standard error: {line}" for line in self.errors]
        if lines and self.again:
            lines.append(f"to see it again: {self.again}")
        return lines
