"""Runs one test set on a student's program: a reset, the commands, then a check of the balances.

Each wrong answer costs one of the set's marks (points).

The final check uses two requests that the course assignment calls PrintBalance and PrintDB. PrintBalance
shows what each node has stored for one account, and PrintDB shows all changed accounts on each node.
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
    PrintBalanceAnswer,
    Reply,
    ResetAnswer,
    Views,
)
from consensus.course.testset.banks import BankSize
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import Command, TestSet
from consensus.protocol.topology import Topology

RETRY_TIMEOUT_S: Final = 12.0
"""How long to retry a request whose wrong answer may be temporary, for example during a leader election."""
SHORT_RETRY_TIMEOUT_S: Final = 3.0
"""Replaces ``RETRY_TIMEOUT_S`` once the set has lost a mark."""
TRIES_MIN: Final = 3
"""Minimum number of attempts before a retryable wrong answer costs a mark, even after the timeout."""
PAUSE_S: Final = 0.05
"""The pause before the first retry. It doubles with each retry, up to ``PAUSE_MAX_S``."""
PAUSE_MAX_S: Final = 1.0
ACCOUNTS_MAX: Final = 40
"""Maximum number of accounts that are checked after a set. If the set uses more, they are sampled evenly."""
VIEWS_MAX: Final = 100
"""Maximum number of entries that are kept from ``print_view``, which lists the elected leaders."""

_Mismatch = tuple[str, str]
"""The expected answer and the actual answer, both as text."""


class ControlRequestError(Exception):
    """The program did not carry out a ``reset``, ``fail`` or ``recover`` request, so the set cannot go on."""


class SetRun:
    """Runs one test set on a program that has already been started.

    ``topology`` describes the bank that the program is told to create. The result is stored in ``marks``.
    """

    def __init__(self, program: Program, test_set: TestSet, topology: Topology, marks: SetMarks) -> None:
        self._program = program
        self._test_set = test_set
        self._topology = topology
        self._initially_live_nodes = [node for node in test_set.live if node in topology.nodes]
        self._expectations = Expectations(topology, self._initially_live_nodes)
        self._marks = marks
        self._executed_commands: list[tuple[str, tuple[int, ...]]] = []
        """The commands run so far, in the format of :class:`Oracle`, the reference model of a bank."""

    async def run(self) -> None:
        """Run the set, stopping early once all its marks are lost.

        Raises:
            ProgramError: the program has exited.
            ControlRequestError: the program did not carry out a ``reset``, ``fail`` or ``recover`` request.
        """
        await start_bank(self._program, self._topology, self._initially_live_nodes, self._marks)
        for position, command in enumerate(self._test_set.commands, 1):
            if self._all_marks_lost:
                return
            mismatch = await self._run_command(command)
            if mismatch is not None:
                self._marks.lost.append(Lost(f"command {position}", command.text, *mismatch))
        await self._check_final_balances()

    @property
    def _all_marks_lost(self) -> bool:
        full_score = self._marks.of
        return len(self._marks.lost) >= full_score

    @property
    def _retry_timeout_s(self) -> float:
        return SHORT_RETRY_TIMEOUT_S if self._marks.lost else RETRY_TIMEOUT_S

    # --- commands ---------------------------------------------------------

    async def _run_command(self, command: Command) -> _Mismatch | None:
        """Run a command; if the answer is wrong, return the expected and the actual answer."""
        if command.is_fault:
            await self._fail_or_recover(command)
            return None
        if command.kind == "read":
            self._executed_commands.append(("read", command.accounts))
            return await self._check_read(command.accounts[0])
        transfer = transfer_of(command)
        self._executed_commands.append(("transfer", transfer))
        return await self._check_transfer(transfer)

    async def _fail_or_recover(self, command: Command) -> None:
        node = command.node or await self._find_leader()  # node 0 stands for the leader
        if node not in self._topology.nodes:
            self._program.remarks.add(f"the bank of set {self._test_set.number} has no node n{node}")
            return
        self._executed_commands.append((command.kind, (node,)))
        reply = await self._program.ask(command.kind, node=node)
        if reply.error:
            raise ControlRequestError(f"{command.kind} of n{node} was answered with {reply}")
        if command.kind == "fail":
            self._expectations.fail(node)
        else:
            self._expectations.recover(node)

    async def _find_leader(self) -> int:
        """Find the leader of a single-cluster bank.

        This is the last leader that ``print_view`` lists. If it lists none, the lowest live node is assumed.
        """
        reply = await self._program.ask("print_view")
        leaders = [view.leader for view in reply.value.views] if isinstance(reply.value, Views) else []
        return leaders[-1] if leaders else min(self._expectations.live, default=0)

    async def _check_transfer(self, transfer: Transfer) -> _Mismatch | None:
        """Send a transfer and judge the answer.

        The outcome should not be unknown while each cluster involved has a majority of live nodes. If it is,
        the retries transfer an amount of 1 between the same accounts, to see whether the clusters can decide.
        """

        async def attempt() -> tuple[Reply, Wrong | None]:
            nonlocal transfer
            reply = await send_transfer(self._program, transfer)
            wrong = judge_transfer(self._expectations, transfer, reply)
            if wrong is not None and outcome_of(reply) == UNKNOWN:
                transfer = transfer._replace(amount=1)
                text = "the outcome of a transfer was unknown although its clusters had a majority"
                self._program.remarks.add(f"{text}; a transfer of 1 was sent to see whether they can decide")
            return reply, wrong

        return await retry_while_wrong(attempt, self._retry_timeout_s)

    async def _check_read(self, account: int) -> _Mismatch | None:
        async def attempt() -> tuple[Reply, Wrong | None]:
            reply = await self._program.ask("balance", account=account)
            return reply, judge_balance(self._expectations, account, reply)

        return await retry_while_wrong(attempt, self._retry_timeout_s)

    # --- after the set ----------------------------------------------------

    async def _check_final_balances(self) -> None:
        """Send a read and a PrintBalance for each account that the set uses, and then one PrintDB.

        Each account can cost at most one mark. PrintDB would repeat the same mistakes, so it is judged only
        if no mark has been lost. Finally, the elections that the program reports are stored in the result.
        """
        named_accounts = {account for command in self._test_set.commands for account in command.accounts}
        # A set may name an account that does not exist. Such an account has no cluster members.
        accounts = [account for account in sorted(named_accounts) if self._expectations.members(account)]
        self._marks.reference = self._reference_balances(accounts)
        for account in _sample_evenly(accounts):
            if self._all_marks_lost:
                return
            must_be_readable = self._expectations.can_decide((account,))
            mismatch = await self._check_read(account) if must_be_readable else None
            if mismatch is not None:
                self._marks.lost.append(Lost(AFTERWARDS, f"balance of {account}", *mismatch))
                await self._ask_print_balance(account)  # for the report only; the answer is not judged
                continue
            mismatch = await self._check_print_balance(account)
            if mismatch is not None:
                self._marks.lost.append(Lost(AFTERWARDS, f"PrintBalance({account})", *mismatch))
        await self._check_print_db(accounts)
        reply = await self._program.ask("print_view")
        if isinstance(reply.value, Views):
            self._marks.views = [msgspec.to_builtins(view) for view in reply.value.views[-VIEWS_MAX:]]

    def _reference_balances(self, accounts: Sequence[int]) -> dict[int, dict[int, int]]:
        """The expected balances of ``accounts`` according to the reference model, by account and node."""
        topology = self._topology
        cluster_count, nodes_per_cluster = len(topology.clusters), len(topology.clusters[0].members)
        oracle = Oracle(cluster_count, nodes_per_cluster, topology.accounts, topology.initial_balance)
        balances = oracle.run(self._initially_live_nodes, self._executed_commands).balances
        return {account: balances[account] for account in accounts}

    async def _check_print_balance(self, account: int) -> _Mismatch | None:
        async def attempt() -> tuple[Reply, Wrong | None]:
            reply = await self._ask_print_balance(account)
            return reply, judge_print(self._expectations, account, reply)

        return await retry_while_wrong(attempt, self._retry_timeout_s)

    async def _ask_print_balance(self, account: int) -> Reply:
        """Send PrintBalance, and store the balances from the answer in the set's result."""
        reply = await self._program.ask("print_balance", account=account)
        if isinstance(reply.value, PrintBalanceAnswer):
            balance_by_node, members = reply.value.nodes, self._expectations.members(account)
            self._marks.balances[account] = {
                node: balance_by_node[node] for node in members if node in balance_by_node
            }
        return reply

    async def _check_print_db(self, accounts: Sequence[int]) -> None:
        async def attempt() -> tuple[Reply, Wrong | None]:
            reply = await self._program.ask("print_db")
            if reply.error == UNSUPPORTED:
                self._program.remarks.add("print_db is unsupported and was not judged")
                return reply, None
            return reply, judge_database(self._expectations, accounts, reply)

        mismatch = None if self._marks.lost else await retry_while_wrong(attempt, self._retry_timeout_s)
        if mismatch is not None:
            self._marks.lost.append(Lost(AFTERWARDS, "PrintDB", *mismatch))


async def start_bank(program: Program, topology: Topology, live: Sequence[int], marks: SetMarks) -> list[int]:
    """Reset the program to a new bank. Return the nodes' PIDs, if the program reports them.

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
    marks.began = reply.error != LATE  # a set counts as begun once the reset is answered
    if not isinstance(reply.value, ResetAnswer):
        raise ControlRequestError(f"reset to {size} was answered with {reply}")
    return reply.value.pids


def transfer_of(command: Command) -> Transfer:
    """Convert a transfer command to a :class:`Transfer`."""
    sender, receiver = command.accounts
    return Transfer(sender, receiver, command.amount)


async def send_transfer(program: Program, transfer: Transfer) -> Reply:
    """Send a transfer request. Raises :class:`ProgramError` if the program has exited or was killed."""
    sender, receiver, amount = transfer
    return await program.ask("transfer", **{"from": sender, "to": receiver, "amount": amount})


async def retry_while_wrong(
    attempt: Callable[[], Awaitable[tuple[Reply, Wrong | None]]], timeout_s: float
) -> _Mismatch | None:
    """Repeat a request while its answer is wrong and may still become right.

    ``attempt`` sends the request once, and returns the reply and what is wrong with it, if anything. The
    result is None as soon as an answer is right. Otherwise it is the expected and the actual answer.
    """
    began_s, pause_s, attempt_count = time.monotonic(), PAUSE_S, 0
    while True:
        reply, wrong = await attempt()
        if wrong is None:
            return None
        attempt_count += 1
        waited_s = time.monotonic() - began_s
        may_become_right = wrong.again
        if not may_become_right or (waited_s >= timeout_s and attempt_count >= TRIES_MIN):
            expected_text, actual_text = wrong.possible, wrong.came or str(reply)
            return expected_text, actual_text[:TEXT_MAX]
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, PAUSE_MAX_S)


def _sample_evenly(accounts: list[int]) -> list[int]:
    step = math.ceil(len(accounts) / ACCOUNTS_MAX) or 1
    return accounts[::step]
