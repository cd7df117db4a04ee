"""How often, and how long, connections are dialled. With TLS, each attempt costs both ends a handshake."""

import asyncio
from unittest.mock import patch

from msgspec.structs import replace

from consensus.client.delivery.rerouting import ASK_AGAIN_S
from consensus.client.informant import Informant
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


def slow_connections():
    """Each takes ten seconds, as on a busy machine."""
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

    return patch.object(reconnect, "dial", slow_dial)


@on_virtual_bank(Setup(clusters=1))
async def test_a_connection_that_takes_ten_seconds_is_made_in_the_end(bank):
    """The nodes must wait that long too, for the handshake and the hello."""
    await bank.healthy()
    node = bank.topology.nodes[1]
    with slow_connections():
        async with Operator(node.host, node.port, SECRET) as operator:
            assert await operator.call("status", timeout_s=30)


@on_virtual_bank(Setup(clusters=1))
async def test_a_command_does_not_take_slow_nodes_for_dead_ones(bank):
    await bank.healthy()
    bank.kill(3)
    with slow_connections():
        async with bank.admin() as admin:
            await admin.follow()
            assert set(await admin.statuses()) == {1, 2}


@on_virtual_bank(Setup(clusters=1))
async def test_an_informant_that_is_asked_again_reaches_a_slow_node(bank):
    await bank.healthy()
    with slow_connections():
        async with (
            bank.admin() as admin,
            Informant(bank.topology.clusters[0], admin.operator, lambda _: True) as informant,
            asyncio.timeout(30),
        ):
            while (moves := await informant.moves([1])) is None:  # noqa: ASYNC110
                await asyncio.sleep(ASK_AGAIN_S)
    assert moves.epoch == 0
