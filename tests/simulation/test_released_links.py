"""Sandbox links of earlier releases keep their beats, on which a teacher's captions and questions hang."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulation.released_links import beats_of, read

LINKS = read(Path(__file__).parents[1] / "data/sandbox-links-0.4.tsv")


@pytest.mark.long
def test_links_of_0_4_keep_their_beats():
    """Its stories, the solutions of its puzzles, textbook scenarios, and random moves."""
    for *link, beats in LINKS:
        assert beats_of(*link) == beats.split(), link
