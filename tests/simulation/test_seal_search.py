"""The search of seals finds no violation in the real rules, and finds one if a step or a rule is left out."""

import pytest
from msgspec.structs import replace

from consensus.protocol import seals
from consensus.protocol.seals import may_be_forgotten, next_number, proposal, role_in, with_vote
from consensus.protocol.topology import Topology
from consensus.simulation.breadth_first import Step
from consensus.simulation.config import topology_of
from consensus.simulation.seal_search import SAFEGUARDS, SCOPES, Scope, SealSearch
from consensus.simulation.small_world import ViolationError

pytestmark = pytest.mark.timeout(900)  # a search takes minutes on a busy machine
QUICK = ("reset-of-five", "reset-of-two-clusters", "lost-disks")
LARGE = ("two-unseals", "reset-withdrawn", "seal-of-0.12")
SLOW = ("confirm", "promise", "vote-ticket")
ERASED, OPPOSITE, STOPPED = "which will be erased", "would propose the opposite", "stays stopped"
WITHDRAWN = "whose seal is withdrawn"
WITHOUT = {
    "ticket": ("reset-of-five", ""),
    "vote-ticket": ("two-unseals", OPPOSITE),
    "quorum": ("reset-over-a-seal", ""),
    "confirm": ("reset-withdrawn", OPPOSITE),
    "vote": ("reset-of-five", OPPOSITE),
    "promise": ("two-unseals", OPPOSITE),
    "lives": ("reset-after-replacing", OPPOSITE),
    "seal-lives": ("reset-after-replacing", "although its replacement votes"),
    "gossip": ("two-clusters-withdrawn", STOPPED),
}


@pytest.mark.parametrize(
    "scope",
    [pytest.param(name, marks=pytest.mark.long if name in QUICK else pytest.mark.deep) for name in SCOPES],
)
def test_the_rules_hold(scope):
    found = SealSearch(scope).run()
    assert (found.violation, found.way) == ("", [])
    assert found.states > 300


@pytest.mark.parametrize(
    "safeguard",
    [pytest.param(name, marks=pytest.mark.deep if name in SLOW else pytest.mark.long) for name in WITHOUT],
)
def test_each_step_is_needed(safeguard):
    scope, violation = WITHOUT[safeguard]
    found = SealSearch(scope, without=safeguard).run().violation
    assert found and violation in found


def a_latecomer_is_a_learner(*given):
    return (role_in(*given) or "").replace("latecomer", "learner")


def every_node_begins_as_a_voter(*given):
    return role_in(*given) and "voter"


def a_later_seal_is_overlooked(own, number, id, is_from_own_voter):
    return role_in(
        replace(own, seals=tuple(s for s in own.seals if s.id == id)), number, id, is_from_own_voter
    )


def a_learner_counts_towards_a_quorum(members, standings):
    return sum(node in standings for node in members) > len(members) // 2


def a_learner_votes_without_the_seal(own, seal):
    return own.incarnation < seal.number


def a_withdrawal_is_not_stored(own, id, number):
    votes = tuple(vote for vote in own.seal_votes if vote.id != id)
    return replace(own, seals=tuple(seal for seal in own.seals if seal.id != id), seal_votes=votes)


def the_ballots_of_votes_are_ignored(acceptors, promises):
    return proposal(
        acceptors, {n: replace(v, accepted=int(v.choice == "begin")) for n, v in promises.items()}
    )


def one_cluster_chooses_to_begin(choice, acceptors, accepted_by):
    return any(2 * len(set(members) & set(accepted_by)) > len(members) for members in acceptors)


def a_promise_is_not_kept(own, *given):
    return with_vote(replace(own, seal_votes=tuple(replace(v, promised=0) for v in own.seal_votes)), *given)


def a_minority_proposes_to_begin(*given):
    return proposal(*given) or "begin"


def a_number_overlooks_seals(standings, above):
    return next_number([replace(own, seals=(), seal_votes=()) for own in standings], above)


def a_known_choice_is_overlooked(seal, standings):
    return None


def a_withdrawn_seal_may_begin(own, *given):
    return role_in(replace(own, seal_votes=tuple(v for v in own.seal_votes if not v.is_withdrawn)), *given)


def a_node_votes_on_a_withdrawn_seal(own, seal, *given):
    forgetful = replace(own, seal_votes=tuple(replace(v, is_withdrawn=False) for v in own.seal_votes))
    return with_vote(forgetful, seal, *given)


def a_vote_is_not_final(own, seal, *given):
    return with_vote(own, replace(seal, is_voted_on=True), *given)


def a_majority_withdraws_an_old_seal(seal, asked, voted):
    return True


def holders_count_although_a_node_is_silent(seal, acceptors, standings):
    return [node for node, own in standings.items() if own.is_acceptor_of(seal)]


def no_later_cluster_withdraws(seal, serving, answers):
    return []


def no_cluster_is_left_out(clusters, standings):
    return []


def a_retirement_is_believed(named, bank, standings):
    return may_be_forgotten(set(named) - {each.id for each in bank.retired}, bank, standings)


RULES = [
    ("role_in", a_latecomer_is_a_learner, "lost-disks", STOPPED),
    ("role_in", every_node_begins_as_a_voter, "reset-of-five", "again, without its votes"),
    ("role_in", a_later_seal_is_overlooked, "reset-over-a-seal", ERASED),
    ("is_quorum", a_learner_counts_towards_a_quorum, "reset-over-a-seal", ""),
    ("Standing.is_acceptor_of", a_learner_votes_without_the_seal, "lost-disks", OPPOSITE),
    ("with_withdrawal", a_withdrawal_is_not_stored, "lost-disks", OPPOSITE),
    ("proposal", the_ballots_of_votes_are_ignored, "lost-disks", OPPOSITE),
    ("is_chosen", one_cluster_chooses_to_begin, "reset-of-two-clusters", OPPOSITE),
    ("with_vote", a_promise_is_not_kept, "reset-withdrawn", OPPOSITE),
    ("proposal", a_minority_proposes_to_begin, "lost-disks", OPPOSITE),
    ("next_number", a_number_overlooks_seals, "reset-over-a-seal", "two commands begin"),
    ("known_choice", a_known_choice_is_overlooked, "lost-disks", STOPPED),
    ("role_in", a_withdrawn_seal_may_begin, "seal-of-0.12", WITHDRAWN),
    ("with_vote", a_node_votes_on_a_withdrawn_seal, "two-unseals", ""),
    ("with_vote", a_vote_is_not_final, "seal-of-0.12", WITHDRAWN),
    ("is_round_valid", a_majority_withdraws_an_old_seal, "seal-of-0.12", WITHDRAWN),
    ("to_ask", holders_count_although_a_node_is_silent, "seal-of-0.12", WITHDRAWN),
    ("later_clusters", no_later_cluster_withdraws, "retired-under-0.12", STOPPED),
    ("left_out", no_cluster_is_left_out, "resets-while-adding", STOPPED),
    ("left_out", no_cluster_is_left_out, "resets-while-retiring", STOPPED),
    ("may_be_forgotten", a_retirement_is_believed, "retire-and-forget", "two commands begin"),
]


@pytest.mark.parametrize(
    ("rule", "mutation", "scope", "violation"),
    [pytest.param(*row, marks=pytest.mark.deep if row[2] in LARGE else pytest.mark.long) for row in RULES],
)
def test_each_rule_is_needed(rule, mutation, scope, violation, monkeypatch):
    monkeypatch.setattr(f"{seals.__name__}.{rule}", mutation)
    found = SealSearch(scope).run().violation
    assert found and violation in found


def walk(search, steps):
    state = search._first_state()
    for step in (Step(node, name, False) for node, name in steps):
        assert step in search._possible_steps(state)
        search._check(state := search._after(state, step), step.node)
    return state


def turns(rounds):
    """The steps in which nodes answer each command, and in which it goes on (node 0)."""
    return [(n, f"{'answers' if n else 'goes on'} ({who})") for who, nodes in rounds.items() for n in nodes]


def walk_to_a_forgotten_withdrawal(search, is_accept_late):
    """Node 1 accepts "begin" without the seal. Ballot 2 withdraws it, and two acceptors lose their disks."""
    rounds = {"reset 1": [2, 6], "unseal 2": [1, 2, 3, 6, 0] * 2, "unseal 3": [3, 4, 5, 0] * 3}
    steps = turns(rounds) + [(node, "learns the choice (reset 1)") for node in (2, 3, 4, 5)]
    for lost in (3, 4):
        told = [(node, "tells the learner") for node in range(1, 6) if node != lost]
        steps += [(lost, "loses its disk"), *told, (lost, "votes again")]
    accept_at = len(steps) if is_accept_late else steps.index((3, "answers (unseal 3)"))
    steps.insert(accept_at, (1, "answers (unseal 2)"))
    walk(search, steps)


@pytest.mark.parametrize("is_accept_late", [False, True])
def test_a_learner_must_be_told_of_withdrawals(is_accept_late, monkeypatch):
    """That takes a cluster of five and a second one, which is too much to search."""
    assert set(SAFEGUARDS) - set(WITHOUT) == {"tell"}
    voter = seals.Standing(1, votes=True)
    scope = Scope(((voter,) * 5, (voter,)), ("reset", "unseal", "unseal"), losses=2, is_confirmed=True)
    monkeypatch.setitem(SCOPES, "six", scope)
    walk_to_a_forgotten_withdrawal(SealSearch("six"), is_accept_late)
    with pytest.raises(ViolationError, match=OPPOSITE):
        walk_to_a_forgotten_withdrawal(SealSearch("six", without="tell"), is_accept_late)


def test_a_new_seal_is_not_numbered_below_a_withdrawn_one(monkeypatch):
    """Node 3 helps to withdraw a restore, loses its disk, and votes again through a reset's seal."""
    five = (seals.Standing(1, votes=True),) * 5
    monkeypatch.setitem(SCOPES, "five", Scope((five,), ("restore", "unseal", "reset")))
    steps = turns({"restore 1": [2, 3, 4, 0] * 3 + [2], "unseal 2": [3, 4, 5, 0] * 3})
    steps += [
        (3, "learns the choice (restore 1)"),
        (4, "learns the choice (restore 1)"),
        (3, "loses its disk"),
    ]
    steps += turns({"reset 3": [1, 3, 4, 5, 0] * 4}) + [(n, "learns the choice (reset 3)") for n in (3, 1)]
    walk(SealSearch("five"), steps)

    def overlooking_votes(standings, above):
        return next_number([replace(own, seal_votes=()) for own in standings], above)

    monkeypatch.setattr(seals, "next_number", overlooking_votes)
    with pytest.raises(ViolationError, match=OPPOSITE):
        walk(SealSearch("five"), steps)


def test_a_cluster_that_a_reset_has_begun_does_not_count_as_later(monkeypatch):
    """Only node 2 stores the addition. The first reset hears of it, and the second has its quorum without."""
    scope = SCOPES["added-under-0.12"]._replace(commands=("old reset", "old reset", "unseal"))
    monkeypatch.setitem(SCOPES, "three", scope)
    steps = [(2, "learns of the change")]
    steps += turns({"old reset 1": [1, 2, 3, 0] * 3, "old reset 2": [3, 4, 0] * 3})
    steps += [(1, "learns the choice (old reset 1)"), *turns({"unseal 3": [1, 4, 0]})]
    assert not walk(SealSearch("three"), steps).nodes[0].is_addressed[2]

    def however_it_began(seal, serving, answers):
        return [cluster.members for cluster in serving if cluster.id not in seal.clusters]

    monkeypatch.setattr(seals, "later_clusters", however_it_began)
    steps += [*turns({"unseal 3": [1, 0] * 2}), (3, "learns the choice (old reset 2)")]
    with pytest.raises(ViolationError, match=WITHDRAWN):
        walk(SealSearch("three"), steps)


@pytest.mark.parametrize(("lost", "doubted"), [(0, []), (1, [4]), (3, [2, 4])])
def test_every_cluster_vouches_for_additions_and_an_heir_for_retirements(lost, doubted):
    first, second, third = topology_of(1, 10, 100, clusters=3).clusters
    bank = Topology((first, third), 100, retired=(replace(second, retired_into=3),))
    standings = {node: seals.Standing(1, votes=node != lost) for node in bank.nodes}
    assert may_be_forgotten([1, 2, 3, 4], bank, standings) == doubted
