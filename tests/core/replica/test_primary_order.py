"""Which of the reported values a new leader proposes again."""

import pytest

from consensus.core.bank.machine import Machine
from consensus.core.bank.origin import Ancestor, Origin
from consensus.core.replica.recovery import genesis
from consensus.core.replica.replica import Replica
from consensus.core.step_io import Persisted, Receive, Recovered, Wake
from consensus.protocol.codec import encode_batch
from consensus.protocol.messages.control import RESTORES_FROM
from consensus.protocol.messages.entries import Batch, Finish, NewView, OpenSession
from consensus.protocol.messages.paxos import Accept, PreVoteReply, Promise, SlotValue
from consensus.protocol.messages.records import SegmentHead
from consensus.protocol.types import Ballot
from consensus.sandbox.bank import _revive_overtaken_requests
from consensus.simulation.config import topology_of
from tests.mutations import cluster as mutations

TOPOLOGY = topology_of(nodes=3, accounts=2, balance=1)
FIRST, SECOND, THIRD = Ballot(1, 1), Ballot(2, 2), Ballot(3, 1)
OLD = encode_batch(Batch(FIRST, 0, [OpenSession(b"s" * 16)]))
VIEW = Batch(SECOND, 0, [NewView(SECOND, 0, [], 0)])
NOOP = encode_batch(Batch(SECOND, 0, []))


def checkpoint_with_the_view(origin, view=VIEW):
    machine = Machine(genesis(TOPOLOGY, TOPOLOGY.clusters[0]), own=1)
    machine.apply(1, view)
    machine.state.origin = origin
    return machine.state.capture(everything=True).take(100)


def is_revived(earlier=(), accepted_in=FIRST, rows=(), incarnation=1, is_chosen=False, equip=None):
    """Node 3 wins an election, in which node 1 reports the slots ``earlier``, and the old value in slot 3."""
    head = SegmentHead(incarnation, THIRD, watermark=0, learner=False)
    replica = Replica(3, TOPOLOGY, Recovered(incarnation, False, False, list(rows), [head]), seed=1)
    if equip:
        equip(replica.paxos)
    replica.step(1, Wake())
    now_us = replica.wake_at_us
    replica.step(now_us, Wake())
    ballot = replica.election.ballot
    replica.step(now_us, Receive(1, [PreVoteReply(ballot, True, THIRD)]))
    replica.step(now_us, Persisted(replica.position))
    promise = Promise(
        ballot,
        0,
        1,
        0,
        0,
        [*earlier, SlotValue(3, accepted_in, is_chosen, OLD)],
        nonce=replica.ctx.first_nonce,
    )
    sends = replica.step(now_us, Receive(1, [promise])).sends
    assert replica.leader is not None
    return OLD in [send.message.value for send in sends if isinstance(send.message, Accept)]


@pytest.mark.parametrize("is_chosen", [False, True])
def test_a_value_behind_a_newer_leaders_entry_is_left_out(is_chosen):
    view, noop = SlotValue(1, SECOND, is_chosen, encode_batch(VIEW)), SlotValue(2, SECOND, is_chosen, NOOP)
    assert not is_revived([view, noop])


@pytest.mark.parametrize("is_chosen", [False, True])
def test_a_noop_overtakes_nothing_since_its_leader_may_have_found_the_value(is_chosen):
    assert is_revived([SlotValue(1, SECOND, is_chosen, NOOP)])


def test_a_value_that_is_known_to_be_chosen_is_kept_whatever_its_ballot():
    assert is_revived([SlotValue(1, SECOND, False, encode_batch(VIEW))], is_chosen=True)


def test_a_value_that_a_later_leader_has_proposed_again_may_be_chosen_and_is_kept(monkeypatch):
    view = SlotValue(1, SECOND, False, encode_batch(VIEW))
    assert is_revived([view], accepted_in=THIRD)
    mutations.values_count_by_their_first_ballot(monkeypatch)
    assert not is_revived([view], accepted_in=THIRD)


@pytest.mark.parametrize(
    ("origin", "incarnation"),
    [
        (Origin(complete=True), RESTORES_FROM + 1),
        (Origin(), 2),
        (Origin.unnamed(0), RESTORES_FROM),
        (Origin(True, (Ancestor(1, slot=0),)), RESTORES_FROM),
    ],
)
def test_an_entry_overtakes_also_from_a_checkpoint(origin, incarnation):
    assert not is_revived(rows=checkpoint_with_the_view(origin), incarnation=incarnation)


@pytest.mark.parametrize("origin", [Origin(True, (Ancestor(1, slot=1),)), Origin.unnamed(1), Origin()])
def test_an_entry_from_a_backup_overtakes_nothing_since_the_ballots_begin_anew(origin, monkeypatch):
    rows = checkpoint_with_the_view(origin)
    assert is_revived(rows=rows, incarnation=RESTORES_FROM)
    mutations.inherited_terms_count(monkeypatch)
    assert not is_revived(rows=rows, incarnation=RESTORES_FROM)


def test_an_origin_counts_whatever_the_number_of_the_incarnation():
    assert is_revived(rows=checkpoint_with_the_view(Origin(True, (Ancestor(1, slot=1),))), incarnation=2)


def test_a_term_above_the_candidates_ballot_overtakes_nothing_whatever_the_origin_says():
    term = Ballot(9, 2)
    rows = checkpoint_with_the_view(Origin(complete=True), Batch(term, 0, [NewView(term, 0, [], 0)]))
    assert is_revived(rows=rows, incarnation=RESTORES_FROM), "a chosen value may be lost"


def test_the_sandbox_revives_an_overtaken_request_unless_a_decision_would_come_along():
    view = SlotValue(1, SECOND, False, encode_batch(VIEW))
    finish = SlotValue(2, FIRST, False, encode_batch(Batch(FIRST, 0, [Finish([])])))
    assert is_revived([view], equip=_revive_overtaken_requests)
    assert not is_revived([view, finish], equip=_revive_overtaken_requests)
