"""Sandbox links of earlier releases keep their beats, on which a teacher's captions and questions hang."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulation.released_links import beats_of, read


@pytest.mark.long
@pytest.mark.parametrize("release", ["0.4", "0.5"])
def test_links_of_a_release_keep_their_beats(release):
    """Its stories, the solutions of its exercises, textbook scenarios, and random moves."""
    for *link, beats in read(Path(__file__).parents[1] / f"data/sandbox-links-{release}.tsv"):
        if link[1] == "vote-on-disk":
            continue  # their ending was false: money was lost without a crash
        assert beats_of(*link) == beats.split(), link
