"""Processes are watched where signals are ignored, system calls are missing and disks are full."""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import psutil
import pytest

from consensus.supervisor import process
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.process import Child
from consensus.supervisor.supervised_process import SupervisedProcess
from consensus.supervisor.supervisor import Supervisor
from tests.supervisor.conftest import ROOT, lives, small_topology
from tests.waiting import until

pytestmark = pytest.mark.process


@pytest.fixture
def sigchld_ignored() -> Iterator[None]:
    before = signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    yield
    signal.signal(signal.SIGCHLD, before)


@pytest.fixture
def no_pidfd(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing(pid: int) -> int:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))

    monkeypatch.setattr(os, "pidfd_open", missing)


async def started_again_after_a_kill(data: Path) -> tuple[int | None, list[str]]:
    """Kill the one node of a bank; returns the status of its last end, and what was said of it."""
    told: list[str] = []
    supervisor = Supervisor(LocalBank(small_topology(1, 1), data), report=told.append)
    await supervisor.start()
    process = supervisor.processes[1]
    assert process.child.pid is not None
    os.kill(process.child.pid, signal.SIGKILL)
    await until(lambda: process.restarts == 1 and process.child.running, "the node runs again")
    assert supervisor.status()["nodes"]["1"]["state"] == "running"
    process.kill()
    status = process.child.exit_status
    await supervisor.stop()
    return status, [line for line in told if "starting it again" in line]


@pytest.mark.parametrize("oddity", ["sigchld_ignored", "no_pidfd"])
async def test_a_killed_node_is_started_again(
    tmp_path: Path, request: pytest.FixtureRequest, oddity: str
) -> None:
    request.getfixturevalue(oddity)
    status, told = await started_again_after_a_kill(tmp_path)
    assert status == -signal.SIGKILL
    assert told[0].startswith("node-1 was ended by SIGKILL; starting it again in 0.25 s")


@pytest.mark.usefixtures("sigchld_ignored")
async def test_a_bank_beside_the_main_thread_cannot_change_signals(tmp_path: Path) -> None:
    found: list[tuple[int | None, list[str]]] = []
    thread = threading.Thread(target=lambda: found.append(asyncio.run(started_again_after_a_kill(tmp_path))))
    thread.start()
    await asyncio.to_thread(thread.join)
    assert len(found[0][1]) == 1


async def test_a_line_that_cannot_be_delivered_ends_no_watcher(tmp_path: Path) -> None:
    def full(text: str) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    child = Child("node-1", ["/bin/false"], env={}, cwd=tmp_path, log_path=tmp_path / "log")
    process = SupervisedProcess(child, child.spawn, full)
    watcher = asyncio.create_task(process.watch())
    await until(lambda: process.restarts == 2 or watcher.done(), "it is started again twice")
    assert not watcher.done()
    watcher.cancel()


async def test_without_a_log_a_process_runs_and_its_end_says_why(tmp_path: Path) -> None:
    log_path = tmp_path / "log"
    log_path.mkdir()
    child = Child("node-1", [sys.executable, "-c", "print('lost')"], env={}, cwd=tmp_path, log_path=log_path)
    child.spawn()
    assert await child.wait() == 0
    assert child.tail().startswith("no log: [Errno 21] Is a directory")


async def test_folders_are_noted_once_the_disk_has_room(
    make_bank: Callable[..., LocalBank], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each node's folder must be noted, or the node may bootstrap after a loss and vote as if it were new."""
    told: list[str] = []
    bank = make_bank(mode="headless")
    supervisor = Supervisor(bank, report=told.append)
    await supervisor.start(timeout_s=0.0)
    note, full = bank.record_created_nodes, True

    def note_created() -> set[int]:
        if full:
            raise FolderError("the disk is full")
        return note()

    monkeypatch.setattr(bank, "record_created_nodes", note_created)
    await until(lambda: "the disk is full" in told, "it is said")
    full = False
    await until(lambda: bank.folder.created_nodes() == {1, 2, 3}, "all folders are noted")
    await supervisor.stop()
    assert told.count("the disk is full") == 1


WARMING = """
import asyncio
from consensus.redistribution import plans
from consensus.redistribution.partitioner import cache
cache.is_warm = lambda: False
asyncio.run(plans.warm())
"""


async def test_the_partitioners_compiler_ends_with_who_started_it() -> None:
    parent = psutil.Popen([sys.executable, "-c", WARMING], cwd=ROOT)
    try:
        await until(lambda: bool(parent.children()), "the compiler has begun")
        (compiler,) = parent.children()
        await until(lambda: compiler.cmdline()[-1:] == ["--warm"], "it runs")
    finally:
        parent.kill()
        parent.wait(10)
    await until(lambda: not lives(compiler.pid), "it ends, too")


@pytest.mark.parametrize(
    ("said", "words"),
    [
        (["the disk is full"], "the disk is full"),
        (
            ['{"level":"critical","event":"writing failed"}', '{"level":"info","event":"stopped"}'],
            "writing failed",
        ),
        (['{"level":"info","event":"serving"}'], ""),
        (["KeyError: 'x'", ""], "KeyError: 'x'"),
        ([], ""),
    ],
)
async def test_the_words_of_a_process_say_why_it_ended(tmp_path: Path, said: list[str], words: str) -> None:
    program = f"import sys; print(*{said!r}, sep='\\n'); sys.exit(3)"
    child = Child("node-1", [sys.executable, "-c", program], env={}, cwd=tmp_path, log_path=tmp_path / "log")
    process = SupervisedProcess(child, child.spawn, lambda _: None)
    watcher = asyncio.create_task(process.watch())
    await until(lambda: bool(process.reason), "its end is noticed")
    watcher.cancel()
    assert child.exit_reason_from_log() == words
    why = f"stopped with status 3: {words}" if words else "stopped with status 3"
    assert process.reason == f"{why}; starting it again in 0.25 s"


class Stuck:
    """A process that waits for a disk: no signal ends it."""

    pid = os.getpid()

    def poll(self) -> int | None:
        return None

    def wait(self, timeout: float) -> int:
        raise subprocess.TimeoutExpired("stuck", timeout)

    def send_signal(self, sig: int) -> None: ...


async def test_a_process_that_nothing_ends_holds_nobody_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process, "_KILL_WAIT_S", 0.1)
    log_path = tmp_path / "log"
    child = Child("node-1", [], env={}, cwd=tmp_path, log_path=log_path, start=lambda child, log: Stuck())
    child.spawn()
    with pytest.raises(TimeoutError, match=r"node-1 .* but still exists after 0.1 s: it waits for a disk"):
        child.kill()
    await child.stop(0.1)
    assert child.running
