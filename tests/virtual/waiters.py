"""Checks that nobody passes a leader's oldest waiter, and how much work the waiters make for each step.

Work is counted as reads of the fields of waiters.
"""

from collections import Counter
from contextlib import contextmanager

import pytest

from consensus.core.replica.replica import Replica
from consensus.core.scheduler import scheduler as scheduling
from consensus.core.scheduler.requests import TurnRequest, Waiter, age_of
from consensus.core.scheduler.scheduler import Scheduler

READS_PER_PLACE_MAX = 150
"""In one step, for each account of each waiter, however many there are."""


class Waiters:
    def __init__(self):
        self.shares = Counter()
        """The most work, as a share of its bound."""
        self.reads = 0
        self._findings = []
        self._places = Counter()
        self._places_in_step = 0

    @contextmanager
    def watching(self):
        step, admit, withdraw_all, claim = (
            Replica.step,
            Scheduler._admit,
            Scheduler.withdraw_all,
            Scheduler.claim,
        )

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

        def admit_and_count(leader, request):
            self._places_in_step += len(request.accounts)
            admit(leader, request)
            self._places[leader] += len(request.accounts) * (request.tx in leader.waiters)

        def withdraw_and_count(leader, waiters):
            withdraw_all(leader, waiters)
            self._places[leader] -= sum(len(_request_of(waiter).accounts) for waiter in waiters)

        def check_and_claim(leader, request):
            self._check_order(leader, request)
            claim(leader, request)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(scheduling, "Waiter", CountedWaiter)
            patch.setattr(Replica, "step", step_and_count)
            patch.setattr(Scheduler, "_admit", admit_and_count)
            patch.setattr(Scheduler, "withdraw_all", withdraw_and_count)
            patch.setattr(Scheduler, "claim", check_and_claim)
            yield self
        assert not self._findings, self._findings[0]

    def _check_work(self, reads):
        places = self._places_in_step
        self.shares["work of a step"] = max(
            self.shares["work of a step"], reads / (READS_PER_PLACE_MAX * places)
        )
        if reads > READS_PER_PLACE_MAX * places:
            self._findings.append(f"a step reads waiters {reads} times, for {places} places in the queues")

    def _check_order(self, leader, request):
        oldest = min(map(_request_of, leader.waiters.values()), key=age_of, default=None)
        if oldest is None or type(request) is TurnRequest or age_of(request) < age_of(oldest):
            return
        if taken := set(oldest.accounts).intersection(request.accounts) - leader.claims.keys():
            self._findings.append(f"the oldest waiter is passed at n{leader._ctx.me}, at {sorted(taken)}")


def _request_of(waiter):
    """Without counting the read."""
    return object.__getattribute__(waiter, "request")
