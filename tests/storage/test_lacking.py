"""Storage where the kernel, a sandbox or the file system refuses a system call.

The storage layer must either find another way that is just as durable, or fail with a clear message.
"""

import errno
import fcntl
import os
import shutil
import threading
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from consensus.protocol.types import Ballot
from consensus.storage import files as files_module
from consensus.storage.errors import StorageError
from consensus.storage.files import Files
from consensus.storage.folder import NodeFolder
from tests.storage.test_checkpoint import FakeCapture, RecordingWriter
from tests.storage.test_journal import JournalHarness, accepted_value
from tests.waiting import until


class SystemCallSpy:
    """Records the names of system calls as they are made, and can make them fail."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.names: list[str] = []
        self._monkeypatch = monkeypatch

    def watch(self, name: str, error_number: int = 0) -> None:
        """Record calls of ``os.<name>``. Unless ``error_number`` is 0, they fail with that error."""
        real_call = getattr(os, name)

        def recording_call(*args: Any) -> Any:
            self.names.append(name)
            if error_number:
                raise OSError(error_number, os.strerror(error_number))
            return real_call(*args)

        self._monkeypatch.setattr(os, name, recording_call)
        if name == "fdatasync":
            self._monkeypatch.setattr(files_module, "_fdatasync", recording_call)


@pytest.fixture
def system_calls(monkeypatch: pytest.MonkeyPatch) -> SystemCallSpy:
    return SystemCallSpy(monkeypatch)


@pytest.fixture
def synchronous_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Take the path of ``RWF_DSYNC`` also on a Python that lacks the flag, such as conda's."""
    if not hasattr(os, "RWF_DSYNC"):
        monkeypatch.setattr(Files, "_can_write_and_sync", True)
        monkeypatch.setattr(Files, "_can_full_sync", False)
        monkeypatch.setattr(os, "fdatasync", os.fsync, raising=False)  # macOS lacks it


def write_pieces(files: Files, path: Path, *pieces: bytes) -> None:
    fd = files.open(path)
    offset = 0
    for piece in pieces:
        files.write_durably(fd, piece, offset)
        offset += len(piece)
    files.close(fd)


def test_without_the_flag_each_write_is_followed_by_a_sync(
    system_calls: SystemCallSpy, synchronous_writes: None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(Files, "_can_write_and_sync", False)
    for name in ("pwritev", "pwrite", "fdatasync"):
        system_calls.watch(name)
    write_pieces(Files(), tmp_path / "file", b"one", b"two")
    assert system_calls.names == ["pwrite", "fdatasync"] * 2


@pytest.mark.usefixtures("synchronous_writes")
def test_durable_write_is_one_system_call(system_calls: SystemCallSpy, tmp_path: Path) -> None:
    for name in ("pwritev", "pwrite", "fdatasync", "fsync"):
        system_calls.watch(name)
    write_pieces(Files(), tmp_path / "file", b"one", b"two")
    assert system_calls.names == ["pwritev", "pwritev"]


@pytest.mark.parametrize("error_number", [errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL, errno.EPERM])
@pytest.mark.usefixtures("synchronous_writes")
def test_refused_pwritev_falls_back_to_pwrite_and_fdatasync(
    system_calls: SystemCallSpy, tmp_path: Path, error_number: int
) -> None:
    system_calls.watch("pwritev", error_number)
    system_calls.watch("pwrite")
    system_calls.watch("fdatasync")
    write_pieces(Files(), tmp_path / "file", b"one", b"two")
    assert system_calls.names == ["pwritev", "pwrite", "fdatasync", "pwrite", "fdatasync"], (
        "pwritev is tried only once"
    )
    assert (tmp_path / "file").read_bytes() == b"onetwo"


@pytest.mark.parametrize("error_number", [errno.EIO, errno.ENOSPC])
@pytest.mark.usefixtures("synchronous_writes")
def test_disk_error_in_a_write_triggers_no_fallback(
    system_calls: SystemCallSpy, tmp_path: Path, error_number: int
) -> None:
    system_calls.watch("pwritev", error_number)
    system_calls.watch("pwrite")
    with pytest.raises(OSError, match=os.strerror(error_number)):
        write_pieces(Files(), tmp_path / "file", b"one")
    assert system_calls.names == ["pwritev"]


def test_unsupported_folder_fsync_falls_back_to_a_global_sync(
    system_calls: SystemCallSpy, tmp_path: Path
) -> None:
    system_calls.watch("fsync", errno.EINVAL)
    system_calls.watch("sync")
    files = Files()
    files.sync_folder(tmp_path)
    files.sync_folder(tmp_path)
    assert system_calls.names == ["fsync", "sync", "sync"]


def test_disk_error_in_a_folder_sync_is_raised(system_calls: SystemCallSpy, tmp_path: Path) -> None:
    system_calls.watch("fsync", errno.EIO)
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        Files().sync_folder(tmp_path)


@pytest.mark.parametrize("error_number", [errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP])
def test_file_system_without_locks_gives_a_clear_error(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, error_number: int
) -> None:
    def flock(fd: int, operation: int) -> None:
        raise OSError(error_number, os.strerror(error_number))

    monkeypatch.setattr(fcntl, "flock", flock)
    with pytest.raises(
        StorageError, match=r"locking .*node-1 failed: .*choose a data folder on a local disk"
    ):
        NodeFolder(tmp_path, node=1, first=Ballot(1, 1), segment_bytes=0)


def test_failed_removal_of_an_old_incarnation_is_retried_at_the_next_start(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Each reset of the bank starts a new *incarnation*, which has its own subfolder."""
    folder = NodeFolder(tmp_path, node=1, first=Ballot(1, 1), segment_bytes=0)
    folder.files.close(folder.start(bootstrap=True).journal.current.fd)
    with monkeypatch.context() as patched:
        not_empty_error = OSError(errno.ENOTEMPTY, os.strerror(errno.ENOTEMPTY))
        # A lambda cannot contain ``raise``, so this one throws the error into an empty generator.
        patched.setattr(shutil, "rmtree", lambda path: (_ for _ in ()).throw(not_empty_error))
        after_reset = folder.begin(2, learner=False)
    folder.files.close(after_reset.journal.current.fd)
    assert after_reset.recovered.incarnation == 2
    after_restart = folder.start(bootstrap=False)
    folder.files.close(after_restart.journal.current.fd)
    folder.close()
    assert after_restart.recovered.incarnation == 2
    assert [path.name for path in folder.path.glob("incarnation-*")] == ["incarnation-2"]


async def test_journal_keeps_working_when_no_thread_can_be_started(
    shelf: JournalHarness, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    journal = shelf.open()

    def refuse_to_start(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patched:
        patched.setattr(threading.Thread, "start", refuse_to_start)
        for slot in range(1, 20):  # seven values of this size fill a segment
            journal.append(accepted_value(slot, 9_000), slot)
            journal.flush(now_us=0)
        await until(lambda: journal.synced == 19)
        journal.drop_below(10)
    assert shelf.path(3).exists()
    assert not shelf.path(1).exists()
    assert "raise the limit of processes" in caplog.text
    assert shelf.failures == []


async def test_checkpoint_reports_a_clear_error_when_no_thread_can_be_started(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    checkpoints = RecordingWriter(tmp_path / "checkpoint.sqlite3")

    def refuse_to_start(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patched:
        patched.setattr(threading.Thread, "start", refuse_to_start)
        await checkpoints.write(FakeCapture(slot=1, rows=[]))
    assert "no thread for a checkpoint can be started; raise the limit" in str(checkpoints.failures[0])
    assert checkpoints.writer.stop(1)


@pytest.mark.parametrize("method", ["sync", "sync_data"])
def test_a_full_sync_falls_back_for_good_if_refused_but_not_after_a_disk_error(monkeypatch, method):
    full, plain = Mock(side_effect=[0, OSError(errno.EIO, "broken"), OSError(errno.ENOTSUP, "")]), Mock()
    monkeypatch.setattr(Files, "_can_full_sync", True)
    monkeypatch.setattr(files_module, "fcntl", Mock(fcntl=full))
    monkeypatch.setattr(files_module, "os", Mock(fsync=plain))
    monkeypatch.setattr(files_module, "_fdatasync", plain)
    sync = getattr(Files(), method)
    sync(-1)
    with pytest.raises(OSError, match="broken"):
        sync(-1)
    sync(-1)
    sync(-1)
    assert (full.call_count, plain.call_count) == (3, 2)
