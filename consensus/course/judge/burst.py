"""Checks a *burst*: a test set whose commands are sent by several clients concurrently.

The answers must be linearizable, that is, match some sequential order.
:mod:`~consensus.course.judge.burst_run` sends the commands.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

import msgspec

from consensus.course.judge.marks import Lost
from consensus.course.judge.protocol import COMMITTED, LATE, MALFORMED, UNKNOWN, Held, Reply, Transferred
from consensus.course.judge.witness import now_us
from consensus.course.testset.parser import Command, TestSet
from consensus.verification.checker.history import (
    FOREVER_NS,
    READ,
    TRANSFER,
    UNVERSIONED,
    Event,
    History,
    Operation,
    Seen,
)
from consensus.verification.checker.linearizability import linearizable

OPEN_MAX: Final = 6
"""A burst with more unknown transfer outcomes than this is not judged: the search would take too long."""


class Burst(TestSet, frozen=True):
    """A set run by several concurrent clients, each of which sends its commands sequentially.

    Attributes:
        clients: the commands of each client; together they make up the set.
        killed, paused: the nodes whose processes are killed and paused during the burst; 0 for none.
    """

    clients: tuple[tuple[Command, ...], ...] = ()
    killed: int = 0
    paused: int = 0

    @property
    def accounts(self) -> list[int]:
        """The accounts that the commands use."""
        return sorted({account for command in self.commands for account in command.accounts})


class Answered(msgspec.Struct, frozen=True):
    """A command with its answer, and the times when it was sent and answered."""

    command: Command
    sent_ns: int
    ended_ns: int
    reply: Reply

    @property
    def is_open(self) -> bool:
        """Whether this is a transfer with an unknown outcome, which may still run at any time."""
        value = self.reply.value
        unknown = isinstance(value, Transferred) and value.result == UNKNOWN
        return self.command.kind == "transfer" and (unknown or self.reply.error in (LATE, MALFORMED))


class BurstLog:
    """Collects the answers of a burst on accounts that begin with ``balance``."""

    def __init__(self, accounts: Sequence[int], balance: int) -> None:
        self._initial_state = {account: Seen(0, balance) for account in accounts}
        self._answered: list[Answered] = []

    def add(self, command: Command, sent_ns: int, reply: Reply) -> None:
        self._answered.append(Answered(command, sent_ns, time.monotonic_ns(), reply))

    def open(self) -> list[Answered]:
        """The transfers without an outcome."""
        return [answer for answer in self._answered if answer.is_open]

    def judge(self) -> Lost | None:
        """Find the first answer that makes the history non-linearizable; None if there is none.

        A later answer cannot resolve an earlier contradiction, so binary search works.
        """
        ended = sorted(self._answered, key=lambda answer: answer.ended_ns)
        if self._is_linearizable(ended):
            return None
        low, high = 0, len(ended)  # the first `low` answers are linearizable, the first `high` are not
        while high - low > 1:
            middle = (low + high) // 2
            if self._is_linearizable(ended[:middle]):
                low = middle
            else:
                high = middle
        before, wrong = ended[:low], ended[low]
        answered_at_us = now_us() - (time.monotonic_ns() - wrong.ended_ns) // 1_000  # on the wall clock
        return Lost(
            f"answer {high} of {len(ended)}",
            wrong.command.text,
            self._possible(before, wrong),
            str(wrong.reply),
            answered_at_us,
        )

    def _possible(self, before: list[Answered], wrong: Answered) -> str:
        """Describe the answers that would have been correct in place of ``wrong``."""
        if wrong.command.kind == "transfer":
            return "aborted: the sender has too little in every order of the operations"
        account = wrong.command.accounts[0]
        balances = {self._initial_state[account].balance}
        for answer in self._answered:
            if _may_take_effect(answer) and account in answer.command.accounts:
                _, receiver = answer.command.accounts
                change = answer.command.amount if account == receiver else -answer.command.amount
                balances |= {balance + change for balance in balances}
        candidates = (
            msgspec.structs.replace(wrong, reply=Reply(Held(balance))) for balance in sorted(balances)
        )
        correct = [str(answer.reply) for answer in candidates if self._is_linearizable([*before, answer])]
        return f"{' or '.join(correct)}, whatever the order of the concurrent operations"

    def _is_linearizable(self, ended: list[Answered]) -> bool:
        """Whether these answers are linearizable.

        Transfers that were still in flight may or may not have run.
        """
        until_ns = max((answer.ended_ns for answer in ended), default=0)
        ended_ids = {id(answer) for answer in ended}
        operations = [operation for answer in ended if (operation := _to_operation(answer)) is not None]
        operations += [
            _to_open_transfer(answer)
            for answer in self._answered
            if id(answer) not in ended_ids and answer.sent_ns < until_ns and _may_take_effect(answer)
        ]
        return linearizable(History(self._initial_state, operations))


def _may_take_effect(answered: Answered) -> bool:
    value = answered.reply.value
    return answered.is_open or (isinstance(value, Transferred) and value.result == COMMITTED)


def _to_operation(answered: Answered) -> Operation | None:
    """Convert an answer to a history operation; None if it says nothing about the state."""
    if isinstance(answered.reply.value, Held):
        (account,) = answered.command.accounts
        seen = {account: Seen(UNVERSIONED, answered.reply.value.balance)}
        invoke = Event("", "invoke", READ, "", answered.sent_ns)
        return Operation(
            invoke, "ok", answered.ended_ns, Event("", "ok", READ, "", answered.ended_ns, accounts=seen)
        )
    if not _may_take_effect(answered):
        return None
    if answered.is_open:
        return _to_open_transfer(answered)
    answer = Event("", "ok", TRANSFER, "", answered.ended_ns)
    return msgspec.structs.replace(
        _to_open_transfer(answered), outcome="ok", end_ns=answered.ended_ns, answer=answer
    )


def _to_open_transfer(answered: Answered) -> Operation:
    """Convert a transfer to a history operation whose outcome is unknown."""
    sender, receiver = answered.command.accounts
    legs = [(sender, -answered.command.amount), (receiver, answered.command.amount)]
    return Operation(Event("", "invoke", TRANSFER, "", answered.sent_ns, legs=legs), end_ns=FOREVER_NS)
