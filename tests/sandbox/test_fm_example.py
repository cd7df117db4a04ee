"""The example that shows where single moves end must end there for every student."""

import pytest

from bankweb.redistribution.partitioning.by_hand import EXAMPLE, EXAMPLES
from consensus.files.small_graph import graph_of
from consensus.sandbox.fm.practice import Pass
from consensus.sandbox.fm.stories import graph_stories


def results_of_a_pass(nets: str, sides: str) -> dict[str, int]:
    """The sides and the cut of each best prefix, over every choice at every tie."""
    graph, results = graph_of(nets, sides), {}
    start = Pass(graph)
    paths = {(frozenset(), frozenset([frozenset()]), start.cut)}  # moved, the best prefixes, their cut
    while paths:
        moved, best, lowest = paths.pop()
        state = Pass(graph, tuple(moved))
        gains = {vertex: state.gain(vertex) for vertex in state.allowed}
        if not gains:
            results |= {"".join(map(str, Pass(graph, tuple(each)).sides)): lowest for each in best}
        for vertex in (each for each, gain in gains.items() if gain == max(gains.values())):
            after, cut = moved | {vertex}, state.cut - gains[vertex]
            kept = {after} if cut < lowest else best | {after} if cut == lowest else best
            paths.add((after, frozenset(kept), min(cut, lowest)))
    return results


@pytest.mark.parametrize(("graph", "cuts"), [(EXAMPLE, {6}), (EXAMPLES["1"], {2, 6})], ids=["now", "first"])
def test_single_moves_end_at_six_however_ties_are_broken_unlike_in_the_first_example(graph, cuts):
    reached = results_of_a_pass(**graph)
    assert set(reached.values()) == cuts
    further = list(reached)
    for sides in further:
        found = results_of_a_pass(graph["nets"], sides)
        further += found.keys() - reached.keys()
        reached |= found
    assert min(reached.values()) == min(cuts)


def test_the_story_of_coarsening_plays_the_example():
    (story,) = (each for each in graph_stories() if each.name == "fm-coarsening")
    assert [(graph.nets, graph.sides) for graph in story.graphs] == [(EXAMPLE["nets"], EXAMPLE["sides"])]
