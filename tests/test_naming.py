"""How messages name several nodes or clusters."""

from __future__ import annotations

import pytest

from consensus.protocol.naming import numbered


@pytest.mark.parametrize(
    ("ids", "words"), [([4], "cluster 4"), ({4, 1}, "clusters 1 and 4"), ([10, 2, 1], "clusters 1, 2 and 10")]
)
def test_ids_are_listed_as_in_a_sentence(ids: list[int], words: str) -> None:
    assert numbered("cluster", ids) == words
