"""Runs a *burst*, a set with concurrent clients and process faults, and checks its linearizability."""

import asyncio
import itertools
import time
from bisect import bisect_left
from collections.abc import Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec
import psutil

from consensus.course.judge import set_run
from consensus.course.judge.answers import FUNDS, Allowed, Wrong, outcome_of
from consensus.course.judge.marks import AFTERWARDS, Lost, SetMarks
from consensus.course.judge.program import Program, ProgramError, now_us
from consensus.course.judge.protocol import (
    ABORTED,
    COMMITTED,
    UNKNOWN,
    UNSUPPORTED,
    BalanceAnswer,
    PrintBalanceAnswer,
    Reply,
    nodes_text,
)
from consensus.course.judge.set_run import Attempt, Rules, check, send_transfer, start_bank, transfer_of
from consensus.course.testset.commands import Command
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology import Topology
from consensus.verification.checker.history import FOREVER_NS
from consensus.verification.checker.search import order_exists

STATES_MAX: Final = 500_000
"""The linearizability check gives up after visiting this many states.

Each transfer with an unknown outcome can double the number of states.
"""
DESCRIBING_STATES_MAX: Final = 20_000
"""The most states for the linearizability check to visit when it tries an alternative to a wrong answer.

The judge tries many alternatives, to tell the student which answers would have been right.
"""

ANSWERS_BEFORE_FAULTS: Final = 6
NODE_PAUSE_S: Final = 1.0


class TooManyOrdersError(Exception):
    """The search has given up, so the answers are neither right nor wrong."""


class Burst(TestSet, frozen=True):
    """A test set in which several clients run concurrently, each sending its commands one after the other.

    ``killed`` and ``paused`` are the nodes whose processes are killed and paused meanwhile; 0 for none.
    """

    clients: tuple[tuple[Command, ...], ...] = ()
    killed: int = 0
    paused: int = 0


class Answer(msgspec.Struct, frozen=True):
    """A command with the program's reply, and the times at which it was sent and answered.

    ``at_us`` is the time of the answer on the wall clock.
    """

    command: Command
    sent_ns: int
    answered_ns: int
    reply: Reply
    at_us: int

    @property
    def has_unknown_outcome(self) -> bool:
        return self.command.kind == "transfer" and outcome_of(self.reply) == UNKNOWN


class BurstLog:
    def __init__(self, accounts: Sequence[int], balance: int) -> None:
        self._initial_state = dict.fromkeys(accounts, balance)
        self._answers: list[Answer] = []

    def add(self, command: Command, sent_ns: int, reply: Reply) -> None:
        self._answers.append(Answer(command, sent_ns, time.monotonic_ns(), reply, now_us()))

    def unknown_transfers(self) -> list[Answer]:
        return [answer for answer in self._answers if answer.has_unknown_outcome]

    def judge(self) -> Lost | None:
        """Find the first answer that makes the history non-linearizable, and return it as a lost mark.

        Returns None if the history is linearizable. A later answer cannot resolve an earlier contradiction,
        so a binary search finds the first.
        """
        answers = sorted(self._answers, key=lambda answer: answer.answered_ns)
        is_linearizable = self._is_linearizable(answers, STATES_MAX)
        if is_linearizable is None:
            raise TooManyOrdersError
        if is_linearizable:
            return None

        def is_contradictory(count: int) -> bool:
            return self._is_linearizable(answers[:count], STATES_MAX) is False

        number = bisect_left(range(len(answers)), True, lo=1, key=is_contradictory)
        *earlier_answers, wrong_answer = answers[:number]
        return Lost(
            f"answer {number} of {len(answers)}",
            wrong_answer.command.text,
            self._describe_correct_answers(earlier_answers, wrong_answer),
            str(wrong_answer.reply),
            wrong_answer.at_us,
        )

    def _describe_correct_answers(self, earlier_answers: list[Answer], wrong_answer: Answer) -> str:
        if wrong_answer.command.kind == "transfer":
            return "aborted: the sender has too little in every order of the operations"
        # The wrong answer is a read. Try every balance that a subset of the transfers can produce.
        account = wrong_answer.command.accounts[0]
        balances = {self._initial_state[account]}
        for answer in self._answers:
            if _may_take_effect(answer) and account in answer.command.accounts:
                _, receiver = answer.command.accounts
                change = answer.command.amount if account == receiver else -answer.command.amount
                balances |= {balance + change for balance in balances}
        candidates = (
            msgspec.structs.replace(wrong_answer, reply=Reply(BalanceAnswer(balance)))
            for balance in sorted(balances)
            if balance >= 0
        )
        correct_texts = [
            str(answer.reply)
            for answer in candidates
            if answer.reply != wrong_answer.reply
            and self._is_linearizable([*earlier_answers, answer], DESCRIBING_STATES_MAX) is not False
        ]
        return f"{' or '.join(correct_texts)}, whatever the order of the concurrent operations"

    def _is_linearizable(self, answers: list[Answer], states_max: int) -> bool | None:
        """Whether these answers are linearizable; None if the search gave up.

        A transfer that was still in flight when the last of them arrived may or may not have run.
        """
        last_answer_ns = max((answer.answered_ns for answer in answers), default=0)
        answer_ids = {id(answer) for answer in answers}
        steps = [
            _Step(answer.sent_ns, FOREVER_NS if answer.has_unknown_outcome else answer.answered_ns, answer)
            for answer in answers
            if _may_take_effect(answer) or isinstance(answer.reply.value, BalanceAnswer)
        ]
        steps += [
            _Step(answer.sent_ns, FOREVER_NS, answer)
            for answer in self._answers
            if id(answer) not in answer_ids and answer.sent_ns < last_answer_ns and _may_take_effect(answer)
        ]
        # Balances are sums, so the set of steps that were taken determines them.
        return order_exists(
            steps,
            lambda step: step.end_ns != FOREVER_NS,
            self._initial_state,
            _take,
            lambda _: None,
            states_max,
        )


class _Step(NamedTuple):
    begin_ns: int
    end_ns: int
    answer: Answer


def _take(step: _Step, balances: dict[int, int]) -> dict[int, int] | None:
    """Apply a read or a committed transfer to ``balances``, and return the new balances.

    Returns None if the read saw another balance, or the sender has too little money.
    """
    command = step.answer.command
    if command.kind == "read":
        return balances if balances[command.accounts[0]] == step.answer.reply.value.balance else None
    sender, receiver = command.accounts
    if balances[sender] < command.amount:
        return None
    return balances | {
        sender: balances[sender] - command.amount,
        receiver: balances[receiver] + command.amount,
    }


def _may_take_effect(answer: Answer) -> bool:
    return answer.has_unknown_outcome or outcome_of(answer.reply) == COMMITTED


class BurstRun:
    def __init__(
        self, program: Program, burst: Burst, topology: Topology, marks: SetMarks, rules: Rules
    ) -> None:
        self._rules = rules
        self._program = program
        self._burst = burst
        self._topology = topology
        self._marks = marks
        self._log = BurstLog(burst.accounts, topology.initial_balance)
        self._answer_count = 0
        self._faults_due = asyncio.Event()

    async def run(self) -> None:
        nodes = list(self._topology.nodes)
        processes = await start_bank(self._program, self._topology, nodes, self._marks, self._rules)
        if self._burst.killed and not processes:
            self._marks.leave_untested(
                "a killed and a paused process: reset named no process for each node; "
                "--require pids makes that cost the marks"
            )
            return
        fault_task = asyncio.create_task(self._inject_faults(processes))
        try:
            async with asyncio.TaskGroup() as group:
                for commands in self._burst.clients:
                    group.create_task(self._run_client(commands))
        except* ProgramError as errors:
            raise errors.exceptions[0] from None
        finally:
            self._faults_due.set()  # in case there were fewer than ANSWERS_BEFORE_FAULTS answers
            were_faults_injected = await fault_task
        if not await self._check_lone_transfer():
            return
        balances = await self._read_all()
        if self._marks.lost:
            return
        try:
            lost_mark = await asyncio.to_thread(self._log.judge)
        except TooManyOrdersError:
            self._marks.leave_untested("concurrent clients: too many transfers had an unknown outcome")
            return
        if lost_mark is not None:
            self._marks.lost.append(lost_mark)
            return
        self._marks.moved = True
        await self._check_replicas(balances)
        if not (were_faults_injected or self._marks.lost):
            self._marks.leave_untested("a killed and a paused process: one of them had ended by itself")

    async def _check(self, command: str, attempt: Attempt) -> bool:
        return await check(self._program, self._marks, AFTERWARDS, command, attempt, set_run.RETRY_TIMEOUT_S)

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

    async def _inject_faults(self, processes: Sequence[psutil.Process]) -> bool:
        """Kill one node's process, and pause another's for a second. Returns False if one had ended."""
        killed, paused, witness = self._burst.killed, self._burst.paused, self._program.witness
        if not killed:
            return True
        await self._faults_due.wait()
        try:
            processes[killed - 1].kill()
            witness.on_process("node.down", killed)
            processes[paused - 1].suspend()
            witness.on_process("node.pause", paused)
            self._marks.title += f"; n{killed} is killed and n{paused} is paused"
            await asyncio.sleep(NODE_PAUSE_S)
            processes[paused - 1].resume()
            witness.on_process("node.up", paused)
        except psutil.NoSuchProcess:
            return False
        return True

    # --- afterwards -------------------------------------------------------

    async def _check_lone_transfer(self) -> bool:
        """After the concurrent phase, send one transfer on its own, and check that it commits.

        Concurrent transfers may all abort because of locks, so they do not prove that the bank works. If
        possible, this transfer pays into the cluster that has lost a node.
        """
        if not self._topology.initial_balance:
            return True
        receiver = max(self._burst.accounts, key=lambda account: self._burst.killed in self._members(account))
        senders = [account for account in self._burst.accounts if account != receiver]
        # If all money has ended up with the receiver, it pays.
        pairs = itertools.cycle([*((sender, receiver) for sender in senders), (receiver, senders[0])])
        allowed = Allowed("committed: it is the only request, and every cluster has a majority")
        pair = next(pairs)

        async def attempt() -> tuple[Reply, Allowed, Wrong | None]:
            nonlocal pair
            for _ in self._burst.accounts:
                text = f"({pair[0]}, {pair[1]}, 1)"
                reply = await self._send_and_log(Command(text, "transfer", 0, 0, accounts=pair, amount=1))
                if outcome_of(reply) != ABORTED:
                    break
                pair = next(pairs)
                if reply.value.reason != FUNDS:
                    break
            return reply, allowed, None if outcome_of(reply) == COMMITTED else Wrong(allowed.text, again=True)

        return await self._check("a transfer of 1", attempt)

    async def _read_all(self) -> dict[int, int]:
        """Read the accounts one by one; these reads are also checked for linearizability."""
        balances: dict[int, int] = {}
        allowed = Allowed("a balance: every cluster has a majority")

        async def attempt(account: int) -> tuple[Reply, Allowed, Wrong | None]:
            reply = await self._send_and_log(Command(f"({account})", "read", 0, 0, accounts=(account,)))
            if not isinstance(reply.value, BalanceAnswer):
                return reply, allowed, Wrong(allowed.text, again=True)
            balances[account] = reply.value.balance
            return reply, allowed, None

        for account in self._burst.accounts:
            if not await self._check(f"balance of {account}", partial(attempt, account)):
                break
        return balances

    async def _check_replicas(self, balances: dict[int, int]) -> None:
        """Check that PrintBalance shows, on every replica, the ``balances`` that the final reads returned.

        An account is skipped if a transfer with an unknown outcome may still change it. It is also skipped if
        its cluster has a killed node, because the program may wait for that node to answer.
        """
        unsettled_accounts = {
            account for answer in self._log.unknown_transfers() for account in answer.command.accounts
        }

        async def attempt(account: int) -> tuple[Reply, Allowed, Wrong | None]:
            balance, members = balances[account], self._members(account)
            expected_by_node = dict.fromkeys(members, balance)
            prints = {node: {balance} for node in members}
            allowed = Allowed(nodes_text(expected_by_node), {account: {balance}}, prints)
            reply = await self._program.ask("print_balance", account=account)
            printed_by_node = reply.value.nodes if isinstance(reply.value, PrintBalanceAnswer) else {}
            if expected_by_node.items() <= printed_by_node.items():
                return reply, allowed, None
            return reply, allowed, Wrong(allowed.text, again=reply.error != UNSUPPORTED)

        for account in sorted(balances.keys() - unsettled_accounts):
            if self._burst.killed in self._members(account):
                continue
            if not await self._check(f"PrintBalance({account})", partial(attempt, account)):
                return

    def _members(self, account: int) -> tuple[int, ...]:
        cluster = self._topology.initial_owner(account)
        assert cluster is not None
        return cluster.members
