"""Runs test sets on the live bank, which is the one that the site shows.

The bank is reset before each set, and all its faults are healed afterwards.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

import msgspec
from django.conf import settings

from bankweb.observatory.live import live_feed
from bankweb.orchestration import actions
from bankweb.orchestration.bank import topology as live_topology
from bankweb.rest.problems import Problem
from consensus.cli.shell.backend import Backend
from consensus.cli.shell.local import local_backend
from consensus.client.errors import OperatorError
from consensus.course.testset.parser import TestSet
from consensus.course.testset.report import SetReport
from consensus.course.testset.runner import SetRunner
from consensus.protocol.topology import Topology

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
    exit_stack: Any
    try:
        await actions.heal(ACTOR)
    except Problem as problem:
        raise OperatorError(problem.detail) from problem
    async with contextlib.AsyncExitStack() as exit_stack:
        backend = await exit_stack.enter_async_context(local_backend(topology, settings.BANK_SECRET))
        return LiveBank(backend, exit_stack.pop_all())
