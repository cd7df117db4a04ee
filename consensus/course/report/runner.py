"""Runs the cases of the course's report form on temporary banks.

Cases that only run a test set run in parallel. Cases whose performance is measured run alone.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from collections import deque
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Final, NamedTuple, Protocol

from consensus.benchmark.generator_pool import GeneratorError
from consensus.client.errors import ClientError, OperatorError
from consensus.course.report.answers import Filled, conclude
from consensus.course.report.cases import Case, Part
from consensus.course.report.filling import fill_load, fill_set
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology_file import generate
from consensus.redistribution.plans import PlanError, compile_first
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.ports import PortBusyError
from consensus.supervisor.temporary_bank import to_stderr, topology_of

ACCOUNTS: Final = 9_000
SIZE: Final = BankSize(3, 3)
BALANCE: Final = 10
LOAD_BALANCE: Final = 100_000
"""Initial balance for loads, so that no transfer aborts for lack of money."""
PARALLEL_BANKS: Final = 2
"""Number of banks that run concurrently. While one waits for a deadline, the other can use the CPU."""

_CASE_ERRORS: Final = (
    StartError, FolderError, PortBusyError, OperatorError, ClientError, GeneratorError, PlanError,
    TimeoutError, OSError,
)  # fmt: skip


class Listener(Protocol):
    """Notified when each case begins and ends."""

    def begins(self, case: Case) -> None: ...

    def ends(self, filled: Filled) -> None: ...


class Shape(NamedTuple):
    """The size and the initial balance of a bank that several cases can share."""

    size: BankSize
    balance: int


class Stage(NamedTuple):
    """A group of cases that may run concurrently, on ``banks`` banks of the same shape."""

    shape: Shape
    banks: int
    cases: list[Case]


async def fill(
    cases: Sequence[Case], sets: Iterable[TestSet], listener: Listener, accounts: int = ACCOUNTS
) -> list[Filled]:
    """Run the cases, possibly out of order, and return their results in the given order.

    ``accounts`` is the number of accounts in each bank. Errors, such as a bank failing to start, are recorded
    in the result of the affected case.

    Raises:
        TopologyError: a bank cannot have this many accounts.
    """
    form = _Form({test_set.number: test_set for test_set in sets}, accounts, listener)
    runnable = [case for case in cases if form.can_run(case)]
    planned = stages(runnable, form.sets)
    for stage in planned:
        generate(*stage.shape.size, accounts, stage.shape.balance)  # only to validate the size
    compiling = asyncio.create_task(_compile_partitioner(runnable))
    try:
        for stage in planned:
            if any(case.measured for case in stage.cases):
                await compiling
            await form.run_stage(stage)
    finally:
        compiling.cancel()
    return [form.filled[case.number] for case in cases]


async def _compile_partitioner(cases: Sequence[Case]) -> None:
    """Compile the partitioner in the background if a load needs it. The result is cached on disk."""
    if any(case.load is not None and Part.RESHARD in case.parts for case in cases):
        with suppress(PlanError):  # the first plan fails for the same reason and reports it
            await compile_first(to_stderr)


def stages(cases: Iterable[Case], sets: dict[int, TestSet]) -> list[Stage]:
    """Order the cases: first the sets, grouped by the size of their bank, then each measured case alone."""
    together: dict[Shape, list[Case]] = {}
    alone: dict[Shape, list[Case]] = {}
    for case in cases:
        shape = Shape(SIZE, LOAD_BALANCE)
        if case.load is None:
            size, _remark = bank_for(sets[case.number], SIZE)
            shape = Shape(size, BALANCE)
        (alone if case.measured else together).setdefault(shape, []).append(case)
    return [
        *(Stage(shape, min(PARALLEL_BANKS, len(group)), group) for shape, group in together.items()),
        *(Stage(shape, 1, group) for shape, group in alone.items()),
    ]


class _Form:
    """Runs the cases and collects the filled-in ones."""

    def __init__(self, sets: dict[int, TestSet], accounts: int, listener: Listener) -> None:
        self.sets = sets
        self.filled: dict[int, Filled] = {}
        self._accounts = accounts
        self._listener = listener

    def can_run(self, case: Case) -> bool:
        """Whether the file has the set that a case needs; if not, the case is filled in as failed."""
        if case.load is not None or case.number in self.sets:
            return True
        set_numbers = ", ".join(map(str, self.sets))
        self._fail(case, f"the file has no set {case.number}; it has {set_numbers}", time.monotonic())
        return False

    async def run_stage(self, stage: Stage) -> None:
        """Run the cases of a stage; each of its banks takes the next waiting case."""
        waiting = deque(stage.cases)
        async with asyncio.TaskGroup() as group:
            for _ in range(stage.banks):
                group.create_task(self._run_cases(waiting, stage.shape))

    async def _run_cases(self, waiting: deque[Case], shape: Shape) -> None:
        while waiting:  # after an error, a new bank takes the next case
            case, began = None, time.monotonic()
            try:
                async with running(shape, self._accounts) as bank:
                    while waiting:
                        case, began = waiting.popleft(), time.monotonic()
                        await self._fill(case, bank, began)
                        case = None
            except _CASE_ERRORS as error:
                _raise_if_cancelled()
                if case is None and waiting:  # the bank did not start, so the next case takes the error
                    case = waiting.popleft()
                if case is not None:
                    self._fail(case, str(error) or type(error).__name__, began)

    async def _fill(self, case: Case, bank: LocalBank, began: float) -> None:
        self._listener.begins(case)
        filled = Filled(case.number, case.title, asks=list(case.parts))
        clusters = bank.topology.clusters
        filled.bank = str(BankSize(len(clusters), len(clusters[0].members)))
        if case.load is not None:
            await fill_load(case, case.load, bank, filled)
        else:
            test_set = self.sets[case.number]
            _size, remark = bank_for(test_set, SIZE)
            if remark:
                filled.notes.append(remark)
            await fill_set(case, test_set, bank, filled)
        self._end(case, filled, began)

    def _fail(self, case: Case, cause: str, began: float) -> None:
        self._end(case, Filled(case.number, case.title, wrong=[cause], asks=list(case.parts)), began)

    def _end(self, case: Case, filled: Filled, began: float) -> None:
        conclude(case, filled, time.monotonic() - began)
        self.filled[case.number] = filled
        self._listener.ends(filled)


def _raise_if_cancelled() -> None:
    """Raise CancelledError if this task was cancelled, so that the case is not blamed for the error."""
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError


@asynccontextmanager
async def running(shape: Shape, accounts: int) -> AsyncIterator[LocalBank]:
    """Start a bank in a temporary folder; it is stopped and deleted at the end.

    Raises:
        StartError, PortBusyError, FolderError, OSError: the bank did not start; the text says why.
    """
    topology = topology_of(*shape.size, accounts, shape.balance)
    with tempfile.TemporaryDirectory(prefix="paxos-bank-", ignore_cleanup_errors=True) as folder:
        async with LocalBank(topology, folder) as bank:
            yield bank
