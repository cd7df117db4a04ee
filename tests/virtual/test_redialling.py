"""How often nodes dial a peer that refuses them. With TLS, each attempt costs both ends a handshake."""

import asyncio

from msgspec.structs import replace

from consensus.net.reconnect import REFUSED_WAIT_S
from tests.virtual.bank import Setup, on_virtual_bank, until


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
