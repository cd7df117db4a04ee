"""Judges one answer of a student's bank program against the answers that a correct bank can give.

Each ``judge_*`` function returns None for an acceptable answer, and a :class:`Wrong` otherwise. Its
``expected`` argument tracks the states in which a correct bank can be.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from consensus.course.judge.expectations import Expectations, Transfer
from consensus.course.judge.protocol import (
    ABORTED,
    COMMITTED,
    LATE,
    MALFORMED,
    UNAVAILABLE,
    UNKNOWN,
    UNSUPPORTED,
    BalanceAnswer,
    Database,
    PrintBalanceAnswer,
    Reply,
    TransferAnswer,
    Views,
)
from consensus.course.testset.prints import balances_text

FUNDS: Final = "funds"
CHANGED_ACCOUNTS: Final = "the changed accounts of each node"
ELECTIONS: Final = "the elections, each with a leader from its own cluster"
VALUES_SHOWN_MAX: Final = 6
_MAY_BE_LOCKED: Final = "any answer: a transfer that waits for a majority may hold a lock"


class Wrong(NamedTuple):
    """Why a program's answer is wrong.

    Attributes:
        possible: a description of the right answers.
        again: whether to retry, because a correct bank may answer so for a while, as during an election.
        came: the wrong part of the answer, if the whole is too long to show.
    """

    possible: str
    again: bool = False
    came: str = ""


class Allowed(NamedTuple):
    """What a correct bank may answer to a request. A set of balances that is None allows any balance.

    Attributes:
        holds: for each of the request's accounts, the balances that it may have before the request.
        prints: for PrintBalance, the balances that each node may print.
    """

    text: str
    holds: Mapping[int, set[int] | None] = {}
    prints: Mapping[int, set[int] | None] = {}


def allowed_for_transfer(expected: Expectations, transfer: Transfer) -> Allowed:
    if not expected.moves_money(transfer):
        return Allowed("any answer that moves no money")
    holds = {account: expected.states.balances(account) for account in transfer.accounts}
    if lost_majority_text := expected.describe_lost_majority(transfer.accounts):
        return Allowed(f"not committed: {lost_majority_text}", holds)
    if expected.may_be_locked(transfer.accounts):
        return Allowed(_MAY_BE_LOCKED, holds)
    funds = holds[transfer.sender]
    outcomes = [COMMITTED] if funds is None or max(funds) >= transfer.amount else []
    outcomes += [ABORTED] if expected.states.may_lack_funds(transfer) else []
    return Allowed(f"{' or '.join(outcomes)}: {_balance_text(expected, transfer.sender)}", holds)


def allowed_for_balance(expected: Expectations, account: int) -> Allowed:
    if not expected.members(account):
        return Allowed(f"invalid: there is no account {account}")
    holds = {account: expected.states.balances(account)}
    if lost_majority_text := expected.describe_lost_majority((account,)):
        return Allowed(f"any answer: {lost_majority_text}", holds)
    return Allowed(
        _MAY_BE_LOCKED if expected.may_be_locked((account,)) else values_text(holds[account]), holds
    )


def allowed_for_print(expected: Expectations, account: int) -> Allowed:
    prints = {node: expected.possible_balances(node, account) for node in expected.members(account)}
    text = balances_text({node: values_text(values) for node, values in prints.items()})
    return Allowed(text, {account: expected.states.balances(account)}, prints)


def outcome_of(reply: Reply) -> str:
    """The outcome of a transfer, as its reply reports it; empty if the request was refused.

    The outcome is unknown if the answer timed out (``LATE``) or is malformed.
    """
    if isinstance(reply.value, TransferAnswer):
        return reply.value.result
    return UNKNOWN if reply.error in (LATE, MALFORMED) else ""


def judge_transfer(expected: Expectations, transfer: Transfer, reply: Reply) -> Wrong | None:
    outcome = outcome_of(reply)
    if not expected.moves_money(transfer):
        # A bank may refuse a transfer to the same account or of amount 0, or commit it without an effect.
        is_noop = transfer.sender == transfer.receiver or transfer.amount == 0
        accounts_exist = all(expected.members(account) for account in transfer.accounts)
        if outcome == COMMITTED and not (is_noop and accounts_exist):
            return Wrong("not committed: an account does not exist, or the amount is below 0")
        return None
    lost_majority_text = expected.describe_lost_majority(transfer.accounts)
    states = expected.states
    can_decide = expected.can_decide(transfer.accounts)
    expected.record_sent(transfer, outcome)
    if outcome == COMMITTED:
        if lost_majority_text:
            states.record_unknown(transfer)  # the answer is wrong, so the money may or may not move
            return Wrong(f"not committed: {lost_majority_text}")
        correct_answer = f"aborted: {_balance_text(expected, transfer.sender)}"
        return None if states.record_committed(transfer) else Wrong(correct_answer)
    if outcome == UNKNOWN:
        states.record_unknown(transfer)
    if reply.error == MALFORMED:
        return Wrong("committed, aborted or unknown")
    return _judge_uncommitted(expected, transfer, reply) if can_decide else None


def _judge_uncommitted(expected: Expectations, transfer: Transfer, reply: Reply) -> Wrong | None:
    sender_balance_text = _balance_text(expected, transfer.sender)
    correct_answer = f"committed: {sender_balance_text}, and every cluster it needs has a majority"
    if isinstance(reply.value, TransferAnswer) and reply.value.result == ABORTED:
        if reply.value.reason == FUNDS:
            return None if expected.states.record_aborted_for_funds(transfer) else Wrong(correct_answer)
        # Any other reason is acceptable only if the transfer could also have aborted for lack of funds.
        return None if expected.states.may_lack_funds(transfer) else Wrong(correct_answer, again=True)
    if reply.error in ("", LATE, UNAVAILABLE):  # the error is "" if the program answered "unknown"
        return Wrong("committed or aborted: every cluster it needs has a majority", again=True)
    return Wrong(correct_answer)


def judge_balance(expected: Expectations, account: int, reply: Reply) -> Wrong | None:
    if reply.error == MALFORMED:
        return Wrong("a balance")
    if not expected.members(account):
        return Wrong(f"invalid: there is no account {account}") if reply.value else None
    if not expected.can_decide((account,)):
        return None
    correct_answer = values_text(expected.states.balances(account))
    if isinstance(reply.value, BalanceAnswer):
        return None if expected.states.record_read(account, reply.value.balance) else Wrong(correct_answer)
    return Wrong(correct_answer, again=reply.error in (LATE, UNAVAILABLE))


def judge_print(expected: Expectations, account: int, reply: Reply) -> Wrong | None:
    members = expected.members(account)
    balance_by_node = reply.value.nodes if isinstance(reply.value, PrintBalanceAnswer) else {}
    if all(_is_allowed(expected, node, account, balance_by_node.get(node)) for node in members):
        return None
    return Wrong(allowed_for_print(expected, account).text, again=reply.error != UNSUPPORTED)


def judge_database(expected: Expectations, accounts: Iterable[int], reply: Reply) -> Wrong | None:
    """Judge the balances of ``accounts`` in PrintDB.

    PrintDB lists the changed accounts of each node, so an omitted account counts as having its initial
    balance.
    """
    if not isinstance(reply.value, Database):
        return Wrong(CHANGED_ACCOUNTS, again=reply.error != UNSUPPORTED)
    for account in accounts:
        for node in expected.members(account):
            value = reply.value.nodes.get(node, {}).get(account, expected.topology.initial_balance)
            if not _is_allowed(expected, node, account, value):
                allowed_text = values_text(expected.possible_balances(node, account))
                return Wrong(f"{allowed_text} for account {account} on n{node}", again=True, came=str(value))
    return None


def judge_views(expected: Expectations, reply: Reply) -> Wrong | None:
    """Judge the form of PrintView. Which elections there were cannot be known from outside."""
    if not isinstance(reply.value, Views):
        return Wrong(ELECTIONS, again=reply.error in (LATE, UNAVAILABLE))
    for view in reply.value.views:
        cluster = expected.topology.cluster_by_node.get(view.leader)
        if cluster is None or cluster.id != view.cluster:
            return Wrong(ELECTIONS, came=f"n{view.leader} leads cluster {view.cluster}")
    return None


def _is_allowed(expected: Expectations, node: int, account: int, value: int | None) -> bool:
    allowed_balances = expected.possible_balances(node, account)
    return value is not None and (allowed_balances is None or value in allowed_balances)


def _balance_text(expected: Expectations, account: int) -> str:
    return f"account {account} holds {values_text(expected.states.balances(account))}"


def values_text(values: set[int] | None) -> str:
    """Format balances as ``8`` or ``8 or 10``; a long list is summed up, and None allows any balance."""
    if values is None:
        return "any balance"
    if len(values) > VALUES_SHOWN_MAX:
        return f"one of {len(values)} balances from {min(values)} to {max(values)}"
    return " or ".join(map(str, sorted(values)))
