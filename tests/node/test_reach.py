"""Tests of the address that a node listens on, and of its warnings about that address.

A node warns if other hosts cannot reach it, or if they can reach it without TLS.
"""

from collections import Counter
from pathlib import Path

import pytest

from consensus.net import sockets
from consensus.net.server import Server
from consensus.node import __main__ as program
from consensus.node import reachability
from consensus.protocol import topology_file
from consensus.protocol.topology import Cluster, Node, Topology
from consensus.supervisor.ports import free_ports
from tests.net.nodes import SECRET, Owner

DEBIAN_LOOPBACK = "127.0.1.1"
"""The loopback address to which Debian resolves a machine's own name."""
REMOTE_ADDRESS = "192.0.2.7"


async def start_server(node: Node) -> Server:
    server = Server(node, Topology((Cluster(1, (node,), 1, 10),), 10), SECRET, Owner(), Counter(), 1 << 20)
    await server.start()
    return server


async def test_node_listens_on_its_host_unless_a_listen_address_is_given() -> None:
    loopback_server = await start_server(Node(1, DEBIAN_LOOPBACK, 0))
    assert loopback_server.addresses == [DEBIAN_LOOPBACK]
    await loopback_server.stop()
    server = await start_server(Node(1, DEBIAN_LOOPBACK, 0, listen="0.0.0.0"))
    assert server.addresses == ["0.0.0.0"]
    assert server._server is not None
    (await sockets.connect("127.0.0.1", server._server.sockets[0].getsockname()[1])).close()
    await server.stop()


@pytest.mark.skipif(not sockets.is_local("::1"), reason="needs IPv6")
async def test_node_listens_on_both_families_if_told_to(tmp_path: Path) -> None:
    path, [port] = tmp_path / "nodes.yaml", free_ports(1)
    path.write_text(topology_file.dump(topology_file.with_ports(topology_file.generate(1, 1, 9, 9), [port])))
    (tmp_path / "secret").write_text(SECRET)
    arguments = program._parse_arguments(["--node", "1", "--topology", str(path), "--listen", "*"])
    topology, *_ = program._load_configuration(arguments)
    server = await start_server(topology.nodes[1])
    for address in ("127.0.0.1", "::1"):
        (await sockets.connect(address, port)).close()
    await server.stop()


@pytest.mark.parametrize(
    ("listens_on", "hosts", "should_warn"),
    [
        ([DEBIAN_LOOPBACK], ["node-1", "127.0.0.1", REMOTE_ADDRESS], True),
        (["::1", "127.0.0.1"], [REMOTE_ADDRESS], True),
        ([DEBIAN_LOOPBACK], ["node-1", "127.0.0.1", "::1"], False),
        (["0.0.0.0"], [REMOTE_ADDRESS], False),
        (["192.0.2.1", "127.0.0.1"], [REMOTE_ADDRESS], False),
    ],
)
async def test_node_warns_if_remote_hosts_cannot_reach_it(
    caplog: pytest.LogCaptureFixture, listens_on: list[str], hosts: list[str], should_warn: bool
) -> None:
    await reachability.warn_if_unreachable(Node(1, "node-1", 7101), listens_on, hosts)
    assert ("node 1 listens on node-1, which is a loopback address" in caplog.text) is should_warn
    assert (REMOTE_ADDRESS in caplog.text) is should_warn


def test_node_warns_if_it_is_reachable_from_other_machines_without_tls(
    caplog: pytest.LogCaptureFixture,
) -> None:
    node_without_tls = Node(1, "bank1.example", 7101)
    assert not reachability.is_exposed(node_without_tls, ["127.0.0.1", "::1"])
    assert not reachability.is_exposed(Node(1, "bank1.example", 7101, tls="/tls"), ["0.0.0.0"])
    assert caplog.text == ""
    assert reachability.is_exposed(node_without_tls, ["0.0.0.0"])
    assert "node 1 listens on bank1.example without TLS: the shared secret" in caplog.text
