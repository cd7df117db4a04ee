"""The stepped partitioner, against a recount from the input's nets."""

import random
from itertools import chain, combinations, pairwise

import numpy as np
import pytest

from consensus.redistribution.partitioner.small import Large, Level, Net, Position, SmallGraph, step


def random_graph(seed: int) -> SmallGraph:
    rng = random.Random(seed)
    count = rng.choice([6, 7, 12, 19, 30])
    nets = [
        Net(rng.sample(range(count), rng.choice([2, 2, 2, 3, 5])), rng.randint(1, 4))
        for _ in range(rng.choice([1, count, 3 * count]))
    ]
    return SmallGraph(rng.sample([vertex % 2 for vertex in range(count)], count), nets)


def cut_of(graph: SmallGraph, level: Level, sides: list[int]) -> int:
    side_of = {
        account: side for members, side in zip(level.members, sides, strict=True) for account in members
    }
    return sum(net.weight for net in graph.nets if len({side_of[pin] for pin in net.pins}) > 1)


def flipped(sides: list[int], vertex: int) -> list[int]:
    return [side ^ (other == vertex) for other, side in enumerate(sides)]


def check_position(graph: SmallGraph, level: Level, position: Position, locked: set[int]) -> None:
    sides, vertices = position.sides, range(len(level.members))
    cut = cut_of(graph, level, sides)
    gains = [cut - cut_of(graph, level, flipped(sides, vertex)) for vertex in vertices]
    assert (position.cut, position.gains) == (cut, gains)
    cut_nets = [net for net in level.nets if len({sides[pin] for pin in net.pins}) > 1]
    assert sum(net.weight for net in cut_nets) == cut

    free = set(vertices) - locked
    assert [sorted(bucket) for bucket in position.buckets] == [
        sorted(vertex for vertex in free if gains[vertex] == gain)
        for gain in sorted({gains[vertex] for vertex in free}, reverse=True)
    ]
    held = [
        sum(len(level.members[vertex]) for vertex in vertices if sides[vertex] == side) for side in (0, 1)
    ]
    blocked = [
        vertex for vertex in vertices if held[1 - sides[vertex]] + len(level.members[vertex]) > graph.limit
    ]
    assert position.blocked == blocked
    possible = free - set(blocked)
    if position.chosen is None:
        assert not possible
    else:
        assert position.chosen in possible
        assert gains[position.chosen] == max(gains[vertex] for vertex in possible)


@pytest.mark.long
def test_every_gain_bucket_and_cut_equals_a_recount() -> None:
    graphs = [random_graph(seed) for seed in range(24)]
    climbs = refined_groups = 0
    for graph, steps in zip(graphs, step(graphs), strict=True):
        assert steps.flat.passes[0].positions[0].sides == graph.sides
        for level in [steps.flat, *steps.levels]:
            assert sorted(chain(*level.members)) == list(range(len(graph.sides)))
            for fm_pass in level.passes:
                moved = [position.chosen for position in fm_pass.positions]
                for count, position in enumerate(fm_pass.positions):
                    check_position(graph, level, position, set(moved[:count]))
                for before, after in pairwise(fm_pass.positions):
                    assert after.sides == flipped(before.sides, before.chosen)
                cuts = [position.cut for position in fm_pass.positions]
                assert fm_pass.kept == cuts.index(min(cuts))
                climbs += any(a < b for a, b in pairwise(cuts[: fm_pass.kept]))
                refined_groups += fm_pass.kept > 0 and len(level.members) < len(graph.sides)
            for earlier, later in pairwise(level.passes):
                assert later.positions[0].sides == earlier.positions[earlier.kept].sides
        for fine, coarse in pairwise(steps.levels):
            assert all(any(set(part) <= set(whole) for whole in coarse.members) for part in fine.members)
        result = steps.levels[0].passes[-1].positions[0].sides
        assert max(result.count(0), result.count(1)) <= graph.limit
    assert climbs > 0
    assert refined_groups > 0


def chained_groups(groups: int, size: int) -> Large:
    """Group g has the vertices g, g + groups, …; its pairs trade twice, neighbouring groups once."""
    pairs = [pair for g in range(groups) for pair in combinations(range(g, groups * size, groups), 2)] * 2
    pairs += pairwise(range(groups))
    return Large(groups * size, np.arange(0, 2 * len(pairs) + 1, 2), np.array(pairs, dtype=np.int32).ravel())


def test_piece_has_two_groups_and_equal_numbers_from_two_blocks() -> None:
    graph, blocks = chained_groups(5, 12), np.arange(60, dtype=np.int32) // 20
    vertices, pair = graph.piece(0, blocks)
    assert sorted(vertex % 5 for vertex in vertices) == [0] * 7 + [1] * 7
    assert sorted(blocks[vertices]) == [0] * 7 + [pair[1]] * 7
    assert sorted(net.weight for net in graph.nets_among(vertices)) == [1] + [2] * 42


def test_piece_stays_balanced_when_one_block_has_no_more_partners() -> None:
    blocks = np.array([0] * 10 + [1] * 2, dtype=np.int32)
    vertices, _ = chained_groups(1, 12).piece(0, blocks)
    assert sorted(blocks[vertices]) == [0] * 4 + [1] * 2
    assert 0 in vertices
