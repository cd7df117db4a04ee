"""The process that plays moves for the page of steps."""

from __future__ import annotations

import pytest

from bankweb.lab import stepping
from bankweb.rest.problems import Problem
from consensus.simulation.stepping.process import Request


@pytest.fixture
def player():
    made = stepping.Player()
    yield made
    if made._process is not None:
        made._process.kill()
        made._process.communicate()


@pytest.mark.long
def test_another_process_answers_when_one_has_ended(player):
    first = player.play(Request(["stand 2"]))
    player._process.kill()
    assert player.play(Request(["stand 2"])) == first


def test_moves_that_take_too_long_are_refused(player, monkeypatch):
    monkeypatch.setattr(stepping, "TIMEOUT_S", 0.001)
    with pytest.raises(Problem, match="could not be played"):
        player.play(Request(["stand 2"]))
    monkeypatch.undo()
    assert player.play(Request(["stand 2"])).end == ""
