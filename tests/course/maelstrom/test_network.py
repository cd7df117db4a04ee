"""The simulated network of ``manage.py maelstrom``: which messages it delivers, and when.

It connects the nodes under test (n0 to n2), a key-value service (lin-kv) and a client (c1).
"""

import random

import msgspec
import pytest

from consensus.course.maelstrom import network as network_module
from consensus.course.maelstrom.network import Conditions, Message, MessageError, Network, Observer
from tests.waiting import until

NODES = ["n0", "n1", "n2"]


class Harness:
    """A network, and a list of the (source, destination) pairs of the messages that it has delivered."""

    def __init__(self, conditions: Conditions = Conditions(), *, are_nodes_initialized: bool = True) -> None:  # noqa: B008
        self.deliveries: list[tuple[str, str]] = []
        self.network = Network(NODES, conditions, random.Random(1), Observer())
        for name in (*NODES, "lin-kv", "c1"):
            self.network.join(name, self._record_delivery, is_client=name == "c1")
        for name in NODES if are_nodes_initialized else []:
            self.network.release(name)

    def _record_delivery(self, message: Message) -> None:
        self.deliveries.append((message.src, message.dest))

    def send(self, src: str, dest: str, body: bytes = b'{"type":"x"}') -> None:
        self.network.send(Message(src, dest, msgspec.Raw(body)))

    def probe_links(self) -> set[tuple[str, str]]:
        """Send a message from every node to every node, and return the pairs that were delivered."""
        self.deliveries.clear()
        for src in NODES:
            for dest in NODES:
                self.send(src, dest)
        return set(self.deliveries)


async def test_partition_separates_nodes_but_not_clients_or_services() -> None:
    harness = Harness()
    all_links = harness.probe_links()
    assert len(all_links) == 9
    harness.network.partition([["n0"], ["n1", "n2"]])
    assert all_links - harness.probe_links() == {("n0", "n1"), ("n1", "n0"), ("n0", "n2"), ("n2", "n0")}
    for non_node in ("c1", "lin-kv"):
        harness.send(non_node, "n0")
        harness.send("n0", non_node)
        assert harness.deliveries[-2:] == [(non_node, "n0"), ("n0", non_node)]
    harness.network.partition([NODES])
    assert harness.probe_links() == all_links


async def test_only_messages_between_different_nodes_are_lost() -> None:
    harness = Harness(Conditions(loss=1.0))
    assert harness.probe_links() == {(name, name) for name in NODES}
    harness.send("c1", "n0")
    assert harness.deliveries[-1] == ("c1", "n0")


async def test_latency_applies_to_nodes_and_services_but_not_clients() -> None:
    harness = Harness(Conditions(latency_ms=20))
    harness.send("n0", "n1")
    harness.send("n0", "lin-kv")
    harness.send("c1", "n0")
    assert harness.deliveries == [("c1", "n0")]
    await until(lambda: len(harness.deliveries) == 3)


async def test_messages_from_other_nodes_are_held_until_a_node_is_initialized() -> None:
    harness = Harness(are_nodes_initialized=False)
    for src in ("n0", "lin-kv", "c1"):
        harness.send(src, "n1")
    assert harness.deliveries == [("lin-kv", "n1"), ("c1", "n1")]
    harness.network.release("n1")
    assert harness.deliveries[2:] == [("n0", "n1")]


async def test_killed_node_gets_nothing_until_it_is_initialized_again() -> None:
    harness = Harness()
    harness.network.leave("n1")
    harness.send("n0", "n1")
    harness.send("c1", "n1")
    harness.network.join("n1", harness._record_delivery)
    harness.send("n2", "n1")
    assert harness.deliveries == []
    harness.network.release("n1")
    assert harness.deliveries == [("n2", "n1")]


async def test_excess_bytes_in_flight_and_invalid_messages_are_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(network_module, "IN_FLIGHT_BYTES_MAX", 100)
    harness = Harness(Conditions(latency_ms=60_000))
    for _ in range(8):  # each body has 12 bytes, so a ninth exceeds the limit
        harness.send("n0", "n1")
    with pytest.raises(MessageError, match="on their way to n1"):
        harness.send("n0", "n1")
    with pytest.raises(MessageError, match="there is no node 'n7'"):
        harness.send("n0", "n7")
    with pytest.raises(msgspec.MsgspecError):
        harness.send("n0", "n1", b"[]")
