"""Mutations of the scheduler. They leave the logs valid, and let transfers wait or abort without a cause."""

from consensus.core.replica.admission import Admission
from consensus.core.scheduler import Scheduler
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Abort


def a_new_head_is_never_woken(patch):
    """A transaction that enters a lock queue at its head waits, although its account is free."""
    enqueue = Scheduler._enqueue

    def enqueue_quietly(self, request):
        changed = list(self._changed)
        is_queued = enqueue(self, request)
        if request.tx in self.waiters:
            self._changed = changed
        return is_queued

    patch.setattr(Scheduler, "_enqueue", enqueue_quietly)


def a_place_counts_as_a_lock(patch):
    """A waiter times out behind the place of a stranger, although nobody holds its accounts."""
    expire = Scheduler.expire

    def expire_behind_places(self):
        for waiter in [each for each in self.waiters.values() if each.deadline_us <= self._ctx.now_us]:
            is_behind = any(self.queue_of(account)[0] is not waiter for account in waiter.accounts)
            if is_behind and not any(map(self._holders, waiter.accounts)):
                waiter.request.abort(self.withdraw(waiter), Status.LOCK_TIMEOUT, [])
        expire(self)

    patch.setattr(Scheduler, "expire", expire_behind_places)


def members_fail_with_their_convoys(patch):
    """A member travels with every newcomer, and aborts once its convoys have failed for a second."""
    requeue = Admission.requeue

    def requeue_or_abort(self, state, session, item, since_us=0, is_wary=False):
        self.convoys._locked_until_us.clear()
        if since_us and self.ctx.now_us - since_us >= self.ctx.patience_us:
            self.queue.add_control(Abort(session, item.number, Status.LOCK_TIMEOUT, item.legs[0]))
        else:
            requeue(self, state, session, item, since_us)

    patch.setattr(Admission, "requeue", requeue_or_abort)
