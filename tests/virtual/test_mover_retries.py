"""The mover against scripted leaders, in virtual time."""

import asyncio
import copy
from itertools import pairwise, permutations
from unittest.mock import patch

import pytest

from consensus.protocol.topology_file import generate
from consensus.redistribution.mover import ATTEMPTS_MAX, AccountMove, BankResetError, MoveBatch, Mover
from tests.virtual.loop import Loop


class Run:
    """``script(node, now_s)`` returns how an answer differs from a success, or None for no answer."""

    def __init__(self, pairs, script=lambda *_: {}, **options):
        self.loop, self.script, self.saved, self.asked = Loop(), script, [], []
        self.loop.now, self.times = 0.0, {}
        moves = [AccountMove(account, *pair) for account, pair in enumerate(pairs)]
        self.mover = Mover(
            generate(3, 3, 300, 10), "ab" * 16, moves, self.ask, self.save, load="expected", **options
        )

    async def ask(self, node, name, accounts=(), incarnation=None, **_):
        if name == "move_times":
            return self.times.get(node)
        self.asked.append((node, incarnation))
        await asyncio.sleep(0)
        success = {
            "leads": True,
            "over": True,
            "phase": "flipped",
            "taken": accounts,
            "batch": 1,
            "out_ms": 1.26,
            "frozen_us": 1,
            "phases_ms": [1.26],
        }
        return None if (changes := self.script(node, self.loop.now)) is None else success | changes

    async def save(self, batch):
        self.saved.append(copy.copy(batch))

    def batches(self):
        with patch("time.monotonic", lambda: 50 + self.loop.now), patch("time.time", self.loop.time):
            assert self.loop.run(self.mover.run(), limit_s=100) == self.mover.state
        return [batch for batch in self.saved if batch.phase]


@pytest.mark.parametrize(("phase", "why"), [("rolled_back", "rolled back"), ("nothing_taken", "locked")])
def test_an_account_that_does_not_move_is_tried_ever_less_often_and_then_given_up(phase, why):
    def fail(*_):
        assert run.mover.eta_s is None
        return {"phase": phase}

    run = Run([(1, 2)], fail)
    batches = run.batches()
    assert [batch.number for batch in batches] == list(range(ATTEMPTS_MAX))
    pauses_s = [round(later.began_s - earlier.began_s, 2) for earlier, later in pairwise(batches)]
    assert pauses_s[:7] == [0.04, 0.08, 0.16, 0.32, 0.64, 1, 1]
    assert (run.mover.state, run.mover.remaining) == ("done", 0) and why in run.mover.given_up[0]


def test_a_batch_outlasts_an_election_without_flooding_the_nodes():
    def elect(node, now_s):
        return (
            None if node == 1 else {"leads": node == 3 and now_s > 0.1, "over": now_s > 0.18, "out_ms": None}
        )

    run = Run([(1, 2)], elect)
    assert [(batch.frozen_s, batch.took_ms) for batch in run.batches()] == [(None, 180)]
    assert [node for node, _ in run.asked] == [1, 2, 3] * 3 + [3] * 10


def test_after_an_election_the_logs_time_the_batch_however_late_the_mover_hears_of_it():
    run = Run([(1, 2)], lambda _, now_s: {"out_ms": None} if now_s > 6 else None)
    run.times = {
        2: {"frozen_us": 1_000_000, "freed_us": None},
        4: {"frozen_us": None, "freed_us": 1_340_000},
        5: {"frozen_us": None, "freed_us": 1_338_000},
    }
    assert [(batch.frozen_s, batch.took_ms, batch.phases_ms) for batch in run.batches()] == [(1.0, 340, ())]


@pytest.mark.parametrize(
    ("answer", "awaited"),
    [
        (None, "an answer from the leader of cluster 1"),
        ({"over": False, "phase": "unknown"}, "cluster 1 to freeze batch 0"),
        ({"over": False, "phase": "flipped"}, "cluster 2 to activate batch 0"),
        ({"phase": "rolled_back"}, "cluster 2 to confirm a copy"),
        ({"phase": "nothing_taken", "taken": []}, "cluster 1 to unlock"),
    ],
)
def test_moves_that_wait_say_for_what(answer, awaited):
    run, said = Run([(1, 2)], lambda _, now_s: answer if now_s < 5 else {}), []
    for at_s in (1, 4):
        run.loop.call_at(at_s, lambda: said.append(run.mover.awaited))
    run.batches()
    assert said[0] == "" and awaited in said[1] and run.mover.moved


def test_a_plan_ends_with_the_incarnation_in_which_it_began():
    run = Run([(1, 2)] * 99, lambda *_: {"incarnation": 4 if len(run.asked) < 3 else 5})
    with pytest.raises(ExceptionGroup) as caught:
        run.batches()
    assert caught.group_contains(BankResetError)
    assert run.asked == [(1, 0), (1, 4), (1, 4)] and len(run.mover.moved) == 32


def test_a_resumed_plan_moves_each_account_once_and_measures_its_baseline_anew():
    parts = [MoveBatch(1, 1, 2, (2,)), MoveBatch(0, 1, 2, (0, 1), "flipped", (0,))]
    latencies_ms = iter([900, 10])
    run = Run([(1, 2)] * 14, parts=parts, p99_ms=lambda: next(latencies_ms, 50))
    assert [(each.number, each.accounts, round(each.began_s, 2), each.took_ms) for each in run.batches()] == [
        (1, (2,), 0, 1.3),
        (2, (1, *range(3, 10)), 2, 1.3),
        (3, (10, 11, 12, 13), 2.01, 1.3),
    ]


@pytest.mark.parametrize(
    ("commands", "state", "starts_s"),
    [("pause resume", "done", [1, 1]), ("pause abort", "aborted", []), ("abort resume", "aborted", [])],
)
def test_no_batch_begins_during_a_pause_or_after_an_abort(commands, state, starts_s):
    run = Run(permutations((1, 2, 3), 2))
    for at_s, command in zip((0.002, 1), commands.split(), strict=True):
        run.loop.call_at(at_s, getattr(run.mover, command))
    assert [round(batch.began_s) for batch in run.batches()] == [0] * 4 + starts_s
    run.mover.pause()
    run.mover.resume()
    assert run.mover.state == state
