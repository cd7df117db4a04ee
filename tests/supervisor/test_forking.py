"""Nodes that are forks are children like any other: named, waited for, and gone with their parent."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import psutil
import pytest

from consensus.protocol import topology_file
from consensus.supervisor import forking
from consensus.supervisor.launcher import LocalBank, StartError
from tests.supervisor.conftest import COMPUTE, IDLE_MAX_S, ROOT, lives, small_topology
from tests.waiting import until

pytestmark = pytest.mark.process


def fork_server() -> psutil.Process:
    """That of the bank that runs in this process."""
    (found,) = [
        child for child in psutil.Process().children() if "consensus.supervisor.forkserver" in child.cmdline()
    ]
    return found


async def test_a_node_is_our_child_and_known_by_its_command_line(tmp_path: Path) -> None:
    async with LocalBank(small_topology(), tmp_path / "bank") as bank:
        # They were asked for on other threads, and must not end with those.
        await asyncio.get_running_loop().shutdown_default_executor()
        for node, child in bank.children.items():
            assert child.running
            assert child.pid is not None
            process = psutil.Process(child.pid)
            assert process.ppid() == os.getpid()
            assert " ".join(process.cmdline()).strip() == " ".join(child.command)
            assert os.getsid(child.pid) == child.pid
            assert f'"node":{node}' in child.tail()
        bank.kill(3)
        assert bank.children[3].describe_exit() == "was ended by SIGKILL"
        server = fork_server()
    assert [child.exit_status for child in bank.children.values()] == [0, 0, -signal.SIGKILL]
    assert not server.is_running()


async def test_the_loop_goes_on_while_the_fork_server_imports(tmp_path: Path) -> None:
    bank = LocalBank(small_topology(1, 1), tmp_path / "bank")
    starting = asyncio.create_task(bank.start())
    turns = 0
    while not bank.children and turns <= 100:
        assert not starting.done()
        turns += 1
        await asyncio.sleep(0)
    await starting
    await bank.stop()
    assert turns > 100


async def test_a_start_that_is_broken_off_leaves_no_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank = LocalBank(small_topology(), tmp_path / "bank")
    spawn, began, go_on = bank.spawn, threading.Event(), threading.Event()

    def late(node: int) -> None:
        began.set()
        assert go_on.wait(30)
        spawn(node)

    monkeypatch.setattr(bank, "spawn", late)
    starting = asyncio.create_task(bank.start())
    await asyncio.to_thread(began.wait)
    starting.cancel()
    await asyncio.sleep(0)
    go_on.set()
    with pytest.raises(asyncio.CancelledError):
        await starting
    await asyncio.get_running_loop().shutdown_default_executor()
    assert not any("consensus" in " ".join(child.cmdline()) for child in psutil.Process().children())


async def test_nodes_outlive_their_fork_server(tmp_path: Path) -> None:
    async with LocalBank(small_topology(), tmp_path / "bank") as bank:
        before = [child.pid for child in bank.children.values()]
        server = fork_server()
        server.kill()
        server.wait(10)
        assert [child.pid for child in bank.children.values()] == before
        bank.restart(2)
        await bank.wait_ready()
        assert bank.children[2].pid not in before


async def test_a_node_that_cannot_import_says_why(tmp_path: Path) -> None:
    (tmp_path / "uvloop.py").write_text("raise ImportError('built for another machine')")
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    with pytest.raises(StartError, match="built for another machine"):
        await LocalBank(small_topology(), tmp_path / "bank", environment=environment).start()


SLOW_IMPORT = """
import sys
sys.path.remove({folder!r})
del sys.modules["uvloop"]
import uvloop
"""


async def test_a_fork_server_may_import_for_longer_than_it_may_be_idle(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forking, "ANSWER_TIMEOUT_S", IDLE_MAX_S)
    folder = tmp_path / "slow"
    folder.mkdir()
    (folder / "uvloop.py").write_text(COMPUTE + SLOW_IMPORT.format(folder=str(folder)))
    environment = {**os.environ, "PYTHONPATH": str(folder)}
    server = forking.ForkServer(environment, ROOT, tmp_path / "log")
    try:
        await server.ready()
    finally:
        server.close()


PARENT = """
import asyncio, sys
from tests.supervisor.conftest import command_of, probe
from consensus import topology_file
from consensus.supervisor.launcher import LocalBank

async def main():
    topology = topology_file.load(sys.argv[1])
    options = {"command": command_of(topology), "probe": probe} if sys.argv[3] == "programs" else {}
    bank = LocalBank(topology, sys.argv[2], **options)
    await bank.start()
    bank.pause(2)
    print(*(child.pid for child in bank.children.values()), flush=True)
    await asyncio.sleep(600)

asyncio.run(main())
"""


@pytest.mark.parametrize("kind", ["programs", "forks"])
async def test_workers_end_with_their_parent_even_paused_ones(tmp_path: Path, kind: str) -> None:
    config = tmp_path / "nodes.yaml"
    config.write_text(topology_file.dump(small_topology()))
    parent = subprocess.Popen(
        [sys.executable, "-c", PARENT, str(config), str(tmp_path / "data"), kind],
        stdout=subprocess.PIPE,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        text=True,
    )
    try:
        assert parent.stdout is not None
        pids = [int(pid) for pid in (await asyncio.to_thread(parent.stdout.readline)).split()]
        assert len(pids) == 3
        assert all(lives(pid) for pid in pids)
    finally:
        parent.kill()
        parent.wait(10)
        parent.stdout.close()
    await until(lambda: not any(lives(pid) for pid in pids), "the workers end with their parent")
