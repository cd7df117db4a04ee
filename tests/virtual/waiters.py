"""Checks how long each waiter waits, and how much work the waiters make for each step of a leader.

docs/protocol/convoys.md has the bound of the wait. Work is counted as reads of the fields of waiters.
"""

from collections import Counter, defaultdict
from contextlib import contextmanager

import pytest

from consensus.core import scheduler
from consensus.core.replica.replica import Replica
from consensus.core.scheduler import Scheduler, TurnRequest, Waiter
from tests.virtual.bank import until

READS_PER_PLACE_MAX = 150
"""In one step, for each place in the leader's queues, however long these are."""
TIMER_SLACK_US = 10_000


async def until_convoys(bank):
    await until(lambda: all(node.replica.ctx.has_convoys for node in bank.nodes.values()), every_s=0.01)


class Waiters:
    """``struck`` has the clusters that a fault has struck. Their leaders may be paused, and so be late."""

    def __init__(self, struck=()):
        self.shares = Counter()
        """The longest wait and the most work, as shares of their bounds."""
        self.reads = 0
        self._struck = struck
        self._findings = []
        self._places = Counter()
        self._places_in_step = 0
        self._queued = {}
        self._claiming = set()
        """Those that claimed an account of another cluster when they arrived."""
        self._lasted_us = defaultdict(int)
        """When a holder was last found to have lasted a whole lock wait, by leader and account."""
        self._departures = defaultdict(list)
        """The time and the place of each waiter that has left a queue, by leader and account."""

    @contextmanager
    def watching(self):
        step, enqueue, withdraw = Replica.step, Scheduler._enqueue, Scheduler.withdraw
        move, has_lasted = Scheduler._move_to_the_front, Scheduler._was_held_throughout

        class CountedWaiter(Waiter):
            def __getattribute__(waiter, name):
                self.reads += 1
                return object.__getattribute__(waiter, name)

        def step_and_count(replica, now_us, input):
            reads, self._places_in_step = self.reads, self._places[replica.scheduler]
            outputs = step(replica, now_us, input)
            if self.reads > reads:
                self._check_work(self.reads - reads)
            if not replica.scheduler.waiters:
                self._places[replica.scheduler] = 0
            return outputs

        def enqueue_and_note(leader, request):
            self._queued[request] = leader._ctx.now_us
            if not all(account in leader._state().accounts for account in request.accounts):
                self._claiming.add(request)
            self._places[leader] += len(request.accounts)
            self._places_in_step += len(request.accounts)
            return enqueue(leader, request)

        def note_and_move(leader, waiter):
            # At the front, it would seem never to have waited for those that were before it until now.
            if waiter.is_overdue:
                self._queued[waiter.request] = self._since_us(leader, waiter.request, waiter.place)
            move(leader, waiter)

        def note_lasting(leader, hold):
            if is_so := has_lasted(leader, hold):
                self._lasted_us[leader, hold.account] = leader._ctx.now_us
            return is_so

        def withdraw_and_check(leader, waiter):
            request = withdraw(leader, waiter)
            self._places[leader] -= len(request.accounts)
            self._check_wait(leader, request, waiter.place)
            del self._queued[request]
            return request

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(scheduler, "Waiter", CountedWaiter)
            patch.setattr(Replica, "step", step_and_count)
            patch.setattr(Scheduler, "_enqueue", enqueue_and_note)
            patch.setattr(Scheduler, "_move_to_the_front", note_and_move)
            patch.setattr(Scheduler, "_was_held_throughout", note_lasting)
            patch.setattr(Scheduler, "withdraw", withdraw_and_check)
            yield self
        assert not self._findings, self._findings[0]

    def _check_work(self, reads):
        places = self._places_in_step
        if self._exceeds("work of a step", reads, READS_PER_PLACE_MAX * places):
            self._findings.append(f"a step reads waiters {reads} times, for {places} places in the queues")

    def _since_us(self, leader, request, place):
        """When it arrived, or the last one before it left."""
        departures = (self._departures[leader, account] for account in request.accounts)
        earlier = (left_us for each in departures for left_us, other in each if other < place)
        return max([self._queued[request], *earlier])

    def _check_wait(self, leader, request, place):
        ctx, since_us = leader._ctx, self._queued[request]
        if not ctx.has_convoys or ctx.cluster.id in self._struck:
            return
        bound_us = ctx.patience_us + 2 * leader._wait_us + TIMER_SLACK_US
        departures = [self._departures[leader, account] for account in request.accounts]
        if ctx.now_us - since_us > bound_us:  # it may wait for those before it
            since_us = self._since_us(leader, request, place)
        if ctx.now_us - since_us > bound_us:
            # While one of its accounts was held, a later transaction may have taken another. It waits for
            # that one as for any holder. Nobody may pass it after its own bound.
            passed = [
                left_us - since_us
                for account, each in zip(request.accounts, departures, strict=True)
                for left_us, other in each
                if other > place and (request in self._claiming or left_us < self._lasted_us[leader, account])
            ]
            claim_us = ctx.patience_us // 2 + leader._wait_us
            bound_us = max([bound_us, *(at_us + claim_us for at_us in passed if at_us <= bound_us)])
        for each in departures:
            each.append((ctx.now_us, place))
        waited_us = ctx.now_us - since_us
        if type(request) is not TurnRequest and self._exceeds("waiter", waited_us, bound_us):
            self._findings.append(
                f"a waiter has waited {waited_us / 1e3:.0f} ms for the accounts {request.accounts[:16]} at "
                f"n{ctx.me}, above the bound of {bound_us / 1e3:.0f} ms"
            )

    def _exceeds(self, kind, value, bound):
        self.shares[kind] = max(self.shares[kind], value / bound)
        return value > bound
