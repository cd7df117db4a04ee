"""Mutations of the scheduler. They leave the logs valid, and let transfers wait or abort without a cause."""

from consensus.core.replica.admission import Admission
from consensus.core.scheduler.lines import Lines
from consensus.core.scheduler.scheduler import Scheduler
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Abort


def a_freed_account_wakes_nobody(patch):
    """The first of a line waits on, although its account is free."""
    patch.setattr(Scheduler, "_on_freed", lambda self, accounts: None)


def nothing_is_reserved(patch):
    """Without rule 1, a transaction needs all its accounts free at once, and by chance."""
    patch.setattr(Lines, "is_reserved_against", lambda self, age, account: False)


def nobody_is_wounded(patch):
    """Without rule 2, two transactions can wait for each other for ever."""
    patch.setattr(Scheduler, "_wound_for", lambda self, first, trusts_ages=True: None)


def a_reservation_counts_as_a_lock(patch):
    """A waiter times out behind the reservation of a stranger, although nobody holds its accounts."""
    on_timer = Scheduler.on_timer

    def time_out_behind_reservations(self):
        before_us = self._ctx.now_us - self._lock_wait_us
        for waiter in list(self.waiters.values()):
            if waiter.request.arrived_us <= before_us and not any(map(self.is_held, waiter.accounts)):
                self._abort(waiter, Status.LOCK_TIMEOUT, [])
        on_timer(self)

    patch.setattr(Scheduler, "on_timer", time_out_behind_reservations)


def members_fail_with_their_convoys(patch):
    """A member aborts if its convoy has timed out at a lock, whichever account that was."""
    on_disbanded = Admission.on_disbanded

    def abort_all(self, state, convoy):
        if not convoy.locked:
            on_disbanded(self, state, convoy)
        for session, item in convoy.transactions if convoy.locked else ():
            self.queue.add_control(Abort(session, item.number, Status.LOCK_TIMEOUT, item.legs[0]))

    patch.setattr(Admission, "on_disbanded", abort_all)


def each_waiter_walks_along_its_line(patch):
    """At each repetition of the notices, every waiter looks at all those before it."""
    repeat_notices = Scheduler._repeat_notices

    def walk(self):
        for waiter in self.waiters.values():
            any(ahead.age >= waiter.age for ahead in self.line_at(waiter.waits_at))
        repeat_notices(self)

    patch.setattr(Scheduler, "_repeat_notices", walk)
