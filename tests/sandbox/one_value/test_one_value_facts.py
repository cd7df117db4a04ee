"""Every fact of every beat of One value is true of the nodes."""

import random
from types import SimpleNamespace

import pytest

from consensus.protocol.types import BALLOT_NONE
from consensus.sandbox.one_value import moves
from consensus.sandbox.one_value.facts import SENTENCES, facts_since
from consensus.sandbox.one_value.play import Step
from consensus.sandbox.one_value.rules import RULES, switched_off
from consensus.sandbox.one_value.world import ANSWERS, World
from tests.sandbox.one_value.runs import Witness, random_move

PROPOSERS = (0, 0, 0, 1, 3)


def state_of(world, witness):
    members = world.members.items()
    acceptors = [(node, world.members[node]) for node in world.acceptors]
    return SimpleNamespace(
        rounds={node: disk.last_round for node, disk in world.disks.items()},
        used={event.ballot for event in world.events if event.kind == "want"},
        promised={node: member.acceptor.promised for node, member in acceptors},
        vote={
            node: (entry := member.log.get(1)) and (entry.ballot, entry.value.decode())
            for node, member in acceptors
        },
        accepted={(vote, node) for vote, voters in witness.acceptances.items() for node in voters},
        knows={node: member.knows for node, member in members},
        ballot={node: member.waits_in for node, member in members},
        down=set(world.down),
        flights=list(world.flights),
        chosen=witness.chosen(len(acceptors) // 2 + ("majority" not in world.off)),
    )


def is_true(fact, node, old, new, world, witness):
    """Of one of the fact's nodes, if it has any."""
    vote = (fact.ballot, fact.value)
    voters = witness.acceptances.get(vote, ())
    promises = witness.promises.get(fact.ballot, {})
    reports = [report for its in promises.values() for report in its]
    values = {value for _, value in reports}
    gone = [each for each in old.flights if each not in new.flights]
    own = lambda: (entry := world.members[node].log.get(1)) and (entry.ballot, entry.value.decode())  # noqa: E731
    is_fresh = lambda: fact.ballot not in old.used or "fresh-ballot" in world.off  # noqa: E731
    proposes = lambda: own() == vote and fact.number == len(promises) == world.quorum  # noqa: E731
    wish = lambda: world.members[node].wish  # noqa: E731
    answers = lambda flights: [f for f in flights if f.sender == node and f.kind in ANSWERS]  # noqa: E731
    checks = {
        "wants": lambda: (
            wish() == fact.value and is_fresh() and world.members[node].acceptor.promised == fact.ballot
        ),
        "reuses": lambda: fact.ballot in old.used,
        "skips": lambda: own() == vote and not promises,
        "promises": lambda: old.promised[node] <= new.promised[node] == fact.ballot,
        "promises too": lambda: (
            new.promised[node] == fact.ballot
            and (old.promised[node] < fact.ballot or fact.ballot in old.used)
        ),
        "reports": lambda: (
            old.vote[node] == vote or any(its.get(node) == [vote] for its in witness.promises.values())
        ),
        "needs": lambda: (
            len(world.members[node].election.promises.keys() & world.acceptors) == fact.number < world.quorum
        ),
        "free": lambda: proposes() and not reports and wish() == fact.value,
        "bound": lambda: proposes() and values == {fact.value},
        "highest": lambda: proposes() and all(b < max(reports)[0] for b, v in reports if v != fact.value),
        "tie": lambda: proposes() and len({v for b, v in reports if b == max(reports)[0]} - {fact.value}) > 0,
        "lowest": lambda: proposes() and (min(reports)[0], fact.value) in reports,
        "deaf": lambda: proposes() and reports and wish() == fact.value,
        "refuses": lambda: (old.promised[node], old.vote[node]) == (fact.ballot, new.vote[node]),
        # With a reused ballot, a node may accept a second value in the same beat.
        "accepts": lambda: node in voters and (new.vote[node] == vote or (vote, node) not in old.accepted),
        "breaks": lambda: old.promised[node] == fact.ballot > new.vote[node][0],
        "stays low": lambda: old.promised[node] == new.promised[node] < new.vote[node][0],
        "decides": lambda: not old.vote[node] and witness.first_accepted[node] == fact.value,
        "presumes": lambda: new.knows[node] == fact.value not in new.chosen,
        "differs": lambda: (
            world.decided[node] == fact.value and {*new.chosen, *world.decided.values()} > {fact.value}
        ),
        "short": lambda: len(voters) == fact.number < world.quorum,
        "spread": lambda: [its and its[1] for its in new.vote.values()].count(fact.value) == fact.number,
        "open": lambda: not new.chosen,
        "chosen": lambda: not old.chosen and fact.number == len(voters) >= world.quorum,
        "chosen again": lambda: fact.value in old.chosen and len(voters) >= world.quorum,
        "chosen too": lambda: (
            len(new.chosen) > 1 and fact.value in new.chosen - old.chosen and len(voters) == fact.number
        ),
        "unknown": lambda: fact.value not in new.knows.values(),
        "counts": lambda: new.knows[node] == fact.value in new.chosen,
        "counts late": lambda: new.knows[node] == fact.value in old.chosen,
        "told": lambda: old.knows[node] != new.knows[node] == fact.value in old.chosen,
        "knew": lambda: old.knows[node] == fact.value,
        "hears": lambda: any((f.receiver, f.kind) == (fact.other, fact.message) for f in answers(gone)),
        "ignored": lambda: (
            node not in promises if fact.message == "Promise" else new.ballot[fact.ballot.node] != fact.ballot
        ),
        "repeats": lambda: node in promises and "fresh-ballot" in world.off,
        "quits": lambda: new.ballot[node] is None and fact.ballot.node == node,
        "late": lambda: any(each not in old.flights for each in answers(new.flights)),
        "lost answer": lambda: all(each in old.flights for each in answers(new.flights)),
        "lost": lambda: [(f.sender, f.receiver, f.kind) for f in gone] == [(fact.other, node, fact.message)],
        "absent": lambda: (
            (fact.other, node, fact.message) not in [(f.sender, f.receiver, f.kind) for f in gone]
        ),
        "unreachable": lambda: node in old.down,
        "crashes": lambda: node not in old.down and new.ballot[node] is None,
        "forgets promise": lambda: (old.promised[node], new.promised[node]) == (fact.ballot, BALLOT_NONE),
        "forgets vote": lambda: (old.vote[node], new.vote[node]) == (vote, None),
        "forgets round": lambda: (old.rounds[node], new.rounds[node]) == (fact.number, 0),
        "forgets choice": lambda: (old.knows[node], new.knows[node]) == (fact.value, ""),
        "keeps promise": lambda: old.promised[node] == new.promised[node] == fact.ballot,
        "keeps vote": lambda: old.vote[node] == new.vote[node] == vote,
        "keeps value": lambda: old.vote[node] == vote and new.vote[node][1] == fact.value,
        "restarts": lambda: node not in new.down,
        "relabels": lambda: old.vote[node] != new.vote[node] == (old.promised[node], fact.value),
    }
    assert checks.keys() == SENTENCES.keys()
    return checks[fact.kind]()


def assert_nothing_is_left_out(facts, old, new, witness):
    said = {(fact.kind, node) for fact in facts for node in fact.nodes}
    for fact in facts:
        if fact.kind in ("free", "bound", "highest", "tie", "lowest", "deaf"):
            told = {(n, (f.ballot, f.value)) for f in facts if f.kind == "reports" for n in f.nodes}
            assert told == {(n, vote) for n, its in witness.promises[fact.ballot].items() for vote in its}
    assert new.chosen - old.chosen == {f.value for f in facts if f.kind in ("chosen", "chosen too")}
    assert sum(fact.kind == "chosen" for fact in facts) <= 1
    if any(fact.kind == "short" for fact in facts):  # its sentence calls the value "it"
        assert len({fact.value for fact in facts if fact.kind in ("short", "accepts")}) == 1
    for node in new.vote:
        if new.vote[node] != old.vote[node] or new.promised[node] != old.promised[node]:
            assert any(who == node for _, who in said)


def run(seed, off, witness, opening=(), proposers=0):
    """Returns the kinds of the facts, and what is chosen in the end. An ``opening`` is for three nodes."""
    rng, kinds, made = random.Random(seed), set(), []
    with switched_off(off):
        world = World(3 if opening else rng.choice((3, 3, 4, 5)), off, proposers)
        witness.reset(len(world.acceptors))
        for beat in range(25):
            old, first = state_of(world, witness), len(world.events)
            made.append(move := opening[beat] if beat < len(opening) else random_move(rng, world))
            moves.play_on(world) if move == "1" else moves.make(world, move)
            new, facts = state_of(world, witness), facts_since(world, first)
            where = (len(world.members), set(off), made, Step(world, facts).caption)
            assert world.chosen == sorted(new.chosen), where
            for fact in facts:
                for node in fact.nodes or (None,):
                    assert is_true(fact, node, old, new, world, witness), (fact, where)
            assert facts or len(world.events) == first, where
            assert_nothing_is_left_out(facts, old, new, witness)
            kinds |= {fact.kind for fact in facts}
    return kinds, world.chosen


def test_a_node_accepts_two_values_of_one_ballot_in_one_beat(monkeypatch):
    opening = (
        "prepare 4 X 1.2,accept 4 1 late,restart 4,prepare 4 Y 2.3,prepare 4 Z 4,prepare 4 X 3.1 lost,"
        "deliver 1-4 Accepted 1,deliver 4-1 Accept 1 lost,1"
    )
    assert "X" in run(0, frozenset(["fresh-ballot"]), Witness(monkeypatch), opening.split(","), 1)[1]


@pytest.mark.parametrize("runs", [60, pytest.param(2_000, marks=pytest.mark.deep)])
def test_with_every_rule_on_the_facts_are_true_and_at_most_one_value_is_chosen(runs, monkeypatch):
    witness = Witness(monkeypatch)
    ends = [run(seed, frozenset(), witness, proposers=PROPOSERS[seed % 5])[1] for seed in range(runs)]
    assert {len(chosen) for chosen in ends} == {0, 1}


@pytest.mark.parametrize("runs", [120, pytest.param(4_000, marks=pytest.mark.deep)])
@pytest.mark.long
def test_with_any_rules_off_the_facts_are_true_and_every_kind_occurs(runs, monkeypatch):
    witness, seen = Witness(monkeypatch), set()
    for seed in range(runs):
        off = frozenset(random.Random(-seed).sample(list(RULES), 1 + seed % 3))
        seen |= run(seed, off, witness, proposers=PROPOSERS[seed % 5])[0]
    two_values = ["prepare 1 X 2", "prepare 3 Y 2", "deliver 3-1 Prepare", "restart 1", "prepare 1 Z 3"]
    for rule in ("highest-ballot", "accepted-ballot", "promise"):
        seen |= run(0, frozenset([rule]), witness, two_values)[0]
    old_answer = "prepare 4 X 1.2,accept 4 1 late,restart 4,prepare 4 Y 2.3,accept 4 2,deliver 1-4 Accepted"
    for seed in range(runs // 10):
        seen |= run(seed, frozenset(["fresh-ballot"]), witness, old_answer.split(",")[: 6 - seed % 4], 1)[0]
    assert seen == SENTENCES.keys()
