"""The fallbacks for Linux-only features on macOS. The tests run on Linux, with those features disabled."""

import errno
import fcntl
import os
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest

from consensus.storage import database, files
from consensus.supervisor import control_socket, launcher, ports, process_lifetime
from tests.supervisor.conftest import ROOT, is_process_alive, small_topology
from tests.waiting import until_blocking

PARENT_PROGRAM = """
import subprocess, sys, time
from consensus.supervisor import process_lifetime
process_lifetime._LIBC = None
for _ in range(2):
    child = subprocess.Popen(["sleep", "60"], preexec_fn=process_lifetime.make_die_with_parent_hook())
    print(child.pid, flush=True)
time.sleep(60)
"""
"""Starts two children and prints their PIDs.

Without ``_LIBC``, the kernel cannot be asked to kill the children when the parent dies. A helper process,
the *guardian*, does that instead.
"""


def test_children_exit_when_their_parent_is_killed() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", PARENT_PROGRAM], cwd=ROOT, stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdout is not None
        child_pids = [int(parent.stdout.readline()) for _ in range(2)]
        assert all(map(is_process_alive, child_pids))
        parent.kill()
    until_blocking(
        lambda: not any(map(is_process_alive, child_pids)), "the guardian has killed both children"
    )


@pytest.mark.long
async def test_bank_runs_without_a_fork_server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(process_lifetime, "_LIBC", None)
    monkeypatch.setattr(launcher, "CAN_ADOPT_ORPHANS", False)
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    async with launcher.LocalBank(small_topology(clusters=1, nodes=1), tmp_path) as bank:
        bank.restart(1)
        await bank.wait_ready()
    assert process_lifetime._guardian is not None
    process_lifetime._guardian.communicate()
    monkeypatch.setattr(process_lifetime, "_guardian", None)


def test_a_port_is_claimed_by_a_lock_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setattr(ports, "_claims", {})
    assert ports.claim(12_345) and ports.claim(12_345)
    saved_claims = dict(ports._claims)
    ports._claims.clear()  # act as another process, while the lock file stays locked
    assert not ports.claim(12_345), "the port is already claimed"
    saved_claims[12_345].close()
    assert ports.claim(12_345)


async def test_control_socket_works_with_a_long_path(tmp_path: Path) -> None:
    folder = tmp_path / ("a" * 100)
    folder.mkdir()
    path = folder / "supervisor.sock"
    server = await control_socket.serve(path, lambda request: request["op"])
    assert path.is_socket()
    assert await control_socket.ask(path, "status") == "status"
    server.close()


def test_sync_flushes_the_disk_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    full_sync = 51  # the value of F_FULLFSYNC on macOS
    fcntl_commands: list[int] = []
    monkeypatch.setattr(files, "_FULL_SYNC", full_sync)
    monkeypatch.setattr(files.Files, "_can_full_sync", True)
    monkeypatch.setattr(files.Files, "_can_write_and_sync", False)
    monkeypatch.setattr(fcntl, "fcntl", lambda fd, command: fcntl_commands.append(command))
    monkeypatch.setattr(os, "fsync", None)
    monkeypatch.setattr(files, "_fdatasync", None)
    disk = files.Files()
    fd = disk.open(tmp_path / "file")
    disk.write_durably(fd, b"one", 0)
    disk.sync(fd)
    disk.close(fd)
    disk.sync_folder(tmp_path)
    assert fcntl_commands == [full_sync] * 3


def test_a_folder_that_refuses_the_full_sync_does_not_take_it_from_files(tmp_path, monkeypatch) -> None:
    full, plain = Mock(side_effect=[OSError(errno.ENOTSUP, ""), 0]), Mock()
    monkeypatch.setattr(files.Files, "_can_full_sync", True)
    monkeypatch.setattr(fcntl, "fcntl", full)
    monkeypatch.setattr(os, "fsync", plain)
    disk = files.Files()
    disk.sync_folder(tmp_path)
    disk.sync(-1)
    assert (full.call_count, plain.call_count) == (2, 1)


def test_the_copy_to_the_standby_checkpoint_flushes_the_disk_cache(tmp_path, monkeypatch) -> None:
    path, copy, settings = tmp_path / "checkpoint.sqlite3", database._copy, []

    def note_and_copy(source, target, stopping):
        settings.append(target.execute("PRAGMA fullfsync").fetchone())
        copy(source, target, stopping)

    monkeypatch.setattr(database, "_copy", note_and_copy)
    with closing(database.connect(path)) as writer, closing(sqlite3.connect(path)) as reader:
        reader.executescript("BEGIN; SELECT * FROM sqlite_master")
        writer.execute("CREATE TABLE account AS SELECT zeroblob(100000)")
        database.limit_wal_size(writer, path, lambda: False)
    assert database.standby(path).exists() and settings == [(1,)]
