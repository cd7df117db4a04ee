"""A node's data folder: creating, locking, reopening and resetting it, and detecting lost data.

Each reset of the bank starts a new *incarnation*, which has its own subfolder. ``bootstrap=True`` allows an
empty folder to start incarnation 1. A node that has lost data starts as a learner, which does not vote.
"""

import errno
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from consensus.protocol.messages.records import LearnerMark, SegmentHead
from consensus.protocol.messages.rows import Row
from consensus.protocol.seals import Seal
from consensus.protocol.types import BALLOT_NONE, Ballot
from consensus.storage.errors import FolderInUse, FolderOutdated, StorageError
from consensus.storage.folder import UNKNOWN_INCARNATION, NodeFolder, OpenedIncarnation
from consensus.storage.segments import SEGMENT_BYTES_MIN
from tests.storage.faulty import FaultyFiles, flip_bit

FIRST_BALLOT = Ballot(1, 4)
NODE = 5


def open_folder(path: Path) -> NodeFolder:
    return NodeFolder(path, NODE, FIRST_BALLOT, SEGMENT_BYTES_MIN)


def start_and_close(path: Path, bootstrap: bool = False) -> OpenedIncarnation:
    """Start from the folder and close it immediately, as if the node crashed right after starting."""
    folder = open_folder(path)
    try:
        opened = folder.start(bootstrap)
        folder.files.close(opened.journal.current.fd)
        return opened
    finally:
        folder.close()


def test_new_folder_promises_the_first_ballot_and_bootstraps_once(tmp_path: Path) -> None:
    opened = start_and_close(tmp_path, bootstrap=True)
    recovered = opened.recovered
    assert (recovered.incarnation, recovered.bootstrap, recovered.learner) == (1, True, False)
    assert recovered.records == [SegmentHead(1, FIRST_BALLOT, 0, False)]
    assert (opened.loss, recovered.rows) == ("", [])
    restarted = start_and_close(tmp_path, bootstrap=True).recovered
    assert (restarted.incarnation, restarted.bootstrap, restarted.learner) == (1, False, False)
    assert restarted.records == [SegmentHead(1, FIRST_BALLOT, 0, False)]


def test_empty_folder_without_bootstrap_counts_as_data_loss(tmp_path: Path) -> None:
    opened = start_and_close(tmp_path)
    assert opened.loss == "the node's folder is missing"
    recovered = opened.recovered
    assert (recovered.incarnation, recovered.bootstrap, recovered.learner) == (
        UNKNOWN_INCARNATION,
        False,
        True,
    )
    restarted = start_and_close(tmp_path, bootstrap=True).recovered
    assert (restarted.incarnation, restarted.bootstrap, restarted.learner) == (
        UNKNOWN_INCARNATION,
        False,
        True,
    )


def test_second_worker_is_refused(tmp_path: Path) -> None:
    locked_folder = open_folder(tmp_path)
    with pytest.raises(FolderInUse, match=r"is in use by another worker \(process \d+\); stop it first"):
        open_folder(tmp_path)
    locked_folder.close()
    open_folder(tmp_path).close()


def test_killed_worker_leaves_no_lock(tmp_path: Path) -> None:
    code = (
        "import os; from pathlib import Path; from consensus.storage.folder import NodeFolder;"
        f"NodeFolder(Path({str(tmp_path)!r}), 5, (1, 4), 0); os.kill(os.getpid(), 9)"
    )
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == -9
    open_folder(tmp_path).close()


@pytest.mark.parametrize("learner", [False, True])
def test_new_incarnation_replaces_the_previous_one(tmp_path: Path, learner: bool) -> None:
    start_and_close(tmp_path, bootstrap=True)
    folder = open_folder(tmp_path)
    previous_opened = folder.start(bootstrap=False)
    opened = folder.begin(4, learner=learner)
    folder.files.close(previous_opened.journal.current.fd)
    folder.files.close(opened.journal.current.fd)
    folder.close()
    recovered = opened.recovered
    assert (recovered.incarnation, recovered.bootstrap, recovered.learner) == (4, not learner, learner)
    assert recovered.records == [SegmentHead(4, BALLOT_NONE if learner else FIRST_BALLOT, 0, learner)]
    assert sorted(path.name for path in folder.path.iterdir() if not path.match("started-*")) == [
        "incarnation-4",
        "label.json",
        "lock",
    ]
    restarted = start_and_close(tmp_path).recovered
    assert (restarted.incarnation, restarted.bootstrap, restarted.learner) == (4, False, learner)


def test_partly_created_incarnation_is_discarded(tmp_path: Path) -> None:
    partial_journal = tmp_path / "node-5" / "incarnation.new" / "journal"
    partial_journal.mkdir(parents=True)
    (partial_journal / "00000007.segment").write_bytes(b"")
    assert start_and_close(tmp_path, bootstrap=True).recovered.bootstrap
    assert not partial_journal.exists()
    partial_journal.mkdir(parents=True)
    assert start_and_close(tmp_path).recovered.incarnation == 1


def test_old_incarnation_left_by_a_crash_is_removed(tmp_path: Path) -> None:
    start_and_close(tmp_path, bootstrap=True)
    folder = open_folder(tmp_path)
    old_incarnation = folder.path / "incarnation-1"
    old_incarnation.rename(tmp_path / "kept")
    opened = folder.begin(3, learner=False)
    folder.files.close(opened.journal.current.fd)
    folder.close()
    (tmp_path / "kept").rename(old_incarnation)
    assert start_and_close(tmp_path).recovered.incarnation == 3
    assert not old_incarnation.exists()


def test_node_with_a_lost_journal_stays_a_learner_after_a_restart(tmp_path: Path) -> None:
    start_and_close(tmp_path, bootstrap=True)
    (tmp_path / "node-5" / "incarnation-1" / "journal" / "00000001.segment").unlink()
    opened = start_and_close(tmp_path, bootstrap=True)
    assert opened.loss == "segment 1 of the journal is missing"
    assert (opened.recovered.incarnation, opened.recovered.learner) == (1, True)
    restarted = start_and_close(tmp_path)
    assert (restarted.loss, restarted.recovered.learner) == ("", True)
    assert restarted.recovered.records[-1] == LearnerMark(True)


def test_damaged_checkpoint_is_set_aside(tmp_path: Path) -> None:
    start_and_close(tmp_path, bootstrap=True)
    path = tmp_path / "node-5" / "incarnation-1" / "checkpoint.sqlite3"
    path.write_bytes(b"not a checkpoint" * 400)
    opened = start_and_close(tmp_path)
    assert opened.loss.startswith(f"the checkpoint is damaged: {path}: ")
    assert opened.recovered.learner
    assert path.with_name("checkpoint.damaged.sqlite3").exists()
    assert not path.exists()


def test_damaged_journal_is_reported_and_makes_the_node_a_learner(tmp_path: Path) -> None:
    start_and_close(tmp_path, bootstrap=True)
    flip_bit(tmp_path / "node-5" / "incarnation-1" / "journal" / "00000001.segment", byte=70)
    opened = start_and_close(tmp_path)
    assert "segment 1 of the journal is damaged" in opened.loss
    assert opened.recovered.learner


def test_path_through_a_file_gives_a_clear_error(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(StorageError, match="a part of the path is a file"):
        open_folder(tmp_path / "file")


def test_full_disk_gives_a_clear_error(tmp_path: Path) -> None:
    files = FaultyFiles()
    files.error_on_open = errno.ENOSPC
    folder = NodeFolder(tmp_path, NODE, FIRST_BALLOT, SEGMENT_BYTES_MIN, files)
    with pytest.raises(StorageError, match="the disk is full"):
        folder.start(bootstrap=True)
    folder.close()
    assert start_and_close(tmp_path, bootstrap=True).recovered.bootstrap


def test_incarnation_begins_with_the_state_restored_for_it(tmp_path: Path) -> None:
    """The restored state survives a crash before or during ``begin``.

    State that was restored for a different incarnation is discarded: here, incarnation 1001 discards the
    state that was restored for incarnation 2000.
    """
    start_and_close(tmp_path, bootstrap=True)
    rows = [Row("meta", "slot", (7,)), Row("accounts", 3, (50, 2, 0))]
    for incarnation, expected_rows in ((1_000, rows), (1_001, [])):
        folder = open_folder(tmp_path)
        folder.restore("1000" if expected_rows else "2000", rows)
        folder.close()
        partial_journal = folder.path / "restored-1000" / "journal"
        if expected_rows:
            (partial_journal / "00000001.new").write_bytes(b"half a segment")
        folder = open_folder(tmp_path)
        opened = folder.begin(incarnation, learner=False, lives={6: 1}, id=str(incarnation))
        folder.files.close(opened.journal.current.fd)
        folder.close()
        recovered = opened.recovered
        assert (recovered.incarnation, recovered.bootstrap, recovered.learner) == (incarnation, True, False)
        assert sorted(recovered.rows, key=repr) == sorted(expected_rows, key=repr)
        assert recovered.records == [SegmentHead(incarnation, FIRST_BALLOT, 0, False, {6: 1})]
        assert sorted(path.name for path in folder.path.iterdir() if not path.match("started-*")) == [
            f"incarnation-{incarnation}",
            "lock",
        ]


def test_an_upload_stays_while_its_seal_does_and_when_an_empty_node_joins(tmp_path):
    first, second, third = (letter * 16 for letter in "abc")
    start_and_close(tmp_path, bootstrap=False)
    with closing(open_folder(tmp_path)) as folder:
        folder.restore(first, [Row("meta", "slot", (1,))])
        folder.files.close(folder.begin(5, learner=True).journal.current.fd)
        folder.store_seals((Seal(6, first),))
        folder.restore(second, [])
        folder.restore(third, [])
        assert list(map(folder.has_upload, (first, second, third))) == [True, False, True]


def test_a_replacement_never_bootstraps_and_refuses_the_folder_of_an_earlier_life(tmp_path):
    with closing(open_folder(tmp_path)) as folder:
        for _ in range(2):
            opened = folder.start(bootstrap=True, life=1)
            folder.files.close(opened.journal.current.fd)
            assert opened.recovered.learner and opened.life_of(NODE) == 1
        with pytest.raises(FolderOutdated):
            folder.start(bootstrap=True, life=2)


def test_a_damaged_seal_stops_the_start(tmp_path):
    start_and_close(tmp_path, bootstrap=True)
    (tmp_path / f"node-{NODE}" / "incarnation-1" / "seals.json").write_bytes(b"[{")
    with (
        closing(open_folder(tmp_path)) as folder,
        pytest.raises(StorageError, match=r"seals\.json is damaged"),
    ):
        folder.start(bootstrap=False)
