"""Replaces the live bank by a new one without the clusters that were added. The supervisor does the work.

A running site cannot drop clusters from its topology. So the supervisor also restarts the site's process,
once that has answered the request.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import Any, Final

import msgspec

from bankweb.orchestration import processes
from bankweb.orchestration.actions import run_logged
from bankweb.rest.problems import Problem
from bankweb.tasks import finish, start
from consensus.protocol.types import ClusterId
from consensus.supervisor.start_over import NewBank

_log = logging.getLogger(__name__)

_NO_SUPERVISOR: Final = (
    "this bank's nodes are started on their hosts. For a new bank, take the added clusters out of the "
    "topology file, start the nodes with empty data folders, and run `paxos-bank init`"
)

background_work: dict[str, Callable[[], object]] = {}
"""Background work that keeps the bank from starting over, because the site's restart would end it.

Each key is a title, such as "a benchmark". Its value is a function that says whether such work is running.
"""


def droppable() -> tuple[ClusterId, ...]:
    """The added clusters that would be gone if the bank were replaced, as the supervisor last reported."""
    status = processes.growth()
    return status.droppable if status else ()


async def start_over(actor: str, bank: str) -> NewBank:
    """Replace the live bank, whose identity must be ``bank``. When this returns, its nodes are dead."""
    if not processes.has_supervisor():
        raise Problem("conflict", _NO_SUPERVISOR)
    for title, is_in_progress in background_work.items():
        if is_in_progress():
            raise Problem("conflict", f"{title} is in progress; wait until it is over, or cancel it")
    request = asyncio.current_task()
    assert request is not None
    return await finish(_decide(actor, bank, request))


async def _decide(actor: str, bank: str, request: asyncio.Task[Any]) -> NewBank:
    logged: dict[str, Any] = {"old_bank": bank}

    async def ask() -> None:
        logged.update(await processes.ask_supervisor("start-over", key=bank))

    await run_logged(actor, "start-over", logged, ask)
    start(_allow_stop_after(request))
    return msgspec.convert(logged, NewBank)


async def _allow_stop_after(request: asyncio.Task[Any]) -> None:
    await asyncio.wait([request])
    try:
        await processes.ask_supervisor("answered")
    except Problem as problem:  # the supervisor has stopped waiting
        _log.info("%s", problem)
