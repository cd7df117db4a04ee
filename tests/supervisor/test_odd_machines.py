"""Supervising processes when SIGCHLD is ignored, a system call is missing, or a disk is full or hangs."""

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
from consensus.supervisor.supervisor import SupervisedProcess, Supervisor
from tests.supervisor.conftest import ROOT, is_process_alive, small_topology
from tests.waiting import until

pytestmark = pytest.mark.process


@pytest.fixture
def sigchld_ignored() -> Iterator[None]:
    previous_handler = signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    yield
    signal.signal(signal.SIGCHLD, previous_handler)


@pytest.fixture
def no_pidfd(monkeypatch: pytest.MonkeyPatch) -> None:
    def unsupported_pidfd_open(pid: int) -> int:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))

    monkeypatch.setattr(os, "pidfd_open", unsupported_pidfd_open, raising=False)


async def kill_node_and_await_restart(data_dir: Path) -> tuple[int | None, list[str]]:
    """Start a bank with one node, kill the node, wait for its restart, and kill it again.

    Returns the exit status after the second kill, and the supervisor's messages about restarts.
    """
    messages: list[str] = []
    supervisor = Supervisor(LocalBank(small_topology(clusters=1, nodes=1), data_dir), report=messages.append)
    await supervisor.start()
    supervised = supervisor.processes[1]
    assert supervised.child.pid is not None
    os.kill(supervised.child.pid, signal.SIGKILL)
    await until(lambda: supervised.restarts == 1 and supervised.child.running, "the node runs again")
    assert supervisor.status()["nodes"]["1"]["state"] == "running"
    supervised.kill()
    exit_status = supervised.child.exit_status
    await supervisor.stop()
    return exit_status, [line for line in messages if "starting it again" in line]


@pytest.mark.parametrize("oddity", ["sigchld_ignored", "no_pidfd"])
async def test_killed_node_is_restarted(tmp_path: Path, request: pytest.FixtureRequest, oddity: str) -> None:
    request.getfixturevalue(oddity)
    exit_status, restart_messages = await kill_node_and_await_restart(tmp_path)
    assert exit_status == -signal.SIGKILL
    assert restart_messages[0].startswith("node-1 was ended by SIGKILL; starting it again in 0.25 s")


@pytest.mark.usefixtures("sigchld_ignored")
async def test_killed_node_is_restarted_by_a_supervisor_outside_the_main_thread(tmp_path: Path) -> None:
    """Only the main thread can change signal handlers, so SIGCHLD stays ignored here."""
    results: list[tuple[int | None, list[str]]] = []
    thread = threading.Thread(
        target=lambda: results.append(asyncio.run(kill_node_and_await_restart(tmp_path)))
    )
    thread.start()
    await asyncio.to_thread(thread.join)
    _exit_status, restart_messages = results[0]
    assert len(restart_messages) == 1


async def test_watcher_survives_a_failing_report_callback(tmp_path: Path) -> None:
    def failing_report(text: str) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    child = Child("node-1", ["/bin/false"], env={}, cwd=tmp_path, log_path=tmp_path / "log")
    supervised = SupervisedProcess(child, child.spawn, failing_report)
    watcher = asyncio.create_task(supervised.watch())
    await until(lambda: supervised.restarts == 2 or watcher.done(), "the process is restarted twice")
    assert not watcher.done()
    watcher.cancel()


async def test_process_runs_without_a_log_and_its_tail_explains_why(tmp_path: Path) -> None:
    log_path = tmp_path / "log"
    log_path.mkdir()
    child = Child("node-1", [sys.executable, "-c", "print('lost')"], env={}, cwd=tmp_path, log_path=log_path)
    child.spawn()
    assert await child.wait() == 0
    assert child.tail().startswith("no log: [Errno 21] Is a directory")


async def test_created_nodes_are_recorded_once_the_disk_has_room(
    make_bank: Callable[..., LocalBank], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The supervisor must record that each node has created its folder.

    Otherwise, a node that later loses its folder could bootstrap again and vote as if it were new.
    """
    messages: list[str] = []
    bank = make_bank(mode="headless")
    supervisor = Supervisor(bank, report=messages.append)
    await supervisor.start(timeout_s=0.0)
    real_record_created_nodes = bank.record_created_nodes
    is_disk_full = True

    def record_unless_disk_is_full() -> set[int]:
        if is_disk_full:
            raise FolderError("the disk is full")
        return real_record_created_nodes()

    monkeypatch.setattr(bank, "record_created_nodes", record_unless_disk_is_full)
    await until(lambda: "the disk is full" in messages, "the full disk is reported")
    is_disk_full = False
    await until(lambda: bank.folder.created_nodes() == {1, 2, 3}, "all folders are recorded")
    await supervisor.stop()
    assert messages.count("the disk is full") == 1


WARM_UP_PROGRAM = """
import asyncio
from consensus.redistribution import plans
from consensus.redistribution.partitioner import cache
cache.is_warm = lambda: False
asyncio.run(plans.warm())
"""
"""Starts the child process that compiles the partitioner, by pretending that no compiled code is cached."""


async def test_partitioner_compiler_exits_with_its_parent() -> None:
    parent = psutil.Popen([sys.executable, "-c", WARM_UP_PROGRAM], cwd=ROOT)
    try:
        await until(lambda: bool(parent.children()), "the compiler is spawned")
        (compiler,) = parent.children()
        await until(lambda: ".warm_up:" in compiler.cmdline()[-1], "the compiler runs")
    finally:
        parent.kill()
        parent.wait(10)
    await until(lambda: not is_process_alive(compiler.pid), "the compiler exits, too")


@pytest.mark.parametrize(
    ("log_lines", "expected_reason"),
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
async def test_exit_reason_is_taken_from_the_log(
    tmp_path: Path, log_lines: list[str], expected_reason: str
) -> None:
    program = f"import sys; print(*{log_lines!r}, sep='\\n'); sys.exit(3)"
    child = Child("node-1", [sys.executable, "-c", program], env={}, cwd=tmp_path, log_path=tmp_path / "log")
    supervised = SupervisedProcess(child, child.spawn, lambda _: None)
    watcher = asyncio.create_task(supervised.watch())
    await until(lambda: bool(supervised.reason), "the exit is noticed")
    watcher.cancel()
    assert child.exit_reason_from_log() == expected_reason
    exit_description = (
        f"stopped with status 3: {expected_reason}" if expected_reason else "stopped with status 3"
    )
    assert supervised.reason == f"{exit_description}; starting it again in 0.25 s"


class StuckProcess:
    """A fake process that is blocked on a disk, so that no signal can kill it."""

    pid = os.getpid()

    def poll(self) -> int | None:
        return None

    def wait(self, timeout: float) -> int:
        raise subprocess.TimeoutExpired("stuck", timeout)

    def send_signal(self, sig: int) -> None: ...


async def test_unkillable_process_does_not_block_kill_or_stop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process, "_KILL_WAIT_S", 0.1)
    log_path = tmp_path / "log"
    child = Child(
        "node-1", [], env={}, cwd=tmp_path, log_path=log_path, start=lambda child, log: StuckProcess()
    )
    child.spawn()
    with pytest.raises(TimeoutError, match=r"node-1 .* but still exists after 0.1 s: it waits for a disk"):
        child.kill()
    await child.stop(0.1)
    assert child.running


@pytest.mark.parametrize("turns", range(5))
async def test_watching_ends_when_it_is_cancelled_just_after_a_kill_in_a_back_off(tmp_path, turns):
    child = Child("node", [sys.executable, "-c", ""], env={}, cwd=tmp_path, log_path=tmp_path / "log")
    crashed = asyncio.Event()
    supervised = SupervisedProcess(child, child.spawn, lambda _: crashed.set())
    watching = asyncio.create_task(supervised.watch())
    await crashed.wait()
    supervised.kill()
    for _ in range(turns):
        await asyncio.sleep(0)
    watching.cancel()
    await asyncio.wait([watching], timeout=2)
    assert watching.cancelled()
