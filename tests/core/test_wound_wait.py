"""The scheduler of cluster 2, which owns the accounts 11 to 20. Account 1 is in cluster 1."""

import pytest

from consensus.core.context import FAR_US, Context, Groups
from consensus.core.scheduler import scheduler as scheduling
from consensus.core.scheduler.requests import Prepare, Transaction
from consensus.core.scheduler.scheduler import Scheduler
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Batch, CrossItem, Decide, DecideRow, PartPrepare
from consensus.protocol.messages.txn import PrepareRow, Reservation, TxReserve, TxWaits
from consensus.protocol.types import TxId
from consensus.simulation.wait_die import WaitDie
from tests.core.bank.batches import ALICE, BALLOT, apply, cross_prepare_entry, make_machine, pay
from tests.core.twophase.parties import TOPOLOGY
from tests.virtual.waiters import Waiters

HERE, THERE = 2, 1
HOUR_US = 3_600_000_000


def letters(txs):
    return "".join(chr(tx.number) for tx in txs)


class Leader:
    """Requests have letters. One that has started holds its accounts until it ends.

    It also stands in for the coordinator and the participant.
    """

    def __init__(self, policy=Scheduler):
        self.ctx = Context(4, TOPOLOGY, seed=1)
        self.ctx.now_us = 10_000_000
        self.machine = make_machine(HERE)
        state = self.state = self.machine.state
        self.requests, self.started, self.aborted, self.blamed, self.wounded = {}, "", {}, [], set()
        self.silent = set()
        self.scheduler = policy(self.ctx, Groups(self.ctx), lambda: state, self)
        self.scheduler.participant = self

    def is_open(self, tx):
        return True

    def wound(self, tx, by):
        if by < (self.requests[chr(tx.number)].began_us, tx):
            self.wounded.add(chr(tx.number))

    def is_decided(self, holder):
        return False

    def ask(self, holder):
        pass

    def unanswered(self):
        return self.silent

    def _run(self, request):
        self.started += chr(request.tx.number)

    def _abort(self, request, status, blamed):
        self.aborted[chr(request.tx.number)] = status
        self.blamed += blamed

    def _request(self, kind, letter, accounts, coordinator, *rest, older_ms=0):
        self.ctx.now_us += 1
        tx, began_us = TxId(ALICE, ord(letter)), self.ctx.now_us - 1_000 * older_ms
        request = kind(tx, accounts, began_us, coordinator, 0, self.ctx.now_us, self._run, self._abort, *rest)
        self.requests[letter] = request
        is_taken = self.scheduler.request(request)
        self.scheduler.dispatch()
        return is_taken

    def local(self, letter, *accounts):
        return self._request(Transaction, letter, accounts, 0, None, 0)

    def cross(self, letter, *accounts, **options):
        item = CrossItem(0, 0, (), tuple((account - 1) // 10 + 1 for account in accounts))
        return self._request(Transaction, letter, accounts, HERE, item, 0, **options)

    def prepare(self, letter, *accounts, **options):
        return self._request(Prepare, letter, accounts, THERE, None, **options)

    def end(self, letter):
        self.scheduler.release(self.requests[letter].tx, self.requests[letter].accounts)
        self.scheduler.dispatch()

    def wait(self, ms):
        until_us = self.ctx.now_us + 1_000 * ms
        while self.scheduler.wake_us() <= until_us:
            self.ctx.now_us = self.scheduler.wake_us()
            self.scheduler.on_timer()
        self.ctx.now_us = until_us

    def sent(self, kind):
        """Pairs of a leader and a message."""
        self.scheduler.flush()
        sends, self.ctx.out.sends = self.ctx.out.sends, []
        return [(send.to[0], send.message) for send in sends if type(send.message) is kind]


@pytest.fixture
def leader():
    return Leader()


either_policy = pytest.mark.parametrize("policy", [Scheduler, WaitDie])


# --- what both policies do -------------------------------------------------------------------


@either_policy
def test_the_oldest_waiter_goes_first_and_holds_the_next_back(policy):
    leader = Leader(policy)
    leader.cross("A", 11)
    for letter, older_ms in zip("BCD", (10, 30, 20), strict=True):
        leader.cross(letter, 11, older_ms=older_ms)
    for count, letter in enumerate("ACDB", 1):
        assert leader.started == "ACDB"[:count]
        leader.end(letter)
    assert leader.scheduler.is_idle() and leader.scheduler.wake_us() == FAR_US


@either_policy
def test_local_transactions_claim_nothing(policy):
    leader = Leader(policy)
    leader.cross("A", 11), leader.local("B", 11, 12), leader.local("C", 11, 13)
    leader.end("A")
    assert leader.started == "ABC" and leader.scheduler.is_idle()


@either_policy
def test_a_waiter_gets_all_its_accounts_or_none_and_keeps_them_from_younger_ones(policy):
    leader = Leader(policy)
    leader.cross("A", 11), leader.cross("B", 11, 12), leader.cross("C", 12)
    assert leader.started == "A" and 12 not in leader.scheduler.claims
    leader.end("A")
    assert leader.started == "AB"


@either_policy
def test_only_the_claimant_can_release_an_account_and_a_bulk_cannot_count_on_it_until_then(policy):
    leader = Leader(policy)
    leader.cross("A", 11)
    leader.scheduler.release(TxId(ALICE, 0), [11])
    assert not leader.scheduler.is_free([11]) and not leader.scheduler.is_log_clear()
    leader.end("A")
    assert leader.scheduler.is_log_clear()


@either_policy
def test_the_waiters_are_bounded_and_nobody_waits_twice(policy, monkeypatch):
    leader = Leader(policy)
    monkeypatch.setattr(scheduling, "WAITERS_MAX", 2)
    leader.cross("A", 11)
    assert [leader.cross(letter, 11) for letter in "BBC"] == [True, False, True]
    assert not leader.cross("D", 11, 15) and leader.scheduler.is_free([15])


@either_policy
def test_a_turn_goes_first_but_not_while_a_bulk_is_in_flight(policy):
    leader, turns = Leader(policy), []
    leader.cross("A", 11), leader.cross("B", 11)
    leader.scheduler.take_turn(TxId(b"move", -1), 11, lambda: turns.append(dict(leader.scheduler.claims)))
    leader.scheduler.on_bulk_proposed(leader.state.slot)
    leader.end("A")
    assert (leader.started, turns) == ("A", [])
    leader.scheduler.on_applied(Batch(BALLOT, 0, []), [])
    leader.scheduler.dispatch()
    assert (leader.started, [*turns[0]]) == ("A", [11])
    leader.scheduler.end_turn(TxId(b"move", -1))
    leader.scheduler.dispatch()
    assert leader.started == "AB"


@either_policy
def test_a_turn_that_times_out_goes_on_without_its_account_and_wounds_nobody(policy):
    leader, holders = Leader(policy), []
    leader.cross("A", 11)
    leader.scheduler.take_turn(TxId(b"move", -1), 11, lambda: holders.append(leader.scheduler.claims[11]))
    leader.wait(100)
    assert holders == [leader.requests["A"]] and not leader.wounded


# --- the sandbox's wait-die ------------------------------------------------------------------


def test_under_wait_die_a_waiter_times_out_and_the_one_behind_it_runs():
    leader = Leader(WaitDie)
    leader.prepare("A", 11), leader.cross("B", 11, 12)
    leader.wait(1)
    leader.cross("C", 12)
    leader.wait(98)
    assert (leader.started, leader.aborted) == ("A", {})
    leader.wait(1)
    assert (leader.started, leader.aborted) == ("AC", {"B": Status.LOCK_TIMEOUT})


def test_under_wait_die_a_prepare_gives_way_when_an_older_transaction_gets_its_account():
    leader = Leader(WaitDie)
    leader.cross("A", 11), leader.prepare("B", 11, older_ms=10), leader.cross("C", 11, older_ms=20)
    assert leader.aborted == {}
    leader.end("A")
    assert (leader.started, leader.aborted) == ("AC", {"B": Status.LOCK_CONFLICT})


def test_under_wait_die_a_prepare_gives_way_to_an_older_place():
    leader = Leader(WaitDie)
    leader.cross("A", 11), leader.cross("B", 11, 12), leader.prepare("C", 12)
    assert leader.aborted == {"C": Status.LOCK_CONFLICT}


# --- rule 1: oldest first --------------------------------------------------------------------


def test_a_transaction_gets_two_busy_accounts(leader):
    leader.cross("A", 11, 1), leader.cross("B", 12, 2), leader.cross("W", 13, 1, 2)
    leader.cross("C", 14, 1), leader.cross("D", 15, 2)
    leader.end("A"), leader.end("B")
    assert leader.started == "ABW"


def test_only_the_first_of_a_line_reserves_and_local_transactions_pass_it(leader):
    leader.cross("A", 11), leader.cross("B", 11, 12), leader.cross("C", 11, 13)
    leader.cross("D", 13), leader.local("E", 12, 14), leader.prepare("F", 12, older_ms=1)
    assert leader.started == "ADEF"


def test_local_transactions_go_before_a_whole_line_without_hiding_its_first(leader):
    leader.cross("A", 11), leader.cross("B", 11, 12), leader.local("C", 11, 13), leader.cross("D", 12)
    assert leader.started == "A"
    leader.end("A")
    assert leader.started == "ACB"


def test_a_long_line_reserves_accounts_in_other_clusters_until_it_is_short(leader):
    for letter in "ABCD":
        leader.cross(letter, 11, 1)
    assert leader.sent(TxReserve) == []
    leader.cross("E", 11, 1)
    ((to, message),) = leader.sent(TxReserve)
    assert (to, message.reservations) == (
        1,
        [Reservation(1, leader.requests["B"].began_us, leader.requests["B"].tx)],
    )
    leader.end("A")
    assert [(to, message.reservations) for to, message in leader.sent(TxReserve)] == [(1, [])]


@pytest.mark.parametrize("is_lifted", [True, False], ids=["it is lifted", "it lapses"])
def test_a_reservation_from_afar_holds_younger_ones_back_until(leader, is_lifted):
    reservation = Reservation(11, leader.ctx.now_us, TxId(ALICE, 0))
    leader.scheduler.on_reservations(TxReserve(THERE, 0, [reservation]))
    leader.cross("A", 11, 1), leader.local("B", 11, 12)
    leader.wait(150)
    assert leader.started == "B"
    if is_lifted:
        leader.scheduler.on_reservations(TxReserve(THERE, 0, []))
        leader.scheduler.dispatch()
    else:
        leader.wait(60)
    assert leader.started == "BA"


def test_newcomers_are_younger_than_a_waiter_whose_clock_is_ahead_also_in_third_clusters(leader):
    leader.cross("A", 11), leader.prepare("B", 11, older_ms=-HOUR_US // 1_000)
    began_us = leader.requests["B"].began_us
    assert leader.scheduler.age_for(stamp_us=1) > began_us
    leader.wait(50)
    _, (to, to_third) = leader.sent(TxReserve)
    third = Leader()
    third.scheduler.on_reservations(to_third)
    assert to == 7 and third.scheduler.age_for(0) > began_us


def test_a_bulk_that_comes_again_keeps_its_age_whatever_the_clock_of_its_client(leader):
    first, other, again = [leader.scheduler.age_for(stamp_us, is_bulk=True) for stamp_us in (9, 1, 9)]
    assert leader.ctx.wall_us <= first == again < other


def test_bulks_leave_the_accounts_of_a_waiter_alone_that_has_been_first_for_a_second(leader):
    leader.cross("A", 11), leader.cross("B", 11, 12), leader.cross("C", 11, 13)
    leader.wait(999)
    assert leader.scheduler.overdue_accounts() == set()
    leader.wait(1)
    assert leader.scheduler.overdue_accounts() == {11, 12}


# --- rule 2: the older wounds ----------------------------------------------------------------


def test_the_first_of_a_line_wounds_the_younger_holders_of_all_its_accounts(leader):
    leader.cross("A", 11, older_ms=20), leader.cross("B", 12), leader.prepare("C", 13)
    leader.prepare("W", 11, 12, 13, older_ms=10)
    ((to, message),) = leader.sent(TxWaits)
    assert leader.wounded == {"B"}
    assert (to, letters(message.waiting), letters(each.holder for each in message.wounds)) == (1, "W", "C")


def test_the_notices_are_repeated_and_then_name_holders_that_only_seem_older(leader):
    """A lock may have the age that a deposed leader gave to an earlier attempt."""
    leader.prepare("A", 11), leader.prepare("B", 11)
    assert [message.wounds for _, message in leader.sent(TxWaits)] == [[]]
    leader.wait(50)
    ((_, message),) = leader.sent(TxWaits)
    assert (letters(message.waiting), letters(each.holder for each in message.wounds)) == ("B", "A")


def test_a_waiting_prepare_takes_the_age_with_which_it_is_asked_again(leader):
    leader.cross("A", 11), leader.prepare("B", 11)
    assert not leader.wounded
    leader.scheduler.on_prepare_repeated(leader.requests["B"].tx, began_us=1)
    leader.scheduler.dispatch()
    assert leader.wounded == {"A"}


# --- rule 3: handing over --------------------------------------------------------------------


@pytest.mark.parametrize(("handed_in", "commits_in"), [((1, 2), 1), ((2,), 1), ((1, 2), 2)])
def test_a_hand_over_ends_with_the_slot_that_commits_its_holder(leader, handed_in, commits_in):
    """A repeated commit is proposed twice, and one that does not fit into its batch gets the next slot."""
    scheduler, state, turns = leader.scheduler, leader.state, []
    apply(leader.machine, cross_prepare_entry(1, pay(11, 1, 1)))
    prepared_in = state.slot
    scheduler.take_turn(TxId(b"move", -1), 11, lambda: turns.append(state.slot - prepared_in))
    for later in handed_in:
        scheduler.hand_over(prepared_in + later, [(TxId(ALICE, 1), True)], set())
    for later in (1, 2):
        entries = [Decide([DecideRow(ALICE, 1, 0, (1, 99, 1, 101))])] if later >= commits_in else []
        scheduler.on_applied(Batch(BALLOT, 0, entries), apply(leader.machine, *entries))
        scheduler.dispatch()
        assert (11 in scheduler.handed_over) == (later < commits_in)
    assert turns == [commits_in]


# --- rule 4: only silence ends a wait ----------------------------------------------------------


def test_a_slow_holder_times_nobody_out_until_its_coordinator_is_silent(leader):
    apply(leader.machine, PartPrepare(THERE, 0, [PrepareRow(ALICE, ord("A"), 2, 1, (11, 1))]))
    leader.cross("B", 11, 12), leader.local("C", 11, 13), leader.prepare("D", 14, 11), leader.cross("E", 12)
    leader.wait(5_000)
    assert (leader.started, leader.aborted) == ("", {})
    leader.silent = {TxId(ALICE, ord("A"))}
    leader.wait(50)
    assert (leader.started, leader.aborted) == ("E", dict.fromkeys("BCD", Status.LOCK_TIMEOUT))
    assert leader.blamed == [11] * 3
    leader.local("F", 11, 13)
    leader.wait(99)
    assert "F" not in leader.aborted, "a newcomer has its lock wait"
    leader.wait(1)
    assert "F" in leader.aborted


def test_a_silent_participant_ends_only_the_waits_of_those_who_need_it(leader):
    leader.cross("A", 11, 1), leader.cross("B", 11, 2), leader.cross("C", 11, 21), leader.local("D", 11, 12)
    leader.ctx.deaf_since_us[THERE] = leader.ctx.awake_us
    leader.wait(990)
    assert leader.aborted == {}
    leader.wait(60)
    assert leader.aborted == {"B": Status.PARTICIPANT_UNAVAILABLE}


@pytest.mark.parametrize("is_decided", [False, True])
def test_a_prepare_that_waits_for_a_read_makes_nobody_time_out(leader, is_decided):
    leader.scheduler.pause(frozenset([11]))
    leader.prepare("A", 11), leader.local("B", 11, 12)
    leader.wait(2_000)
    if is_decided:
        leader.scheduler.cancel_prepare(leader.requests["A"].tx)
    leader.scheduler.pause(frozenset())
    leader.scheduler.dispatch()
    assert (leader.started, leader.aborted) == ("B" if is_decided else "A", {})


# --- work ------------------------------------------------------------------------------------


def reads_per_waiter(count, holder, accounts_of):
    """The waiters arrive, outlast some repetitions of the notices, and then run one after the other."""
    leader, line = Leader(), [chr(200 + number) for number in range(count)]
    with Waiters().watching() as waiters:
        leader.cross("A", *holder)
        for number, letter in enumerate(line):
            leader.cross(letter, *accounts_of(number))
        leader.wait(250)
        for letter in ["A", *line]:
            leader.end(letter)
    assert leader.started == "".join(["A", *line])
    return waiters.reads / count


@pytest.mark.parametrize(
    ("holder", "accounts_of"),
    [
        pytest.param((11, 1), lambda number: (12, 1), id="a free payer and a claimed receiver"),
        pytest.param((11, 1), lambda number: (12 + number % 8, 1), id="many payers"),
        pytest.param((11, 1), lambda number: (11, 1 + number % 8), id="a held payer"),
        pytest.param((14,), lambda number: range(11, 15), id="many legs"),
    ],
)
def test_what_a_waiter_costs_does_not_grow_with_its_line(holder, accounts_of):
    assert reads_per_waiter(400, holder, accounts_of) < 1.5 * reads_per_waiter(50, holder, accounts_of)
