"""Checks a *burst*: a test set whose commands are sent by several clients concurrently.

:mod:`~consensus.course.judge.burst_run` sends the commands to a student's bank program. This module checks
that the program's answers are linearizable.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from consensus.course.judge.marks import Lost
from consensus.course.judge.protocol import (
    COMMITTED,
    LATE,
    MALFORMED,
    UNKNOWN,
    BalanceAnswer,
    Reply,
    TransferAnswer,
)
from consensus.course.judge.witness import now_us
from consensus.course.testset.parser import Command, TestSet
from consensus.verification.checker.history import FOREVER_NS
from consensus.verification.checker.search import order_exists

STATES_MAX: Final = 500_000
"""The search gives up here. Each transfer with an unknown outcome can double the number of states."""
DESCRIBING_STATES_MAX: Final = 20_000
"""The limit for each of the many searches that say which balances were possible."""


class TooManyOrdersError(Exception):
    """The search has given up, so the answers are neither right nor wrong."""


class Burst(TestSet, frozen=True):
    """A set run by several concurrent clients, each of which sends its commands sequentially.

    Attributes:
        clients: the commands of each client; together they make up the set.
        killed: the id of the node whose process is killed during the burst; 0 for none.
        paused: the id of the node whose process is paused during the burst; 0 for none.
    """

    clients: tuple[tuple[Command, ...], ...] = ()
    killed: int = 0
    paused: int = 0

    @property
    def accounts(self) -> list[int]:
        return sorted({account for command in self.commands for account in command.accounts})


class Answer(msgspec.Struct, frozen=True):
    """A command with the program's reply, when it was sent and answered, and the latter on the wall clock."""

    command: Command
    sent_ns: int
    answered_ns: int
    reply: Reply
    at_us: int

    @property
    def has_unknown_outcome(self) -> bool:
        value = self.reply.value
        is_reported_unknown = isinstance(value, TransferAnswer) and value.result == UNKNOWN
        return self.command.kind == "transfer" and (
            is_reported_unknown or self.reply.error in (LATE, MALFORMED)
        )


class BurstLog:
    def __init__(self, accounts: Sequence[int], balance: int) -> None:
        self._initial_state = dict.fromkeys(accounts, balance)
        self._answers: list[Answer] = []

    def add(self, command: Command, sent_ns: int, reply: Reply) -> None:
        self._answers.append(Answer(command, sent_ns, time.monotonic_ns(), reply, now_us()))

    def unknown_transfers(self) -> list[Answer]:
        return [answer for answer in self._answers if answer.has_unknown_outcome]

    def judge(self) -> Lost | None:
        """Find the first answer that makes the history non-linearizable.

        Returns the mark that this answer loses, or None if all answers are linearizable. A later answer
        cannot resolve an earlier contradiction, so a binary search works.

        Raises:
            TooManyOrdersError: too many transfers have an unknown outcome.
        """
        answers = sorted(self._answers, key=lambda answer: answer.answered_ns)
        is_linearizable = self._is_linearizable(answers, STATES_MAX)
        if is_linearizable is None:
            raise TooManyOrdersError
        if is_linearizable:
            return None
        low, high = 0, len(answers)  # the first `low` answers are linearizable, the first `high` are not
        while high - low > 1:
            middle = (low + high) // 2
            if self._is_linearizable(answers[:middle], STATES_MAX) is not False:
                low = middle
            else:
                high = middle
        earlier_answers, wrong_answer = answers[:low], answers[low]
        return Lost(
            f"answer {high} of {len(answers)}",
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
    """The balances after a read or a transfer that runs; None if it cannot happen now."""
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
    value = answer.reply.value
    return answer.has_unknown_outcome or (isinstance(value, TransferAnswer) and value.result == COMMITTED)
