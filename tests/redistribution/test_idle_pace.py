"""The mover's batches are large exactly while every leader is idle and can take them."""

import itertools
from types import SimpleNamespace

import pytest

from consensus.protocol.topology_file import generate
from consensus.redistribution import idle_pace
from consensus.redistribution.mover import ACCOUNTS_MAX, IDLE_ACCOUNTS_MAX, AccountMove, Mover


@pytest.fixture(autouse=True)
def _patience(monkeypatch):
    monkeypatch.setattr(idle_pace, "ANSWER_S", 60.0)


class Leaders:
    """Clusters of one node. Those in ``silent`` do not say how much room they have."""

    def __init__(self, clusters=3, silent=(), copies_max=512):
        self.topology = generate(clusters, 1, 100_000, 10)
        self.silent, self.copies_max = silent, copies_max
        self.quiet_ms = {}
        self.rounds, self._open = [], 0

    async def ask(self, node, name, accounts=(), **_):
        if node in self.silent and name == "move_room":
            return None
        if name == "move_room":
            return {"cluster": node, "leads": True, "accounts": 512, "quiet_ms": self.quiet_ms.get(node)}
        phase = "flipped" if len(accounts) <= self.copies_max else "rolled_back"
        times = {"out_ms": 1.0, "frozen_us": 1, "phases_ms": [1.0]}
        return {"leads": True, "over": True, "phase": phase, "taken": accounts, "batch": 1, **times}

    async def save(self, batch):
        if batch.phase:
            self._open = max(0, self._open - 1)
            return
        if not self._open:
            self.rounds.append([])
        self._open += 1
        self.rounds[-1].append(len(batch.accounts))

    async def move(self, per_pair, **options):
        """The sizes of the batches in each round. The plan lists one pair of clusters after the other."""
        pairs, accounts = itertools.permutations(self.topology.nodes, 2), itertools.count(1)
        moves = [AccountMove(next(accounts), *pair) for pair in pairs for _ in range(per_pair)]
        mover = Mover(self.topology, "ab" * 16, moves, self.ask, self.save, **options)
        await mover.run()
        assert mover.moved == {move.account for move in moves}
        return self.rounds


def is_throttled(rounds):
    return max(map(len, rounds)) <= 4 and max(map(max, rounds)) <= ACCOUNTS_MAX


async def test_an_idle_bank_moves_large_batches_between_all_pairs_at_once():
    assert await Leaders().move(1_000) == [[512] * 6, [488] * 6]


async def test_many_clusters_share_one_limit():
    first, _ = await Leaders(clusters=8).move(100)
    assert len(first) == 56 and sum(first) <= IDLE_ACCOUNTS_MAX


async def test_load_that_begins_in_the_middle_brings_the_throttle_back():
    class Waking(Leaders):
        async def save(self, batch):
            self.quiet_ms[3] = 0.0
            await super().save(batch)

    first, *later = await Waking().move(580, load="ended")
    assert first == [512] * 6 and is_throttled(later)


async def test_recent_load_counts_unless_it_was_the_callers_own(monkeypatch):
    monkeypatch.setattr(idle_pace, "QUIET_S", 600.0)
    for load in ("unknown", "ended"):
        leaders = Leaders()
        leaders.quiet_ms[1] = 300_000.0
        assert is_throttled(await leaders.move(20, load=load)) == (load == "unknown")


async def test_an_expected_load_or_a_silent_leader_keeps_the_throttle():
    assert is_throttled(await Leaders().move(20, load="expected"))
    assert is_throttled(await Leaders(silent={2}).move(20))


async def test_batches_that_are_not_copied_in_time_get_smaller():
    rounds = await Leaders(clusters=2, copies_max=300).move(1_024)
    assert rounds[:2] == [[512] * 2, [256] * 2]


async def test_the_estimate_follows_the_pace_of_all_recent_batches(monkeypatch):
    """The first two batches take 0.1 s each, and the later ones 0.5 s."""
    clock, estimates, leaders = SimpleNamespace(now=0.0), [], Leaders(clusters=2)
    monkeypatch.setattr(
        "consensus.redistribution.mover.time",
        SimpleNamespace(monotonic=lambda: clock.now, time=lambda: clock.now),
    )

    async def save(batch):
        if not batch.phase:
            estimates.append(mover.eta_s)
            clock.now += 0.1 if batch.number < 2 else 0.5

    moves = [AccountMove(account, 1, 2) for account in range(1, 5 * 512 + 1)]
    mover = Mover(leaders.topology, "ab" * 16, moves, leaders.ask, save)
    await mover.run()
    assert estimates[0] is None and estimates[2] == 0.3 and 0.3 <= estimates[4] <= 0.5
    assert mover.eta_s is None
