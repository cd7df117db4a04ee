"""Sandbox links of earlier releases keep their beats, on which a teacher's captions and questions hang."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.simulation.released_links import beats_of, read

FALSE_ENDINGS = ("289 47e c8b b14", "289 47e cce c75 f15 7e0", "289 47e 14e fad 9be")
"""The beats of three links in which money was lost, although no node had crashed after its vote."""


@pytest.mark.long
@pytest.mark.parametrize("release", ["0.4", "0.5"])
def test_links_of_a_release_keep_their_beats(release):
    """Its stories, the solutions of its exercises, textbook scenarios, and random moves."""
    for *link, beats in read(Path(__file__).parents[1] / f"data/sandbox-links-{release}.tsv"):
        if link[1] == "vote-on-disk" and beats in FALSE_ENDINGS:
            continue
        assert beats_of(*link) == beats.split(), link
