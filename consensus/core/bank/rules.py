"""The rules for every transaction: when it is well formed, and when balances and conditions let it commit."""

from collections.abc import Mapping
from typing import Final

from consensus.core.bank.accounts import Account
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Condition, Item
from consensus.protocol.messages.packed import accounts_in, deltas_in
from consensus.protocol.types import AMOUNT_MAX, BALANCE_MAX, LEGS_MAX, LEGS_MIN, AccountId, ClusterId

ITEM_INTEGERS_MAX: Final = 5 * LEGS_MAX
"""The most integers that a well-formed transaction can have.

It has up to ``LEGS_MAX`` legs of two integers each, and as many conditions of three integers each.
"""


def is_within_size_limit(item: Item) -> bool:
    return len(item.legs) + len(item.conditions) <= ITEM_INTEGERS_MAX


def coordinator_of(legs: tuple[int, ...], leg_clusters: tuple[ClusterId, ...]) -> ClusterId:
    """The cluster that coordinates a transaction, given the cluster of each leg.

    This is the cluster of the first debited leg. If no leg is debited, it is the cluster of the first leg.
    """
    if len(leg_clusters) == 2:  # fast path for two legs
        only_second_is_debited = legs[1] >= 0 and legs[3] < 0
        return leg_clusters[1] if only_second_is_debited else leg_clusters[0]
    return next(
        (leg_cluster for leg_cluster, delta in zip(leg_clusters, deltas_in(legs), strict=True) if delta < 0),
        leg_clusters[0],
    )


def well_formed(legs: tuple[int, ...], conditions: tuple[int, ...]) -> bool:
    """Whether a transaction is well formed, regardless of the state of its accounts."""
    integer_count = len(legs)
    if integer_count == 4 and not conditions:  # fast path for two legs
        payer, debit, payee, credit = legs
        return debit + credit == 0 and payer != payee and -AMOUNT_MAX <= debit <= AMOUNT_MAX
    if integer_count % 2 or not LEGS_MIN <= integer_count // 2 <= LEGS_MAX:
        return False
    account_ids = accounts_in(legs)
    deltas = deltas_in(legs)
    if sum(deltas) != 0 or len(set(account_ids)) != len(account_ids):
        return False
    if max(deltas) > AMOUNT_MAX or min(deltas) < -AMOUNT_MAX:
        return False
    if conditions:
        if len(conditions) % 3 or len(conditions) > 3 * LEGS_MAX:
            return False
        for i in range(0, len(conditions), 3):
            account_id, kind = conditions[i], conditions[i + 1]
            if account_id not in account_ids:
                return False
            if kind not in (Condition.BALANCE_AT_LEAST, Condition.VERSION_EQUALS):
                return False
    return True


def check_balances_and_conditions(
    accounts: Mapping[AccountId, Account],
    held: list[Account],
    legs: tuple[int, ...],
    conditions: tuple[int, ...],
) -> int:
    """Check the balances and conditions. Returns a ``Status``: COMMITTED, or the reason to abort.

    ``accounts`` has all accounts of the cluster. ``held`` has the account of each leg, in leg order.
    """
    if len(held) == 1 and not conditions:
        # Fast path for a transfer across clusters, which has only one leg in this cluster.
        new_balance = held[0].balance + legs[1]
        if 0 <= new_balance <= BALANCE_MAX:
            return 0  # Status.COMMITTED
        return Status.INSUFFICIENT_FUNDS if new_balance < 0 else Status.INVALID
    for account, delta in zip(held, deltas_in(legs), strict=True):
        new_balance = account.balance + delta
        if new_balance < 0:
            return Status.INSUFFICIENT_FUNDS
        if new_balance > BALANCE_MAX:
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
    return not conditions and not any(deltas_in(legs))
