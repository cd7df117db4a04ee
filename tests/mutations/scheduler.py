"""Mutations of the scheduler. They leave the logs valid, and let transfers wait or abort without a cause."""

from consensus.core.replica.admission import Admission
from consensus.core.scheduler import Scheduler, Transaction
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

    def requeue_or_abort(self, state, session, item, since_us=0, band=None):
        self.convoys._locked_until_us.clear()
        if since_us and self.ctx.now_us - since_us >= self.ctx.patience_us:
            self.queue.add_control(Abort(session, item.number, Status.LOCK_TIMEOUT, item.legs[0]))
        else:
            requeue(self, state, session, item, since_us)

    patch.setattr(Admission, "requeue", requeue_or_abort)


def waiters_walk_past_given_up_places(patch):
    """A place that was given up stays in the list that every waiter behind it goes through, without rest."""
    waits_for = Scheduler.waits_for

    def walk(self, waiter, accounts=None):
        yield from (each for each in waits_for(self, waiter, accounts) if each.holds)
        for account in (waiter.accounts if accounts is None else accounts) if waiter.respects_places else ():
            for ahead in self.queue_of(account) if self._is_own(account) else ():
                if ahead is waiter or account not in ahead.given_up:
                    break
        yield from (each for each in waits_for(self, waiter, accounts) if not each.holds)

    patch.setattr(Scheduler, "waits_for", walk)
    patch.setattr(Scheduler, "_may_rest", lambda self, waiter: False)


def places_are_given_up_for_good(patch):
    """After one lock wait, a client's transaction needs all its accounts free at once, and by chance."""

    def extend(self, waiter):
        self._changed += waiter.accounts
        if self._ctx.has_convoys and type(waiter.request) is Transaction:
            self._give_up_free_accounts(waiter)

    patch.setattr(Scheduler, "_extend", extend)
