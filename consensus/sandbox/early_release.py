"""Releases a lock before its transaction is decided, which strict two-phase locking forbids.

No log entry does that, so only the node's memory changes, and the node cannot redo its log afterwards.
"""

from msgspec.structs import replace

from consensus.core.bank.twophase_state import Prepared
from consensus.core.replica.replica import Replica
from consensus.protocol.types import AccountId, TxId


def release_early(replica: Replica, account: AccountId) -> TxId:
    """Returns the former holder. Its change stays in the balance, and an abort will still subtract it."""
    cross = replica.machine.state.cross
    holder, release = cross.single_locks.pop(account), cross.release
    held = cross.prepared[holder]
    del cross.single_undo[account]

    def release_the_rest(tx: TxId, prepared: Prepared) -> None:
        if prepared.slot == held.slot and tx == holder:
            legs = zip(prepared.legs[::2], prepared.legs[1::2], strict=True)
            prepared = replace(
                prepared, legs=tuple(part for leg in legs if leg[0] != account for part in leg)
            )
        release(tx, prepared)

    cross.release = release_the_rest  # type: ignore[method-assign]
    replica.scheduler.release(holder, [account])
    return holder
