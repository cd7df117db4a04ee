"""Runs a burst (a test set with concurrent clients) on a student's program, killing and pausing nodes."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from typing import Final

import psutil

from consensus.course.judge.answers import Wrong
from consensus.course.judge.burst import OPEN_MAX, Burst, BurstLog
from consensus.course.judge.marks import AFTERWARDS, Lost, SetMarks
from consensus.course.judge.program import Program, ProgramError
from consensus.course.judge.protocol import Held, Printed, Reply, nodes_text
from consensus.course.judge.set_run import RETRY_TIMEOUT_S, repeat, send, start_bank, transfer_of
from consensus.course.testset.parser import Command
from consensus.protocol.topology import Topology

ANSWERS_BEFORE_FAULTS: Final = 6
"""Node processes are killed and paused after this many answers."""
NODE_PAUSE_S: Final = 1.0


class BurstRun:
    """Executes one burst on a running program; ``marks`` receives the result."""

    def __init__(self, program: Program, burst: Burst, topology: Topology, marks: SetMarks) -> None:
        self._program = program
        self._burst = burst
        self._topology = topology
        self._marks = marks
        self._log = BurstLog(burst.accounts, topology.initial_balance)
        self._answer_count = 0
        self._faults_due = asyncio.Event()

    async def run(self) -> None:
        """Run the burst, read every account, and judge all answers together.

        Raises:
            ProgramError: the program has exited.
            ControlRequestError: the program did not carry out the reset.
        """
        nodes = list(self._topology.nodes)
        pids = await start_bank(self._program, self._topology, nodes, self._marks)
        injecting = asyncio.create_task(self._inject_faults(pids))
        try:
            async with asyncio.TaskGroup() as group:
                for commands in self._burst.clients:
                    group.create_task(self._run_client(commands))
        except* ProgramError as errors:
            raise errors.exceptions[0] from None
        finally:
            self._faults_due.set()  # in case the clients finished with fewer answers
            await injecting
        balances = await self._read_all()
        without_outcome = self._log.open()
        if len(without_outcome) > OPEN_MAX:
            rule = f"a burst was not judged: more than {OPEN_MAX} of its transfers have no outcome"
            self._program.remarks.add(rule)
            return
        lost = await asyncio.to_thread(self._log.judge)
        if lost is not None:
            self._marks.lost.append(lost)
        else:
            await self._print_all(balances)

    async def _run_client(self, commands: Sequence[Command]) -> None:
        for command in commands:
            await self._ask(command)
            self._answer_count += 1
            if self._answer_count == ANSWERS_BEFORE_FAULTS:
                self._faults_due.set()

    async def _ask(self, command: Command) -> Reply:
        sent_ns = time.monotonic_ns()
        if command.kind == "read":
            reply = await self._program.ask("balance", account=command.accounts[0])
        else:
            reply = await send(self._program, transfer_of(command))
        self._log.add(command, sent_ns, reply)
        return reply

    async def _inject_faults(self, pids: Sequence[int]) -> None:
        """Kill one node's process, and pause another node's for a second."""
        if not self._burst.killed:
            return
        processes = self._program.node_processes(pids, len(self._topology.nodes))
        await self._faults_due.wait()
        if processes:
            witness = self._program.witness
            killed, paused = self._burst.killed, self._burst.paused  # node ids, which start at 1
            with contextlib.suppress(psutil.NoSuchProcess):
                processes[killed - 1].kill()
                witness.on_process("node.down", killed)
            with contextlib.suppress(psutil.NoSuchProcess):
                processes[paused - 1].suspend()
                witness.on_process("node.pause", paused)
                await asyncio.sleep(NODE_PAUSE_S)
                processes[paused - 1].resume()
                witness.on_process("node.up", paused)

    # --- afterwards -------------------------------------------------------

    async def _read_all(self) -> dict[int, int]:
        """Read the accounts one by one; these reads are part of the history."""
        balances: dict[int, int] = {}
        for account in self._burst.accounts:
            command = Command(f"({account})", "read", line=0, column=0, accounts=(account,))

            async def attempt(command: Command = command) -> tuple[Reply, Wrong | None]:
                reply = await self._ask(command)
                if isinstance(reply.value, Held):
                    balances[command.accounts[0]] = reply.value.balance
                    return reply, None
                return reply, Wrong("a balance: every cluster has a majority", again=True)

            wrong = await repeat(attempt, RETRY_TIMEOUT_S)
            if wrong is not None:
                self._marks.lost.append(Lost(AFTERWARDS, f"balance of {account}", *wrong))
        return balances

    async def _print_all(self, balances: dict[int, int]) -> None:
        """Compare the replicas with the balances read, unless a pending transfer may still change them.

        A cluster with a killed node is left out: the program may wait for that node.
        """
        unsettled = {account for answer in self._log.open() for account in answer.command.accounts}
        for account in balances.keys() - unsettled:
            cluster = self._topology.home(account)
            assert cluster is not None
            if self._burst.killed in cluster.members:
                continue
            wanted = dict.fromkeys(cluster.members, balances[account])

            async def attempt(
                account: int = account, wanted: dict[int, int] = wanted
            ) -> tuple[Reply, Wrong | None]:
                reply = await self._program.ask("print_balance", account=account)
                printed = reply.value.nodes if isinstance(reply.value, Printed) else {}
                if wanted.items() <= printed.items():
                    return reply, None
                return reply, Wrong(nodes_text(wanted), again=True)

            wrong = await repeat(attempt, RETRY_TIMEOUT_S)
            if wrong is not None:
                self._marks.lost.append(Lost(AFTERWARDS, f"PrintBalance({account})", *wrong))
                return
