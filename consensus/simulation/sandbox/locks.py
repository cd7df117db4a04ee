"""Who waits for whose lock. Only a leader knows that: its queues are not replicated."""

from __future__ import annotations

from typing import NamedTuple

from consensus.core.lock_queues import Age
from consensus.core.replica.replica import Replica
from consensus.protocol.types import AccountId
from consensus.simulation.scene import letter_of


class Wait(NamedTuple):
    """``is_older``: it holds a lock in another cluster, and wait-die lets it wait because of its age."""

    letter: str
    account: AccountId
    holder: str
    is_older: bool


def waits_in(leader: Replica) -> list[Wait]:
    cross, queues = leader.machine.state.cross, leader.waiting
    waits = []
    for waiter in queues.waiters.values():
        for account in waiter.accounts:
            tx = cross.locks.get(account)
            holder = queues.claims.get(account) if tx is None else Age(cross.prepared[tx].age_us, tx)
            if holder is not None:
                is_older = waiter.holds and waiter.place < holder
                waits.append(Wait(letter_of(*waiter.tx), account, letter_of(*holder.tx), is_older))
    return waits
