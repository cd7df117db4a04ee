"""Where a convoy is involved, waiters give up later than wait-die and the lock timeout would have them.

An account that both pays and receives a lot is nearly always held by an older transaction of its own cluster.
Under plain wait-die, every convoy that pays it would abort several times, although hardly any is in a cycle.
So such a prepare waits *patiently*. In return, a transaction that has to wait at a participant tells its
coordinator that it is *stuck*, with a TxResolve, and only then do the younger ones there give way to it.

Every transaction in a cycle is stuck, also the oldest. So the one that waits for the oldest gives way.
That also ends the cycles that wait-die does not see, which lead through a waiter with several accounts.
"""

from __future__ import annotations

from consensus.core.context import Context
from consensus.core.lock_queues import ItemWait, Waiter, Waiting
from consensus.core.twophase.coordinator import Coordinator
from consensus.core.twophase.participant import Participant, PartWait
from consensus.protocol.messages.txn import TxResolve
from consensus.protocol.types import CONVOY_SUFFIX, TxId


class Patience:
    def __init__(
        self, ctx: Context, waiting: Waiting, coordinator: Coordinator, participant: Participant
    ) -> None:
        self._ctx = ctx
        self._waiting = waiting
        self._coordinator = coordinator
        self._participant = participant
        self.stuck: set[TxId] = set()

    def may_wait_longer(self, waiter: Waiter) -> bool:
        """A request that holds nothing outlasts the convoy before it, even one whose participant is down."""
        if isinstance(waiter.payload, PartWait) and self._ctx.has_convoys:
            # After a hand-over, a prepare arrives before the commit that its coordinator is still logging.
            is_young = self._ctx.now_us - waiter.payload.arrived_us < self._ctx.patience_us
            return is_young and self._participant.awaits_own_coordinator(waiter)
        if not isinstance(waiter.payload, ItemWait):
            return False
        if self._ctx.has_convoys and not self._is_own_account_held(waiter):
            return True
        if self._ctx.now_us - waiter.payload.arrived_us >= self._ctx.patience_us:
            return False
        holders = self._participant.holder_ages(waiter.accounts)
        if self._is_behind_patient(waiter) or any(
            each.tx.session.endswith(CONVOY_SUFFIX) for each in holders
        ):
            waiter.is_patient = True
        return waiter.is_patient

    def may_overtake(self, waiter: Waiter) -> bool:
        """A request whose time is up does not wait on for accounts that others have merely reserved."""
        is_held = bool(self._participant.holder_ages(waiter.accounts))
        return isinstance(waiter.payload, ItemWait) and not is_held and self._ctx.has_convoys

    def _is_own_account_held(self, waiter: Waiter) -> bool:
        """A claim on the receiver in another cluster is no lock."""
        cross = waiter.payload.cross
        is_plain = cross is not None and len(cross.legs) == 4 and cross.legs[1] < 0
        return bool(self._participant.holder_ages(cross.legs[:1] if is_plain else waiter.accounts))

    def _is_behind_patient(self, waiter: Waiter) -> bool:
        return any(head.is_patient for head in self._waiting.heads(waiter.accounts))

    def on_resolve(self, message: TxResolve) -> None:
        self.stuck.update([TxId(row.session, row.number) for row in message.rows])

    def break_cycles(self) -> None:
        """Vote no for each prepare that waits behind an older, stuck transaction of this cluster."""
        self.stuck = set(filter(self._coordinator.is_open, self.stuck))
        for waiter in list(self._waiting.holding.values()):
            if not (self._ctx.has_convoys or waiter.is_patient):
                continue
            holders = self._participant.holder_ages(self._waiting.accounts_before(waiter))
            if any(holder.tx in self.stuck and holder < waiter.place for holder in holders):
                self._waiting.withdraw(waiter)
                self._participant.give_way(waiter.payload)
