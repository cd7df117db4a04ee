"""Judges (grades) a student's bank program by running test sets on it, one after the other.

Each set is worth some *marks* (points), and each wrong answer costs one. A *burst* is a set with concurrent
clients.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from consensus.course.judge.burst import Burst
from consensus.course.judge.burst_run import BurstRun
from consensus.course.judge.limits import limited
from consensus.course.judge.marks import MARKS_MAX, SetMarks
from consensus.course.judge.program import OnLine, Program, ProgramError, running
from consensus.course.judge.recording import SetRecording
from consensus.course.judge.remarks import Remarks
from consensus.course.judge.set_run import ControlRequestError, SetRun
from consensus.course.report.filling import summary
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology import Topology
from consensus.protocol.topology_file import generate

UNANSWERED_RESETS_MAX: Final = 2
"""After this many consecutive sets whose opening ``reset`` request is not answered, the rest are skipped."""


class Bank(msgspec.Struct, frozen=True):
    """The bank that the program is asked to run: its default size, number of accounts and initial balance.

    A set may need another size, for example because it names nodes that the default size lacks. The number of
    accounts then stays the same, apart from rounding.
    """

    size: BankSize
    accounts: int
    balance: int

    def size_for(self, test_set: TestSet) -> BankSize:
        """The size of the bank that a set runs on."""
        size, _remark = bank_for(test_set, self.size)
        return size

    def topology(self, size: BankSize) -> Topology:
        """The topology for ``size``, with the number of accounts rounded down so that it divides evenly.

        Raises:
            TopologyError: the size, the number of accounts or the balance is out of range.
        """
        accounts = self.accounts - self.accounts % max(size.clusters, 1)
        return generate(size.clusters, size.nodes, accounts, self.balance)


class Judged(msgspec.Struct):
    """The result of judging one program.

    ``marks`` is the program's score, and ``of`` is the maximum score. ``remarks`` point out flaws in the
    program's behaviour that cost no marks.
    """

    program: str
    sets: list[SetMarks] = []
    remarks: list[str] = []

    @property
    def marks(self) -> int:
        return sum(set_marks.marks for set_marks in self.sets)

    @property
    def of(self) -> int:
        return sum(set_marks.of for set_marks in self.sets)


class Plan(msgspec.Struct, frozen=True):
    """The sets and limits that programs are judged with.

    Attributes:
        again: a function that returns the command line for rerunning a set, given the program's name.
        memory_gb: the memory limit for all of a program's processes combined.
        minutes: the time limit per program. Once it has passed, no further set begins.
        save: a function that saves the step-by-step recording of a set in which a mark was lost. Its first
            argument is the program's name, and it returns the file name to show to the user.
            If ``save`` is None, nothing is recorded.
    """

    sets: Sequence[TestSet]
    bank: Bank
    again: Callable[[str, TestSet], str]
    memory_gb: float
    minutes: float
    save: Callable[[str, SetMarks, SetRecording], str] | None = None


async def judge(
    name: str,
    command: Sequence[str],
    plan: Plan,
    on_set: Callable[[SetMarks], None] = lambda marks: None,
    on_line: OnLine = lambda direction, line: None,
) -> Judged:
    """Run each set on the program.

    The program is restarted after a set that ended early or killed a node. It is also restarted when the bank
    size changes. The ``reset`` request for the new size is then the program's first, and so it gets the
    longer timeout of a first reset.

    Args:
        name: the program's display name.
        command: the program and its arguments.
        plan: the sets and limits.
        on_set: called after each set.
        on_line: called with each line that is sent or received.
    """
    judged, remarks = Judged(name), Remarks()
    remaining_sets = deque(plan.sets)
    unanswered_resets = 0
    skip_reason = ""
    deadline_s = time.monotonic() + 60 * plan.minutes

    def record_result(test_set: TestSet, marks: SetMarks) -> None:
        marks.again = plan.again(name, test_set)
        judged.sets.append(marks)
        on_set(marks)

    while remaining_sets and not skip_reason:
        size, must_restart = plan.bank.size_for(remaining_sets[0]), False
        try:
            async with running(command, remarks, on_line) as program, limited(program, plan.memory_gb):
                while (
                    remaining_sets
                    and not (must_restart or skip_reason)
                    and plan.bank.size_for(remaining_sets[0]) == size
                ):
                    test_set = remaining_sets.popleft()
                    marks = await _judge_set(name, program, test_set, plan)
                    record_result(test_set, marks)
                    # A program is not required to replace a killed node process, so it is restarted.
                    has_killed_node = isinstance(test_set, Burst) and test_set.killed > 0
                    has_ended_early, was_reset_answered = bool(marks.ended), marks.began
                    must_restart = has_ended_early or has_killed_node
                    unanswered_resets = 0 if was_reset_answered else unanswered_resets + 1
                    if unanswered_resets == UNANSWERED_RESETS_MAX:
                        skip_reason = (
                            f"not run, because {UNANSWERED_RESETS_MAX} resets in a row got no answer"
                        )
                    elif time.monotonic() > deadline_s:
                        skip_reason = f"not run, because the program has used up its {plan.minutes:g} minutes"
        except ProgramError as error:
            skip_reason = str(error)
    for test_set in remaining_sets:
        skipped_marks = SetMarks(test_set.number, title="", of=max_marks(test_set), ended=skip_reason)
        record_result(test_set, skipped_marks)
    judged.remarks = remarks.take()
    return judged


async def _judge_set(name: str, program: Program, test_set: TestSet, plan: Plan) -> SetMarks:
    topology = plan.bank.topology(plan.bank.size_for(test_set))
    marks = SetMarks(test_set.number, title(test_set, topology), max_marks(test_set))
    recording = None
    if plan.save is not None:
        program.witness = recording = SetRecording(name, topology, test_set.live, marks)
    started_s = time.monotonic()
    try:
        if isinstance(test_set, Burst):
            await BurstRun(program, test_set, topology, marks).run()
        else:
            await SetRun(program, test_set, topology, marks).run()
    except (ProgramError, ControlRequestError) as error:
        marks.ended = str(error)
        marks.errors = program.stderr_tail()
    marks.seconds = round(time.monotonic() - started_s, 1)
    marks.compute_marks()
    if plan.save is not None and recording is not None and marks.marks < marks.of:
        marks.recording = await asyncio.to_thread(plan.save, name, marks, recording)
    return marks


def title(test_set: TestSet, topology: Topology) -> str:
    """Describe a set in one line."""
    if not isinstance(test_set, Burst):
        return summary(test_set, topology)
    text = f"{len(test_set.commands)} operations of {len(test_set.clients)} clients at the same time"
    if test_set.killed:
        text += f"; n{test_set.killed} is killed and n{test_set.paused} is paused"
    return text


def max_marks(test_set: TestSet) -> int:
    """A set is worth one mark per command, up to ten; a burst is worth one mark in total."""
    return 1 if isinstance(test_set, Burst) else min(max(len(test_set.commands), 1), MARKS_MAX)
