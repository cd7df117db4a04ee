"""How messages list things, and show text that came from outside."""

import pytest

from consensus.wording import numbered, printable


@pytest.mark.parametrize(
    ("ids", "words"), [([4], "cluster 4"), ({4, 1}, "clusters 1 and 4"), ([10, 2, 1], "clusters 1, 2 and 10")]
)
def test_ids_are_listed_as_in_a_sentence(ids: list[int], words: str) -> None:
    assert numbered("cluster", ids) == words


def test_foreign_text_becomes_one_line_without_control_characters() -> None:
    assert printable(" Ada\n\x1b[2J\tLovelace\u202e ") == "Ada [2J Lovelace"
