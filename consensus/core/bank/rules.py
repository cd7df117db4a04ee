"""The rules for every transaction: when it is well formed, and when balances and conditions let it commit.

``legs`` is a flat tuple (account, delta, account, delta, …). ``conditions`` is a flat tuple of (account,
kind, value) triples.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from consensus.core.bank.state import Account
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Condition, Item
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX, LEGS_MAX, LEGS_MIN, AccountId, ClusterId
from consensus.protocol.types import payer_of as first_debited

__all__ = ["coordinator_of", "first_debited", "fits", "has_no_effect", "judge", "well_formed"]

ITEM_INTEGERS_MAX: Final = 5 * LEGS_MAX
"""Integers in the longest well-formed transaction: a leg has two, a condition three."""


def fits(item: Item) -> bool:
    """Whether a transaction is within the size limit of a well-formed one."""
    return len(item.legs) + len(item.conditions) <= ITEM_INTEGERS_MAX


def coordinator_of(legs: tuple[int, ...], leg_clusters: tuple[ClusterId, ...]) -> ClusterId:
    """The cluster of the first debited leg, or else of the first leg."""
    if len(leg_clusters) == 2:
        only_second_is_debited = legs[1] >= 0 and legs[3] < 0
        return leg_clusters[1] if only_second_is_debited else leg_clusters[0]
    return next(
        (leg_cluster for leg_cluster, delta in zip(leg_clusters, legs[1::2], strict=True) if delta < 0),
        leg_clusters[0],
    )


def well_formed(legs: tuple[int, ...], conditions: tuple[int, ...]) -> bool:
    """Whether a transaction is well formed, regardless of the state of its accounts.

    It needs 2–16 legs on distinct accounts, with deltas within ±AMOUNT_MAX that sum to zero. Each condition
    must be a triple of a known kind that refers to one of these accounts.
    """
    size = len(legs)
    if size == 4 and not conditions:  # fast path for two legs
        payer, debit, payee, credit = legs
        return debit + credit == 0 and payer != payee and -AMOUNT_MAX <= debit <= AMOUNT_MAX
    if size % 2 or not LEGS_MIN <= size // 2 <= LEGS_MAX:
        return False
    ids = legs[::2]
    deltas = legs[1::2]
    if sum(deltas) or len(set(ids)) != len(ids) or max(deltas) > AMOUNT_MAX or min(deltas) < -AMOUNT_MAX:
        return False
    if conditions:
        if len(conditions) % 3 or len(conditions) > 3 * LEGS_MAX:
            return False
        for i in range(0, len(conditions), 3):
            if conditions[i] not in ids:
                return False
            if conditions[i + 1] not in (Condition.BALANCE_AT_LEAST, Condition.VERSION_EQUALS):
                return False
    return True


def judge(
    accounts: Mapping[AccountId, Account],
    held: list[Account],
    legs: tuple[int, ...],
    conditions: tuple[int, ...],
) -> int:
    """Check the balances and conditions. Returns COMMITTED, or the reason to abort.

    ``held`` has the account of each leg, in leg order.
    """
    if len(held) == 1 and not conditions:
        # Fast path: one leg of a transfer across clusters.
        new_balance = held[0].balance + legs[1]
        if 0 <= new_balance <= BALANCE_MAX:
            return 0  # Status.COMMITTED
        return Status.INSUFFICIENT_FUNDS if new_balance < 0 else Status.INVALID
    for account, delta in zip(held, legs[1::2], strict=True):
        balance = account.balance + delta
        if balance < 0:
            return Status.INSUFFICIENT_FUNDS
        if balance > BALANCE_MAX:
            return Status.INVALID
    for i in range(0, len(conditions), 3):
        account = accounts[conditions[i]]
        kind, value = conditions[i + 1], conditions[i + 2]
        if kind == Condition.BALANCE_AT_LEAST and account.balance < value:
            return Status.INSUFFICIENT_FUNDS
        if kind == Condition.VERSION_EQUALS and account.version != value:
            return Status.CONDITION_FAILED
    return Status.COMMITTED


def has_no_effect(legs: tuple[int, ...], conditions: tuple[int, ...]) -> bool:
    """Whether a transaction neither changes a balance nor checks anything."""
    return not conditions and not any(legs[1::2])
