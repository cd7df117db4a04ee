"""The members of a convoy have the steps that each would have alone, whichever node reports first."""

from itertools import permutations

import pytest

from consensus.protocol.messages.client import Submit
from consensus.protocol.messages.entries import Item
from consensus.protocol.types import TxId
from consensus.trace import convoys, schema
from consensus.trace.convoys import MemberSteps
from consensus.trace.transactions import CONVOY_KINDS, is_convoy, with_convoy
from tests.simulation.bank import SESSION
from tests.simulation.distant import DistantBank


class WatchedBank(DistantBank):
    def __init__(self):
        super().__init__()
        self.reported, self.watch = [], self._report
        for node in self.nodes:
            self.replica(node).trace_level = 1

    def _report(self, note):
        if note.kind == "event" and note.what.kind.startswith("tx."):
            fields = {name: value for name, value in note.what.fields.items() if value is not None}
            place = {"n": note.node, "cl": (note.node + 2) // 3, "ts": len(self.reported)}
            self.reported.append({"k": note.what.kind, **place, **fields})


def steps_of(number, events):
    return [event for event in events if event["tx"] == str(TxId(SESSION, number))]


def outline(steps):
    names = ("k", "n", "accounts", "yes", "outcome")
    return sorted(str([step.get(name) for name in names]) for step in steps)


def reports_of(*transfers, hops=6):
    bank = WatchedBank()
    for transfer in transfers:
        bank.pay(*transfer)
    bank.hop(hops)
    return bank.reported


def test_a_member_has_the_steps_of_a_single_transfer_in_any_order_of_reports():
    alone, reported = reports_of((1, 12)), reports_of((1, 11), (1, 12), (1, 13))
    assert any(is_convoy(event["tx"]) for event in reported)
    for first_nodes in permutations((1, 2, 4, 5)):
        members = MemberSteps()
        reports = ([event for event in reported if event["n"] == node] for node in (*first_nodes, 3, 6))
        events = [event for report in reports for event in members.added_to(report)]
        assert outline(steps_of(2, events)) == outline(alone)
    assert not any(map(schema.problems, events))


def test_a_member_has_no_steps_in_a_cluster_that_only_others_need():
    events = MemberSteps().added_to(reports_of((1, 11), (1, 22), (1, 13)))
    assert outline(steps_of(2, events)) == outline(reports_of((1, 22)))
    assert not any(map(schema.problems, events))


def test_a_member_has_the_steps_of_each_of_its_participants():
    bank = WatchedBank()
    bank.request(1, Submit(SESSION, 0, [Item(number, (1, -2, 21, 1, 11, 1)) for number in (1, 2)]))
    bank.hop(6)
    events = MemberSteps().added_to(bank.reported)
    locks = {
        (step["cl"], *step.get("accounts", ())) for step in steps_of(2, events) if step["k"] == "tx.lock"
    }
    assert locks == {(1, 1), (2,), (3, 21)} and not any(map(schema.problems, events))
    assert sorted(step["n"] for step in steps_of(2, events) if step["k"] == "tx.apply") == list(bank.nodes)


def test_a_transfer_that_gave_way_shows_only_the_attempt_that_committed():
    events = MemberSteps().added_to(reports_of((1, 11), (11, 1), hops=12))
    steps = steps_of(2, events)
    shown = with_convoy(steps, lambda tx: [event for event in events if event["tx"] == tx])
    assert {step["outcome"] for step in steps if "outcome" in step} == {"aborted", "committed"}
    assert {step["outcome"] for step in shown if "outcome" in step} == {"committed"}


def test_only_submitted_ids_commit_and_the_convoy_keeps_its_steps():
    reported = reports_of((1, 11), (1, 12))
    events = MemberSteps().added_to(reported)
    applied, submitted = (
        {each["tx"] for each in events if each["k"] == k} for k in ("tx.apply", "tx.submit")
    )
    assert applied == submitted
    assert sorted(event["n"] for event in events if event["k"] == "convoy.apply") == [1, 2, 3, 4, 5, 6]
    others = [event for event in reported if is_convoy(event["tx"]) and event["k"] not in CONVOY_KINDS]
    assert others and all(event in events for event in others)


@pytest.mark.parametrize("family", ["tx", "convoy"])
def test_every_lock_ends_with_an_event_of_its_own_family(family):
    events = MemberSteps().added_to(reports_of((1, 11), (1, 12)))
    locks, ends = (
        {(each["n"], each["tx"]) for each in events if each["k"] == f"{family}.{step}"}
        for step in ("lock", "apply")
    )
    assert locks and locks == ends


def test_a_member_has_its_locks_and_its_vote_while_the_convoy_is_undecided():
    events = MemberSteps().added_to(reports_of((1, 11), (1, 12), hops=1))
    assert {step["k"] for step in steps_of(2, events)} == {"tx.submit", "tx.lock", "tx.vote"}


def test_the_abort_of_a_convoy_is_told_only_of_the_members_that_it_ends():
    bank = WatchedBank()
    bank.pay(21, 11)  # holds account 11, since cluster 3 goes down
    bank.hop()
    for node in (7, 8, 9):
        bank.crash(node)
    bank.hop(220)  # over a second, after which it counts as down
    bank.pay(1, 11)
    bank.pay(1, 12)
    bank.hop(60)
    events = MemberSteps().added_to(bank.reported)
    ended, requeued = steps_of(2, events), steps_of(3, events)
    assert [(step["n"], step["yes"]) for step in ended if step["k"] == "tx.vote"] == [(4, False)]
    assert [step["outcome"] for step in ended if step["k"] == "tx.decide"] == ["aborted"]
    assert any("convoy" in step for step in requeued)
    assert {step["outcome"] for step in requeued if "outcome" in step} == {"committed"}
    assert all(step["yes"] for step in requeued if step["k"] == "tx.vote")
    shown = with_convoy(requeued, lambda tx: [event for event in events if event["tx"] == tx])
    assert sorted(step["n"] for step in shown if step["k"] == "tx.lock") == [1, 2, 3, 4, 5, 6]


def test_a_page_shows_each_step_once():
    events = MemberSteps().added_to(reports_of((1, 11), (1, 12)))
    own = steps_of(2, events)
    assert with_convoy(own, lambda tx: [event for event in events if event["tx"] == tx]) == own


@pytest.mark.parametrize("kind", ["convoy.lock", "tx.lock"], ids=["today", "release 0.7"])
def test_a_page_shows_the_lock_of_the_convoy_where_that_of_the_member_is_missing(kind):
    events = MemberSteps().added_to(reports_of((1, 11), (1, 12)))
    events = [each | {"k": kind} if each["k"] == "convoy.lock" else each for each in events]
    own = [step for step in steps_of(2, events) if (step["k"], step["n"]) != ("tx.lock", 4)]
    shown = with_convoy(own, lambda tx: [event for event in events if event["tx"] == tx])
    assert sorted(step["n"] for step in shown if step["k"].endswith(".lock")) == [1, 2, 3, 4, 5, 6]
    assert {step["k"] for step in shown} == {step["k"] for step in own}


def test_old_convoys_are_forgotten(monkeypatch):
    monkeypatch.setattr(convoys, "CONVOYS_MAX", 1)
    members, reported = MemberSteps(), reports_of((1, 11), (1, 12))
    vote = next(event for event in reported if event["k"] == "tx.vote")
    lock = next(event for event in reported if "convoy" in event)
    members.added_to([vote, vote | {"tx": vote["tx"] + "0"}])
    assert members.added_to([lock]) == [lock]
