"""Runs the cases of the course's report form on temporary banks.

A case runs either a test set or a benchmark load. Cases whose performance is measured run one at a time. The
other cases run in parallel.
"""

import asyncio
import time
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from typing import Final, NamedTuple, Protocol

from consensus.benchmark.generator_pool import GeneratorError
from consensus.client.errors import ClientError, OperatorError
from consensus.course.report.answers import CaseResult, conclude
from consensus.course.report.cases import Case, Part
from consensus.course.report.filling import fill_load, fill_set
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology_file import generate
from consensus.redistribution.plans import PlanError, compile_first
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.ports import PortBusyError
from consensus.supervisor.temporary_bank import private_bank, to_stderr, topology_of

ACCOUNTS: Final = 9_000
DEFAULT_BANK_SIZE: Final = BankSize(3, 3)
TEST_SET_BALANCE: Final = 10
LOAD_BALANCE: Final = 100_000
"""Initial balance of each account for benchmark loads, so that no transfer aborts for lack of money."""
PARALLEL_BANKS: Final = 2
"""Number of banks that run concurrently.

While one waits for a command's deadline, the other can use the CPU.
"""

_CASE_ERRORS: Final = (
    StartError, FolderError, PortBusyError, OperatorError, ClientError, GeneratorError, PlanError,
    TimeoutError, OSError,
)  # fmt: skip


class Listener(Protocol):
    def begins(self, case: Case) -> None: ...

    def ends(self, filled: CaseResult) -> None: ...


class Shape(NamedTuple):
    size: BankSize
    balance: int


class Stage(NamedTuple):
    shape: Shape
    banks: int
    cases: list[Case]


async def fill(
    cases: Sequence[Case], sets: Iterable[TestSet], listener: Listener, accounts: int = ACCOUNTS
) -> list[CaseResult]:
    """Run the cases, possibly out of order, and return their results in the given order.

    ``accounts`` is the number of accounts in each bank. Errors, such as a bank failing to start, are recorded
    in the result of the affected case.
    """
    form_runner = _FormRunner({test_set.number: test_set for test_set in sets}, accounts, listener)
    runnable_cases = [case for case in cases if form_runner.can_run(case)]
    planned_stages = plan_stages(runnable_cases, form_runner.sets)
    for stage in planned_stages:
        generate(*stage.shape.size, accounts, stage.shape.balance)  # raises if the size is invalid
    compile_task = asyncio.create_task(_compile_partitioner(runnable_cases))
    try:
        for stage in planned_stages:
            if any(case.is_measured for case in stage.cases):
                await compile_task  # compiling must not slow down a measurement
            await form_runner.run_stage(stage)
    finally:
        compile_task.cancel()
    return [form_runner.result_by_case_number[case.number] for case in cases]


async def _compile_partitioner(cases: Sequence[Case]) -> None:
    if any(case.load is not None and Part.RESHARD in case.parts for case in cases):
        # If compiling fails, the case that reshards fails for the same reason and reports the error.
        with suppress(PlanError):
            await compile_first(to_stderr)


def plan_stages(cases: Iterable[Case], sets: dict[int, TestSet]) -> list[Stage]:
    parallel_cases: dict[Shape, list[Case]] = {}
    measured_cases: dict[Shape, list[Case]] = {}
    for case in cases:
        shape = Shape(DEFAULT_BANK_SIZE, LOAD_BALANCE)
        if case.load is None:
            size, _remark = bank_for(sets[case.number], DEFAULT_BANK_SIZE)
            shape = Shape(size, TEST_SET_BALANCE)
        cases_by_shape = measured_cases if case.is_measured else parallel_cases
        cases_by_shape.setdefault(shape, []).append(case)
    return [
        *(Stage(shape, min(PARALLEL_BANKS, len(group)), group) for shape, group in parallel_cases.items()),
        *(Stage(shape, 1, group) for shape, group in measured_cases.items()),
    ]


class _FormRunner:
    def __init__(self, sets: dict[int, TestSet], accounts: int, listener: Listener) -> None:
        self.sets = sets
        self.result_by_case_number: dict[int, CaseResult] = {}
        self._accounts = accounts
        self._listener = listener

    def can_run(self, case: Case) -> bool:
        if case.load is not None or case.number in self.sets:
            return True
        set_numbers = ", ".join(map(str, self.sets))
        self._record_failure(
            case, f"the file has no set {case.number}; it has {set_numbers}", time.monotonic()
        )
        return False

    async def run_stage(self, stage: Stage) -> None:
        """Run a group of cases on ``stage.banks`` temporary banks. A free bank takes the next case."""
        waiting_cases = deque(stage.cases)
        async with asyncio.TaskGroup() as group:
            for _ in range(stage.banks):
                group.create_task(self._run_cases(waiting_cases, stage.shape))

    async def _run_cases(self, waiting_cases: deque[Case], shape: Shape) -> None:
        while waiting_cases:  # after an error, a new bank is started for the remaining cases
            case, started_at = None, time.monotonic()
            try:
                async with start_temporary_bank(shape, self._accounts) as bank:
                    while waiting_cases:
                        case, started_at = waiting_cases.popleft(), time.monotonic()
                        await self._run_case(case, bank, started_at)
                        case = None
            except _CASE_ERRORS as error:
                _raise_if_cancelled()
                if case is None and waiting_cases:  # the bank did not start, so fail the next case
                    case = waiting_cases.popleft()
                if case is not None:
                    self._record_failure(case, str(error) or type(error).__name__, started_at)

    async def _run_case(self, case: Case, bank: LocalBank, started_at: float) -> None:
        self._listener.begins(case)
        filled = CaseResult(case.number, case.title, bank=str(BankSize.of(bank.topology)))
        if case.load is not None:
            await fill_load(case, case.load, bank, filled)
        else:
            test_set = self.sets[case.number]
            _size, remark = bank_for(test_set, DEFAULT_BANK_SIZE)
            if remark:
                filled.notes.append(remark)
            await fill_set(case, test_set, bank, filled)
        self._record_result(case, filled, started_at)

    def _record_failure(self, case: Case, cause: str, started_at: float) -> None:
        self._record_result(case, CaseResult(case.number, case.title, wrong=[cause]), started_at)

    def _record_result(self, case: Case, filled: CaseResult, started_at: float) -> None:
        conclude(case, filled, time.monotonic() - started_at)
        self.result_by_case_number[case.number] = filled
        self._listener.ends(filled)


def _raise_if_cancelled() -> None:
    """Raise CancelledError if this task was cancelled.

    Call this after catching an error. If the cancellation has caused the error, the form's case has not
    failed.
    """
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


def start_temporary_bank(shape: Shape, accounts: int) -> AbstractAsyncContextManager[LocalBank]:
    return private_bank(topology_of(*shape.size, accounts, shape.balance), report=lambda _: None)
