"""How a follower computes an upper bound for the age of its state."""

from consensus.core.context import Context
from consensus.core.paxos import reads
from consensus.core.paxos.reads import Freshness
from consensus.protocol.messages.paxos import Heartbeat
from consensus.protocol.types import Ballot
from consensus.simulation.config import topology_of

B2, B3 = Ballot(2, 1), Ballot(3, 3)


def make_follower(seed: int = 1) -> tuple[Context, Freshness]:
    ctx = Context(2, topology_of(nodes=3, accounts=10, balance=1), seed)
    return ctx, Freshness(ctx)


def make_heartbeat(round: int, confirmed: int, watermark: int, mark: int, ballot: Ballot = B2) -> Heartbeat:
    """A heartbeat that echoes ``mark`` for node 2. ``confirmed`` is the highest confirmed round."""
    return Heartbeat(ballot, round, confirmed, watermark, watermark, True, (0, mark, 0))


def test_age_counts_from_the_sending_of_the_echoed_mark() -> None:
    ctx, tracker = make_follower()
    ctx.now_us = 1_000
    mark = tracker.mark()
    ctx.now_us = 2_000
    tracker.mark()
    ctx.now_us = 5_000
    tracker.on_heartbeat(make_heartbeat(round=7, confirmed=0, watermark=30, mark=mark))
    assert tracker.since_us is None, "a majority has not confirmed the heartbeat that echoes the mark"
    tracker.on_heartbeat(make_heartbeat(round=8, confirmed=6, watermark=40, mark=mark))
    assert tracker.since_us is None
    tracker.on_heartbeat(make_heartbeat(round=9, confirmed=7, watermark=50, mark=mark))
    assert (tracker.since_us, tracker.slot) == (1_000, 30)
    assert tracker.within(4_001, applied=30) and not tracker.within(4_000, applied=30)
    assert not tracker.within(9_000, applied=29)


def test_heartbeat_that_echoes_no_mark_of_this_process_gives_no_bound() -> None:
    _, other_process_tracker = make_follower(seed=2)
    foreign_mark = other_process_tracker.mark()
    _, tracker = make_follower()
    tracker.mark()
    for offset, echoes in enumerate([(), (0, 0, 0), (0, foreign_mark, 0), (foreign_mark, 0, 0)]):
        tracker.on_heartbeat(Heartbeat(B2, 7 + offset, 100, 1, 1, True, echoes))
    assert tracker.since_us is None


def test_later_ballot_does_not_confirm_heartbeats_of_an_earlier_ballot() -> None:
    _, tracker = make_follower()
    tracker.on_heartbeat(make_heartbeat(7, 0, 30, tracker.mark()))
    tracker.on_heartbeat(make_heartbeat(9, 8, 31, 0, ballot=B3))
    assert tracker.since_us is None


def test_an_older_mark_never_replaces_a_newer_one() -> None:
    ctx, tracker = make_follower()
    old_mark = tracker.mark()
    ctx.now_us = 3_000
    new_mark = tracker.mark()
    tracker.on_heartbeat(make_heartbeat(8, 8, 40, new_mark))
    tracker.on_heartbeat(make_heartbeat(7, 8, 30, old_mark))
    assert (tracker.since_us, tracker.slot) == (3_000, 40)


def test_history_of_marks_and_heartbeats_is_bounded() -> None:
    _, tracker = make_follower()
    forgotten_mark = tracker.mark()
    for round_number in range(reads.HISTORY_MAX):
        tracker.on_heartbeat(make_heartbeat(round_number, 0, 1, tracker.mark()))
    tracker.on_heartbeat(make_heartbeat(9_999, 9_999, 1, forgotten_mark))
    assert len(tracker._sent) == reads.HISTORY_MAX and not tracker._beats
