"""Simulated disk faults: writes fail or stall until the fault ends."""

import errno
import os
import time
from pathlib import Path

import pytest

from consensus.storage.breakable_files import BreakableFiles


@pytest.mark.parametrize(("kind", "expected_errno"), [("fail", errno.EIO), ("full", errno.ENOSPC)])
def test_writes_fail_until_the_fault_is_cleared(tmp_path: Path, kind: str, expected_errno: int) -> None:
    files = BreakableFiles()
    fd = files.open(tmp_path / "file")
    files.write_durably(fd, b"before", 0)
    files.break_(kind, span_ms=60_000)
    for failing_write in (lambda: files.write(fd, b"x", 0), lambda: files.write_durably(fd, b"x", 0)):
        with pytest.raises(OSError, match="simulated fault") as raised:
            failing_write()
        assert raised.value.errno == expected_errno
    with pytest.raises(OSError, match="simulated fault"):
        files.sync_data(fd)
    files.break_("", span_ms=0)  # clears the fault
    files.write_durably(fd, b"after.", 0)
    assert (tmp_path / "file").read_bytes() == b"after."
    os.close(fd)


def test_a_fault_ends_by_itself(tmp_path: Path) -> None:
    files = BreakableFiles()
    fd = files.open(tmp_path / "file")
    files.break_("fail", span_ms=1)
    time.sleep(0.01)
    files.write(fd, b"later", 0)
    assert (tmp_path / "file").read_bytes() == b"later"
    os.close(fd)


def test_stalled_write_completes_after_the_stall(tmp_path: Path) -> None:
    files = BreakableFiles()
    fd = files.open(tmp_path / "file")
    files.break_("stall", span_ms=80)
    started_at = time.monotonic()
    files.write(fd, b"late", 0)
    assert time.monotonic() - started_at >= 0.07
    assert (tmp_path / "file").read_bytes() == b"late"
    os.close(fd)
