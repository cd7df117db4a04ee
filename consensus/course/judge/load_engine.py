"""Runs a student's program as a benchmark *engine*: a system that is measured in place of the bank."""

from __future__ import annotations

import shlex
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final

from consensus.benchmark.engines import EngineError
from consensus.benchmark.runner import Engine
from consensus.course.judge.limits import limited
from consensus.course.judge.load_check import LoadCheck
from consensus.course.judge.load_client import ProgramClient
from consensus.course.judge.load_ledger import LoadLedger
from consensus.course.judge.load_requests import Requests
from consensus.course.judge.program import Program, ProgramError, running
from consensus.course.judge.protocol import ResetAnswer
from consensus.course.judge.remarks import Remarks
from consensus.protocol.topology import Topology
from consensus.supervisor.process_lifetime import cancelled_on_sigterm

DURABILITY: Final = "the program decides when it answers committed"
"""What the benchmark's report says about when the program makes a commit durable."""


@asynccontextmanager
async def program_engine(
    command: Sequence[str], topology: Topology, memory_gb: float
) -> AsyncIterator[Engine]:
    """Start a program and reset it to this topology. All its processes are stopped when the block exits.

    Raises:
        EngineError: the program cannot be started, or stops answering; the message includes the tail of its
            standard error.
    """
    name, remarks = shlex.join([Path(command[0]).name, *command[1:]]), Remarks()
    stderr_tail: list[str] = []
    try:
        with cancelled_on_sigterm():
            async with running(command, remarks) as program, limited(program, memory_gb):
                try:
                    yield await _reset_and_wrap(program, name, topology, remarks)
                except ProgramError:
                    stderr_tail = program.stderr_tail()
                    raise
    except ProgramError as error:
        lines = [f"{name}: {error}", *(f"  standard error: {line}" for line in stderr_tail)]
        lines += [f"  remark: {remark}" for remark in remarks.take()]
        raise EngineError("\n".join(lines)) from None


async def _reset_and_wrap(program: Program, name: str, topology: Topology, remarks: Remarks) -> Engine:
    """Reset a program that has just started, and wrap it as a benchmark engine.

    Raises:
        ProgramError: the program did not carry out the reset.
    """
    clusters = topology.clusters
    reply = await program.ask(
        "reset",
        clusters=len(clusters),
        nodes=len(clusters[0].members),
        accounts=topology.accounts,
        balance=topology.initial_balance,
        live=list(topology.nodes),
    )
    if not isinstance(reply.value, ResetAnswer):
        raise ProgramError(f"it answered reset with {reply}")
    requests, ledger = Requests(program), LoadLedger(topology.initial_balance)

    async def audit() -> dict[str, Any]:
        result = await LoadCheck(requests, topology, ledger).run()
        result["notes"] += [f"Remark: {remark}." for remark in remarks.take()]
        return result

    description = {
        "name": name,
        "version": "",
        "servers": len(program.descendants.alive()),
        "durability": DURABILITY,
    }
    return Engine(
        dial=lambda _, __: ProgramClient(requests, topology, ledger),
        audit=audit,
        about=description,
        ended=requests.ended,
    )
