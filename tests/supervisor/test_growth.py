"""The supervisor adds a cluster: what it refuses, and how it gets over an interruption. There is no site."""

import asyncio
import errno
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from consensus.cli import init as init_command
from consensus.client.admin_client import AdminClient
from consensus.protocol import topology_file
from consensus.protocol.topology import Topology
from consensus.protocol.topology_hosts import generate_hosts, with_new_cluster
from consensus.supervisor import (
    added_clusters,
    capacity,
    choice,
    control_socket,
    experiment_lock,
    growth,
    ports,
)
from consensus.supervisor.added_clusters import AddedCluster
from consensus.supervisor.control_socket import ControlError
from consensus.supervisor.folder import DataFolder, FolderError
from consensus.supervisor.launcher import LocalBank
from consensus.supervisor.supervisor import Supervisor
from tests.process.small_bank import small_topology
from tests.waiting import until

WAIT_S = 120.0


def refusal_for(topology: Topology, folder: Path) -> str:
    return Supervisor(LocalBank(topology, folder)).status()["growth"]["refusal"]


def test_a_bank_grows_up_to_the_limit_of_nodes(tmp_path: Path) -> None:
    assert refusal_for(topology_file.generate(clusters=9, nodes=3), tmp_path) == ""
    refusal = refusal_for(topology_file.generate(clusters=10, nodes=3), tmp_path)
    assert "33 nodes" in refusal and "only to 30" in refusal


def test_a_bank_on_several_hosts_is_told_the_commands(tmp_path: Path) -> None:
    refusal = refusal_for(generate_hosts(["a.example", "b.example", "c.example"], tls=""), tmp_path)
    assert all(f"paxos-bank {command} --topology" in refusal for command in ("grow", "init"))


@pytest.mark.process
async def test_a_bank_from_a_users_file_says_how_to_make_it_resizable(tmp_path: Path) -> None:
    topology, folder = small_topology(1, 1, 10, 10), DataFolder(tmp_path / "bank")
    supervisor = Supervisor(LocalBank(topology, folder.path), topology_file=tmp_path / "mine.yaml")
    await supervisor.start()
    try:
        with pytest.raises(ControlError, match=r"mine\.yaml.*start it without --topology") as refusal:
            await control_socket.ask(folder.socket_path, "resize", cluster=1, size=3)
        assert supervisor.status()["growth"]["no_resizing"] in str(refusal.value)
    finally:
        await supervisor.stop()
    again = choice.choose(folder, None, choice.Sizes())
    assert again.accounts == topology.accounts
    assert Supervisor(LocalBank(again, folder.path)).status()["growth"]["no_resizing"] == ""


def folder_of_grown_bank(path: Path) -> DataFolder:
    folder, small = DataFolder(path), small_topology(2, 1, 10, 10)
    folder.store_topology(small)
    folder.add_created(1)
    added_clusters.store(folder, [AddedCluster(3, is_complete=True)])
    folder.store_topology(with_new_cluster(small, ["127.0.0.1"]))
    return folder


def test_the_first_and_the_present_number_of_clusters_start_a_grown_bank(tmp_path: Path) -> None:
    folder = folder_of_grown_bank(tmp_path)
    for clusters in (2, 3, None):
        assert len(choice.choose(folder, None, choice.Sizes(clusters, nodes=1)).clusters) == 3
    with pytest.raises(FolderError, match="--clusters"):
        choice.choose(folder, None, choice.Sizes(clusters=1))


def test_a_number_of_clusters_from_between_two_addings_starts_the_bank(tmp_path: Path) -> None:
    folder = folder_of_grown_bank(tmp_path)
    added_clusters.store(folder, [AddedCluster(cluster, is_complete=True) for cluster in (3, 4)])
    folder.store_topology(with_new_cluster(folder.stored_topology(), ["127.0.0.1"]))
    assert len(choice.choose(folder, None, choice.Sizes(clusters=3)).clusters) == 4


def test_a_grown_bank_does_not_start_with_its_earlier_topology(tmp_path: Path) -> None:
    with pytest.raises(FolderError, match="3 clusters"):
        folder_of_grown_bank(tmp_path).store_topology(small_topology(2, 1, 10, 10))


@pytest.mark.parametrize("text", ["", "[oops", '{"format": 2, "clusters": []}'])
def test_a_damaged_record_is_named(text: str, tmp_path: Path) -> None:
    folder = folder_of_grown_bank(tmp_path)
    (tmp_path / "added.json").write_text(text)
    with pytest.raises(FolderError, match=r"added\.json cannot be read"):
        choice.choose(folder, None, choice.Sizes(clusters=2))


# --- with real nodes -------------------------------------------------------------------------------


@asynccontextmanager
async def running(folder: Path, nodes: int = 1, lines: list[str] | None = None) -> AsyncIterator[Supervisor]:
    topology = DataFolder(folder).stored_topology() or small_topology(1, nodes, 10, 10)
    supervisor = Supervisor(LocalBank(topology, folder), report=None if lines is None else lines.append)
    await supervisor.start()
    try:
        await supervisor.bank.wait_ready()
        yield supervisor
    finally:
        await supervisor.stop()


async def begin(supervisor: Supervisor, key: str = "") -> int:
    return await control_socket.ask(supervisor.bank.folder.socket_path, "grow", key=key)


async def failure_at_end(supervisor: Supervisor) -> str:
    await until(lambda: not supervisor.status()["growth"]["step"], "the adding ends", WAIT_S)
    return supervisor.status()["growth"]["failure"]


@pytest.mark.process
async def test_a_refused_request_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async with running(tmp_path, nodes=2) as supervisor:
        bank = supervisor.bank
        before = bank.topology

        async def check_refusal(reason: str) -> None:
            with pytest.raises(ControlError, match=reason):
                await begin(supervisor, "k")
            assert bank.topology == bank.folder.stored_topology() == before
            assert supervisor.status()["growth"]["cluster"] == 0

        lock = experiment_lock.claim(tmp_path, {"what": "benchmark", "title": "Benchmark 7"})
        await check_refusal("Benchmark 7 uses the bank")
        lock.release()
        async with AdminClient(before, bank.secret) as admin:
            async with admin.exclusive("A backup"):
                await check_refusal("A backup")
        with monkeypatch.context() as patch:
            patch.setattr(capacity, "this_machine", lambda: capacity.Machine(2, 1 << 20))
            await check_refusal("120 MiB of memory")

        def fail_to_write(*_: object) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

        with monkeypatch.context() as patch:  # the record has the cluster by then, but the topology never
            patch.setattr("consensus.supervisor.folder.write_durably", fail_to_write)
            await check_refusal("the disk is full")
    async with running(tmp_path) as supervisor:
        assert supervisor.bank.topology == before
        assert (await begin(supervisor, "k"), await failure_at_end(supervisor)) == (2, "")


@pytest.mark.process
async def test_requests_at_one_time_and_repeated_keys_add_one_cluster(tmp_path: Path) -> None:
    async with running(tmp_path) as supervisor:
        assert await asyncio.gather(*(begin(supervisor, key) for key in ("a", "b", ""))) == [2, 2, 2]
        assert await failure_at_end(supervisor) == ""
        assert [await begin(supervisor, key) for key in "abc"] == [2, 2, 3]
        assert await begin(supervisor, "a") == 2
        assert await failure_at_end(supervisor) == ""
        statuses = await supervisor.bank.statuses()
        assert {(len(status["serving"]), status["role"]) for status in statuses.values()} == {(3, "leader")}
        assert len({status["bank"] for status in statuses.values()}) == 1


@pytest.mark.process
async def test_no_adding_begins_while_the_first_cluster_is_down(tmp_path: Path) -> None:
    async with running(tmp_path) as supervisor:
        supervisor.handle({"op": "kill", "node": 1})
        with pytest.raises(ControlError, match="cluster 1 is down"):
            await begin(supervisor)
        assert len(supervisor.bank.folder.stored_topology().clusters) == 1


@pytest.mark.process
@pytest.mark.deep
async def test_the_next_request_completes_an_adding_that_has_given_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(tmp_path) as supervisor:
        with monkeypatch.context() as patch:
            patch.setattr(growth, "WAIT_S", 0.5)
            await begin(supervisor)
            supervisor.handle({"op": "kill", "node": 1})
            assert "node 1 cannot take part" in await failure_at_end(supervisor)
        supervisor.handle({"op": "restart", "node": 1})
        assert (await begin(supervisor), await failure_at_end(supervisor)) == (2, "")
        statuses = await supervisor.bank.statuses()
        assert [status["serving"] for status in statuses.values()] == [[1, 2]] * 2
        assert not supervisor.bank.folder.stored_topology().init


@pytest.mark.process
async def test_a_grown_file_with_an_empty_folder_names_init(tmp_path: Path) -> None:
    grown, lines = with_new_cluster(small_topology(1, 1, 10, 10), ["127.0.0.1"]), []
    grown = topology_file.with_ports(grown, ports.free_ports(2))
    supervisor = Supervisor(LocalBank(grown, tmp_path), report=lines.append)
    await supervisor.start()
    try:
        assert lines[-1].endswith(f" init --topology {tmp_path / 'nodes.yaml'}`")
        assert await asyncio.to_thread(init_command.main, {"topology": tmp_path / "nodes.yaml"}) == 0
        await supervisor.bank.wait_ready()
    finally:
        await supervisor.stop()
