"""Sandbox links of earlier releases keep their beats, on which a teacher's captions and questions hang."""

from pathlib import Path

import pytest

from tests.sandbox.released_links import beats_of, read

FALSE_ENDINGS = ("289 47e c8b b14", "289 47e cce c75 f15 7e0", "289 47e 14e fad 9be")
"""Three links whose last beat called money lost, although no node had crashed after its vote."""


@pytest.mark.long
@pytest.mark.parametrize("release", ["0.4", "0.5", "0.6", "0.7", "0.8", "0.9", "0.10", "0.11", "0.12"])
def test_links_of_a_release_keep_their_beats(release):
    """Its stories, the solutions of its exercises, textbook scenarios, and random moves."""
    for *link, beats in read(Path(__file__).parents[1] / f"data/sandbox-links-{release}.tsv"):
        released, count = beats.split(), None
        if link[1] == "vote-on-disk" and beats in FALSE_ENDINGS:
            released.pop()
            count = len(released)
        assert beats_of(*link, count) == released, link


@pytest.mark.parametrize(
    ("bank", "moves", "beats"),
    [
        ("2x1", "1,restart 2", "289 47e 2ef fad 9be"),
        ("2x1", "1,cut 1-2", "289 47e 2ef 2ef c42 40d 734 aae"),
        ("2x1", "1,kill 1", "289 47e 2ef 11c b99"),
        ("2x1", "deliver 1-2 TxPrepare crash", "289 47e 880 f72"),
        ("2x3", "until 2 vote,kill 1,kill 2", "247 e70 9ad 002 41d ba9 88c 283 472"),
        ("2x3", "until 2 vote,kill 4", "247 e70 9ad 002 41d 496 c6e fe2 8be"),
    ],
)
def test_links_without_vote_on_disk_keep_the_beats_of_0_5_if_their_ending_was_true(bank, moves, beats):
    assert beats_of(bank, "vote-on-disk", f"pay 1 1-6 5,{moves}") == beats.split()
