"""The scheduler of cluster 2, which owns the accounts 11 to 20. A smaller age is older."""

import pytest

from consensus.core import scheduler as scheduler_module
from consensus.core.context import FAR_US, Context
from consensus.core.scheduler import Prepare, Scheduler, Transaction
from consensus.protocol.messages.client import Status
from consensus.protocol.messages.entries import Batch, CrossItem, Decide, DecideRow
from consensus.protocol.types import CONVOY_SUFFIX, TxId
from tests.core.bank.batches import ALICE, BALLOT, apply, cross_prepare_entry, make_machine, pay
from tests.core.twophase.parties import TOPOLOGY
from tests.virtual.waiters import Waiters

HERE, THERE = 2, 1
TIMEOUT, CONFLICT = Status.LOCK_TIMEOUT, Status.LOCK_CONFLICT


class Leader:
    """Requests have letters. One that has started holds its accounts until it ends."""

    def __init__(self, has_convoys=False):
        self.ctx = Context(4, TOPOLOGY, seed=1)
        self.ctx.now_us, self.ctx.has_convoys = 10_000_000, has_convoys
        self.machine = make_machine(HERE)
        state = self.state = self.machine.state
        self.requests, self.started, self.aborted, self.asked, self.blamed = {}, "", {}, "", []
        self.voted_on = ""
        self.alive = set()
        """The clusters that this leader keeps hearing from."""
        self.scheduler = Scheduler(
            self.ctx, lambda: state, self._is_open, lambda party: False, lambda party: False, self._ask
        )

    def _is_open(self, tx):
        return chr(tx.number) not in self.voted_on

    def _ask(self, party):
        self.asked += chr(party.tx.number)

    def _run(self, request):
        self.started += chr(request.tx.number)

    def _abort(self, request, status, blamed):
        self.aborted[chr(request.tx.number)] = status
        self.blamed += blamed

    def _request(self, kind, letter, accounts, coordinator, *rest, older_ms=0, is_convoy=False):
        self.ctx.now_us += 1
        tx = TxId(bytes(10) + CONVOY_SUFFIX if is_convoy else ALICE, ord(letter))
        age_us = self.ctx.now_us - 1_000 * older_ms
        request = kind(tx, accounts, age_us, coordinator, 0, self.ctx.now_us, self._run, self._abort, *rest)
        self.requests[letter] = request
        is_taken = self.scheduler.request(request)
        self.scheduler.break_cycles()
        self.scheduler.dispatch()
        return is_taken

    def local(self, letter, *accounts):
        return self._request(Transaction, letter, accounts, 0, None, 0, None)

    def cross(self, letter, *accounts, **options):
        return self._request(
            Transaction, letter, accounts, HERE, CrossItem(0, 0, (), (HERE, THERE)), 0, None, **options
        )

    def prepare(self, letter, *accounts, coordinator=THERE, **options):
        return self._request(Prepare, letter, accounts, coordinator, None, **options)

    def end(self, letter, is_progress=True):
        self.scheduler._release(self.requests[letter].tx, self.requests[letter].accounts, is_progress)
        self.scheduler.dispatch()

    def stuck(self, letter):
        self.scheduler.on_stuck([self.requests[letter].tx])
        self.scheduler.break_cycles()
        self.scheduler.dispatch()

    def wait(self, ms):
        until_us = self.ctx.now_us + 1_000 * ms
        while self.scheduler.wake_us() <= until_us:
            self.ctx.now_us = self.scheduler.wake_us()
            self.ctx.heard_us |= dict.fromkeys(self.alive, self.ctx.now_us)
            self.scheduler.expire()
        self.ctx.now_us = until_us


@pytest.fixture(params=[False, True], ids=["plain", "with convoys"])
def leader(request):
    return Leader(request.param)


def test_the_oldest_waiter_goes_first_and_holds_the_next_back(leader):
    leader.cross("A", 11)
    for letter, older_ms in zip("BCD", (10, 30, 20), strict=True):
        leader.cross(letter, 11, older_ms=older_ms)
    for count, letter in enumerate("ACDB", 1):
        assert leader.started == "ACDB"[:count]
        leader.end(letter)
    assert leader.scheduler.is_idle() and leader.scheduler.wake_us() == FAR_US


def test_local_transactions_claim_nothing(leader):
    leader.cross("A", 11), leader.local("B", 11, 12), leader.local("C", 11, 13)
    leader.end("A")
    assert leader.started == "ABC" and leader.scheduler.is_idle()


def test_a_waiter_gets_all_its_accounts_or_none_and_keeps_its_places(leader):
    leader.cross("A", 11), leader.cross("B", 11, 12), leader.cross("C", 12)
    assert leader.started == "A" and 12 not in leader.scheduler.claims
    leader.end("A")
    assert leader.started == "AB"


def test_only_the_claimant_can_release_an_account(leader):
    leader.cross("A", 11)
    leader.scheduler._release(TxId(ALICE, 0), [11])
    assert not leader.scheduler.is_free([11])


def test_a_bulk_cannot_count_on_free_accounts_while_a_claim_is_on_its_way_to_the_log(leader):
    leader.cross("A", 11)
    assert not leader.scheduler.is_log_clear()
    leader.end("A")
    assert leader.scheduler.is_log_clear()


def test_a_waiter_times_out_behind_a_holder_and_the_one_behind_it_runs(leader):
    leader.prepare("A", 11), leader.cross("B", 11, 12)
    leader.wait(1)
    leader.cross("C", 12)
    leader.wait(98)
    assert (leader.started, leader.aborted) == ("A", {})
    leader.wait(1)
    assert (leader.started, leader.aborted, leader.blamed) == ("AC", {"B": TIMEOUT}, [11])


@pytest.mark.parametrize("is_progress", [False, True])
def test_holders_that_follow_each_other_count_as_one_wait_unless_convoys_see_progress(leader, is_progress):
    leader.cross("A", 11), leader.prepare("B", 11, older_ms=10), leader.cross("C", 11)
    leader.wait(60)
    leader.end("A", is_progress)
    leader.wait(40)
    assert leader.aborted == ({} if is_progress and leader.ctx.has_convoys else {"C": TIMEOUT})


@pytest.mark.parametrize(("has_convoys", "timeout_ms"), [(False, 100), (True, 200)])
def test_the_time_behind_a_place_counts_only_without_convoys(has_convoys, timeout_ms):
    leader = Leader(has_convoys)
    leader.cross("A", 11), leader.prepare("B", 11, 12, older_ms=10), leader.cross("C", 12)
    leader.wait(90)
    leader.end("A")
    leader.wait(timeout_ms - 91)
    assert (leader.started, leader.aborted) == ("AB", {})
    leader.wait(1)
    assert leader.aborted == {"C": TIMEOUT}


def test_a_younger_prepare_gives_way_when_an_older_transaction_gets_its_account(leader):
    leader.cross("A", 11), leader.prepare("B", 11, older_ms=10), leader.cross("C", 11, older_ms=20)
    assert leader.aborted == {}
    leader.end("A")
    assert (leader.started, leader.aborted) == ("AC", {"B": CONFLICT})


@pytest.mark.parametrize(("has_convoys", "aborted"), [(False, {"C": CONFLICT}), (True, {})])
def test_a_prepare_gives_way_to_an_older_place_only_without_convoys(has_convoys, aborted):
    leader = Leader(has_convoys)
    leader.cross("A", 11), leader.cross("B", 11, 12), leader.prepare("C", 12)
    assert leader.aborted == aborted


def test_the_queues_are_bounded_and_nobody_waits_twice(leader, monkeypatch):
    monkeypatch.setattr(scheduler_module, "WAITERS_MAX", 2)
    leader.cross("A", 11)
    assert [leader.cross(letter, 11) for letter in "BBC"] == [True, False, True]
    assert not leader.cross("D", 11, 15) and leader.scheduler.is_free([15])


def test_a_turn_goes_first_but_not_while_a_bulk_is_in_flight(leader):
    turns = []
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


def test_a_turn_that_times_out_goes_on_without_its_account(leader):
    holders = []
    leader.cross("A", 11)
    leader.scheduler.take_turn(TxId(b"move", -1), 11, lambda: holders.append(leader.scheduler.claims[11]))
    leader.wait(100)
    assert holders == [leader.requests["A"]]


# --- with convoys; account 1 is a receiver in another cluster ---------------------------------


@pytest.mark.parametrize(("handed_in", "commits_in"), [((1, 2), 1), ((2,), 1), ((1, 2), 2)])
def test_a_hand_over_ends_with_the_slot_that_commits_its_holder(handed_in, commits_in):
    """A repeated commit is proposed twice, and one that does not fit into its batch gets the next slot."""
    leader, turns = Leader(has_convoys=True), []
    scheduler, state = leader.scheduler, leader.state
    apply(leader.machine, cross_prepare_entry(1, pay(11, 1, 1)))
    prepared_in = state.slot
    scheduler.take_turn(TxId(b"move", -1), 11, lambda: turns.append(state.slot - prepared_in))
    for later in handed_in:
        scheduler.hand_over(prepared_in + later, [TxId(ALICE, 1)], set())
    for later in (1, 2):
        entries = [Decide([DecideRow(ALICE, 1, 0, (1, 99, 1, 101))])] if later >= commits_in else []
        scheduler.on_applied(Batch(BALLOT, 0, entries), apply(leader.machine, *entries))
        scheduler.dispatch()
        assert (11 in scheduler.handed_over) == (later < commits_in)
    assert turns == [commits_in]


def test_a_waiter_gives_up_a_free_account_for_as_long_as_it_is_held_up():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, is_convoy=True), leader.cross("B", 11, 12), leader.cross("C", 12)
    leader.wait(100)
    assert (leader.started, leader.aborted) == ("AC", {})
    leader.cross("D", 12), leader.end("C")
    assert leader.started == "ACD"
    leader.wait(900)
    assert leader.aborted == {"B": TIMEOUT}


def test_a_transfer_in_a_moving_line_for_its_receiver_gives_up_its_payer():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, 1), leader.cross("B", 12, 1), leader.cross("b", 14, 1)
    leader.cross("C", 13, 1), leader.cross("D", 13, 2)
    leader.wait(60)
    leader.end("A")
    leader.wait(40)
    assert leader.started == "ABD"


def in_a_long_line():
    """B pays from account 13 behind C to Z. The line moves every 60 ms, and has reached V after a second."""
    leader, line = Leader(has_convoys=True), "CDEFGHIJKLMNOPQRSTUVWXYZ"
    for number, letter in enumerate(line):
        leader.cross(letter, 14 + number % 7, 1)
    leader.cross("B", 13, 1)
    for letter in line[: line.index("V")]:
        leader.wait(60), leader.end(letter)
    assert leader.started.endswith("V") and not leader.aborted
    return leader


def test_a_transfer_in_a_long_line_holds_nobody_back_at_its_payer_until_it_is_first():
    leader = in_a_long_line()
    leader.prepare("a", 13)
    assert leader.started.endswith("Va")
    for letter in "aVWXY":
        leader.end(letter)
    leader.wait(100)
    leader.cross("b", 13), leader.end("Z")
    assert leader.started.endswith("ZB") and not leader.aborted


def test_a_transfer_in_a_long_line_times_out_behind_a_lock_on_the_payer_that_it_had_given_up():
    leader = in_a_long_line()
    leader.prepare("a", 13)
    for letter in "VWXYZ":
        leader.wait(60), leader.end(letter)
    leader.wait(800)
    assert (leader.aborted, leader.blamed) == ({"B": TIMEOUT}, [13])


@pytest.mark.parametrize("holder", ["prepare", "cross"])
def test_a_slow_holder_times_nobody_out_until_its_cluster_has_been_silent_for_a_second(holder):
    leader = Leader(has_convoys=True)
    leader.alive = {THERE}
    getattr(leader, holder)("A", 11)
    leader.cross("B", 11), leader.local("C", 11, 12), leader.prepare("D", 11, older_ms=10, coordinator=3)
    leader.wait(5_000)
    leader.alive = set()
    leader.wait(900)
    assert leader.aborted == {}
    leader.wait(200)
    assert leader.aborted == dict.fromkeys("BCD", TIMEOUT)


def test_a_waiting_prepare_repeats_its_report_and_its_question():
    leader = Leader(has_convoys=True)
    leader.alive = {THERE}
    leader.prepare("A", 11), leader.prepare("B", 11, coordinator=3)
    leader.asked = ""
    leader.wait(200)
    assert (sorted(leader.asked), leader.aborted) == (list("AABB"), {})


def test_a_prepare_and_a_line_take_turns():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, is_convoy=True), leader.cross("B", 11), leader.cross("C", 11)
    leader.prepare("a", 11), leader.end("A")
    leader.prepare("b", 11), leader.end("a")
    assert leader.started == "AaB"


def test_a_transaction_gets_two_busy_accounts_of_other_clusters():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, 1), leader.cross("B", 12, 2), leader.cross("W", 13, 1, 2)
    leader.cross("C", 14, 1), leader.cross("D", 15, 2)
    leader.end("A"), leader.end("B")
    assert leader.started == "ABW"


def test_a_waiter_that_is_no_longer_held_up_takes_its_places_back():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, is_convoy=True), leader.cross("B", 11, 12, 13)
    leader.wait(150)
    leader.cross("C", 12), leader.cross("D", 13), leader.end("A")
    leader.wait(60)
    leader.cross("E", 12), leader.end("C"), leader.end("D")
    assert (leader.started, leader.aborted) == ("ACDB", {})


def test_a_waiter_does_not_time_out_behind_those_whom_it_has_let_pass():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, is_convoy=True), leader.cross("B", 11, 12)
    leader.wait(100)
    leader.cross("C", 12), leader.end("A")
    leader.wait(150)
    leader.end("C")
    assert (leader.started, leader.aborted) == ("ACB", {})


def test_an_overdue_waiter_outlasts_a_slow_holder_that_it_has_let_pass():
    leader = Leader(has_convoys=True)
    leader.alive = {THERE}
    leader.cross("A", 11, is_convoy=True), leader.cross("B", 11, 12, 1)
    leader.wait(800)
    leader.cross("C", 12), leader.end("A")
    leader.wait(600)
    leader.end("C")
    assert (leader.started, leader.aborted) == ("ACB", {})


def test_a_local_transaction_goes_before_a_prepare_that_overtakes_too():
    """It costs the prepare nothing, and would otherwise time out although its account was free."""
    leader = Leader(has_convoys=True)
    leader.cross("A", 11), leader.prepare("B", 11, older_ms=10), leader.local("C", 11, 12)
    leader.stuck("A")
    leader.end("A")
    assert leader.started == "ACB"


def test_a_prepare_that_is_held_up_lets_another_pass_for_which_its_holder_may_wait():
    leader = Leader(has_convoys=True)
    leader.alive = {THERE}
    leader.prepare("A", 11), leader.prepare("B", 11, 12, older_ms=10), leader.prepare("C", 12)
    leader.wait(99)
    assert leader.started == "A"
    leader.wait(2)
    assert (leader.started, leader.aborted) == ("AC", {})


def test_the_front_stays_where_it_is_when_the_wall_clock_is_adjusted():
    leader = Leader(has_convoys=True)
    leader.alive = {THERE}
    leader.prepare("A", 11), leader.prepare("B", 11, 12, older_ms=10)
    leader.wait(150)  # it has gone to the front, and given up its place at 12
    leader.ctx.wall_offset_us += 1
    leader.wait(100)
    leader.ctx.wall_offset_us -= 10
    turns = []
    leader.scheduler.take_turn(TxId(b"turn", 0), 11, lambda: turns.append(11))
    leader.end("A")
    assert (leader.started, turns) == ("A", [11])


def test_an_overdue_waiter_overtakes_the_places():
    leader = Leader(has_convoys=True)
    leader.scheduler.pause(frozenset([11]))
    leader.prepare("A", 11)  # it waits for a read, so nobody times out behind it
    leader.prepare("B", 11, 12)
    leader.wait(1_010)  # it is overdue, and keeps its places
    leader.cross("C", 12)
    leader.wait(990)
    assert leader.started == ""
    leader.wait(20)
    assert (leader.started, leader.aborted) == ("C", {})


@pytest.mark.parametrize("kind", ["local", "cross"])
def test_an_overdue_waiter_gets_two_accounts_that_slow_prepares_hold_in_turn(kind):
    leader = Leader(has_convoys=True)
    leader.alive = {THERE}
    leader.prepare("a", 11), leader.prepare("b", 12), getattr(leader, kind)("W", 11, 12)
    for holder, letter in zip("abcdefgh", "cdefghij", strict=True):
        leader.prepare(letter, *leader.requests[holder].accounts)
        leader.wait(300)
        leader.end(holder)
        if "W" in leader.started:
            break
    assert leader.started.startswith("abcdeW") and TIMEOUT not in leader.aborted.values()


def reads_per_waiter(count, holder, accounts_of):
    """The waiters arrive, outlast two deadlines behind a convoy, and then run one after the other."""
    leader, letters = Leader(has_convoys=True), [chr(200 + number) for number in range(count)]
    with Waiters().watching() as waiters:
        leader.cross("A", *holder, is_convoy=True)
        for number, letter in enumerate(letters):
            leader.cross(letter, *accounts_of(number))
        leader.wait(250)
        for letter in ["A", *letters]:
            leader.end(letter)
    assert leader.started == "".join(["A", *letters])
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
def test_what_a_waiter_costs_does_not_grow_with_its_queue(holder, accounts_of):
    assert reads_per_waiter(400, holder, accounts_of) < 1.5 * reads_per_waiter(50, holder, accounts_of)


def test_places_at_a_receiver_and_before_local_transactions_count_for_nothing():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11), leader.cross("B", 11, 1), leader.cross("C", 12, 1)
    leader.local("D", 11, 13), leader.local("E", 13, 14)
    assert leader.started == "ACE"


@pytest.mark.parametrize(("is_commit", "started"), [(True, "AB"), (False, "ABC")])
def test_the_claims_on_a_receiver_abort_nobody_and_lapse_if_they_bring_no_commit(is_commit, started):
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, 1), leader.cross("B", 12, 1), leader.cross("C", 13, 1)
    leader.wait(500)
    leader.end("A", is_commit)
    leader.wait(550)
    assert (leader.started, leader.aborted) == (started, {})


def test_a_claim_on_a_receiver_that_was_long_awaited_in_vain_still_counts():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, is_convoy=True), leader.cross("B", 11, 1)
    leader.wait(600)
    leader.cross("C", 11, 1)
    leader.wait(600)
    leader.cross("D", 12, 1), leader.cross("E", 13, 1)
    assert leader.started == "AD"


@pytest.mark.parametrize("is_decided", [False, True])
def test_a_prepare_that_waits_for_a_read_makes_nobody_time_out(is_decided):
    leader = Leader(has_convoys=True)
    leader.scheduler.pause(frozenset([11]))
    leader.prepare("A", 11), leader.local("B", 11, 12)
    leader.wait(190)
    if is_decided:
        leader.scheduler.cancel_prepare(leader.requests["A"].tx)
    leader.scheduler.pause(frozenset())
    leader.wait(50)
    assert (leader.started, leader.aborted) == ("B" if is_decided else "A", {})


def test_the_work_of_a_release_and_of_a_deadline_is_linear(leader, monkeypatch):
    made = []
    obstacle = scheduler_module.Obstacle
    monkeypatch.setattr(scheduler_module, "Obstacle", lambda *fields: made.append(0) or obstacle(*fields))
    leader.prepare("A", *range(11, 21))
    for number in range(100):
        leader.prepare(chr(200 + number), *range(11, 21), older_ms=1)
    for event in (lambda: leader.end("A"), lambda: leader.wait(100)):
        made.clear()
        event()
        assert 0 < len(made) < 25 * 100


def test_a_convoy_that_times_out_blames_only_the_accounts_that_were_held_all_the_time():
    leader = Leader(has_convoys=True)
    leader.prepare("A", 11), leader.prepare("B", 11, 12, 13, is_convoy=True)
    leader.wait(20)
    leader.prepare("C", 12, older_ms=40)
    leader.wait(80)
    assert (leader.started, leader.aborted, leader.blamed) == ("AC", {"B": TIMEOUT}, [11])


def test_a_patient_prepare_reports_that_it_is_stuck_and_gives_way_to_a_stuck_holder():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, is_convoy=True), leader.prepare("B", 11)
    assert (leader.asked, leader.aborted) == ("B", {})
    leader.stuck("A")
    assert leader.aborted == {"B": CONFLICT}


def test_a_prepare_from_before_convoys_reports_that_it_is_stuck_once_they_begin():
    leader = Leader()
    leader.cross("A", 11), leader.prepare("B", 11, older_ms=5)
    assert leader.asked == ""
    leader.scheduler.set_convoys(True), leader.scheduler.set_convoys(True)
    assert (leader.asked, leader.aborted) == ("B", {})


def test_a_prepare_overtakes_the_places_that_lead_to_a_stuck_holder():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11), leader.local("B", 11, 12), leader.prepare("C", 12)
    assert leader.started == "A"
    leader.stuck("A")
    assert (leader.started, leader.aborted) == ("AC", {})


def test_prepares_that_only_seem_old_overtake_a_waiter_for_half_a_lock_wait():
    leader = Leader(has_convoys=True)
    leader.prepare("A", 11, is_convoy=True), leader.cross("B", 11)
    leader.wait(40)
    leader.prepare("C", 11, older_ms=2_000)
    leader.wait(20)
    leader.prepare("D", 11, older_ms=2_000)
    leader.end("A"), leader.end("C")
    assert leader.started == "ACB"


def test_the_work_of_looking_past_a_waiting_bulk_is_linear_in_its_accounts():
    class Accounts(tuple):
        passes = 0

        def __iter__(self):
            self.passes += 1
            return super().__iter__()

    leader, accounts = Leader(has_convoys=True), Accounts(range(11, 21))
    leader.cross("A", 11)
    leader._request(Prepare, "B", accounts, THERE, None, older_ms=10)
    leader.stuck("A")
    accounts.passes = 0
    leader.prepare("C", *range(12, 21))
    assert (leader.started, accounts.passes) == ("AC", 1)


@pytest.mark.parametrize("voted_on", ["", "A"], ids=["it still waits", "its no vote came first"])
def test_an_older_prepare_behind_a_stuck_holder_overtakes_those_who_queued_long_before(voted_on):
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, 1), leader.cross("B", 12, 1)
    leader.wait(60)
    leader.prepare("C", 11, 12, older_ms=500)
    leader.voted_on = voted_on
    leader.stuck("A")
    leader.end("A", is_progress=False)
    assert (leader.started, leader.aborted) == ("AC", {})


def test_nobody_gives_way_to_a_stuck_holder_that_has_got_its_vote():
    leader = Leader(has_convoys=True)
    leader.cross("A", 11, is_convoy=True), leader.prepare("B", 11)
    leader.voted_on = "A"
    leader.stuck("A")
    assert leader.aborted == {}


def test_a_prepare_waits_for_a_turn_and_asks_nobody_about_it(leader):
    """A turn counts as the oldest, but needs no lock in another cluster."""
    turn = TxId(ALICE, ord("T"))
    leader.scheduler.take_turn(turn, 11, lambda: None)
    leader.scheduler.dispatch()
    leader.prepare("A", 11)
    assert (leader.started, leader.aborted, leader.asked) == ("", {}, "")
    leader.scheduler.end_turn(turn)
    leader.scheduler.dispatch()
    assert leader.started == "A"
