"""The player: a subprocess that replays moves for the step-through page.

The tests use the move "stand 2", in which node 2 starts an election.
"""

from __future__ import annotations

import pytest

from bankweb.lab import stepping
from bankweb.rest.problems import Problem
from consensus.simulation.stepping.process import Request


@pytest.fixture
def player():
    new_player = stepping.Player()
    yield new_player
    if new_player._process is not None:
        new_player._process.kill()
        new_player._process.communicate()


@pytest.mark.long
def test_player_starts_a_new_process_after_its_process_is_killed(player):
    first_view = player.play(Request(["stand 2"]))
    player._process.kill()
    assert player.play(Request(["stand 2"])) == first_view


def test_moves_that_take_too_long_are_refused(player, monkeypatch):
    monkeypatch.setattr(stepping, "TIMEOUT_S", 0.001)
    with pytest.raises(Problem, match="could not be played"):
        player.play(Request(["stand 2"]))
    monkeypatch.undo()
    assert player.play(Request(["stand 2"])).end == ""
