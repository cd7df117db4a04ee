"""A node that has lost a synced record starts as a learner, however often its repair is interrupted."""

import itertools
import os
import random
import shutil
import tempfile
from contextlib import closing, suppress
from pathlib import Path

import pytest

from consensus.core.replica.recovery import rebuild
from consensus.protocol.messages.records import Promised
from consensus.protocol.messages.rows import Row
from consensus.protocol.types import Ballot
from consensus.simulation.config import topology_of
from consensus.storage import segments
from consensus.storage.errors import FolderOutdated
from consensus.storage.files import Files
from consensus.storage.format import HEADER_BYTES, SegmentId, encode_record, scan_segment
from consensus.storage.segments import SEGMENT_BYTES_MIN, SegmentHeadState
from tests.storage.faulty import flip_bit
from tests.storage.test_folder import NODE, open_folder, start_and_close
from tests.sweeps import sweep
from tests.virtual.bank import MEMORY_FOLDER
from tests.virtual.platter import Platter

JOURNAL = Path(f"node-{NODE}/incarnation-1/journal")


class Killed(BaseException):
    pass


class Mortal(Files):
    """Dies before its ``count``-th change to the disk. Only what it has synced is safe from a power cut."""

    def __init__(self, platter, count):
        self._platter, self._count, self._open_files = platter, count, set()

    def _step(self):
        self._count -= 1
        if self._count <= 0:
            raise Killed

    def open(self, path):
        self._step()
        self._open_files.add(fd := super().open(path))
        return fd

    def rename(self, old, new):
        self._step()
        super().rename(old, new)

    def remove(self, path):
        self._step()
        super().remove(path)

    def sync(self, fd):
        self._step()
        self._platter.sync(fd)

    def sync_folder(self, path):
        self._step()
        fd = os.open(path, os.O_RDONLY)
        self._platter.sync(fd)
        os.close(fd)

    def close(self, fd):
        self._open_files.remove(fd)
        super().close(fd)

    def close_all(self):
        for fd in list(self._open_files):
            self.close(fd)


@pytest.fixture
def data():
    with tempfile.TemporaryDirectory(dir=MEMORY_FOLDER) as folder:
        yield Path(folder)


def add_segment(files, data, number):
    head = SegmentHeadState(Ballot(number, 1)).head(1)
    identity = segments.identity_for(NODE, 1, number, SEGMENT_BYTES_MIN)
    records = [head, Promised(Ballot(number, 2))]
    files.close(segments._write_segment(files, data / JOURNAL, identity, records, SEGMENT_BYTES_MIN).fd)


def make_voter(data):
    shutil.rmtree(data / f"node-{NODE}", ignore_errors=True)
    start_and_close(data, bootstrap=True)
    for number in (2, 3):
        add_segment(Files(), data, number)


def is_killed(data, count, cuts_power, work):
    platter = Platter(data, random.Random(count))
    platter.sync_tree(data / f"node-{NODE}")
    files, was_killed = Mortal(platter, count), True
    with suppress(Killed):
        work(files)
        was_killed = False
    files.close_all()
    if cuts_power:
        platter.cut_power(data / f"node-{NODE}")
    return was_killed


def damage_the_last_segment(journal):
    flip_bit(journal / "00000003.segment", HEADER_BYTES + 12)


def damage_an_earlier_segment(journal):
    flip_bit(journal / "00000002.segment", HEADER_BYTES + 12)


def as_of_an_earlier_release(journal):
    (journal / "00000003.last").unlink()
    (journal / "first").write_text('{"number":1,"slot":0}')


def damage_a_segment_of_an_earlier_release(journal):
    as_of_an_earlier_release(journal)
    damage_an_earlier_segment(journal)


def damage_a_segment_after_going_back_and_forward(journal):
    (journal / "00000003.last").rename(journal / "00000001.last")
    damage_the_last_segment(journal)


def lose_the_last_segment(journal):
    (journal / "00000003.segment").unlink()


def lose_the_last_segment_and_its_record(journal):
    lose_the_last_segment(journal)
    (journal / "00000003.last").unlink()


def lose_an_earlier_segment(journal):
    (journal / "00000002.segment").unlink()


def damage_the_file_first(journal):
    (journal / "first").write_text("nonsense")


def flip_a_bit_of_the_number_in_first(journal):
    path = journal / "first"
    path.write_text(path.read_text().replace('"number":1', '"number":3'))


def cut_the_last_segment_short(journal):
    os.truncate(journal / "00000003.segment", HEADER_BYTES + 12)


def cut_an_earlier_segment_between_two_records(journal):
    path = journal / "00000002.segment"
    os.truncate(path, scan_segment(path.read_bytes()).end - len(encode_record(Promised(Ballot(2, 2)), 0)))


def damage_the_checkpoint(journal):
    (journal.parent / "checkpoint.sqlite3").write_bytes(b"not a database" * 100)


LOSSES = [
    damage_the_last_segment,
    damage_an_earlier_segment,
    damage_a_segment_of_an_earlier_release,
    damage_a_segment_after_going_back_and_forward,
    lose_the_last_segment,
    lose_the_last_segment_and_its_record,
    lose_an_earlier_segment,
    damage_the_file_first,
    flip_a_bit_of_the_number_in_first,
    cut_the_last_segment_short,
    cut_an_earlier_segment_between_two_records,
    damage_the_checkpoint,
]


@pytest.mark.parametrize("cuts_power", sweep([True, False], [True]), ids=["power cut", "kill"])
@pytest.mark.parametrize("loss", LOSSES)
def test_a_repair_that_is_killed_at_any_step_leaves_a_learner(data, loss, cuts_power):
    def start(files):
        with closing(open_folder(data)) as folder:
            folder.files = files
            folder.start(bootstrap=False)

    for count in itertools.count(1):
        make_voter(data)
        loss(data / JOURNAL)
        was_killed = is_killed(data, count, cuts_power, start)
        assert start_and_close(data).recovered.learner, f"a voter after a kill at step {count}"
        assert not start_and_close(data).loss, "the repair does not end"
        if not was_killed:
            break
    assert count > 8


def test_a_power_cut_at_any_step_of_a_new_segment_is_no_loss(data):
    for count in itertools.count(1):
        make_voter(data)
        was_killed = is_killed(data, count, True, lambda files: add_segment(files, data, 4))
        assert not start_and_close(data).recovered.learner
        if not was_killed:
            break
    assert count > 5


@pytest.mark.parametrize("stale_name", [None, "00000001.last"], ids=["upgrade", "back and forward"])
def test_a_journal_that_an_earlier_release_wrote_is_whole_and_then_protected(data, stale_name):
    make_voter(data)
    as_of_an_earlier_release(data / JOURNAL)
    if stale_name:
        (data / JOURNAL / stale_name).touch()
    opened = start_and_close(data)
    assert not opened.recovered.learner and opened.journal.tracked.promised == Ballot(3, 2)
    lose_the_last_segment_and_its_record(data / JOURNAL)
    assert start_and_close(data).loss == "segment 3 of the journal is missing"


def test_a_power_cut_at_any_step_of_the_first_start_after_an_upgrade_is_no_loss(data):
    def start(files):
        with closing(open_folder(data)) as folder:
            folder.files = files
            folder.start(bootstrap=False)

    for count in itertools.count(1):
        make_voter(data)
        as_of_an_earlier_release(data / JOURNAL)
        was_killed = is_killed(data, count, True, start)
        assert not start_and_close(data).recovered.learner
        if not was_killed:
            break
    assert count > 8


def test_a_segment_that_does_not_say_its_size_may_be_smaller_than_new_ones(data):
    """Releases up to 0.9 wrote such segments, perhaps with another ``segment_bytes``."""
    make_voter(data)
    identity, head = SegmentId(NODE, 1, 3, nonce=(1 << 63) - 1), SegmentHeadState().head(1)
    os.close(segments._write_segment(Files(), data / JOURNAL, identity, [head], size=0).fd)
    assert not start_and_close(data).recovered.learner


def test_a_replacement_that_loses_its_first_record_keeps_its_life(data):
    def start(life):
        with closing(open_folder(data)) as folder:
            opened = folder.start(bootstrap=False, life=life)
            folder.files.close(opened.journal.current.fd)
            return opened.recovered

    topology = topology_of(5, 10, 100)
    start(life=1)
    (data / f"node-{NODE}/incarnation-0/journal/00000001.segment").unlink()
    for _ in range(2):
        rebuilt = rebuild(start(life=1), topology, topology.clusters[0])
        assert rebuilt.learner and rebuilt.lives == {NODE: 1}
    with pytest.raises(FolderOutdated):
        start(life=2)


def test_an_upload_that_loses_its_checkpoint_begins_no_voter(data):
    start_and_close(data, bootstrap=True)
    with closing(open_folder(data)) as folder:
        folder.restore("1000", [Row("meta", "slot", (7,))])
        (folder.path / "restored-1000" / "checkpoint.sqlite3").unlink()
        opened = folder.begin(1_000, learner=False, id="1000")
        folder.files.close(opened.journal.current.fd)
    assert opened.recovered.learner
