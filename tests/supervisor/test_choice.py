"""How the topology of a starting bank is chosen, and the data folder's errors, PID file and secrets."""

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from consensus.protocol import topology_file
from consensus.supervisor import folder as folder_module
from consensus.supervisor import ports
from consensus.supervisor.choice import Sizes, choose
from consensus.supervisor.folder import DataFolder, FolderError


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[DataFolder]:
    data_folder = DataFolder(tmp_path / "bank")
    data_folder.open()
    yield data_folder
    data_folder.close()


def record_existing_bank(folder: DataFolder, topology: topology_file.Topology) -> None:
    """Make the folder look as if a bank with this topology had already run in it."""
    folder.store_topology(topology)
    folder.add_created(node=1)


def test_new_bank_gets_the_requested_sizes(folder: DataFolder) -> None:
    topology = choose(folder, None, Sizes(clusters=2, accounts=10))
    assert len(topology.clusters) == 2
    assert topology.accounts == 10
    assert len(topology.clusters[0].nodes) == 3


def test_new_bank_without_sizes_gets_the_default_topology(folder: DataFolder) -> None:
    topology = choose(folder, None, Sizes())
    assert (len(topology.nodes), topology.accounts) == (9, 9000)


def test_existing_bank_keeps_its_topology_and_refuses_other_sizes(folder: DataFolder) -> None:
    stored_topology = topology_file.with_ports(
        topology_file.generate(clusters=2, nodes=1, accounts=10, balance=5), ports.free_ports(2)
    )
    record_existing_bank(folder, stored_topology)
    assert choose(folder, None, Sizes()) == stored_topology
    assert choose(folder, None, Sizes(clusters=2, balance=5)) == stored_topology
    with pytest.raises(
        FolderError, match=r"--accounts: the bank in .* was created with 10, not 11; leave the option out"
    ):
        choose(folder, None, Sizes(accounts=11))


def test_topology_stored_by_a_failed_start_can_be_replaced(folder: DataFolder) -> None:
    folder.store_topology(topology_file.generate(clusters=2, nodes=1, accounts=10))
    folder.store_topology(choose(folder, None, Sizes(clusters=1, nodes=1, accounts=4)))
    assert len(folder.stored_topology().nodes) == 1


@pytest.mark.parametrize("has_failed_before", [False, True])
def test_a_users_file_in_a_new_folder_is_used_or_refused(folder: DataFolder, has_failed_before: bool) -> None:
    if has_failed_before:
        folder.store_topology(topology_file.generate())
    (port,) = ports.free_ports(1)
    own = topology_file.with_ports(topology_file.generate(clusters=1, nodes=1, accounts=7), [port])
    folder.topology_path.write_text(text := f"# mine\n{topology_file.dump(own)}")
    assert choose(folder, None, Sizes()) == choose(folder, None, Sizes(accounts=7)) == own
    folder.store_topology(own)
    with pytest.raises(FolderError, match=r"--accounts: .*nodes.yaml has 7, not 8"):
        choose(folder, None, Sizes(accounts=8))
    with pytest.raises(FolderError, match="another topology"):
        folder.store_topology(topology_file.generate())
    with socket.create_server(("127.0.0.1", port)), pytest.raises(ports.PortBusyError):
        choose(folder, None, Sizes())
    assert folder.topology_path.read_text() == text


def test_busy_ports_are_replaced_unless_a_config_file_names_them(folder: DataFolder, tmp_path: Path) -> None:
    stored_ports = ports.free_ports(3)
    busy_port = stored_ports[1]
    stored_topology = topology_file.with_ports(
        topology_file.generate(clusters=1, nodes=3, accounts=9), stored_ports
    )
    record_existing_bank(folder, stored_topology)
    config = tmp_path / "named.yaml"
    config.write_text(topology_file.dump(stored_topology))
    messages: list[str] = []
    with ExitStack() as stack:
        stack.enter_context(socket.create_server(("127.0.0.1", busy_port)))
        topology = choose(folder, None, Sizes(), messages.append)
        assert busy_port not in {node.port for node in topology.nodes.values()}
        with pytest.raises(ports.PortBusyError, match=str(busy_port)):
            choose(folder, config, Sizes())
    assert messages == [
        f"port {busy_port} on 127.0.0.1 cannot be used: another program uses it; the nodes use other ports"
    ]
    assert choose(folder, config, Sizes()) == stored_topology


def test_ports_claimed_by_another_starting_bank_are_avoided(
    folder: DataFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    stored_ports = ports.free_ports(3)
    busy_port = stored_ports[1]
    record_existing_bank(
        folder,
        topology_file.with_ports(topology_file.generate(clusters=1, nodes=3, accounts=9), stored_ports),
    )
    real_claim = ports.claim
    monkeypatch.setattr(ports, "claim", lambda port: port != busy_port and real_claim(port))
    messages: list[str] = []
    topology = choose(folder, None, Sizes(), messages.append)
    assert not {node.port for node in topology.nodes.values()} & set(stored_ports)
    assert messages == [
        f"port {busy_port} belongs to another bank that is starting; the nodes use other ports"
    ]


@pytest.mark.parametrize(
    ("error_number", "advice"),
    [
        (errno.ENOSPC, "the disk is full; free some space"),
        (errno.EROFS, "the file system is read-only; choose another"),
        (errno.EACCES, "this user may not write there; choose another"),
        (errno.EIO, "Input/output error; choose another"),
    ],
)
def test_file_system_errors_say_what_to_do(
    folder: DataFolder, monkeypatch: pytest.MonkeyPatch, error_number: int, advice: str
) -> None:
    def failing_fsync(*_: Any) -> None:
        raise OSError(error_number, os.strerror(error_number))

    monkeypatch.setattr(folder_module.os, "fsync", failing_fsync)
    with pytest.raises(FolderError, match=f"cannot be used: {advice}"):
        folder.secret()
    assert [path.name for path in folder.path.iterdir() if "secret" in path.name] == []


def test_stale_pid_file_is_ignored(folder: DataFolder) -> None:
    folder.close()
    folder.pid_path.write_text("1\n")  # process 1 is alive, but does not hold the folder's lock
    assert folder.running_pid() is None
    folder.open()
    assert folder.running_pid() == os.getpid()


def test_no_token_passes_for_an_option(folder: DataFolder, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("secrets.token_bytes", lambda count: b"\xf8" * count)  # "-" in URL-safe Base64
    assert folder.secret("token").isalnum()


def test_secrets_are_stable_and_differ_by_name(folder: DataFolder) -> None:
    assert folder.secret() == folder.secret()
    assert folder.secret() != folder.secret("token")
    assert len(folder.secret()) >= 40
    (folder.path / "token").write_text("\n")
    with pytest.raises(FolderError, match="token is empty; delete it, and a new one will be created"):
        folder.secret("token")
