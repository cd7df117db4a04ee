"""The banks on which test sets run: a private one, or the live bank.

The live bank is reset before each set, and all its faults are healed afterwards.
"""

import asyncio
import contextlib
import os
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final, Protocol

import msgspec
from django.conf import settings

from bankweb.observatory import recordings
from bankweb.observatory.live import live_feed
from bankweb.orchestration import actions
from bankweb.orchestration.bank import topology as live_topology
from bankweb.rest.problems import Problem
from bankweb.testsets.files import Sizes
from bankweb.testsets.stills import title_of
from consensus.cli.shell.backend import Backend
from consensus.cli.shell.local import local_backend
from consensus.client.errors import OperatorError
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.course.testset.runner import SetRunner
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.scenarios.recording import BankRecording
from consensus.supervisor.folder import cause_of
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.ports import free_ports
from consensus.supervisor.temporary_bank import private_bank, without_settings
from consensus.trace.events import TraceError

RECORDING_PREFIX: Final = "testset-"
RECORDINGS_MAX: Final = 20
"""The recordings of this many sets are kept; the oldest are deleted."""


class BankHandle(Protocol):
    """A bank on which test sets can run: a :class:`PrivateBank` or the site's live bank.

    ``backend`` is the connection through which PrintBalance and similar functions query the bank.
    """

    backend: Backend

    async def run(self, test_set: TestSet, on_progress: Callable[[int], None]) -> SetReport: ...

    async def close(self) -> None: ...


class PrivateBank:
    """A running private bank; :func:`open_bank` starts it."""

    def __init__(self, bank: LocalBank, backend: Backend, exit_stack: contextlib.AsyncExitStack) -> None:
        self.backend = backend
        self._bank = bank
        self._exit_stack = exit_stack

    async def run(self, test_set: TestSet, on_progress: Callable[[int], None]) -> SetReport:
        topology, secret = self._bank.topology, self._bank.secret
        with tempfile.TemporaryDirectory(prefix="paxos-bank-") as folder:
            path = Path(folder) / "set.ndjson.gz"
            async with BankRecording(topology, secret, path, f"{RECORDING_PREFIX}{test_set.number}"):
                report = await SetRunner(topology, secret, on_progress=on_progress, traces=True).run(test_set)
            title = await asyncio.to_thread(title_of, test_set, Sizes.of(topology))
            try:
                recording = await asyncio.to_thread(
                    recordings.add_of_job, path, RECORDING_PREFIX, RECORDINGS_MAX, title
                )
            except (OSError, TraceError, recordings.FullError) as error:
                report.notes.append(f"its recording could not be stored: {cause_of(error)}")
                return report
        return msgspec.structs.replace(report, recording=recording)

    async def close(self) -> None:
        await self._exit_stack.aclose()


async def open_bank(topology: Topology) -> PrivateBank:
    """Start a bank on free ports, in a temporary folder, with a new secret.

    Raises:
        StartError, PortBusyError, FolderError, OSError: the bank did not start.
    """
    topology = topology_file.with_ports(topology, free_ports(len(topology.nodes)))
    starting = private_bank(topology, report=lambda _: None, environment=without_settings(os.environ))
    async with contextlib.AsyncExitStack() as exit_stack:
        bank = await exit_stack.enter_async_context(starting)
        backend = await exit_stack.enter_async_context(local_backend(topology, bank.secret))
        return PrivateBank(bank, backend, exit_stack.pop_all())


ACTOR = "test set"
"""The user name that is recorded when this module heals faults."""


class LiveBank:
    def __init__(self, backend: Backend, exit_stack: contextlib.AsyncExitStack) -> None:
        self.backend = backend
        self._exit_stack = exit_stack

    async def run(self, test_set: TestSet, on_progress: Callable[[int], None]) -> SetReport:
        runner = SetRunner(live_topology(), settings.BANK_SECRET, on_progress=on_progress, traces=True)
        report = await runner.run(test_set)
        return msgspec.structs.replace(report, recording=live_feed().run)

    async def close(self) -> None:
        """Disconnect, and recover any nodes that are still down after the last set."""
        await self._exit_stack.aclose()
        await actions.heal(ACTOR)


async def open_live_bank(topology: Topology) -> LiveBank:
    """Heal all faults of the live bank and connect to it.

    Raises:
        OperatorError: a fault could not be healed.
    """
    try:
        await actions.heal(ACTOR)
    except Problem as problem:
        raise OperatorError(problem.detail) from problem
    async with contextlib.AsyncExitStack() as exit_stack:
        backend = await exit_stack.enter_async_context(local_backend(topology, settings.BANK_SECRET))
        return LiveBank(backend, exit_stack.pop_all())
