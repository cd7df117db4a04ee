"""Finds which requests wait for which locks. Only leaders know, as lock queues are not replicated."""

from typing import NamedTuple

from consensus.core.replica.replica import Replica
from consensus.core.scheduler.requests import Prepare
from consensus.protocol.types import AccountId
from consensus.sandbox.scene import letter_of


class Wait(NamedTuple):
    """A request that waits for the lock on ``account``. Requests are named by letters, such as A.

    ``letter`` is the waiting request, and ``holder`` the one that has the lock. ``is_older`` means that the
    waiter holds a lock in another cluster, so wait-die lets it wait only because it is the older one.
    """

    letter: str
    account: AccountId
    holder: str
    is_older: bool


def waits_in(leader: Replica) -> list[Wait]:
    waits = []
    for tx, waiter in leader.scheduler.waiters.items():
        holders = {account: each for account in waiter.accounts for each in leader.scheduler.holders(account)}
        for account, holder in holders.items():
            request = waiter.request
            is_older = isinstance(request, Prepare) and (request.began_us, tx) < (holder.began_us, holder.tx)
            waits.append(Wait(letter_of(*tx), account, letter_of(*holder.tx), is_older))
    return waits
