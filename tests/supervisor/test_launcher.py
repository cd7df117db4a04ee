"""``LocalBank`` starts, stops and signals the processes of nodes. Here, each node is a ``stand_in.py``."""

import json
import os
import shutil
import signal
import socket
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from consensus.protocol import topology_file
from consensus.supervisor.folder import FolderError
from consensus.supervisor.launcher import LocalBank, StartError
from consensus.supervisor.ports import PortBusyError
from tests.supervisor.conftest import is_process_alive, probe, small_topology
from tests.waiting import until

pytestmark = pytest.mark.process

type MakeBank = Callable[..., LocalBank]


async def fetch_role(bank: LocalBank, node: int) -> str:
    status = await probe(bank.topology.nodes[node], "")
    return str(status["role"])


async def test_start_prepares_the_folder_and_waits_for_a_leader(make_bank: MakeBank) -> None:
    messages: list[str] = []
    bank = make_bank(small_topology(clusters=2, nodes=3), progress=messages.append)
    async with bank:
        statuses = await bank.statuses()
        assert {node: status["role"] for node, status in statuses.items()} == {
            1: "leader", 2: "follower", 3: "follower", 4: "leader", 5: "follower", 6: "follower",
        }  # fmt: skip
        assert {status["secret"] for status in statuses.values()} == {bank.secret}
        assert topology_file.load(bank.data_dir / "nodes.yaml") == bank.topology
        assert json.loads((bank.data_dir / "created.json").read_text()) == {"nodes": [1, 2, 3, 4, 5, 6]}
        assert stat.S_IMODE((bank.data_dir / "secret").stat().st_mode) == 0o600
        assert "a first line" in (bank.data_dir / "logs" / "node-1.log").read_text()
        assert messages[0] == "starting 6 nodes"
        pids = [child.pid for child in bank.children.values()]
    assert not any(is_process_alive(pid) for pid in pids if pid)
    assert all(child.exit_status == -signal.SIGTERM for child in bank.children.values())


async def test_secret_and_list_of_created_nodes_survive_a_restart(make_bank: MakeBank) -> None:
    topology = small_topology()
    async with make_bank(topology) as bank:
        secret = bank.secret
        assert "--bootstrap" in bank.children[1].command
    async with make_bank(topology) as bank:
        assert bank.secret == secret
        assert "--bootstrap" not in bank.children[1].command


async def test_node_that_lost_its_folder_restarts_as_a_learner(make_bank: MakeBank) -> None:
    topology = small_topology()
    async with make_bank(topology) as bank:
        folder = bank.data_dir / "node-2"
    shutil.rmtree(folder)
    async with make_bank(topology) as bank:
        assert await fetch_role(bank, 2) == "learner"
        assert await fetch_role(bank, 1) == "leader"


async def test_kill_restart_pause_resume(bank: LocalBank) -> None:
    original_pid = bank.children[2].pid
    bank.kill(2)
    assert bank.children[2].pid is None
    assert bank.children[2].exit_status == -signal.SIGKILL
    with pytest.raises(OSError):  # noqa: PT011  (any error from a closed port)
        await fetch_role(bank, 2)
    bank.restart(2)
    await bank.wait_ready()
    assert bank.children[2].pid not in (None, original_pid)
    bank.pause(2)
    assert bank.children[2].paused
    assert set(await bank.statuses([1, 3])) == {1, 3}
    await bank.wait_ready()  # does not wait for the paused node
    bank.resume(2)
    assert await fetch_role(bank, 2) == "follower"


async def test_restart_of_a_running_node_replaces_its_process(bank: LocalBank) -> None:
    original_pid = bank.children[3].pid
    bank.restart(3)
    await bank.wait_ready()
    assert bank.children[3].pid != original_pid
    assert original_pid is not None
    assert not is_process_alive(original_pid)


async def test_stop_kills_nodes_that_are_paused_or_ignore_sigterm(make_bank: MakeBank) -> None:
    bank = make_bank(mode="stubborn")
    await bank.start()
    pids = [child.pid for child in bank.children.values()]
    bank.pause(1)
    await bank.stop(timeout_s=0.2)
    assert not any(is_process_alive(pid) for pid in pids if pid)
    assert {child.exit_status for child in bank.children.values()} == {-signal.SIGKILL}


async def test_error_for_an_unknown_node_lists_the_known_nodes(bank: LocalBank) -> None:
    with pytest.raises(KeyError, match=r"node 9 was not started here; there are \[1, 2, 3\]"):
        bank.kill(9)


async def test_node_that_exits_during_startup_is_reported_with_its_log(make_bank: MakeBank) -> None:
    bank = make_bank(mode="refuse")
    with pytest.raises(StartError) as error_info:
        await bank.start()
    assert "stopped with status 2" in str(error_info.value)
    assert str(error_info.value).endswith("a first line\ntimings.heartbeat_ms: not to my taste")
    assert not any(child.running for child in bank.children.values())


async def test_node_that_exits_before_the_wait_begins_is_reported_too(
    make_bank: MakeBank, monkeypatch: pytest.MonkeyPatch
) -> None:
    bank = make_bank(mode="refuse")
    spawn_all = bank.spawn_all

    async def spawn_and_wait_for_exits() -> None:
        await spawn_all()
        await until(lambda: not any(child.running for child in bank.children.values()))

    monkeypatch.setattr(bank, "spawn_all", spawn_and_wait_for_exits)
    with pytest.raises(StartError, match="stopped with status 2"):
        await bank.start(timeout_s=0.5)


async def test_cluster_without_a_leader_is_reported(make_bank: MakeBank) -> None:
    bank = make_bank(mode="headless")
    with pytest.raises(StartError, match=r"no leader in cluster 1; see .*logs"):
        await bank.start(timeout_s=1.0)
    assert not any(child.running for child in bank.children.values())


async def test_busy_port_is_reported_before_any_node_starts(make_bank: MakeBank) -> None:
    bank = make_bank()
    node = bank.topology.nodes[2]
    with socket.create_server((node.host, node.port)):
        with pytest.raises(PortBusyError, match=f"port {node.port} on 127.0.0.1 .*another program uses it"):
            await bank.start()
    assert not bank.children
    async with bank:  # the failed start has released the folder's lock
        assert bank.folder.running_pid() == os.getpid()
    assert bank.folder.running_pid() is None


async def test_second_bank_cannot_use_the_same_folder(make_bank: MakeBank, bank: LocalBank) -> None:
    with pytest.raises(FolderError, match=rf"is running already \(process {os.getpid()}\)"):
        await make_bank().start()
    assert all(child.running for child in bank.children.values())


async def test_existing_bank_refuses_other_sizes_but_accepts_other_ports(make_bank: MakeBank) -> None:
    async with make_bank(small_topology(clusters=1, nodes=3)):
        pass
    with pytest.raises(
        FolderError, match="was created as 1 clusters of 3 nodes with 30 accounts of 10, not 2 clusters"
    ):
        await make_bank(small_topology(clusters=2, nodes=3)).start()
    async with make_bank(small_topology(clusters=1, nodes=3)) as bank:  # only the ports differ
        assert topology_file.load(bank.data_dir / "nodes.yaml") == bank.topology


async def test_file_in_place_of_the_data_folder_gives_a_clear_error(
    make_bank: MakeBank, tmp_path: Path
) -> None:
    (tmp_path / "a bank").write_text("a file")
    with pytest.raises(
        FolderError, match=r"cannot be used: a (part of the path is a file|file has the name)"
    ):
        await make_bank().start()


async def test_damaged_list_of_created_nodes_aborts_the_start(make_bank: MakeBank) -> None:
    bank = make_bank()
    bank.data_dir.mkdir()
    (bank.data_dir / "created.json").write_text("[oops")
    with pytest.raises(FolderError, match=r"created\.json is damaged"):
        await bank.start()
