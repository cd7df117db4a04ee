"""The placements by a rule."""

from collections import Counter

import pytest

from consensus.placements import by_hash, by_ranges, by_ring, ring_of

NAMES = [str(number) for number in range(4_000)]


def test_ranges_sort_numbers_as_numbers_and_other_names_as_text() -> None:
    assert by_ranges(["10", "9", "100", "2"], 2) == [1, 0, 1, 0]
    assert by_ranges(["10", "9", "100", "b"], 2) == [0, 1, 0, 1]


@pytest.mark.parametrize("seed", range(3))
def test_a_fourth_cluster_moves_a_quarter_on_the_ring_and_three_quarters_by_modulo(seed: int) -> None:
    three, four = (by_ring(NAMES, ring_of(clusters, seed), seed) for clusters in (3, 4))
    assert {new for old, new in zip(three, four, strict=True) if old != new} == {3}
    assert all(800 < count < 1_200 for count in Counter(four).values())
    three, four = (by_hash(NAMES, clusters, seed) for clusters in (3, 4))
    assert 2_850 < sum(old != new for old, new in zip(three, four, strict=True)) < 3_150
