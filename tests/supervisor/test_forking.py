"""Nodes that are created by the *fork server*, a process that imports the code once and forks for each node.

Such nodes must behave like ordinary child processes: they show their own command line, can be waited for,
and exit when their parent does.
"""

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
from tests.children import children_running
from tests.supervisor.conftest import IDLE_MAX_S, ROOT, SLOW_START_PROGRAM, is_process_alive, small_topology
from tests.waiting import until

pytestmark = pytest.mark.process


def find_fork_server() -> psutil.Process:
    """The fork server of the bank that runs in this process."""
    (pid,) = children_running("consensus.supervisor.forkserver")
    return psutil.Process(pid)


async def test_forked_node_is_our_child_and_shows_its_own_command_line(tmp_path: Path) -> None:
    async with LocalBank(small_topology(), tmp_path / "bank") as bank:
        # The nodes were spawned from the executor's threads, and must outlive those threads.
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
        server = find_fork_server()
    assert [child.exit_status for child in bank.children.values()] == [0, 0, -signal.SIGKILL]
    assert not server.is_running()


async def test_event_loop_keeps_running_while_the_fork_server_imports(tmp_path: Path) -> None:
    bank = LocalBank(small_topology(clusters=1, nodes=1), tmp_path / "bank")
    start_task = asyncio.create_task(bank.start())
    loop_iterations = 0
    while not bank.children and loop_iterations <= 100:
        assert not start_task.done()
        loop_iterations += 1
        await asyncio.sleep(0)
    await start_task
    await bank.stop()
    assert loop_iterations > 100


async def test_cancelled_start_leaves_no_node_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank = LocalBank(small_topology(), tmp_path / "bank")
    real_spawn = bank.spawn
    spawn_began, may_spawn = threading.Event(), threading.Event()

    def delayed_spawn(node: int) -> None:
        spawn_began.set()
        assert may_spawn.wait(30)
        real_spawn(node)

    monkeypatch.setattr(bank, "spawn", delayed_spawn)
    start_task = asyncio.create_task(bank.start())
    await asyncio.to_thread(spawn_began.wait)
    start_task.cancel()
    await asyncio.sleep(0)
    may_spawn.set()
    with pytest.raises(asyncio.CancelledError):
        await start_task
    await asyncio.get_running_loop().shutdown_default_executor()
    assert not children_running("consensus")


async def test_nodes_outlive_their_fork_server(tmp_path: Path) -> None:
    async with LocalBank(small_topology(), tmp_path / "bank") as bank:
        original_pids = [child.pid for child in bank.children.values()]
        server = find_fork_server()
        server.kill()
        server.wait(10)
        assert [child.pid for child in bank.children.values()] == original_pids
        bank.restart(2)
        await bank.wait_ready()
        assert bank.children[2].pid not in original_pids


async def test_import_error_of_a_node_is_reported(tmp_path: Path) -> None:
    (tmp_path / "uvloop.py").write_text("raise ImportError('built for another machine')")
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}
    with pytest.raises(StartError, match="built for another machine"):
        await LocalBank(small_topology(), tmp_path / "bank", environment=environment).start()


IMPORT_REAL_UVLOOP = """
import sys
sys.path.remove({folder!r})
del sys.modules["uvloop"]
import uvloop
"""
"""The end of a fake ``uvloop`` module, which replaces itself with the real one."""


async def test_fork_server_that_makes_progress_may_exceed_the_idle_timeout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(forking, "ANSWER_TIMEOUT_S", IDLE_MAX_S)
    folder = tmp_path / "slow"
    folder.mkdir()
    (folder / "uvloop.py").write_text(SLOW_START_PROGRAM + IMPORT_REAL_UVLOOP.format(folder=str(folder)))
    environment = {**os.environ, "PYTHONPATH": str(folder)}
    server = forking.ForkServer(environment, ROOT, tmp_path / "log")
    try:
        await server.ready()
    finally:
        server.close()


PARENT_PROGRAM = """
import asyncio, sys
from tests.supervisor.conftest import command_of, probe
from consensus.protocol import topology_file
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
"""Starts a bank, pauses one node, and prints the PIDs of all nodes.

If the last argument is "programs", the nodes are stand-ins (``stand_in.py``). Otherwise they are forks.
"""


@pytest.mark.parametrize("kind", ["programs", "forks"])
async def test_nodes_exit_with_their_parent_even_when_paused(tmp_path: Path, kind: str) -> None:
    config = tmp_path / "nodes.yaml"
    config.write_text(topology_file.dump(small_topology()))
    parent = subprocess.Popen(
        [sys.executable, "-c", PARENT_PROGRAM, str(config), str(tmp_path / "data"), kind],
        stdout=subprocess.PIPE,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        text=True,
    )
    try:
        assert parent.stdout is not None
        pids = [int(pid) for pid in (await asyncio.to_thread(parent.stdout.readline)).split()]
        assert len(pids) == 3
        assert all(is_process_alive(pid) for pid in pids)
    finally:
        parent.kill()
        parent.wait(10)
        parent.stdout.close()
    await until(lambda: not any(is_process_alive(pid) for pid in pids), "the nodes exit with their parent")
