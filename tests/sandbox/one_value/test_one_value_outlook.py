"""What may still be chosen is what a search of all orders of delivery gets chosen."""

import random
from itertools import combinations

import pytest

from consensus.sandbox.one_value import moves
from consensus.sandbox.one_value.outlook import may_be_chosen
from consensus.sandbox.one_value.world import World
from tests.sandbox.one_value.runs import random_move

NEW = "a new value"
SEARCHED_MAX = 6
"""Further messages are lost, because each one doubles the search."""


def after(size, made):
    world = World(size)
    for move in made:
        moves.play_on(world) if move == "1" else moves.make(world, move)
    return world


def chosen_by_one_more_ballot(size, made):
    found = set()
    for node, *others in combinations(range(1, size + 1), size // 2 + 1):
        world, reached = after(size, made), ".".join(map(str, others))
        world.members[node].election.highest_round = 500
        world.want(node, NEW)
        for other in others:
            moves.make(world, f"deliver {node}-{other} Prepare 501")
        moves.make(world, f"accept {node} {reached}")
        found |= set(world.chosen)
    return found


def effective(world):
    """The messages that can still lead to an acceptance, by their names in a move."""
    return {
        f"{each.sender}-{each.receiver} {each.kind} {each.ballot.round}": each
        for each in world.flights
        if (each.kind == "Accept" and each.ballot >= world.members[each.receiver].acceptor.promised)
        or (each.kind in ("Prepare", "Promise") and world.members[each.ballot.node].asks_in == each.ballot)
    }


def searched(size, made):
    start = [*made, *(f"restart {node}" for node in after(size, made).down)]
    found, seen, tried, waiting = set(), set(), set(), [start]
    while waiting:
        path = waiting.pop()
        world = after(size, path)
        members = world.members.values()
        names = effective(world)
        votes = tuple(member.vote for member in members)
        state = (
            votes,
            repr([(m.acceptor.promised, m.asks_in and sorted(m.election.promises.items())) for m in members]),
            repr(sorted((name, each.message) for name, each in names.items())),
        )
        if state in seen:
            continue
        seen.add(state)
        if votes not in tried:
            tried.add(votes)
            found |= chosen_by_one_more_ballot(size, path)
        waiting += [[*path, f"deliver {name} late"] for name in names]
        if NEW in found:
            return ["X", "Y", "Z"]
    return sorted(found)


@pytest.mark.parametrize(
    ("size", "made", "possible"),
    [
        (3, "prepare 1 X 2", "XYZ"),
        (3, "prepare 1 X 2,accept 1 2 lost", "X"),
        (3, "prepare 1 X 2,prepare 3 Y 2", "XY"),
        (3, "prepare 1 X 2,prepare 2 Y 3,prepare 3 Z", "XY"),
        (5, "prepare 1 X 4.5,prepare 2 Y 4.5,prepare 3 Z 1.4,accept 3 4", "XY"),
        (5, "prepare 1 X 4.5,accept 1 4,prepare 2 Y 3.5,prepare 3 Z 5", "XY"),
        # No node has Y, and no majority is empty. Only the promises under way keep Y possible.
        (3, "prepare 1 X 2,prepare 3 Y 2 late,prepare 2 Z 1", "XY"),
        (3, "prepare 1 X 2,prepare 3 Y 2 lost,prepare 2 Z 1", "X"),
        # No node has X any more, but n1 can still accept it.
        (5, "prepare 1 Z 3.4,prepare 2 X 3.4,prepare 5 Y 3.4,accept 5 2", "XYZ"),
        (5, "prepare 1 Z 3.4,prepare 2 X 3.4,prepare 5 Y 3.4,accept 5 2,drop 2-1 Accept", "YZ"),
    ],
)
def test_messages_under_way_count(size, made, possible):
    assert "".join(may_be_chosen(after(size, made.split(",")), "XYZ")) == possible


def rivalry(rng, size):
    """Proposers that reach a bare majority, which leaves more undecided than other random moves do."""
    made = []
    for node, value in zip(rng.sample(range(1, size + 1), 3), "XYZ", strict=True):
        others = [str(other) for other in range(1, size + 1) if other != node]
        made.append(
            f"prepare {node} {value} {'.'.join(rng.sample(others, size // 2))}{rng.choice(['', ' late'])}"
        )
        if rng.random() < 0.3:
            made.append(f"accept {node} {rng.choice(others)}")
    return made


@pytest.mark.parametrize(
    ("size", "runs"),
    [(3, 50), *(pytest.param(*each, marks=pytest.mark.deep) for each in [(3, 1_000), (4, 100), (5, 40)])],
)
@pytest.mark.long
def test_a_search_finds_the_same_values(size, runs):
    counts = set()
    for seed in range(runs):
        rng = random.Random(seed)
        made = rivalry(rng, size) if seed % 2 else []
        for _ in range(rng.randint(0, 2) if made else rng.randint(3, 8)):
            made.append(random_move(rng, after(size, made)))
        names = list(effective(after(size, made)))
        made += [f"drop {name}" for name in rng.sample(names, max(0, len(names) - SEARCHED_MAX))]
        possible = may_be_chosen(after(size, made), "XYZ")
        assert possible == searched(size, made), made
        counts.add(len(possible))
    assert counts >= {1, 3}
