"""How often, and how long, connections are dialled. With TLS, each attempt costs both ends a handshake."""

import asyncio
from unittest.mock import patch

from msgspec.structs import replace

from consensus.client.operator import Operator
from consensus.net import reconnect
from consensus.net.reconnect import REFUSED_WAIT_S
from tests.virtual.bank import SECRET, Setup, on_virtual_bank, until


@on_virtual_bank(Setup(clusters=1))
async def test_a_node_of_another_bank_is_dialled_rarely_but_not_given_up(bank):
    await until(lambda: all(node.label.bank for node in bank.nodes.values()))
    stranger = bank.nodes[3]
    own_label, counters = stranger.label, stranger._server._counters
    stranger.relabel(replace(own_label, bank="another"))
    await asyncio.sleep(2)
    before = counters["connections_refused"]
    await asyncio.sleep(5 * REFUSED_WAIT_S)
    by_each_peer = (counters["connections_refused"] - before) / 2
    assert 4 <= by_each_peer <= 10
    stranger.relabel(own_label)
    await bank.healthy()


@on_virtual_bank(Setup(clusters=1))
async def test_a_connection_that_takes_ten_seconds_is_made_in_the_end(bank):
    """As on a busy machine. The nodes must wait that long too, for the handshake and the hello."""
    await bank.healthy()
    real_dial = reconnect.dial

    async def slow_dial(host, port, secret, on_frame, on_lost, **options):
        has_returned = False
        wire = await real_dial(
            host, port, secret, on_frame, lambda reason: has_returned and on_lost(reason), **options
        )
        try:
            await asyncio.sleep(10)
        except asyncio.CancelledError:
            wire.abort("given up")
            raise
        has_returned = True
        return wire

    node = bank.topology.nodes[1]
    with patch.object(reconnect, "dial", slow_dial):
        async with Operator(node.host, node.port, SECRET) as operator:
            assert await operator.call("status", timeout_s=30)
