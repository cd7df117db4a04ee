"""Releases a lock before its transaction is decided, which strict two-phase locking forbids.

No kind of log entry releases a lock in this way, so only the node's memory is changed. Replaying the node's
log would therefore no longer rebuild its state.
"""

from msgspec.structs import replace

from consensus.core.bank.twophase_state import Prepared, TwoPhaseState
from consensus.core.replica.replica import Replica
from consensus.protocol.types import AccountId, Slot, TxId


class LooseLocks(TwoPhaseState):
    """A variant of a replica's two-phase commit state, in which a prepared transaction can lose a lock early.

    It is created from ``strict``, the replica's normal state, and takes over that object's contents.
    """

    def __init__(self, strict: TwoPhaseState) -> None:
        vars(self).update(vars(strict))
        self._released: set[tuple[TxId, Slot, AccountId]] = set()

    def release_early(self, account: AccountId) -> TxId:
        holder = self.single_locks.pop(account)
        del self.single_undo[account]
        self._released.add((holder, self.prepared[holder].slot, account))
        return holder

    def release(self, tx: TxId, prepared: Prepared) -> None:
        legs = zip(prepared.legs[::2], prepared.legs[1::2], strict=True)
        locked = [leg for leg in legs if (tx, prepared.slot, leg[0]) not in self._released]
        super().release(tx, replace(prepared, legs=sum(locked, ())))


def release_early(replica: Replica, account: AccountId) -> TxId:
    """Release the lock on ``account``, and return the transaction that held it.

    That transaction's change stays in the balance, and an abort will still subtract it.
    """
    state = replica.machine.state
    locks = state.cross = state.cross if isinstance(state.cross, LooseLocks) else LooseLocks(state.cross)
    holder = locks.release_early(account)
    replica.scheduler.release(holder, [account])
    return holder
