"""What a replica tells operators about itself, and what it keeps in memory when its work is over."""

from collections import deque

import pytest

from consensus.core.replica import inspect
from consensus.core.scheduler.scheduler import Scheduler
from consensus.core.step_io import Cut, Freeze, InputGroup, Move, Receive, Requests, Thaw, Wake
from consensus.protocol.messages import migration, txn
from consensus.protocol.messages.bulk import SubmitBulk
from consensus.protocol.messages.client import Read, ReadItem, ReadReplies, Refusal, Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.messages.paxos import Accept, Accepted, Heartbeat, Prepare
from consensus.protocol.topology import Limits
from consensus.protocol.types import KEPT_PREFIX, Ballot, TxId
from consensus.simulation.config import topology_of
from tests.core.replica.leading import ALICE, BOB, CONNECTION, LATER_BALLOT, LeaderHarness, pay
from tests.simulation.bank import ManualClient
from tests.simulation.scripted_cluster import ScriptedCluster

KEPT = KEPT_PREFIX.ljust(16, b"k")


def transfers(first, *legs, session=ALICE):
    items = [Item(number, each) for number, each in enumerate(legs, first)]
    return Requests(CONNECTION, [Submit(session, 0, items)])


def bulk(number, session=ALICE):
    request = SubmitBulk(session, 0, number, 1, 0).with_transfers([9, 9, 9], [10, 10, 10], [4, 500, 1])
    return Requests(CONNECTION, [request])


def vote(number, attempt_slot):
    return txn.TxVote(2, [txn.VoteRow(ALICE, number, attempt_slot, 0, 1, 0, Ballot(1, 4), (1, 105))])


def prepare(number, account):
    return txn.TxPrepare(2, 1, [txn.PrepareRow(BOB, number, 5 + number, 1, (account, 1))])


def commit(number):
    return txn.TxDecision(2, 1, [txn.DecisionRow(BOB, number, 5 + number, True)])


def assert_status(node, **expected):
    status = inspect.status(node.replica)
    assert {key: status[key] for key in expected} == expected


def leftovers(replica):
    """The names of the non-empty collections in the parts that work for a leader."""
    names = "queue scheduler coordinator participant source destination admission reads"
    parts = [getattr(replica, name) for name in names.split()]
    parts += [replica.admission.bulks, replica.admission.convoys]
    fields = [field for part in parts for field in vars(part).items()]
    return {name for name, value in fields if isinstance(value, dict | set | list | deque) and value}


@pytest.mark.parametrize("limit", range(7))
def test_pages_are_full_and_hold_each_row_once(limit):
    node = LeaderHarness()
    for number, payer in enumerate((1, 4, 7)):
        node.feed(transfers(number, pay(payer, 9, 1)))
    node.receive_from(4, migration.MapNews(2, (11, 3, 1)))
    for view, options, field, key, rows in [
        (inspect.accounts, {}, "accounts", 0, list(range(1, 11))),
        (inspect.accounts, {"changed": True}, "accounts", 0, [1, 4, 7, 9]),
        (inspect.log, {}, "entries", "slot", [1, 2, 3, 4]),
    ]:
        pages, size = [view(node.replica, limit=limit, **options)], limit or 1
        while pages[-1]["next"] is not None:
            pages.append(view(node.replica, after=pages[-1]["next"], limit=limit, **options))
        expected = [rows[i : i + size] for i in range(0, len(rows), size)]
        assert [[row[key] for row in page[field]] for page in pages] == expected
    assert [inspect.shard_map(node.replica, 0, size)["next"] for size in (1, 2)] == [11, None]


def test_pages_sort_the_accounts_only_after_one_has_come_or_gone(monkeypatch):
    node, sorts = LeaderHarness(), []
    monkeypatch.setattr("builtins.sorted", lambda ids, sort=sorted: sorts.append(1) or sort(ids))
    accounts = node.replica.machine.state.accounts

    def listed(after):
        return [row[0] for row in inspect.accounts(node.replica, after=after, limit=2)["accounts"]]

    assert [listed(0), listed(2), listed(9), listed(10)] == [[1, 2], [3, 4], [10], []]
    accounts.remove(3)
    assert listed(2) == [4, 5]
    accounts.add(15, 7, 0, 1)  # in the place of account 3
    assert [listed(2), listed(9), inspect.summary(node.replica, 10, 15)["total"]] == [[4, 5], [10, 15], 107]
    assert len(sorts) == 3


def test_status_and_log_show_slots_that_are_open_missing_or_unreadable(monkeypatch):
    node = LeaderHarness(Limits(batch_transactions=1, window_slots=2))
    node.followers_reply = False
    node.feed(transfers(0, *[pay(1, 2, 1)] * 3))
    assert_status(node, proposed=3, unchosen=[2, 1, 1, 3, 1, 1], in_flight=2, queue=1, lag=0)
    node.receive_from(2, Accepted(Ballot(1, 1), 3))
    node.receive_from(2, *[Accept(LATER_BALLOT, slot, 1, b"?") for slot in (9, 10)])
    node.receive_from(2, Heartbeat(LATER_BALLOT, 1, 0, 7, 10))
    assert_status(node, proposed=10, unchosen=[2, 1, 1, 3, 1, 1, 9, 2, 2], in_flight=0, queue=0, lag=6)
    rows = inspect.log(node.replica, limit=4)["entries"]
    assert [row["state"] for row in rows] == ["applied", "accepted", "chosen", "accepted"]
    assert [row["slot"] for row in rows if "note" in row] == [9]
    monkeypatch.setattr(inspect, "CHUNK_BYTES", 1)
    assert inspect.log(node.replica, after=3)["next"] == 9


def test_reports_and_counters_follow_a_transfer_through_two_phase_commit():
    node = LeaderHarness()
    replica, tx = node.replica, str(TxId(ALICE, 0))
    asked = [tx, str(TxId(ALICE, 9)), str(TxId(BOB, 0))]
    node.feed(transfers(0, pay(1, 11, 5), pay(1, 2, 500), pay(1, 2, 1)))
    assert inspect.summary(replica, 1, 3) == {"applied": 2, "count": 3, "min": 100, "max": 100, "total": 300}
    assert inspect.locks(replica)["locks"] == [{"account": 1, "tx": tx, "coordinator": 1}]
    assert [row["accounts"] for row in inspect.locks(replica)["waiting"]] == [[1, 2]] * 2
    assert not inspect.cross_cluster_outcomes(replica, asked)["known"] and replica.coordinator.busy
    node.wait_ms(8)
    node.receive_from(4, vote(0, 2))
    known = {"tx": tx, "number": 2, "commit": True}
    assert inspect.cross_cluster_outcomes(replica, asked)["known"] == [known]
    for ms, is_overdue in [(499, False), (1, True)]:
        node.wait_ms(ms)
        node.feed(Wake())
        assert replica.coordinator.busy and replica.coordinator.is_kept_waiting() == is_overdue
    node.receive_from(4, txn.TxAck(2, [txn.TxRow(ALICE, 0, 2)]))
    node.wait_ms(50)
    known |= {"number": None, "slot": 3, "prepared_in": [2]}
    assert inspect.cross_cluster_outcomes(replica, asked)["known"] == [known]
    node.feed(bulk(3))
    node.receive_from(4, prepare(0, 5))
    node.feed(transfers(4, pay(5, 6, 1)))
    node.wait_ms(1100)
    assert {name: count for name, count in inspect.status(replica)["counters"].items() if count} == {
        "transactions_total": 7,
        "transactions_committed": 4,
        "transactions_failed": 3,
        "twopc_coordinator": 1,
        "twopc_participant": 1,
        "twopc_commits": 1,
        "twopc_time_ms_count": 1,
        "twopc_time_ms_sum": 8,
        "locks_acquired": 2,
        "locks_timed_out": 1,
        "transaction_time_ms_count": 2,
        "transaction_time_ms_sum": 16,
        "proposals_made": replica.applied,
        "proposals_accepted": replica.applied,
    }


def test_failed_node_hears_nothing_and_reports_each_change_once():
    node = LeaderHarness()
    node.events.clear()
    node.feed(InputGroup([Thaw(), Freeze(), Freeze(), Receive(2, [Prepare(LATER_BALLOT, 0)])]))
    node.wait_ms(10_000)
    node.feed(InputGroup([Thaw(), Thaw()]))
    node.wait_ms(50)
    assert [event.kind for event in node.events] == ["node.fail", "node.recover"] and node.replica.leads


def test_deposed_leader_keeps_nothing_of_its_term_and_takes_no_orders():
    node = LeaderHarness()
    node.feed(transfers(0, pay(1, 11, 5), pay(2, 12, 5), pay(3, 13, 5), pay(4, 14, 5)))
    node.receive_from(4, vote(0, 2), prepare(0, 5), migration.MoveReserve(2, 1, 1, 1))
    node.feed(Move(BOB, 0, 2, (2, 6)))
    node.receive_from(4, migration.MoveReply(2, 1, 1, migration.Step.INSTALLED))
    node.followers_reply = False
    node.feed(transfers(4, pay(7, 17, 1), pay(7, 17, 1)))
    news = [vote(2, 2), prepare(1, 8), commit(0)]
    news += [migration.MoveReserve(2, 2, 1, 1), migration.MoveInstall(2, 2, 1, [], [])]
    work = [transfers(6, pay(9, 10, 1), pay(1, 19, 1), pay(2, 4, 1)), bulk(9), Receive(4, news)]
    work += [Requests(CONNECTION, [Read([ReadItem(1, (2, 4))])])]
    orders = [Move(BOB, 1, 2, (10,)), Cut(1)]
    node.feed(InputGroup([*work, *orders, Receive(2, [Prepare(LATER_BALLOT, 0)]), *orders]))
    assert node.take_refusals() == dict.fromkeys(range(6, 10), Refusal.NOT_LEADER)
    node.disconnect(CONNECTION)
    assert not leftovers(node.replica) and not node.replica.queue.pending


@pytest.mark.parametrize("ending", ["decided", "expired", "deposed"])
def test_overtaken_read_pauses_prepares_for_one_lock_wait_at_most_and_leaves_nothing_behind(ending):
    node = LeaderHarness()
    node.receive_from(4, prepare(0, 1))
    node.request(Read([ReadItem(1, (1, 2))]))
    node.receive_from(4, prepare(1, 2), commit(0))
    node.receive_from(4, prepare(2, 1))
    node.wait_ms(99)
    assert set(node.replica.machine.state.cross.locks) == {2}
    if ending == "deposed":
        node.depose()
    else:
        node.receive_from(4, *[commit(1)] * (ending == "decided"))
        node.wait_ms(1)
        assert 1 in node.replica.machine.state.cross.locks
        node.wait_ms(25)
        assert not node.replica.scheduler.paused
        node.wait_ms(400)
    answers = [reply.results[0].values for reply in node.take_replies(ReadReplies)]
    assert answers == [(1, 101, 1, 101)] * (ending == "decided")
    assert not leftovers(node.replica) & vars(node.replica.reads).keys()


def test_each_overtaken_read_gets_its_own_pause():
    node = LeaderHarness()
    for first in (0, 3, 6):
        node.receive_from(4, prepare(first, 1))
        node.request(Read([ReadItem(first + 1, (1, 2))]))
        node.receive_from(4, prepare(first + 1, 2), commit(first))
        node.receive_from(4, prepare(first + 2, 1))
        node.receive_from(4, commit(first + 1))
        node.wait_ms(1)
        assert len(node.take_replies(ReadReplies)) == 1
        node.receive_from(4, commit(first + 2))
        node.wait_ms(10)


def test_a_prepare_from_the_coordinators_first_slot_takes_its_lock():
    node = LeaderHarness()
    node.receive_from(4, txn.TxPrepare(2, 0, [txn.PrepareRow(BOB, 0, 1, 1, (3, 1))]))
    assert set(node.replica.machine.state.cross.locks) == {3}


class RealRules(ScriptedCluster):
    policy = Scheduler


def run_bank(session, level, *inputs):
    """Two clusters of one node each. Returns the bank, and a function that selects fields of its events."""
    bank, notes = RealRules(topology=topology_of(1, 10, 100, clusters=2)), []
    ManualClient(bank, session, CONNECTION).open(1)
    bank.watch = notes.append
    for node in bank.nodes:
        bank.replica(node).trace_level = level
        bank.replica(node).sample(1, slots=False, aborts=False)
    for each in inputs:
        bank.step(1, each)
        bank.run(60)

    def select(node, kind, fields):
        events = [note.what for note in notes if note.kind == "event" and note.node == node]
        return [tuple(map(event.fields.get, fields.split())) for event in events if event.kind == kind]

    return bank, select


def test_idle_leaders_keep_nothing_for_the_work_that_is_done():
    rush = transfers(0, *[pay(1 + n % 3, (11, 12, 4, 11)[n % 4], 20) for n in range(24)])
    moves = InputGroup([transfers(25, pay(5, 11, 1)), Move(BOB, 0, 2, (5, 6))]), Move(BOB, 1, 2, (5,))
    bank, select = run_bank(ALICE, 0, rush, bulk(24), *moves)
    assert len(bank.outcomes(CONNECTION, ALICE)) == 26 and not select(1, "tx.apply", "s")
    bank.disconnect(1, CONNECTION)
    bank.run(600)
    bounded = {"_finished_below", "_sessions_installed_slot", "freezes"}
    assert leftovers(bank.replica(1)) | leftovers(bank.replica(2)) <= bounded


@pytest.mark.parametrize(("session", "level"), [(KEPT, 0), (ALICE, 1)])
def test_trace_shows_the_money_and_the_locks_of_a_convoy_and_a_bulk(session, level):
    convoy = transfers(0, pay(1, 11, 1), pay(2, 11, 7), session=session)
    bank, select = run_bank(session, level, convoy, bulk(2, session))
    assert select(1, "tx.submit", "from to amt bulk") == [(1, 11, 1, None), (2, 11, 7, None), (9, 10, 4, 3)]
    assert select(1, "paxos.applied", "count accounts before after locked") == [
        (1, [1, 2], [100, 100], [99, 93], [1, 2]),
        (1, [1, 2], [99, 93], [99, 93], []),
        (3, [9, 10], [100, 100], [95, 105], []),
    ]
    assert select(2, "paxos.applied", "before after locked") == [([100], [108], [11]), ([108], [108], [])]
    locks = [([1, 2], None, None, None), ([1], 11, 1, 2), ([2], 11, 7, 2)]
    assert select(1, "tx.lock", "accounts to amt participant") == locks
    assert select(2, "tx.lock", "accounts s") == [([11], 1)]
    assert select(2, "tx.vote", "yes s why") == [(True, 1, None)]
    assert select(1, "tx.apply", "members bulk") == [(2, None), (2, None), (None, None), (None, 2)]
    [decision] = select(1, "tx.decide", "tx outcome")
    assert all(decision in select(node, "tx.apply", "tx outcome") for node in bank.nodes)
    assert select(1, "paxos.accepted", "traced keep") == [(True, session == KEPT or None)] * 3
    assert select(1, "paxos.chosen", "s") == select(1, "paxos.applied", "s")
    assert [bank.replica(node).ctx.trace.outcomes_applied for node in bank.nodes] == [3, 1]
    assert bank.replica(1).ctx.counters["convoys"] == 1
    assert not bank.replica(1).ctx.trace.awaits_slot_after(0)


def test_trace_shows_the_states_of_the_first_migration_on_both_sides():
    _, select = run_bank(ALICE, 1, Move(BOB, 0, 2, (1,)), Move(BOB, 1, 2, (1,)))
    assert select(1, "paxos.applied", "batches") == [({"1.1": "frozen"},), ({"1.1": "flipped"},), (None,)]
    assert select(2, "paxos.applied", "batches")[-2:] == [({"1.1": "copied"},), ({"1.1": "active"},)]
