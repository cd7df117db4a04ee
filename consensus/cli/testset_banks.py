"""Starts temporary banks for ``manage.py testset``.

Test sets may need banks of different sizes. One bank runs at a time, and is replaced when the next set does
not fit it.
"""

from __future__ import annotations

from contextlib import AsyncExitStack
from types import TracebackType
from typing import Any, Self

from consensus.cli.shell.local import LocalBackend, local_backend
from consensus.course.testset.banks import BankSize, bank_for
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.supervisor.temporary_bank import private_bank, topology_of


class AutoSizingBackend:
    """A shell back end that starts a bank of the right size for each test set.

    All other methods of :class:`~consensus.cli.shell.backend.Backend` are forwarded to the current bank.

    Args:
        chosen_size: the size that the user chose. It is used for every set that fits it.
        accounts, balance: accounts of every bank, and their initial balance.
        deadline_s: the deadline of a test set's commands.
    """

    def __init__(self, chosen_size: BankSize, accounts: int, balance: int, deadline_s: float) -> None:
        self._chosen_size = chosen_size
        self._accounts = accounts
        self._balance = balance
        self._deadline_s = deadline_s
        self._exit_stack = AsyncExitStack()
        self._running_size: BankSize | None = None
        self._backend: LocalBackend

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._exit_stack.aclose()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._backend, name)

    async def prepare(self, test_set: TestSet) -> str:
        """Make sure that a bank fitting the set is running; returns a note if its size was adjusted.

        Raises:
            TopologyError: the sizes are out of range or do not fit together.
            StartError, PortBusyError, FolderError, OSError: the bank did not start.
        """
        size, remark = bank_for(test_set, self._chosen_size)
        if size != self._running_size:
            await self._exit_stack.aclose()  # stops the previous bank
            self._running_size = None
            topology = topology_of(size.clusters, size.nodes, self._accounts, self._balance)
            bank = await self._exit_stack.enter_async_context(private_bank(topology))
            self._backend = await self._exit_stack.enter_async_context(
                local_backend(topology, bank.secret, self._deadline_s)
            )
            self._running_size = size
        return remark

    async def run_set(self, test_set: TestSet) -> SetReport:
        """Run a set on a bank that fits it.

        Raises:
            BackendError: the set could not be run.
        """
        remark = await self.prepare(test_set)
        report = await self._backend.run_set(test_set)
        if remark:
            report.notes.insert(0, remark)
        return report
