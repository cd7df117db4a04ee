"""A file is replaced whole or not at all, and no draft stays."""

import os
import stat
from pathlib import Path

import pytest

from consensus.atomic import replacing


def test_the_old_content_stays_until_the_new_is_whole(tmp_path: Path) -> None:
    (path := tmp_path / "file").write_text("old")
    with pytest.raises(KeyboardInterrupt), replacing(path, tmp_path / "draft") as draft:  # noqa: PT012
        draft.write_text("ha")
        raise KeyboardInterrupt
    assert (path.read_text(), list(tmp_path.iterdir())) == ("old", [path])
    with replacing(path, tmp_path / "draft") as draft:
        draft.write_text("new")
        assert path.read_text() == "old"
    assert (path.read_text(), list(tmp_path.iterdir())) == ("new", [path])


def test_a_link_stays_and_its_target_is_replaced(tmp_path: Path) -> None:
    (tmp_path / "disk").mkdir()
    (link := tmp_path / "link").symlink_to("disk/file")
    with replacing(link, tmp_path / "draft") as draft:
        draft.write_text("new")
        assert draft.parent.name == "disk"
    assert link.is_symlink() and link.read_text() == "new"


def test_a_pipe_is_refused(tmp_path: Path) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")
    with pytest.raises(OSError, match="not a regular file"), replacing(pipe, tmp_path / "draft") as draft:
        draft.write_text("new")
    assert pipe.is_fifo()


def test_a_device_is_refused(tmp_path: Path) -> None:
    try:
        os.mknod(device := tmp_path / "null", stat.S_IFCHR | 0o600, Path(os.devnull).stat().st_rdev)
    except PermissionError:
        pytest.skip("this user cannot make a device")
    (link := tmp_path / "link").symlink_to(device)
    for path in (device, link):
        with pytest.raises(OSError, match="not a regular file"), replacing(path, tmp_path / "draft") as draft:
            draft.write_text("new")
    assert device.is_char_device() and sorted(tmp_path.iterdir()) == [link, device]
