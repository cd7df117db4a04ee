"""``paxos-bank site`` listens where the URL in the topology can be reached."""

import os
import socket
from pathlib import Path
from typing import Any

import pytest
from django.core.management import call_command

from consensus.net import sockets
from consensus.protocol import topology_file
from consensus.protocol.topology_hosts import generate_hosts


@pytest.mark.parametrize(
    ("name", "address", "options", "expected"),
    [
        ("bank1", "127.0.1.1", [], "0.0.0.0"),
        ("bank1", "127.0.1.1", ["--host", "bank1"], "bank1"),
        ("bank1", "192.0.2.1", [], "bank1"),
        ("localhost", "127.0.0.1", [], "localhost"),
        ("127.0.0.2", "127.0.0.2", [], "127.0.0.2"),
    ],
)
def test_own_name_on_loopback_means_all_interfaces(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    name: str,
    address: str,
    options: list[str],
    expected: str,
) -> None:
    path = tmp_path / "nodes.yaml"
    path.write_text(topology_file.dump(generate_hosts([name], sites=[f"http://{name}:8100"], tls="")))
    commands: list[list[str]] = []

    def record_command(_: str, command: list[str]) -> None:
        commands.append(command)
        raise SystemExit(0)

    def resolve(*_: Any, **__: Any) -> Any:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, 0))]

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "environ", {"PAXOS_BANK_SECRET": "the-secret"})
    monkeypatch.setattr(os, "execv", record_command)
    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.setattr(sockets, "is_local", lambda _: True)
    with pytest.raises(SystemExit):
        call_command("site", "--topology", path, *options)
    assert commands[0][-4:] == ["--host", expected, "--port", "8100"]
    assert name in os.environ["PAXOS_BANK_HOSTS"].split(",")


def test_site_starts_on_loopback_while_its_address_is_missing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "nodes.yaml"
    path.write_text(topology_file.dump(generate_hosts(["bank1"], sites=["http://bank1:8100"], tls="")))
    commands: list[list[str]] = []
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(os, "environ", {"PAXOS_BANK_SECRET": "the-secret"})
    monkeypatch.setattr(os, "execv", lambda _, command: commands.append(command))
    monkeypatch.setattr(sockets, "is_local", lambda _: False)
    with pytest.raises(SystemExit):
        call_command("site", "--topology", path)
    assert commands[0][-6:] == ["--host", "127.0.0.1", "--port", "8000", "--later", "bank1:8100"]

    with pytest.raises(SystemExit):
        call_command("site", "--topology", path, "--host", "127.0.0.1")  # as behind a proxy
    assert commands[1][-4:] == ["--host", "127.0.0.1", "--port", "8000"]
