"""A node whose name stands for a loopback address on its own machine."""

from __future__ import annotations

from collections import Counter

import pytest

from consensus.net import sockets
from consensus.net.server import Server
from consensus.node import reachability
from consensus.protocol.topology import Cluster, Node, Topology
from tests.net.nodes import SECRET, Owner

DEBIAN = "127.0.1.1"
ELSEWHERE = "192.0.2.7"


async def listening(me: Node) -> Server:
    server = Server(me, Topology((Cluster(1, (me,), 1, 10),), 10), SECRET, Owner(), Counter(), 1 << 20)
    await server.start()
    return server


async def test_a_node_listens_where_it_is_told_to() -> None:
    alone = await listening(Node(1, DEBIAN, 0))
    assert alone.addresses == [DEBIAN]
    await alone.stop()
    server = await listening(Node(1, DEBIAN, 0, "0.0.0.0"))
    assert server.addresses == ["0.0.0.0"]
    assert server._server is not None
    (await sockets.connect("127.0.0.1", server._server.sockets[0].getsockname()[1])).close()
    await server.stop()


@pytest.mark.parametrize(
    ("listens_on", "hosts", "said"),
    [
        ([DEBIAN], ["node-1", "127.0.0.1", ELSEWHERE], True),
        (["::1", "127.0.0.1"], [ELSEWHERE], True),
        ([DEBIAN], ["node-1", "127.0.0.1", "::1"], False),
        (["0.0.0.0"], [ELSEWHERE], False),
        (["192.0.2.1", "127.0.0.1"], [ELSEWHERE], False),
    ],
)
async def test_a_node_that_others_cannot_reach_says_so(
    caplog: pytest.LogCaptureFixture, listens_on: list[str], hosts: list[str], said: bool
) -> None:
    await reachability.warn_if_unreachable(Node(1, "node-1", 7101), listens_on, hosts)
    assert ("node 1 listens on node-1, which is a loopback address" in caplog.text) is said
    assert (ELSEWHERE in caplog.text) is said


def test_a_plain_socket_beyond_this_machine_is_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    plain = Node(1, "bank1.example", 7101)
    assert not reachability.is_exposed(plain, ["127.0.0.1", "::1"])
    assert not reachability.is_exposed(Node(1, "bank1.example", 7101, tls="/tls"), ["0.0.0.0"])
    assert caplog.text == ""
    assert reachability.is_exposed(plain, ["0.0.0.0"])
    assert "node 1 listens on bank1.example without TLS: the shared secret" in caplog.text
