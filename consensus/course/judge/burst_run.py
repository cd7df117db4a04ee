"""Runs a burst (a test set with concurrent clients) on a student's program, killing and pausing nodes."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Sequence
from typing import Final

import psutil

from consensus.course.judge.answers import Wrong
from consensus.course.judge.burst import UNKNOWN_OUTCOMES_MAX, Burst, BurstLog
from consensus.course.judge.marks import AFTERWARDS, Lost, SetMarks
from consensus.course.judge.program import Program, ProgramError
from consensus.course.judge.protocol import BalanceAnswer, PrintBalanceAnswer, Reply, nodes_text
from consensus.course.judge.set_run import (
    RETRY_TIMEOUT_S,
    retry_while_wrong,
    send_transfer,
    start_bank,
    transfer_of,
)
from consensus.course.testset.parser import Command
from consensus.protocol.topology import Topology

ANSWERS_BEFORE_FAULTS: Final = 6
"""Node processes are killed and paused after this many answers."""
NODE_PAUSE_S: Final = 1.0


class BurstRun:
    """Executes one burst on a running program; the result is recorded in ``marks``, the score sheet."""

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
        fault_task = asyncio.create_task(self._inject_faults(pids))
        try:
            async with asyncio.TaskGroup() as group:
                for commands in self._burst.clients:
                    group.create_task(self._run_client(commands))
        except* ProgramError as errors:
            raise errors.exceptions[0] from None
        finally:
            self._faults_due.set()  # in case there were fewer than ANSWERS_BEFORE_FAULTS answers
            await fault_task
        balances = await self._read_all()
        unknown_transfers = self._log.unknown_transfers()
        if len(unknown_transfers) > UNKNOWN_OUTCOMES_MAX:
            remark = (
                f"a burst was not judged: more than {UNKNOWN_OUTCOMES_MAX} of its transfers have no outcome"
            )
            self._program.remarks.add(remark)
            return
        lost_mark = await asyncio.to_thread(self._log.judge)
        if lost_mark is not None:
            self._marks.lost.append(lost_mark)
        else:
            await self._check_replicas(balances)

    async def _run_client(self, commands: Sequence[Command]) -> None:
        for command in commands:
            await self._send_and_log(command)
            self._answer_count += 1
            if self._answer_count == ANSWERS_BEFORE_FAULTS:
                self._faults_due.set()

    async def _send_and_log(self, command: Command) -> Reply:
        sent_ns = time.monotonic_ns()
        if command.kind == "read":
            reply = await self._program.ask("balance", account=command.accounts[0])
        else:
            reply = await send_transfer(self._program, transfer_of(command))
        self._log.add(command, sent_ns, reply)
        return reply

    async def _inject_faults(self, pids: Sequence[int]) -> None:
        """Kill one node's process, and pause another node's for a second."""
        if not self._burst.killed:
            return
        processes = self._program.node_processes(pids, len(self._topology.nodes))
        await self._faults_due.wait()
        if processes:
            witness = self._program.witness  # records the faults
            killed_id, paused_id = self._burst.killed, self._burst.paused  # node ids, which start at 1
            with contextlib.suppress(psutil.NoSuchProcess):
                processes[killed_id - 1].kill()
                witness.on_process("node.down", killed_id)
            with contextlib.suppress(psutil.NoSuchProcess):
                processes[paused_id - 1].suspend()
                witness.on_process("node.pause", paused_id)
                await asyncio.sleep(NODE_PAUSE_S)
                processes[paused_id - 1].resume()
                witness.on_process("node.up", paused_id)

    # --- afterwards -------------------------------------------------------

    async def _read_all(self) -> dict[int, int]:
        """Read the accounts one by one; these reads are also checked for linearizability."""
        balances: dict[int, int] = {}
        for account in self._burst.accounts:
            command = Command(f"({account})", "read", line=0, column=0, accounts=(account,))

            async def attempt(command: Command = command) -> tuple[Reply, Wrong | None]:
                reply = await self._send_and_log(command)
                if isinstance(reply.value, BalanceAnswer):
                    balances[command.accounts[0]] = reply.value.balance
                    return reply, None
                return reply, Wrong("a balance: every cluster has a majority", again=True)

            mismatch = await retry_while_wrong(attempt, RETRY_TIMEOUT_S)
            if mismatch is not None:
                expected_text, actual_text = mismatch
                self._marks.lost.append(Lost(AFTERWARDS, f"balance of {account}", expected_text, actual_text))
        return balances

    async def _check_replicas(self, balances: dict[int, int]) -> None:
        """Check that PrintBalance shows, on every replica, the ``balances`` that the final reads returned.

        An account is skipped if a transfer with an unknown outcome may still change it. It is also skipped if
        its cluster has a killed node, because the program may wait for that node to answer.
        """
        unsettled_accounts = {
            account for answer in self._log.unknown_transfers() for account in answer.command.accounts
        }
        for account in balances.keys() - unsettled_accounts:
            cluster = self._topology.initial_owner(account)
            assert cluster is not None
            if self._burst.killed in cluster.members:
                continue
            expected_by_node = dict.fromkeys(cluster.members, balances[account])

            async def attempt(
                account: int = account, expected_by_node: dict[int, int] = expected_by_node
            ) -> tuple[Reply, Wrong | None]:
                reply = await self._program.ask("print_balance", account=account)
                printed_by_node = reply.value.nodes if isinstance(reply.value, PrintBalanceAnswer) else {}
                if expected_by_node.items() <= printed_by_node.items():
                    return reply, None
                return reply, Wrong(nodes_text(expected_by_node), again=True)

            mismatch = await retry_while_wrong(attempt, RETRY_TIMEOUT_S)
            if mismatch is not None:
                expected_text, actual_text = mismatch
                self._marks.lost.append(
                    Lost(AFTERWARDS, f"PrintBalance({account})", expected_text, actual_text)
                )
                return
