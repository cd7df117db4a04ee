"""The fault model's assumption: no cluster forgets a session while one of its requests is under way.

Real replicas with tiny tables get requests late, twice or never, while payers move and sessions are evicted.
A session may be forgotten in the very step after its last request has arrived. Resumes and resolves are held
up without any limit.
"""

import random
import types
from collections import Counter
from dataclasses import dataclass, field
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from consensus.client.bulks import canaries
from consensus.client.bulks.resuming import BID_MIN
from consensus.client.delivery.session import Session, Unsettled
from consensus.client.results import SESSION_EXPIRED
from consensus.core.bank.sessions import FORGETFUL
from consensus.core.step_io import Move
from consensus.protocol.messages.client import Open, Opened, Refused, Replies, ResolveRequest, Status, Submit
from consensus.protocol.messages.entries import Item
from consensus.simulation.config import topology_of
from consensus.simulation.invariants import Checker
from consensus.simulation.small_limits import SESSION_LIMIT_NAMES, tightened
from tests.mutations import callers
from tests.simulation.scripted_cluster import ScriptedCluster

SESSIONS_MAX = 6
CLUSTERS = (1, 2, 3)
"""Each has one node, with the same id."""
PAYER, TREASURY, RECEIVER = 1, 2, 3
BASE, PAYMENTS_MAX, BALANCE = 4, 24, 10**15
"""The n-th payment is of ``BASE**n``, so each digit of what the receiver has got counts one payment."""
STEPS = 250


@dataclass
class Program:
    """A client's session. A number that it has given up is in ``payments``, but not in ``waiting``."""

    session: bytes
    opened: set = field(default_factory=set)
    payments: dict = field(default_factory=dict)
    waiting: list = field(default_factory=list)
    tries: dict = field(default_factory=dict)
    is_in_doubt: bool = False
    next_number: int = 1


class Run(ScriptedCluster):
    def __init__(self, seed, keeps_assumption):
        self.random, self.keeps_assumption = random.Random(seed), keeps_assumption
        super().__init__(topology=topology_of(1, accounts=4, balance=BALANCE, clusters=len(CLUSTERS)))
        self.programs = [Program(self.random.randbytes(16))]
        self.under_way, self.resumes, self.progresses, self.aborted = [], [], [], []
        self.resolves, self.counts_at_fence = [], {}
        self.payment_count, self.seen = 0, Counter()
        self.run(50)

    def make_checker(self, topology, cluster):
        if not self.keeps_assumption:  # it would end the run before the money shows the harm
            return Mock()
        return Checker(topology, cluster, self.whole, sessions_max=SESSIONS_MAX)

    def state(self, cluster):
        return self.replica(cluster).machine.state

    def owner(self, account):
        return next(cluster for cluster in CLUSTERS if account in self.state(cluster).accounts)

    def play(self):
        actions = {
            self.begin_payment: 2, self.send_a_try: 12, self.deliver_any: 8, self.open_another: 4,
            self.move_payer: 3, self.change_session: 0.5, self.resolve: 1, self.begin_resume: 0.7,
            self.continue_resume: 3, self.deliver_a_resolve: 1,
        }  # fmt: skip
        for action in self.random.choices(list(actions), list(actions.values()), k=STEPS):
            action()
        while self.under_way:
            self.deliver_any()
        counts = self.counts()
        assert max(counts) <= 1, "paid twice"
        if self.keeps_assumption:
            assert not any(counts[payment] for payment in self.aborted), "aborted, but paid"
            assert all(counts[each] == count for each, count in self.counts_at_fence.items()), "paid later"
        return self.seen + Counter(
            paid=sum(counts), aborted=len(self.aborted), fenced=len(self.counts_at_fence)
        )

    def counts(self):
        received = self.state(1).accounts[RECEIVER].balance - BALANCE
        return [received // BASE**payment % BASE for payment in range(self.payment_count)]

    # --- the network, and the edge of the assumption ---

    def ask(self, cluster, message):
        if type(message) is Open:
            self.before_forgetting(cluster, lambda: {message.session})
        self.request(cluster, message)
        self.run(1)
        return self.answers.pop(1, [])

    def before_forgetting(self, cluster, arriving):
        """End the requests of each session that ``cluster`` may forget when ``arriving()`` want a place."""
        while self.keeps_assumption:
            table = self.state(cluster).sessions
            new = arriving() - table.keys()
            excess = max(0, len(table) + len(new) - SESSIONS_MAX)
            idlest = sorted(table, key=lambda id: (table[id].used_slot, id))[:excess]
            at_risk = {*idlest, *new} if excess and len(arriving()) > 1 else set(idlest)
            busy = (each for each in self.programs if each.waiting or self.requests_of(each))
            if (program := next((each for each in busy if each.session in at_risk), None)) is None:
                return
            self.seen["at the edge"] += 1
            for request in self.requests_of(program):
                self.under_way.remove(request)
                if type(request[2]) is Submit:  # an Open is lost instead, since it would evict in turn
                    self.deliver_to_program(*request)
            program.waiting.clear()

    def requests_of(self, program):
        return [request for request in self.under_way if request[0] is program]

    def deliver_any(self):
        if self.under_way:
            index = self.random.choice((-1, -1, self.random.randrange(len(self.under_way))))
            self.deliver_to_program(*self.under_way.pop(index))

    def deliver_to_program(self, program, cluster, message):
        for answer in self.ask(cluster, message):
            if program is None or self.random.random() < 0.3:
                continue
            if type(answer) is Opened:
                program.opened.add(cluster)
            elif type(answer) is Replies and answer.numbers[0] in program.waiting:
                program.waiting.remove(answer.numbers[0])
                del program.payments[answer.numbers[0]]
                program.is_in_doubt = bool(program.payments)

    # --- what happens ---

    def new_payment(self):
        self.payment_count += 1
        return self.payment_count - 1

    def begin_payment(self):
        program = self.programs[-1]
        if self.payment_count < PAYMENTS_MAX and len(program.waiting) < 2:
            program.payments[program.next_number] = self.new_payment()
            program.waiting.append(program.next_number)
            program.next_number += 1

    def send_a_try(self):
        program = self.random.choice([each for each in self.programs if each.waiting] or self.programs)
        cluster = self.random.choice((*CLUSTERS, self.owner(PAYER)))
        if cluster not in program.opened:
            message = Open(program.session, program.is_in_doubt)
        elif program.waiting:
            number, program.is_in_doubt = self.random.choice(program.waiting), True
            item = item_of(number, PAYER, program.payments[number])
            program.tries[number] = (*program.tries.get(number, ()), (cluster, 0))
            strayed = (number,) if {each for each, _ in program.tries[number]} != {cluster} else ()
            message = Submit(program.session, min(program.payments), [item], strayed=strayed)
        else:
            return
        self.under_way += [(program, cluster, message)] * self.random.choice((1, 2))

    def change_session(self):
        self.programs[-1].waiting.clear()
        self.programs.append(program := Program(self.random.randbytes(16)))
        for cluster in self.random.choice((CLUSTERS, ())):
            self.deliver_to_program(program, cluster, Open(program.session))

    def open_another(self):
        cluster = self.random.choice((1, 1, 2))
        for _ in range(self.random.choice((1, 1, SESSIONS_MAX))):
            self.ask(cluster, Open(self.random.randbytes(16)))

    def move_payer(self):
        source = self.owner(PAYER)
        destination = self.random.choice([cluster for cluster in CLUSTERS if cluster != source])
        sessions = self.state(source).sessions.values()
        self.before_forgetting(
            destination, lambda: {FORGETFUL, b""} | {s.id for s in sessions if s.settled_below or s.outcomes}
        )
        self.run_until(lambda: PAYER not in self.state(source).cross.locks)
        self.step(source, Move(self.random.randbytes(16), 0, destination, (PAYER,)))
        self.run_until(lambda: PAYER in self.state(destination).accounts)

    def resolve(self):
        """As the program, or as another process, which knows only the id and the payer. A copy is held up."""
        program, cluster = self.random.choice(self.programs), self.owner(PAYER)
        session = Session(program.session)
        if self.random.random() < 0.5:
            for number in program.payments.keys() - program.waiting:
                session.hold_unknown(number, Unsettled((), (), tries=program.tries.get(number, ())))
        for number, payment in list(program.payments.items()):
            only_here = () if session.may_have_run_outside(number, [cluster]) else (number,)
            self.seen["only here"] += len(only_here)
            request = ResolveRequest(program.session, [number], (PAYER,), only_here=only_here)
            self.resolves += [(cluster, request, payment)] * 2
            if self.random.random() < 0.7:
                self.deliver_a_resolve(-1)

    def deliver_a_resolve(self, index=None):
        if not self.resolves:
            return
        cluster, request, payment = self.resolves.pop(
            self.random.randrange(len(self.resolves)) if index is None else index
        )
        self.ask(cluster, Open(request.session, in_doubt=True))
        for answer in self.ask(cluster, request):
            if type(answer) is Replies and answer.outcomes[0].status != Status.COMMITTED:
                self.aborted.append(payment)
            elif type(answer) is Refused and answer.is_fenced:
                self.counts_at_fence.setdefault(payment, self.counts()[payment])

    def begin_resume(self):
        if self.payment_count < PAYMENTS_MAX and (not self.progresses or self.random.random() < 0.5):
            stem = self.random.randbytes(8)
            self.ask(1, Open(stem + b"::canary"))
            self.progresses.append((stem + self.random.randbytes(8), self.new_payment()))
        if self.progresses:
            for _ in range(2):
                resume = self.resume(*self.progresses[-1])
                self.resumes.append((resume, resume.send(None)))
            self.continue_resume(-1, steps=self.random.choice((0, 4)))
            self.continue_resume(-1, steps=2)

    def continue_resume(self, index=None, steps=1):
        if not self.resumes:
            return
        resume, message = self.resumes.pop(
            self.random.randrange(len(self.resumes)) if index is None else index
        )
        try:
            for _ in range(steps):
                self.under_way.insert(0, (None, 1, message))  # a copy, which may arrive at any time
                message = resume.send(self.ask(1, message))
        except StopIteration:
            return
        self.resumes.append((resume, message))

    async def resume(self, bids, payment):
        async def send(opener):
            is_open = any(type(answer) is Opened for answer in await answers_to(opener))
            return None if is_open else SimpleNamespace(reason=SESSION_EXPIRED)

        if await canaries.open_bids(bids, send):
            self.seen["forgotten"] += 1
            return
        bid = BID_MIN + self.random.getrandbits(50)
        [answer] = await answers_to(ResolveRequest(bids, [1], (bid,)))
        if type(answer) is Replies and answer.outcomes[0].payer == bid:
            self.seen["resumed"] += 1
            self.ask(1, Open(session := self.random.randbytes(16)))
            self.ask(1, Submit(session, 1, [item_of(1, TREASURY, payment)]))


@types.coroutine
def answers_to(message):
    return (yield message)


def item_of(number, payer, payment):
    return Item(number, (payer, -(BASE**payment), RECEIVER, BASE**payment))


def play(seeds, keeps_assumption=True):
    with tightened(dict.fromkeys(SESSION_LIMIT_NAMES, SESSIONS_MAX)):
        return sum((Run(seed, keeps_assumption).play() for seed in seeds), Counter())


@pytest.mark.parametrize("seed_count", [6, pytest.param(200, marks=pytest.mark.deep)])
def test_nothing_pays_twice_up_to_the_edge_of_the_assumption(seed_count):
    seen = play(range(seed_count))
    assert seen.keys() == {"at the edge", "paid", "aborted", "resumed", "forgotten", "fenced", "only here"}, (
        seen
    )


@pytest.mark.long
def test_a_late_request_pays_twice_beyond_it():
    """About one seed in 200 does, since a retry that has strayed is fenced."""
    with pytest.raises(AssertionError, match="paid twice"):
        play(range(350, 1_000), keeps_assumption=False)


@pytest.mark.long
@pytest.mark.parametrize(
    ("mutation", "finding"),
    [
        (callers.an_old_answer_about_the_canary_is_trusted, "ended at slot .* and again"),
        (callers.a_client_vouches_for_every_transaction, "aborted, but paid|migrated as|commits and aborts"),
        (
            callers.a_session_vouches_for_payers_that_have_moved,
            "aborted, but paid|migrated as|commits and aborts",
        ),
    ],
)
def test_the_runs_detect_a_mutation(mutation, finding, monkeypatch):
    mutation(monkeypatch)
    with pytest.raises(AssertionError, match=finding):
        play(range(200))
