"""Tests Fiduccia-Mattheyses (FM) refinement, which improves a partition by moving one vertex at a time.

A move's *gain* is the cost that it saves. A *pass* makes a series of moves, and then rolls back those after
the best partition that it reached. The *overload* measures how far the blocks exceed their size and load
limits. ``part`` holds the block of each vertex, and ``k`` is the number of blocks.
"""

from typing import Any

import numpy as np
import pytest
from hypothesis import strategies as st

from consensus.redistribution.partitioner.buckets import BUCKETS, bucket_of
from consensus.redistribution.partitioner.compiled import seed_state
from consensus.redistribution.partitioner.fm import fm_pass, rebalance
from consensus.redistribution.partitioner.gains import (
    compute_state,
    gain_of,
    make_terms,
    overload,
)
from consensus.redistribution.partitioner.hypergraph import block_weights, costs, limits
from consensus.redistribution.partitioner.refine import Stall, refine
from tests.hypothesis_samples import sampled
from tests.redistribution.graphs import Net, communities, graph_of, small_cases

pytestmark = pytest.mark.long

type Case = tuple[int, list[Net], list[int], int]
"""The vertex count, the nets, the vertex loads and k."""


@st.composite
def refinement_inputs(draw: st.DrawFn) -> tuple[Case, list[int], int]:
    """Draw a small case, an initial block for each of its vertices, and a seed."""
    case = draw(small_cases())
    vertices, _nets, _loads, k = case
    initial_blocks = draw(st.lists(st.integers(0, k - 1), min_size=vertices, max_size=vertices))
    return case, initial_blocks, draw(st.integers(0, 9))


@sampled(refinement_inputs(), st.integers(0, 3))
def test_pass_reports_exact_gain_and_leaves_consistent_state(
    inputs: tuple[Case, list[int], int], move_price: int
) -> None:
    (vertices, nets, loads, k), initial_blocks, seed = inputs
    graph = graph_of(vertices, nets, loads)
    part = np.array(initial_blocks, dtype=np.int32)
    pull = np.zeros((vertices, k), dtype=np.int64)
    pull[np.arange(vertices), part] = move_price  # the reward for leaving a vertex in its initial block
    terms = make_terms(limits(graph, k, 1.0, 1.0), k, pull=pull)
    state = compute_state(graph, terms, part.copy(), k)
    initial_km1, initial_overload = costs(graph, part)[0], overload(state, terms)
    moves, gain = fm_pass(graph, state, terms, seed_state(seed), stall=1000)
    moved_count = int((state.part != part).sum())
    assert costs(graph, state.part)[0] + move_price * moved_count == initial_km1 - gain
    assert gain == moves[:, 3].sum()  # a move is (vertex, source, target, gain)
    assert overload(state, terms) <= initial_overload
    if initial_overload == 0:
        assert gain >= 0
    recomputed_state = compute_state(graph, terms, state.part.copy(), k)
    for name in ("pins_in", "sums", "block"):
        assert np.array_equal(getattr(state, name), getattr(recomputed_state, name)), name
    replayed = part.copy()
    for vertex, source, target, _gain in moves.tolist():
        assert replayed[vertex] == source
        replayed[vertex] = target
    assert np.array_equal(replayed, state.part)


@sampled(refinement_inputs())
def test_gain_equals_the_difference_in_cost(inputs: tuple[Case, list[int], int]) -> None:
    (vertices, nets, loads, k), initial_blocks, _seed = inputs
    graph = graph_of(vertices, nets, loads)
    part = np.array(initial_blocks, dtype=np.int32)
    terms = make_terms(limits(graph, k, 1.0), k)
    state = compute_state(graph, terms, part.copy(), k)
    for vertex in range(vertices):
        for target in range(k):
            if target != part[vertex]:
                part_after_move = part.copy()
                part_after_move[vertex] = target
                saved_cost = costs(graph, part)[0] - costs(graph, part_after_move)[0]
                assert gain_of(state, terms, vertex, target) == saved_cost


@sampled(refinement_inputs(), st.integers(0, 6), st.data())
def test_refinement_respects_move_budget_locks_and_limits(
    inputs: tuple[Case, list[int], int], budget: int, data: st.DataObject
) -> None:
    (vertices, nets, loads, k), initial_blocks, seed = inputs
    graph = graph_of(vertices, nets, loads)
    part = np.array(initial_blocks, dtype=np.int32)
    locked = np.array(data.draw(st.lists(st.booleans(), min_size=vertices, max_size=vertices)))
    limit = limits(graph, k, 0.5, 0.5)
    terms = make_terms(limit, k, home=part.copy(), budget=budget, locked=locked)
    refined_part, _gain, final_overload = refine(graph, part, k, terms, seed_state(seed))
    assert (refined_part != part).sum() <= budget
    assert np.array_equal(refined_part[locked], part[locked])
    initial_excess = np.maximum(block_weights(graph, part, k) - limit, 0)
    final_excess = np.maximum(block_weights(graph, refined_part, k) - limit, 0)
    assert (final_excess / limit.clip(1)).sum() == pytest.approx(final_overload)
    assert final_overload <= (initial_excess / limit.clip(1)).sum() + 1e-12


def test_rebalance_brings_overloaded_partition_within_both_limits() -> None:
    vertices, nets = communities(groups=12, size=10, inside=40, across=60, seed=1)
    loads = [1 + vertex % 7 for vertex in range(vertices)]
    graph = graph_of(vertices, nets, loads)
    part = np.zeros(vertices, dtype=np.int32)
    terms = make_terms(limits(graph, 3, 0.05, 0.05), 3)
    state = compute_state(graph, terms, part, 3)
    assert overload(state, terms) > 0
    moves = rebalance(graph, state, terms, seed_state(0))
    assert overload(state, terms) == 0
    assert len(moves) < 2 * vertices


def test_partition_is_determined_by_the_seed() -> None:
    vertices, nets = communities(groups=20, size=10, inside=30, across=200, seed=2)
    graph = graph_of(vertices, nets)
    part = np.arange(vertices, dtype=np.int32) % 4
    terms = make_terms(limits(graph, 4, 0.03), 4)
    results = [refine(graph, part, 4, terms, seed_state(seed))[0].tolist() for seed in (5, 5, 6)]
    assert results[0] == results[1]
    assert results[0] != results[2]


def refinement_events(stall: Stall) -> list[dict[str, Any]]:
    """Refine 1,200 vertices whose communities are spread over three blocks. Returns the observed events."""
    vertices, nets = communities(groups=40, size=30, inside=90, across=900, seed=3)
    graph, part = graph_of(vertices, nets), np.arange(vertices, dtype=np.int32) % 3
    terms = make_terms(limits(graph, 3, 0.05, 0.05), 3)
    events: list[dict[str, Any]] = []
    refine(graph, part, 3, terms, seed_state(1), stall=stall, observer=events.append)
    return events


def test_refinement_stops_after_a_pass_with_little_gain() -> None:
    def gains_per_pass(gain_fraction: float) -> list[int]:
        """Refine until a pass gains at most this fraction of the first pass's gain."""
        return [event["gain"] for event in refinement_events(Stall(least=gain_fraction))]

    all_gains = gains_per_pass(0.0)
    assert len(all_gains) > 2 and all_gains[-1] > 0
    threshold = max(all_gains[1:]) / all_gains[0]
    assert gains_per_pass(threshold) == all_gains[:2]


def test_refinement_stops_after_a_pass_with_few_moves() -> None:
    def moves_per_pass(vertex_fraction: float) -> list[int]:
        """Refine until a pass moves at most this fraction of the vertices."""
        events = refinement_events(Stall(few=vertex_fraction))
        move_count_by_pass = {event["pass"]: 0 for event in events}
        for event in events:
            move_count_by_pass[event["pass"]] += len(event["moves"])
        return list(move_count_by_pass.values())

    all_move_counts = moves_per_pass(0.0)
    assert len(all_move_counts) > 2 and all_move_counts[1] < all_move_counts[0]
    assert moves_per_pass(all_move_counts[1] / 1_200) == all_move_counts[:2]


def test_the_observer_sees_every_move_and_changes_nothing() -> None:
    vertices, nets = communities(groups=20, size=10, inside=30, across=200, seed=3)
    graph = graph_of(vertices, nets)
    part = np.arange(vertices, dtype=np.int32) % 4
    terms = make_terms(limits(graph, 4, 0.03), 4)
    events: list[dict[str, Any]] = []
    observed_part, gain, _overload = refine(graph, part, 4, terms, seed_state(5), observer=events.append)
    unobserved_part, _gain, _overload = refine(graph, part, 4, terms, seed_state(5))
    assert observed_part.tolist() == unobserved_part.tolist()
    replayed, gain_sum = part.copy(), 0
    for event in events:
        for vertex, source, target, move_gain in event["moves"]:
            assert replayed[vertex] == source
            replayed[vertex] = target
            gain_sum += move_gain
    assert replayed.tolist() == observed_part.tolist()
    assert gain_sum == gain


@sampled(st.integers(-(2**62), 2**62), st.integers(-(2**62), 2**62), few=100, many=300)
def test_buckets_preserve_the_order_of_gains(a: int, b: int) -> None:
    low, high = sorted((a, b))
    assert 0 <= bucket_of(low) <= bucket_of(high) < BUCKETS


def test_each_small_gain_has_a_separate_bucket() -> None:
    assert len({bucket_of(gain) for gain in range(-1000, 1001)}) == 2001
