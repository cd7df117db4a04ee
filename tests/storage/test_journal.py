"""The journal: appending, group commit, starting and dropping segments, and recovery from damage."""

import asyncio
import errno
import random
from pathlib import Path
from unittest.mock import Mock

import pytest

from consensus.protocol.messages.records import (
    AcceptedValue,
    ChosenValue,
    LearnerMark,
    Promised,
    Record,
    SegmentHead,
    Watermark,
)
from consensus.protocol.types import Ballot
from consensus.storage import segments
from consensus.storage.errors import StorageError
from consensus.storage.format import COMMIT_BYTES_MAX, HEADER_BYTES, SECTOR_BYTES, Verdict, scan_segment
from consensus.storage.journal import Journal
from consensus.storage.segments import RecoveredJournal, SegmentHeadState, segment_path
from tests.storage.faulty import FaultyFiles, flip_bit, zero_range
from tests.waiting import until

NODE = 2
INCARNATION = 5
"""The number that increases with each reset of the whole bank."""
TEST_SEGMENT_BYTES = 1 << 16
"""The size of a segment, which is one file of the journal."""
LARGE_VALUE_BYTES = 9_000
"""Seven values of this size fill a segment."""
PROMISED = Ballot(1, 1)


class JournalHarness:
    """Creates, recovers and opens a journal in one folder, and records what its callbacks report.

    The ``shelf`` fixture provides an instance whose journal is already created.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.files = FaultyFiles()
        self.synced: list[int] = []
        self.failures: list[StorageError] = []
        self.opened: list[Journal] = []

    def create(self, learner: bool = False) -> None:
        head = SegmentHeadState(PROMISED, 0, learner)
        segments.create(self.files, self.folder, NODE, INCARNATION, head, TEST_SEGMENT_BYTES)

    def recover(self, checkpoint: int = 0) -> RecoveredJournal:
        return segments.recover(self.files, self.folder, NODE, INCARNATION, TEST_SEGMENT_BYTES, checkpoint)

    def open(self, recovered: RecoveredJournal | None = None) -> Journal:
        loop = asyncio.get_running_loop()
        journal = Journal(
            self.files,
            self.folder,
            recovered or self.recover(),
            TEST_SEGMENT_BYTES,
            loop.call_soon_threadsafe,
            self._on_synced,
            self._on_failure,
        )
        self.opened.append(journal)
        return journal

    def _on_synced(self, position: int) -> None:
        self.synced.append(position)

    def _on_failure(self, error: StorageError) -> None:
        self.failures.append(error)

    async def write(self, *records: Record) -> None:
        """Open the journal, append the records, wait until they are synced, and close it."""
        journal = self.open()
        for record in records:
            journal.append(record, getattr(record, "slot", 0))
        journal.flush(now_us=0)
        await until(lambda: journal.synced == len(records))
        assert journal.close()

    def path(self, segment_number: int) -> Path:
        return segment_path(self.folder, segment_number)

    def names(self) -> list[str]:
        return self.files.names(self.folder)


def accepted_value(slot: int, size: int = 100) -> AcceptedValue:
    return AcceptedValue(Ballot(1, 1), slot, b"\xcd" * size, watermark=slot - 1)


HEAD = SegmentHead(INCARNATION, PROMISED, watermark=0, learner=False)
"""The first record (*head*) of a new journal. The watermark is the slot up to which the log is chosen."""


async def test_synced_records_are_recovered(shelf: JournalHarness) -> None:
    records = [Promised(Ballot(2, 2)), accepted_value(1), ChosenValue(Ballot(1, 1), 2, b"x"), Watermark(2)]
    await shelf.write(*records)
    recovered = shelf.recover()
    assert recovered.records == [HEAD, *records]
    assert recovered.tracked == SegmentHeadState(Ballot(2, 2), watermark=2, learner=False)
    assert (recovered.loss, recovered.closed, recovered.current.slot) == ("", {}, 2)
    shelf.files.close(recovered.current.fd)


async def test_reopened_journal_appends_after_its_last_record(shelf: JournalHarness) -> None:
    for slot in range(1, 5):
        await shelf.write(accepted_value(slot))
    recovered = shelf.recover()
    assert recovered.records == [HEAD, *[accepted_value(slot) for slot in range(1, 5)]]
    shelf.files.close(recovered.current.fd)


async def test_records_flushed_during_a_sync_share_the_next_write(shelf: JournalHarness) -> None:
    journal = shelf.open()
    shelf.files.gate.clear()  # writes block until the gate is set again
    shelf.files.write_started.clear()  # the next write sets this event when it reaches the gate
    journal.append(accepted_value(1), 1)
    journal.flush(now_us=10)
    assert await asyncio.to_thread(shelf.files.write_started.wait, 10)
    for slot in range(2, 12):
        journal.append(accepted_value(slot), slot)
        journal.flush(now_us=20)
    assert journal.oldest_unsynced_age_us(110) == 100
    assert shelf.synced == []
    shelf.files.gate.set()
    await until(lambda: journal.synced == 11)
    assert len(shelf.files.writes) == 2
    assert shelf.synced[-1] == 11
    assert journal.oldest_unsynced_age_us(200) == 0
    assert scan_segment(shelf.path(1).read_bytes()).records[1:] == [
        accepted_value(slot) for slot in range(1, 12)
    ]


async def test_empty_flush_and_append_write_nothing_until_close(shelf: JournalHarness) -> None:
    journal = shelf.open()
    journal.flush(now_us=0)
    journal.append(accepted_value(1), 1)
    assert journal.position == 1
    assert journal.close()
    assert len(shelf.files.writes) == 1  # the write made by close()


async def test_new_segment_repeats_the_promise_in_its_head(shelf: JournalHarness) -> None:
    records: list[Record] = [Promised(Ballot(3, 3))]
    records += [
        AcceptedValue(Ballot(3, 3), slot, b"\xcd" * LARGE_VALUE_BYTES, slot - 1) for slot in range(1, 30)
    ]
    await shelf.write(*records)
    recovered = shelf.recover()
    assert [record for record in recovered.records if not isinstance(record, SegmentHead)] == records
    assert recovered.closed == {1: 7, 2: 14, 3: 21, 4: 28}  # the highest slot, by segment number
    assert scan_segment(shelf.path(3).read_bytes()).records[0] == SegmentHead(
        INCARNATION, Ballot(3, 3), watermark=13, learner=False
    )
    shelf.files.close(recovered.current.fd)


async def test_a_record_larger_than_a_segment_is_kept(shelf: JournalHarness) -> None:
    records = [accepted_value(1), accepted_value(2, 3 * TEST_SEGMENT_BYTES), accepted_value(3)]
    await shelf.write(*records)
    recovered = shelf.recover()
    assert [record for record in recovered.records if not isinstance(record, SegmentHead)] == records
    shelf.files.close(recovered.current.fd)


async def test_segments_below_a_checkpoint_are_dropped_but_never_the_current_one(
    shelf: JournalHarness,
) -> None:
    journal = shelf.open()
    for slot in range(1, 30):
        journal.append(accepted_value(slot, LARGE_VALUE_BYTES), slot)
    journal.flush(now_us=0)
    await until(lambda: journal.synced == 29)
    bytes_before_drop = journal.bytes_used
    journal.drop_below(20)
    await until(lambda: not shelf.path(2).exists())
    assert shelf.path(3).exists()
    assert journal.bytes_used == bytes_before_drop - 2 * TEST_SEGMENT_BYTES
    # drop_below() does nothing while the previous drop is still running, so call it until it has an effect.
    await until(lambda: journal.drop_below(29) or not shelf.path(4).exists())
    assert journal.close()
    recovered = shelf.recover(checkpoint=29)
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == ""
    assert recovered.records == [
        SegmentHead(INCARNATION, PROMISED, watermark=27, learner=False),
        accepted_value(29, LARGE_VALUE_BYTES),
    ]


@pytest.mark.parametrize("seed", range(8))
async def test_no_slot_above_a_checkpoint_is_dropped_in_whatever_order_they_came(shelf, seed) -> None:
    """A new leader proposes earlier slots again, and records without a slot come in between."""
    dice, written = random.Random(seed), set()
    for checkpoint in range(4, 40, 4):
        journal = shelf.open(shelf.recover(checkpoint))
        for _ in range(dice.randint(1, 10)):
            written.add(slot := checkpoint + dice.choice((-3, -2, -1, 0, 1, 9)))
            journal.append(accepted_value(slot, LARGE_VALUE_BYTES), slot)
            if dice.random() < 0.3:
                journal.append(Promised(PROMISED))
        journal.flush(now_us=0)
        await until(lambda journal=journal: journal.synced == journal.position)
        journal.drop_below(checkpoint)
        assert journal.close()
        recovered = shelf.recover(checkpoint)
        shelf.files.close(recovered.current.fd)
        lost = written - {record.slot for record in recovered.records if type(record) is AcceptedValue}
        assert not recovered.loss and max(lost, default=0) <= checkpoint
    assert lost


async def test_gap_between_checkpoint_and_journal_is_reported_as_a_loss(shelf: JournalHarness) -> None:
    """A *loss* means that synced data may be missing. It makes the node a learner, which does not vote."""
    await shelf.write(*[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 10)])
    journal = shelf.open()
    journal.append(accepted_value(10), 10)
    journal.drop_below(7)
    assert journal.close()
    recovered = shelf.recover(checkpoint=6)
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == "the checkpoint is at slot 6, but the journal begins after 7"
    # Or the node could vote with another's state of slot 6, and be a learner again at its next start.
    assert recovered.records[-1] == Watermark(0, checkpoint=7)
    recovered_again = shelf.recover(checkpoint=7)
    shelf.files.close(recovered_again.current.fd)
    assert (recovered_again.loss, recovered_again.tracked.learner) == ("", True)


async def test_nothing_is_dropped_before_the_new_head_is_synced(shelf: JournalHarness) -> None:
    journal = shelf.open()
    for slot in range(1, 7):
        journal.append(accepted_value(slot, LARGE_VALUE_BYTES), slot)
    journal.flush(now_us=0)
    await until(lambda: journal.synced == 6)
    shelf.files.gate.clear()  # writes block until the gate is set again
    for slot in range(7, 10):
        journal.append(accepted_value(slot, LARGE_VALUE_BYTES), slot)
    journal.flush(now_us=0)
    journal.drop_below(9)
    shelf.files.gate.set()
    await until(lambda: journal.synced == 9)
    assert shelf.path(1).exists()
    journal.drop_below(9)
    await until(lambda: not shelf.path(1).exists())


@pytest.mark.parametrize(
    ("error_number", "expected_text"),
    [(errno.ENOSPC, "the disk is full"), (errno.EIO, "input/output error"), (errno.EROFS, "read-only")],
)
async def test_a_failed_write_is_final(shelf: JournalHarness, error_number: int, expected_text: str) -> None:
    journal = shelf.open()
    shelf.files.error = error_number
    journal.append(accepted_value(1), 1)
    journal.flush(now_us=0)
    await until(lambda: bool(shelf.failures))
    assert expected_text in str(shelf.failures[0])
    assert str(shelf.path(1)) in str(shelf.failures[0])
    shelf.files.error = None
    journal.append(accepted_value(2), 2)
    journal.flush(now_us=0)
    journal.close()
    await asyncio.sleep(0)
    assert (shelf.synced, journal.synced, len(shelf.failures)) == ([], 0, 1)


async def test_failure_to_create_a_segment_is_reported(shelf: JournalHarness) -> None:
    journal = shelf.open()
    shelf.files.error_on_open = errno.ENOSPC
    journal.append(accepted_value(1, TEST_SEGMENT_BYTES // 2 + 100), 1)
    journal.flush(now_us=0)
    await until(lambda: bool(shelf.failures))
    assert "the disk is full" in str(shelf.failures[0])


# --- recovery ----------------------------------------------------------------


async def test_torn_tail_is_removed_by_copying_the_rest_to_a_new_file(shelf: JournalHarness) -> None:
    await shelf.write(accepted_value(1), accepted_value(2, 2_000))
    original_bytes = shelf.path(1).read_bytes()
    records_end = scan_segment(original_bytes).end
    torn_offset = (records_end // SECTOR_BYTES - 1) * SECTOR_BYTES
    zero_range(shelf.path(1), torn_offset, torn_offset + SECTOR_BYTES)
    recovered = shelf.recover()
    assert (recovered.records, recovered.loss) == ([HEAD, accepted_value(1)], "")
    scan = scan_segment(shelf.path(1).read_bytes())
    assert (scan.verdict, scan.records) == (Verdict.CLEAN, [HEAD, accepted_value(1)])
    assert scan.identity != scan_segment(original_bytes).identity
    journal = shelf.open(recovered)
    journal.append(accepted_value(2), 2)
    assert journal.close()
    assert scan_segment(shelf.path(1).read_bytes()).records == [HEAD, accepted_value(1), accepted_value(2)]


async def test_flipped_bit_makes_a_learner_that_keeps_the_earlier_records(shelf: JournalHarness) -> None:
    await shelf.write(*[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 30)])
    undamaged = shelf.recover()
    shelf.files.close(undamaged.current.fd)
    flip_bit(shelf.path(3), 30_000)
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert "segment 3 of the journal is damaged: a record's checksum is wrong" in recovered.loss
    assert recovered.records == undamaged.records[: len(recovered.records)]
    assert recovered.tracked.learner
    assert shelf.names() == [
        "00000001.segment",
        "00000002.segment",
        "00000003.damaged",
        "00000003.last",
        "00000003.segment",
        "00000004.damaged",
        "00000005.damaged",
        "first",
    ]
    recovered_again = shelf.recover()
    shelf.files.close(recovered_again.current.fd)
    assert recovered_again.loss == ""
    assert recovered_again.tracked.learner
    assert recovered_again.records == [*recovered.records, LearnerMark(True)]


async def test_a_learner_may_become_a_voter_again(shelf: JournalHarness) -> None:
    flip_bit(shelf.path(1), HEADER_BYTES + 12)  # a bit in the first record
    recovered = shelf.recover()
    assert recovered.tracked == SegmentHeadState(Ballot(0, 0), watermark=0, learner=True)
    journal = shelf.open(recovered)
    journal.append(Promised(Ballot(4, 1)))
    journal.append(LearnerMark(False))
    assert journal.close()
    recovered_again = shelf.recover()
    shelf.files.close(recovered_again.current.fd)
    assert recovered_again.tracked == SegmentHeadState(Ballot(4, 1), watermark=0, learner=False)


async def test_a_torn_tail_in_a_closed_segment_is_damage(shelf: JournalHarness) -> None:
    await shelf.write(*[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 10)])
    records_end = scan_segment(shelf.path(1).read_bytes()).end
    zero_range(shelf.path(1), records_end - records_end % SECTOR_BYTES - SECTOR_BYTES, records_end)
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert "segment 1 of the journal is damaged" in recovered.loss


@pytest.mark.parametrize("segment_number", [1, 2])
async def test_a_segment_that_is_cut_short_is_damage(shelf: JournalHarness, segment_number: int) -> None:
    await shelf.write(*[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 10)])
    path = shelf.path(segment_number)
    path.write_bytes(path.read_bytes()[:4_096])
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert f"segment {segment_number} of the journal is damaged: the file was cut short" in recovered.loss


async def test_a_new_segment_whose_first_write_is_torn_counts_as_empty(shelf: JournalHarness) -> None:
    await shelf.write(*[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 9)])
    zero_range(shelf.path(2), HEADER_BYTES, TEST_SEGMENT_BYTES)
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == ""
    assert recovered.records == [HEAD, *[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 8)]]
    head = SegmentHead(INCARNATION, PROMISED, watermark=6, learner=False)
    assert scan_segment(shelf.path(2).read_bytes()).records == [head]


@pytest.mark.parametrize("segment_number", [1, 2, 3])
async def test_a_missing_segment_is_a_loss(shelf: JournalHarness, segment_number: int) -> None:
    await shelf.write(*[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 20)])
    shelf.path(segment_number).unlink()
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == f"segment {segment_number} of the journal is missing"
    assert len(recovered.records) == 8 * (segment_number - 1)  # each has a head and seven values
    recovered_again = shelf.recover()
    shelf.files.close(recovered_again.current.fd)
    assert (recovered_again.loss, recovered_again.tracked.learner) == ("", True)


async def test_journal_without_segments_is_a_loss(shelf: JournalHarness) -> None:
    shelf.path(1).unlink()
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == "segment 1 of the journal is missing"


async def test_a_segment_of_another_node_is_a_loss(shelf: JournalHarness, tmp_path: Path) -> None:
    segments.create(
        shelf.files, tmp_path / "other", NODE + 1, INCARNATION, SegmentHeadState(), TEST_SEGMENT_BYTES
    )
    segment_path(tmp_path / "other", 1).replace(shelf.path(1))
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == "segment 1 of the journal was written by node 3 as 1"


async def test_a_segment_without_its_head_is_a_loss(shelf: JournalHarness) -> None:
    zero_range(shelf.path(1), HEADER_BYTES, TEST_SEGMENT_BYTES)
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == "segment 1 of the journal does not start with its head"


@pytest.mark.parametrize("content", [b"nonsense", b'{"number":1,"\xf3lot":0}'])
async def test_damaged_file_named_first_is_reported_as_a_loss_only_once(shelf, content: bytes) -> None:
    await shelf.write(accepted_value(1))
    # The file "first" holds the number of the oldest segment that must exist.
    (shelf.folder / "first").write_bytes(content)
    recovered = shelf.recover()
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == "the journal's file 'first' is damaged"
    recovered_again = shelf.recover()
    shelf.files.close(recovered_again.current.fd)
    assert (recovered_again.loss, recovered_again.tracked.learner) == ("", True)


async def test_leftovers_of_a_crash_are_removed(shelf: JournalHarness) -> None:
    await shelf.write(*[accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 20)])
    dropped_segment = shelf.path(1).read_bytes()
    journal = shelf.open()
    journal.append(accepted_value(20), 20)
    journal.drop_below(10)
    assert journal.close()
    shelf.path(1).write_bytes(dropped_segment)
    (shelf.folder / "00000009.new").write_bytes(b"half")
    recovered = shelf.recover(checkpoint=10)
    shelf.files.close(recovered.current.fd)
    assert recovered.loss == ""
    assert shelf.names() == ["00000002.segment", "00000003.last", "00000003.segment", "first"]


async def test_no_write_is_so_long_that_its_torn_rest_would_pass_for_damage(shelf, monkeypatch):
    recovered = shelf.recover()
    monkeypatch.setitem(globals(), "TEST_SEGMENT_BYTES", 4 * COMMIT_BYTES_MAX)
    journal = shelf.open(recovered)
    shelf.files.gate.clear()
    for slot in range(1, 25):
        journal.append(accepted_value(slot, COMMIT_BYTES_MAX // 20), slot)
    shelf.files.gate.set()
    assert journal.close(60) and max(len(data) for _, data in shelf.files.writes) <= COMMIT_BYTES_MAX


async def test_a_closed_journal_has_closed_each_file_that_it_opened(shelf):
    files = shelf.files
    files.open, files.close = Mock(wraps=files.open), Mock(wraps=files.close)
    shelf.create()
    await shelf.write(*(accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 14)))
    files.zero = Mock(side_effect=OSError(errno.ENOSPC, "full"))
    with pytest.raises(OSError, match="full"):
        shelf.recover()
    assert len(files.close.mock_calls) == len(files.open.mock_calls)


async def test_a_failure_to_drop_segments_is_reported(shelf):
    await shelf.write(*(accepted_value(slot, LARGE_VALUE_BYTES) for slot in range(1, 10)))
    journal = shelf.open()
    shelf.files.error_on_open = errno.EIO
    journal.drop_below(9)
    assert "dropping" in str(await until(lambda: shelf.failures))
