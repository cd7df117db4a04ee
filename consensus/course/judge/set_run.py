"""Runs one test set on a student's program: a reset, the commands, then a check of the balances.

Each wrong answer costs one of the set's marks. A bank that does nothing gives many right answers, so they
count only if a transfer was seen to move money.
"""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

import msgspec
import psutil

from consensus.course.judge.answers import (
    CHANGED_ACCOUNTS,
    ELECTIONS,
    Allowed,
    Wrong,
    allowed_for_balance,
    allowed_for_print,
    allowed_for_transfer,
    judge_balance,
    judge_database,
    judge_print,
    judge_transfer,
    judge_views,
    outcome_of,
)
from consensus.course.judge.expectations import Expectations, Transfer
from consensus.course.judge.marks import AFTERWARDS, Lost, SetMarks
from consensus.course.judge.program import Program
from consensus.course.judge.protocol import (
    COMMITTED,
    LATE,
    TEXT_MAX,
    UNKNOWN,
    UNSUPPORTED,
    BalanceAnswer,
    PrintBalanceAnswer,
    Reply,
    ResetAnswer,
    Views,
)
from consensus.course.testset.banks import BankSize
from consensus.course.testset.commands import Command
from consensus.course.testset.oracle import Oracle
from consensus.course.testset.parser import TestSet
from consensus.protocol.topology import Topology

RETRY_TIMEOUT_S: Final = 12.0
"""How long to retry a request whose wrong answer may be temporary, for example during a leader election."""
SHORT_RETRY_TIMEOUT_S: Final = 3.0
"""How long to retry a request with a wrong answer once the set has lost a mark.

Until then, the longer ``RETRY_TIMEOUT_S`` applies.
"""
TRIES_MIN: Final = 3
"""Minimum number of attempts before a retryable wrong answer costs a mark, even after the timeout."""
PAUSE_S: Final = 0.05
PAUSE_MAX_S: Final = 1.0
ACCOUNTS_MAX: Final = 40
"""Maximum number of accounts that are checked after a set. If the set uses more, they are sampled evenly."""
VIEWS_MAX: Final = 100

type Attempt = Callable[[], Awaitable[tuple[Reply, Allowed, Wrong | None]]]
"""Sends a request once; returns the reply, the right answers, and what is wrong with the reply."""


class Rules(NamedTuple):
    """The options for judging a test set.

    Attributes:
        needs_pids: whether the program must report the process ids of its nodes.
        needs_prints: whether the teacher requires the course's print commands, such as PrintView.
        is_isolated: whether the program runs in a sandbox, and so reports the process ids that it has there.
    """

    needs_pids: bool = False
    needs_prints: bool = False
    is_isolated: bool = False


class ControlRequestError(Exception):
    """The program did not carry out a ``reset``, ``fail`` or ``recover`` request, so the set cannot go on."""


class SetRun:
    def __init__(
        self, program: Program, test_set: TestSet, topology: Topology, marks: SetMarks, rules: Rules
    ) -> None:
        self._program = program
        self._test_set = test_set
        self._topology = topology
        self._rules = rules
        self._initially_live_nodes = [node for node in test_set.live if node in topology.nodes]
        self._expectations = Expectations(topology, self._initially_live_nodes)
        self._marks = marks
        self._had_to_commit = False
        self._misread_accounts: set[int] = set()
        """Accounts whose balance was wrong when the judge read it to confirm a transfer.

        Each has already cost a mark, so it is not checked again.
        """
        self._executed_commands: list[tuple[str, tuple[int, ...]]] = []
        """The commands run so far, in the format of :class:`Oracle`, the reference model of a bank."""

    async def run(self) -> None:
        marks = self._marks
        await start_bank(self._program, self._topology, self._initially_live_nodes, marks, self._rules)
        for position, command in enumerate(self._test_set.commands, 1):
            if self._all_marks_lost:
                break
            await self._run_command(f"command {position}", command)
        else:
            await self._check_final_balances()
        if self._had_to_commit and not marks.moved:
            if marks.lost:
                marks.forfeited = "no transfer that had to commit was seen to move money"
            else:
                marks.leave_untested("transfers: each had an unknown outcome, and none was seen to run")

    @property
    def _all_marks_lost(self) -> bool:
        return len(self._marks.lost) >= self._marks.of

    async def _check(self, place: str, command: str, attempt: Attempt) -> bool:
        timeout_s = SHORT_RETRY_TIMEOUT_S if self._marks.lost else RETRY_TIMEOUT_S
        return await check(self._program, self._marks, place, command, attempt, timeout_s)

    # --- commands ---------------------------------------------------------

    async def _run_command(self, place: str, command: Command) -> None:
        if command.is_fault:
            await self._fail_or_recover(command)
        elif command.kind == "read":
            self._executed_commands.append(("read", command.accounts))
            await self._check_read(place, command.text, command.accounts[0])
        else:
            self._executed_commands.append(("transfer", transfer_of(command)))
            await self._check_transfer(place, command)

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

    async def _check_transfer(self, place: str, command: Command) -> None:
        """Send a transfer and judge the answer.

        The outcome should not be unknown while each cluster involved has a majority of live nodes. If it is,
        the retries transfer an amount of 1 between the same accounts, to see whether the clusters can decide.
        """
        expected, transfer, outcome = self._expectations, transfer_of(command), ""
        is_decidable = expected.moves_money(transfer) and expected.can_decide(command.accounts)
        self._had_to_commit |= is_decidable and not expected.states.may_lack_funds(transfer)

        async def attempt() -> tuple[Reply, Allowed, Wrong | None]:
            nonlocal transfer, outcome
            allowed = allowed_for_transfer(expected, transfer)
            reply = await send_transfer(self._program, transfer)
            wrong, outcome = judge_transfer(expected, transfer, reply), outcome_of(reply)
            if wrong is not None and outcome == UNKNOWN:
                transfer = transfer._replace(amount=1)
                text = "the outcome of a transfer was unknown although its clusters had a majority"
                self._program.remarks.add(f"{text}; a transfer of 1 was sent to see whether they can decide")
            return reply, allowed, wrong

        is_right = await self._check(place, command.text, attempt)
        if is_right and outcome == COMMITTED and expected.moves_money(transfer) and not self._marks.moved:
            # Look at once: by the end of the set, the cluster may have no majority to answer a read.
            sender = transfer.sender
            if sender not in self._misread_accounts:
                if await self._check_read(f"after {place}", f"balance of {sender}", sender):
                    self._marks.moved = True
                else:
                    self._misread_accounts.add(sender)

    async def _check_read(self, place: str, command: str, account: int) -> bool:
        expected = self._expectations

        async def attempt() -> tuple[Reply, Allowed, Wrong | None]:
            allowed = allowed_for_balance(expected, account)
            reply = await self._program.ask("balance", account=account)
            wrong = judge_balance(expected, account, reply)
            if wrong is None and isinstance(reply.value, BalanceAnswer) and expected.can_decide((account,)):
                self._marks.moved |= reply.value.balance != self._topology.initial_balance
            return reply, allowed, wrong

        return await self._check(place, command, attempt)

    # --- after the set ----------------------------------------------------

    async def _check_final_balances(self) -> None:
        """Send a read and a PrintBalance for each account that the set uses, then PrintDB and PrintView.

        Each account can cost at most one mark.
        """
        # A set may name an account that does not exist. Such an account has no cluster members.
        accounts = [account for account in self._test_set.accounts if self._expectations.members(account)]
        self._marks.reference = self._reference_balances(accounts)
        for account in _sample_evenly(accounts):
            if self._all_marks_lost:
                return
            is_wrong = account in self._misread_accounts or (
                self._expectations.can_decide((account,))
                and not await self._check_read(AFTERWARDS, f"balance of {account}", account)
            )
            if is_wrong:
                await self._ask_print_balance(account)  # for the report only; the answer is not judged
            else:
                await self._check_print_balance(account)
        await self._check_print_db(accounts)
        await self._check_print_view()

    def _reference_balances(self, accounts: Sequence[int]) -> dict[int, dict[int, int]]:
        topology = self._topology
        oracle = Oracle(*BankSize.of(topology), topology.accounts, topology.initial_balance)
        balances = oracle.run(self._initially_live_nodes, self._executed_commands).balances
        return {account: balances[account] for account in accounts}

    async def _check_print_balance(self, account: int) -> None:
        async def attempt() -> tuple[Reply, Allowed, Wrong | None]:
            reply, expected = await self._ask_print_balance(account), self._expectations
            return reply, allowed_for_print(expected, account), judge_print(expected, account, reply)

        await self._check(AFTERWARDS, f"PrintBalance({account})", attempt)

    async def _ask_print_balance(self, account: int) -> Reply:
        reply = await self._program.ask("print_balance", account=account)
        if isinstance(reply.value, PrintBalanceAnswer):
            balance_by_node, members = reply.value.nodes, self._expectations.members(account)
            self._marks.balances[account] = {
                node: balance_by_node[node] for node in members if node in balance_by_node
            }
        return reply

    async def _check_print_db(self, accounts: Sequence[int]) -> None:
        """Send PrintDB and judge the answer.

        Once a mark is lost, only the answer's form is judged, because its balances would repeat the mistake.
        """

        async def attempt() -> tuple[Reply, Allowed, Wrong | None]:
            reply = await self._program.ask("print_db")
            if self._is_excused("PrintDB", reply):
                return reply, Allowed("any answer: it is not required"), None
            wrong = judge_database(self._expectations, [] if self._marks.lost else accounts, reply)
            return reply, Allowed(CHANGED_ACCOUNTS), wrong

        if self._rules.needs_prints or not self._marks.lost:
            await self._check(AFTERWARDS, "PrintDB", attempt)

    async def _check_print_view(self) -> None:
        async def attempt() -> tuple[Reply, Allowed, Wrong | None]:
            reply = await self._program.ask("print_view")
            if isinstance(reply.value, Views):
                self._marks.views = [msgspec.to_builtins(view) for view in reply.value.views[-VIEWS_MAX:]]
            if self._is_excused("PrintView", reply) or not self._rules.needs_prints:
                return reply, Allowed("any answer: it is not required"), None
            return reply, Allowed(ELECTIONS), judge_views(self._expectations, reply)

        await self._check(AFTERWARDS, "PrintView", attempt)

    def _is_excused(self, function: str, reply: Reply) -> bool:
        if reply.error != UNSUPPORTED or self._rules.needs_prints:
            return False
        self._marks.untested.append(f"{function}: it is unsupported; --require prints makes that cost a mark")
        return True


async def start_bank(
    program: Program, topology: Topology, live: Sequence[int], marks: SetMarks, rules: Rules
) -> list[psutil.Process]:
    """Reset the program to a new bank. Returns the process of each node, or none if it does not name them."""
    reply = await program.reset(topology, live)
    marks.began = reply.error != LATE  # a set counts as begun once the reset is answered
    if not isinstance(reply.value, ResetAnswer):
        raise ControlRequestError(f"reset to {BankSize.of(topology)} was answered with {reply}")
    pids = reply.value.pids
    process_by_pid = program.processes_by_pid(rules.is_isolated) if pids else {}
    if len(pids) == len(set(pids)) == len(topology.nodes) and process_by_pid.keys() >= set(pids):
        return [process_by_pid[pid] for pid in pids]
    rule = "pids must name a running process for each node, started by the program"
    if rules.needs_pids:
        raise ControlRequestError(f"{rule}; reset was answered with {f'{pids}'[:TEXT_MAX]}")
    if pids:
        program.remarks.add(rule, f"{pids}"[:TEXT_MAX])
    return []


def transfer_of(command: Command) -> Transfer:
    sender, receiver = command.accounts
    return Transfer(sender, receiver, command.amount)


async def send_transfer(program: Program, transfer: Transfer) -> Reply:
    sender, receiver, amount = transfer
    return await program.ask("transfer", **{"from": sender, "to": receiver, "amount": amount})


async def check(
    program: Program, marks: SetMarks, place: str, command: str, attempt: Attempt, timeout_s: float
) -> bool:
    """Make a request with ``attempt``, and return whether it got a right answer. If not, a mark is lost.

    If a correct bank may give the wrong answer for a while, the request is retried for about ``timeout_s``.
    """
    began_s, pause_s, attempt_count = time.monotonic(), PAUSE_S, 0
    while True:
        reply, allowed, wrong = await attempt()
        program.witness.on_verdict(place, allowed, is_right=wrong is None)
        if wrong is None:
            return True
        attempt_count += 1
        is_overdue = time.monotonic() - began_s >= timeout_s * program.time_factor
        if not wrong.again or (is_overdue and attempt_count >= TRIES_MIN):
            marks.lost.append(Lost(place, command, wrong.possible, (wrong.came or str(reply))[:TEXT_MAX]))
            return False
        await asyncio.sleep(pause_s * program.time_factor)
        pause_s = min(2 * pause_s, PAUSE_MAX_S)


def _sample_evenly(accounts: list[int]) -> list[int]:
    step = math.ceil(len(accounts) / ACCOUNTS_MAX) or 1
    return accounts[::step]
