"""Finding free ports, reporting busy ports, and recognizing the addresses of this machine."""

import contextlib
import random
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from consensus.supervisor import ports


def test_free_ports_are_distinct_and_can_be_listened_on() -> None:
    free_ports = ports.free_ports(20)
    assert len(set(free_ports)) == 20
    for port in free_ports:
        socket.create_server(("127.0.0.1", port)).close()


def test_free_ports_are_outside_the_ephemeral_range() -> None:
    range_file = Path("/proc/sys/net/ipv4/ip_local_port_range")
    lowest, highest = map(int, range_file.read_text().split())
    assert not [port for port in ports.free_ports(20) if lowest <= port <= highest]


@pytest.mark.skipif(sys.platform != "linux", reason="ports are claimed with Linux's abstract sockets")
def test_port_claimed_by_another_process_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    program = "from consensus.supervisor import ports; print(*ports.free_ports(1), flush=True); input()"
    with subprocess.Popen(
        [sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as other_process:
        assert other_process.stdout is not None
        claimed_port = int(other_process.stdout.readline())
        with socket.create_server(("127.0.0.1", 0)) as probe:
            unclaimed_port = probe.getsockname()[1]
        candidates = iter([claimed_port, unclaimed_port])
        monkeypatch.setattr(random, "choice", lambda _: next(candidates))
        assert ports.free_ports(1) == [unclaimed_port]
        other_process.communicate("")


def test_error_for_a_busy_port_names_the_port() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        with pytest.raises(
            ports.PortBusyError, match=f"port {port} on 127.0.0.1 cannot be used: another program"
        ):
            ports.require_free("127.0.0.1", port)
    ports.require_free("127.0.0.1", port)


def test_address_of_another_machine_is_not_local() -> None:
    assert ports.is_local("127.0.0.1")
    assert not ports.is_local("192.0.2.1")  # reserved for documentation by RFC 5737
    with pytest.raises(ports.PortBusyError, match="this machine has no such address"):
        ports.require_free("192.0.2.1", 9)


def test_further_ports_are_the_next_free_ones(monkeypatch) -> None:
    monkeypatch.setattr(ports, "_listen", lambda host, port: contextlib.nullcontext())
    monkeypatch.setattr(ports, "_claims", {})
    monkeypatch.setattr(ports, "claim", lambda port: port != 7105)
    assert ports.free_ports(3, beside={7101, 7102, 7103, 20_000}) == [7104, 7106, 7107]
