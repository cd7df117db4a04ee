"""Read-index: when a linearizable read may be answered."""

from consensus.core.paxos.reads import ReadIndex


def test_a_read_joins_only_a_round_started_after_it_arrived() -> None:
    """Defect 33 in tests/defects.md: an earlier round does not prove leadership at the time of the read."""
    reads = ReadIndex()
    reads.start(1)
    reads.add(0, "late for round 1")
    assert reads.ready(confirmed=1, applied=9) == []
    reads.start(2)
    assert reads.ready(confirmed=1, applied=9) == []
    assert reads.ready(confirmed=2, applied=9) == ["late for round 1"]


def test_a_read_is_ready_when_its_round_is_confirmed_and_its_index_applied() -> None:
    reads = ReadIndex()
    reads.add(5, "read")
    reads.start(3)
    assert reads.ready(confirmed=2, applied=5) == []
    assert reads.ready(confirmed=3, applied=4) == []
    assert reads.ready(confirmed=3, applied=5) == ["read"]
    assert reads.ready(confirmed=3, applied=5) == [], "a read is returned only once"


def test_a_later_round_confirms_the_earlier_ones() -> None:
    reads = ReadIndex()
    reads.add(1, "first")
    reads.start(1)
    reads.add(2, "second")
    reads.start(2)
    assert reads.ready(confirmed=7, applied=2) == ["first", "second"]


def test_a_round_waits_for_the_highest_index_among_its_reads() -> None:
    reads = ReadIndex()
    reads.add(1, "a")
    reads.add(4, "b")
    reads.start(1)
    assert reads.ready(confirmed=1, applied=3) == []
    assert reads.ready(confirmed=1, applied=4) == ["a", "b"]


def test_reads_of_an_unconfirmed_round_stay_queued_when_earlier_reads_are_ready() -> None:
    reads = ReadIndex()
    reads.add(1, "first")
    reads.start(1)
    reads.add(1, "second")
    reads.start(2)
    assert reads.ready(confirmed=1, applied=1) == ["first"]
    assert len(reads) == 1


def test_round_without_reads_is_not_stored() -> None:
    reads = ReadIndex()
    reads.start(1)
    assert not reads.round_open
    reads.add(0, "read")
    assert not reads.round_open, "the read waits for a round that has not started"
    reads.start(2)
    assert reads.round_open
    reads.ready(confirmed=2, applied=0)
    assert not reads.round_open


def test_drain_returns_all_unanswered_reads_in_order() -> None:
    reads = ReadIndex()
    for round_number in (1, 2):
        reads.add(0, f"round {round_number}")
        reads.start(round_number)
    reads.add(0, "waiting")
    assert len(reads) == 3
    assert reads.drain() == ["round 1", "round 2", "waiting"]
    assert len(reads) == 0 and not reads.round_open and not reads.waiting
    assert reads.ready(confirmed=9, applied=9) == []
