"""The player: a subprocess that replays moves for the step-through page.

The tests use the move "stand 2", in which node 2 starts an election.
"""

import asyncio
import os
import signal
import sys
from contextlib import closing
from urllib.parse import urlencode

import msgspec
import pytest

from bankweb.lab import stepping
from bankweb.rest.problems import Problem
from consensus.sandbox import play as sandbox
from consensus.sandbox.boards.process import Request

ENDLESS_BOARD = """
from consensus.sandbox.boards import process

def play(request, real=process._play):
    while request.moves == ["endless"]:
        pass
    return real(request)

process._play, process.LONGEST_S = play, 0.5
process.serve(process._converse)
"""


@pytest.mark.long
async def test_a_board_that_takes_too_long_is_refused_and_the_next_is_played():
    with closing(stepping.Player((sys.executable, "-c", ENDLESS_BOARD))) as player:
        with pytest.raises(Problem, match="could not be played"):
            await player.answer(Request(["endless"]))
        assert msgspec.json.decode(await player.answer(Request(["stand 2"])))["end"] == ""


def beats_url(**fields):
    return f"/lab/step/beats/?{urlencode(fields)}"


@pytest.mark.long
async def test_thirty_visitors_get_their_own_beats_whatever_rules_the_others_switch_off(site):
    requests = [
        sandbox.Request("1x3", (f"pay 1 1-2 {1 + index % 9}", "stand 2"), "majority-accepts" * (index % 2))
        for index in range(30)
    ]
    answers = await asyncio.gather(
        *(
            site.get(beats_url(bank=each.bank, moves=",".join(each.moves), rule=each.rule))
            for each in requests
        )
    )
    assert [answer.text.strip() for answer in answers] == [
        msgspec.json.encode(sandbox.play(each)).decode() for each in requests
    ]


async def test_a_class_that_asks_the_same_has_it_played_once_unless_that_fails(monkeypatch):
    monkeypatch.setattr(stepping, "REMEMBERED_MAX", 2)
    player, asked = stepping.Player(stepping.SANDBOX_COMMAND), []

    def ask(line):
        request = msgspec.json.decode(line, type=sandbox.Request)
        asked.append(request.bank)
        if len(asked) == 1:
            raise Problem("unavailable", "no process")
        return request.bank.encode()

    monkeypatch.setattr(player, "_ask", ask)
    with pytest.raises(Problem):
        await player.answer(sandbox.Request("1x3"))
    banks = ["1x3", "2x3"] * 15 + ["3x3", "2x3", "1x3"]
    answers = await asyncio.gather(*(player.answer(sandbox.Request(bank)) for bank in banks))
    assert [answer.decode() for answer in answers] == banks
    assert sorted(asked) == ["1x3", "1x3", "1x3", "2x3", "3x3"]


STAND_IN = """
import os, sys
from consensus.sandbox import process

def play(line):
    if b"held" in line:
        open(sys.argv[1]).read()
    while b"endless" in line:
        pass
    return b"%d" % os.getpid()

process.play_json, process.SHORT_S, process.LONGEST_S = play, 0.05, 0.1
process.main()
"""


@pytest.fixture
def stand_in(tmp_path):
    """A player that answers with its child's pid. The bank "held" takes as long as the pipe is open."""
    os.mkfifo(tmp_path / "pipe")
    with closing(stepping.Player((sys.executable, "-c", STAND_IN, tmp_path / "pipe"))) as player:
        yield player


async def test_a_short_move_is_answered_while_a_long_link_is_played(stand_in, tmp_path):
    long = asyncio.create_task(stand_in.answer(sandbox.Request("held")))
    with await asyncio.to_thread((tmp_path / "pipe").open, "w"):
        await asyncio.wait_for(stand_in.answer(sandbox.Request("1x3")), 20)
        assert not long.done()
    assert await long


async def test_a_sandbox_goes_on_after_an_endless_request_and_after_its_processes_are_killed(stand_in):
    with pytest.raises(Problem, match="could not be played"):
        await stand_in.answer(sandbox.Request("endless"))
    child = int(await stand_in.answer(sandbox.Request("1x1")))
    assert int(await stand_in.answer(sandbox.Request("1x2"))) == child
    os.kill(child, signal.SIGKILL)
    stand_in._process.kill()
    assert int(await stand_in.answer(sandbox.Request("1x3"))) != child


@pytest.mark.parametrize("fields", [{"first": "x"}, {"first": -1}, {"kept": "perhaps"}, {"ahead": 10**30}])
async def test_a_malformed_request_for_beats_is_a_400(site, fields):
    assert (await site.get(beats_url(**fields))).status == 400


async def test_visitors_beyond_the_queue_are_refused_at_once(site, monkeypatch):
    monkeypatch.setattr(stepping, "WAITING_MAX", 0)
    assert (await site.get(beats_url(bank="4x4"))).status == 503
