"""Judges (grades) a student's bank program by running test sets on it, one after the other."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from consensus.course.judge.burst import Burst, BurstRun
from consensus.course.judge.limits import limited
from consensus.course.judge.marks import MARKS_MAX, SetMarks
from consensus.course.judge.program import OnLine, Program, ProgramError, Witness, running
from consensus.course.judge.recording import SetRecording
from consensus.course.judge.remarks import Remarks
from consensus.course.judge.set_run import ControlRequestError, Rules, SetRun
from consensus.course.report.filling import summary
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.commands import Command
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
        size, _remark = bank_for(test_set, self.size)
        return size

    def topology(self, size: BankSize) -> Topology:
        """The topology for ``size``, with the number of accounts rounded down so that it divides evenly."""
        accounts = self.accounts - self.accounts % max(size.clusters, 1)
        return generate(size.clusters, size.nodes, accounts, self.balance)


class Judged(msgspec.Struct):
    """The result of judging one program.

    ``marks`` is the program's score, and ``of`` is the maximum score. ``remarks`` point out flaws in the
    program's behaviour that cost no marks. If the judge itself has failed, ``failure`` says why, and there
    are no sets and no marks.
    """

    program: str
    sets: list[SetMarks] = []
    remarks: list[str] = []
    untested: list[str] = []
    failure: str = ""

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
        minutes: the time limit per program. Once it has passed, no further set begins.
        save: a function that saves the step-by-step recording of a set in which a mark was lost. Its first
            argument is the program's name, and it returns the file name to show to the user.
            If ``save`` is None, nothing is recorded.
        time_factor: stretches the time limits of requests and retries.
    """

    sets: Sequence[TestSet]
    bank: Bank
    again: Callable[[str, TestSet], str]
    memory_gb: float
    minutes: float
    save: Callable[[str, SetMarks, SetRecording], str] | None = None
    rules: Rules = Rules()
    time_factor: float = 1.0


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

    A program that loses marks before it has moved any money gets a trial: the simplest possible transfer. If
    that fails too, the other sets are not run, since each would take all its timeouts to end with no marks.
    """
    judged, remarks = Judged(name), Remarks()
    remaining_sets = deque(plan.sets)
    unanswered_resets = 0
    may_be_idle, is_trial_due = True, False
    skip_reason = ""
    deadline_s = time.monotonic() + 60 * plan.minutes

    def record_result(test_set: TestSet, marks: SetMarks) -> None:
        marks.again = plan.again(name, test_set)
        judged.sets.append(marks)
        on_set(marks)

    while remaining_sets and not skip_reason:
        size, must_restart = plan.bank.size_for(remaining_sets[0]), False
        try:
            async with (
                running(command, remarks, on_line, plan.time_factor) as program,
                limited(program, plan.memory_gb),
            ):
                while (
                    remaining_sets
                    and not (must_restart or skip_reason)
                    and plan.bank.size_for(remaining_sets[0]) == size
                ):
                    if is_trial_due:
                        trial = await _try_simplest_transfer(program, plan.bank.topology(size), plan.rules)
                        is_trial_due, may_be_idle, must_restart = False, False, bool(trial.ended)
                        if trial.forfeited:
                            skip_reason = (
                                "not run, because the program moves no money even in a new bank with all "
                                f"nodes live: {trial.lost[0]}"
                            )
                        continue
                    test_set = remaining_sets.popleft()
                    marks = await _judge_set(name, program, test_set, plan)
                    record_result(test_set, marks)
                    # A program is not required to replace a killed node process, so it is restarted.
                    must_restart = bool(marks.ended) or (isinstance(test_set, Burst) and test_set.killed > 0)
                    unanswered_resets = 0 if marks.began else unanswered_resets + 1
                    may_be_idle &= not marks.moved
                    is_trial_due = may_be_idle and marks.began and marks.marks < marks.of
                    if unanswered_resets == UNANSWERED_RESETS_MAX:
                        skip_reason = (
                            f"not run, because {UNANSWERED_RESETS_MAX} resets in a row got no answer"
                        )
                    elif time.monotonic() > deadline_s:
                        skip_reason = f"not run, because the program has used up its {plan.minutes:g} minutes"
        except ProgramError as error:
            skip_reason = str(error)
        except OSError as error:
            return Judged(name, failure=str(error))
    for test_set in remaining_sets:
        record_result(test_set, not_run(test_set, plan, skip_reason))
    judged.remarks = remarks.take()
    judged.untested = _untested(judged, plan)
    return judged


def not_run(test_set: TestSet, plan: Plan, reason: str) -> SetMarks:
    return SetMarks(test_set.number, title(test_set, plan.bank), max_marks(test_set), ended=reason)


async def _judge_set(name: str, program: Program, test_set: TestSet, plan: Plan) -> SetMarks:
    topology = plan.bank.topology(plan.bank.size_for(test_set))
    marks = SetMarks(test_set.number, title(test_set, plan.bank), max_marks(test_set))
    if not marks.of:
        marks.began = True
        marks.leave_untested("anything: there is no transfer and no read")
        return marks
    recording = None
    if plan.save is not None:
        program.witness = recording = SetRecording(name, topology, test_set.live, marks)
    await _run_set(program, test_set, topology, marks, plan.rules)
    program.witness = Witness()
    if plan.save is not None and recording is not None and marks.marks < marks.of:
        try:
            marks.recording = await asyncio.to_thread(plan.save, name, marks, recording)
        except OSError as error:
            program.remarks.add("the judge could not save a set", str(error))
    return marks


async def _run_set(
    program: Program, test_set: TestSet, topology: Topology, marks: SetMarks, rules: Rules
) -> None:
    started_s = time.monotonic()
    try:
        if isinstance(test_set, Burst):
            await BurstRun(program, test_set, topology, marks, rules).run()
        else:
            await SetRun(program, test_set, topology, marks, rules).run()
    except (ProgramError, ControlRequestError) as error:
        marks.ended = str(error)
        marks.errors = program.stderr_tail()
    marks.seconds = round(time.monotonic() - started_s, 1)
    marks.compute_marks()


async def _try_simplest_transfer(program: Program, topology: Topology, rules: Rules) -> SetMarks:
    command = Command("(1, 2, 1)", "transfer", line=0, column=0, accounts=(1, 2), amount=1)
    marks = SetMarks(0, "", of=1)
    await _run_set(program, TestSet(0, tuple(topology.nodes), [command], 0, 0), topology, marks, rules)
    return marks


def _untested(judged: Judged, plan: Plan) -> list[str]:
    numbers_by_text: dict[str, list[str]] = {}
    for marks in judged.sets:
        for text in marks.untested:
            numbers_by_text.setdefault(text, []).append(str(marks.number))
    texts = [
        f"{text} (set{'s' * (len(numbers) > 1)} {', '.join(numbers)})"
        for text, numbers in numbers_by_text.items()
    ]
    bursts = [test_set for test_set in plan.sets if isinstance(test_set, Burst)]
    if not bursts:
        texts.append("concurrent clients, and killed or paused processes: they are in the sets of --seed")
    elif not any(burst.killed for burst in bursts):
        texts.append("a killed and a paused process: no chosen set has them on a bank of this size")
    return texts


def title(test_set: TestSet, bank: Bank) -> str:
    """Describe a test set in one line.

    For a burst (a set with concurrent clients), the line does not mention the nodes to be killed or paused.
    """
    if isinstance(test_set, Burst):
        return f"{len(test_set.commands)} operations of {len(test_set.clients)} clients at the same time"
    return summary(test_set, bank.topology(bank.size_for(test_set)))


def max_marks(test_set: TestSet) -> int:
    """The marks that a set is worth: one for each transfer or read, up to ten.

    A burst, which is a set with concurrent clients, is worth one mark in total.
    """
    if isinstance(test_set, Burst):
        return 1
    return min(sum(not command.is_fault for command in test_set.commands), MARKS_MAX)
