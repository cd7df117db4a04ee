"""``SlowReplies`` finds replies that are slower than the 99th percentile of the measured latencies.

It times a reply from the arrival of its *frame*, the ``Submit`` message that carried the transaction.
Times are in microseconds. ``replied`` returns (index in the message, latency) for each slow reply.
"""

import pytest

from consensus.node.reply_trace import FRAMES_MAX, SAMPLES_MIN, SESSIONS_MAX, SlowReplies
from consensus.protocol.messages.client import Item, Outcome, Replies, Submit
from consensus.protocol.types import Ballot
from consensus.trace.events import hist_bound_us, hist_index

ALICE, BOB = b"a" * 16, b"b" * 16


def make_submit(*numbers: int, session: bytes = ALICE, settled_below: int = 0) -> Submit:
    return Submit(session, settled_below, [Item(number, (1, -5, 2, 5)) for number in numbers])


def make_replies(*numbers: int, session: bytes = ALICE) -> Replies:
    return Replies(session, list(numbers), [Outcome(0, 9, 0, Ballot(1, 1), ())] * len(numbers), 0)


@pytest.fixture
def detector() -> SlowReplies:
    """A detector that has measured one reply of 40 ms, and many of 1 ms."""
    detector = SlowReplies()
    for number in range(SAMPLES_MIN):
        detector.add_sample(hist_index(40_000 if number == 7 else 1_000))
    return detector


def test_threshold_is_the_99th_percentile(detector: SlowReplies) -> None:
    assert 1_000 <= detector.threshold_us < 2_000
    assert detector.threshold_us == int(hist_bound_us(hist_index(1_000)))


def test_no_reply_is_slow_until_a_threshold_is_known() -> None:
    detector = SlowReplies()
    detector.submitted(make_submit(1, 2), 0)
    assert detector.replied(make_replies(1, 2), 10_000_000) == []


def test_each_reply_is_timed_from_the_frame_of_its_request(detector: SlowReplies) -> None:
    detector.submitted(make_submit(1, 2, 3), 10_000)
    detector.submitted(make_submit(4, 5), 14_000)
    assert detector.replied(make_replies(1), 10_900) == []
    assert detector.replied(make_replies(2, 5), 15_000) == [(0, 5_000)]
    assert detector.replied(make_replies(3, 4), 18_000) == [(0, 8_000), (1, 4_000)]
    assert detector.replied(make_replies(3, session=BOB), 90_000) == [], "this session has submitted nothing"
    assert detector.replied(make_replies(6), 90_000) == []


def test_retry_is_timed_from_the_first_attempt(detector: SlowReplies) -> None:
    detector.submitted(make_submit(1, 2), 10_000)
    detector.submitted(make_submit(1), 40_000)
    assert detector.replied(make_replies(1), 41_000) == [(0, 31_000)]


def test_frames_are_dropped_once_the_client_has_all_their_outcomes(detector: SlowReplies) -> None:
    detector.submitted(make_submit(1, 2), 10_000)
    detector.submitted(make_submit(3, 4, settled_below=3), 20_000)
    assert detector.replied(make_replies(1, 3), 50_000) == [(0, 30_000), (1, 30_000)], (
        "transaction 1 is timed from the next frame, because its own frame was dropped"
    )
    detector.submitted(make_submit(5, settled_below=5), 50_000)
    assert detector.replied(make_replies(5), 50_500) == []


def test_stored_frames_and_sessions_are_bounded_and_can_be_cleared(detector: SlowReplies) -> None:
    for number in range(3 * FRAMES_MAX):
        detector.submitted(make_submit(number), number)
    assert len(detector._frames[ALICE]) == FRAMES_MAX
    for number in range(2 * SESSIONS_MAX):
        detector.submitted(make_submit(1, session=number.to_bytes(16, "big")), 0)
    assert len(detector._frames) == SESSIONS_MAX
    detector.forget()
    assert not detector._frames and not detector.threshold_us
