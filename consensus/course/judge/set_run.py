"""Runs one test set on a student's program: a reset, the commands, then a check of the balances.

Each wrong answer costs one of the set's marks (points). PrintBalance and PrintDB are the course's names for
the requests that show each node's stored balances.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import msgspec

from consensus.course.judge.answers import (
    Wrong,
    judge_balance,
    judge_database,
    judge_print,
    judge_transfer,
    outcome_of,
)
from consensus.course.judge.expectations import Expectations
from consensus.course.judge.marks import AFTERWARDS, Lost, SetMarks
from consensus.course.judge.possible import Transfer
from consensus.course.judge.program import Program
from consensus.course.judge.protocol import (
    LATE,
    TEXT_MAX,
    UNKNOWN,
    UNSUPPORTED,
    Printed,
    Reply,
    Started,
    Views,
)
from consensus.course.testset.banks import BankSize
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import Command, TestSet
from consensus.protocol.topology import Topology

RETRY_TIMEOUT_S: Final = 12.0
"""How long to retry a request whose wrong answer may be temporary, as after the loss of a leader."""
SHORT_RETRY_TIMEOUT_S: Final = 3.0
"""Replaces ``RETRY_TIMEOUT_S`` once the set has lost a mark."""
TRIES_MIN: Final = 3
"""Minimum number of attempts before a retryable wrong answer counts, even on a slow machine."""
PAUSE_S: Final = 0.05
PAUSE_MAX_S: Final = 1.0
"""The first and the longest pause before a request is repeated."""
ACCOUNTS_MAX: Final = 40
"""Maximum accounts read and printed after a set; if there are more, they are sampled evenly."""
VIEWS_MAX: Final = 100
"""Maximum number of entries that are kept from ``print_view``, which lists the elected leaders."""


class ControlRequestError(Exception):
    """The program failed an essential request (reset, fail or recover); the message says which."""


class SetRun:
    """Executes one set on a running program that acts as a bank with this topology.

    The result is stored in ``marks``.
    """

    def __init__(self, program: Program, test_set: TestSet, topology: Topology, marks: SetMarks) -> None:
        self._program = program
        self._set = test_set
        self._topology = topology
        self._live = [node for node in test_set.live if node in topology.nodes]
        self._expected = Expectations(topology, self._live)
        self._marks = marks
        self._executed: list[tuple[str, tuple[int, ...]]] = []
        """The commands run so far, in the oracle's format."""

    async def run(self) -> None:
        """Run the set, stopping early once all its marks are lost.

        Raises:
            ProgramError: the program has exited.
            ControlRequestError: it did not carry out a reset, fail or recover request.
        """
        await start_bank(self._program, self._topology, self._live, self._marks)
        for position, command in enumerate(self._set.commands, 1):
            if self._all_marks_lost:
                return
            wrong = await self._run_command(command)
            if wrong is not None:
                self._marks.lost.append(Lost(f"command {position}", command.text, *wrong))
        await self._print_all()

    @property
    def _all_marks_lost(self) -> bool:
        return len(self._marks.lost) >= self._marks.of

    @property
    def _retry_timeout_s(self) -> float:
        return SHORT_RETRY_TIMEOUT_S if self._marks.lost else RETRY_TIMEOUT_S

    # --- commands ---------------------------------------------------------

    async def _run_command(self, command: Command) -> tuple[str, str] | None:
        """Run a command; if the answer is wrong, return the expected and the actual answer."""
        if command.is_fault:
            await self._fail_or_recover(command)
            return None
        if command.kind == "read":
            self._executed.append(("read", command.accounts))
            return await self._read(command.accounts[0])
        transfer = transfer_of(command)
        self._executed.append(("transfer", transfer))
        return await self._transfer(transfer)

    async def _fail_or_recover(self, command: Command) -> None:
        node = command.node or await self._leader()  # node 0 stands for the leader
        if node not in self._topology.nodes:
            self._program.remarks.add(f"the bank of set {self._set.number} has no node n{node}")
            return
        self._executed.append((command.kind, (node,)))
        reply = await self._program.ask(command.kind, node=node)
        if reply.error:
            raise ControlRequestError(f"{command.kind} of n{node} was answered with {reply}")
        if command.kind == "fail":
            self._expected.fail(node)
        else:
            self._expected.recover(node)

    async def _leader(self) -> int:
        """The leader of a single-cluster bank, from ``print_view``; by default the lowest live node."""
        reply = await self._program.ask("print_view")
        leaders = [view.leader for view in reply.value.views] if isinstance(reply.value, Views) else []
        return leaders[-1] if leaders else min(self._expected.live, default=0)

    async def _transfer(self, transfer: Transfer) -> tuple[str, str] | None:
        """Send a transfer.

        If its outcome is unknown although the clusters have majorities, send a transfer of 1 between the same
        accounts, to see whether the clusters can decide.
        """

        async def attempt() -> tuple[Reply, Wrong | None]:
            nonlocal transfer
            reply = await send(self._program, transfer)
            wrong = judge_transfer(self._expected, transfer, reply)
            if wrong is not None and outcome_of(reply) == UNKNOWN:
                transfer = transfer._replace(amount=1)
                text = "the outcome of a transfer was unknown although its clusters had a majority"
                self._program.remarks.add(f"{text}; a transfer of 1 was sent to see whether they can decide")
            return reply, wrong

        return await repeat(attempt, self._retry_timeout_s)

    async def _read(self, account: int) -> tuple[str, str] | None:
        async def attempt() -> tuple[Reply, Wrong | None]:
            reply = await self._program.ask("balance", account=account)
            return reply, judge_balance(self._expected, account, reply)

        return await repeat(attempt, self._retry_timeout_s)

    # --- after the set ----------------------------------------------------

    async def _print_all(self) -> None:
        """Read and print the accounts that the set uses.

        Each account can cost at most one mark.

        PrintDB shows the same balances, so it is judged only if no mark has been lost.
        """
        accounts = sorted({account for command in self._set.commands for account in command.accounts})
        accounts = [account for account in accounts if self._expected.members(account)]
        self._marks.reference = self._reference(accounts)
        for account in _sample_evenly(accounts):
            if self._all_marks_lost:
                return
            wrong = await self._read(account) if self._expected.can_decide((account,)) else None
            if wrong is not None:
                self._marks.lost.append(Lost(AFTERWARDS, f"balance of {account}", *wrong))
                await self._ask_print(account)
                continue
            wrong = await self._print(account)
            if wrong is not None:
                self._marks.lost.append(Lost(AFTERWARDS, f"PrintBalance({account})", *wrong))
        await self._print_database(accounts)
        reply = await self._program.ask("print_view")
        if isinstance(reply.value, Views):
            self._marks.views = [msgspec.to_builtins(view) for view in reply.value.views[-VIEWS_MAX:]]

    def _reference(self, accounts: Sequence[int]) -> dict[int, dict[int, int]]:
        """The expected balances of ``accounts``, according to the test sets' reference model."""
        clusters, account_count = self._topology.clusters, self._topology.accounts
        oracle = Oracle(
            len(clusters), len(clusters[0].members), account_count, self._topology.initial_balance
        )
        balances = oracle.run(self._live, self._executed).balances
        return {account: balances[account] for account in accounts}

    async def _print(self, account: int) -> tuple[str, str] | None:
        async def attempt() -> tuple[Reply, Wrong | None]:
            reply = await self._ask_print(account)
            return reply, judge_print(self._expected, account, reply)

        return await repeat(attempt, self._retry_timeout_s)

    async def _ask_print(self, account: int) -> Reply:
        reply = await self._program.ask("print_balance", account=account)
        if isinstance(reply.value, Printed):
            printed, members = reply.value.nodes, self._expected.members(account)
            self._marks.balances[account] = {node: printed[node] for node in members if node in printed}
        return reply

    async def _print_database(self, accounts: Sequence[int]) -> None:
        async def attempt() -> tuple[Reply, Wrong | None]:
            reply = await self._program.ask("print_db")
            if reply.error == UNSUPPORTED:
                self._program.remarks.add("print_db is unsupported and was not judged")
                return reply, None
            return reply, judge_database(self._expected, accounts, reply)

        wrong = None if self._marks.lost else await repeat(attempt, self._retry_timeout_s)
        if wrong is not None:
            self._marks.lost.append(Lost(AFTERWARDS, "PrintDB", *wrong))


async def start_bank(program: Program, topology: Topology, live: Sequence[int], marks: SetMarks) -> list[int]:
    """Reset the program to a new bank; returns the nodes' PIDs, if the program reports them.

    Raises:
        ProgramError: the program has exited.
        ControlRequestError: the program did not carry out the reset.
    """
    size = BankSize(len(topology.clusters), len(topology.clusters[0].members))
    reply = await program.ask(
        "reset",
        clusters=size.clusters,
        nodes=size.nodes,
        accounts=topology.accounts,
        balance=topology.initial_balance,
        live=live,
    )
    marks.began = reply.error != LATE
    if not isinstance(reply.value, Started):
        raise ControlRequestError(f"reset to {size} was answered with {reply}")
    return reply.value.pids


def transfer_of(command: Command) -> Transfer:
    """Convert a transfer command to a :class:`Transfer`."""
    sender, receiver = command.accounts
    return Transfer(sender, receiver, command.amount)


async def send(program: Program, transfer: Transfer) -> Reply:
    """Send a transfer request. Raises :class:`ProgramError` if the program has exited or was killed."""
    sender, receiver, amount = transfer
    return await program.ask("transfer", **{"from": sender, "to": receiver, "amount": amount})


async def repeat(
    attempt: Callable[[], Awaitable[tuple[Reply, Wrong | None]]], timeout_s: float
) -> tuple[str, str] | None:
    """Repeat a request while its answer is wrong and may still become right.

    If the answer stays wrong, returns the expected and the actual answer.
    """
    began, pause_s, tries = time.monotonic(), PAUSE_S, 0
    while True:
        reply, wrong = await attempt()
        if wrong is None:
            return None
        tries += 1
        waited_s = time.monotonic() - began
        if not wrong.again or (waited_s >= timeout_s and tries >= TRIES_MIN):
            return wrong.possible, (wrong.came or str(reply))[:TEXT_MAX]
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, PAUSE_MAX_S)


def _sample_evenly(accounts: list[int]) -> list[int]:
    step = math.ceil(len(accounts) / ACCOUNTS_MAX) or 1
    return accounts[::step]
