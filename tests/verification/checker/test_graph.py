"""The search for a cycle finds one if there is any, and a shortest one."""

import random
from types import SimpleNamespace

from consensus.verification.checker.graph import Graph


def cycle_length(size: int, edges: list[tuple[int, int]]) -> int:
    graph = Graph([SimpleNamespace(begin_ns=0, end_ns=0) for _ in range(size)])
    for before, after in edges:
        helper = graph.add_helper_node("")
        graph.edge(before, helper)
        graph.edge(helper, after)
    return len(graph.smallest_cycle())


def test_cycle_is_found_among_many_operations_that_only_follow_it() -> None:
    followers = [(50, node) for node in range(100) if node not in (50, 51)]
    assert cycle_length(100, [(50, 51), (51, 50), *followers]) == 2


def test_cycle_is_a_shortest_one() -> None:
    rng = random.Random(1)
    for _ in range(60):
        edges = [tuple(rng.sample(range(60), 2)) for _ in range(rng.randint(40, 100))]
        paths, shortest = set(edges), 0  # the ends of the paths of each length in turn
        for length in range(2, 61):
            paths = {(start, after) for start, end in paths for before, after in edges if before == end}
            if any(start == end for start, end in paths):
                shortest = length
                break
        assert cycle_length(60, edges) == shortest
