"""The network between nodes: who gets which message, and when."""

from __future__ import annotations

import random

import msgspec
import pytest

from consensus.course.maelstrom import network as networks
from consensus.course.maelstrom.network import Conditions, Message, MessageError, Network
from tests.waiting import until

NODES = ["n0", "n1", "n2"]


class Arrivals:
    """A network whose participants note what arrives."""

    def __init__(self, conditions: Conditions = Conditions(), *, are_ready: bool = True) -> None:  # noqa: B008
        self.got: list[tuple[str, str]] = []
        self.network = Network(NODES, conditions, random.Random(1), None)
        for name in (*NODES, "lin-kv", "c1"):
            self.network.join(name, self._note, is_client=name == "c1")
        for name in NODES if are_ready else []:
            self.network.release(name)

    def _note(self, message: Message) -> None:
        self.got.append((message.src, message.dest))

    def send(self, src: str, dest: str, body: bytes = b'{"type":"x"}') -> None:
        self.network.send(Message(src, dest, msgspec.Raw(body)))

    def all_links(self) -> set[tuple[str, str]]:
        self.got.clear()
        for src in NODES:
            for dest in NODES:
                self.send(src, dest)
        return set(self.got)


async def test_a_partition_cuts_nodes_but_no_client_or_service() -> None:
    arrivals = Arrivals()
    whole = arrivals.all_links()
    assert len(whole) == 9
    arrivals.network.partition([["n0"], ["n1", "n2"]])
    assert whole - arrivals.all_links() == {("n0", "n1"), ("n1", "n0"), ("n0", "n2"), ("n2", "n0")}
    for end in ("c1", "lin-kv"):
        arrivals.send(end, "n0")
        arrivals.send("n0", end)
        assert arrivals.got[-2:] == [(end, "n0"), ("n0", end)]
    arrivals.network.partition([NODES])
    assert arrivals.all_links() == whole


async def test_lost_messages_are_those_between_nodes() -> None:
    arrivals = Arrivals(Conditions(loss=1.0))
    assert arrivals.all_links() == {(name, name) for name in NODES}
    arrivals.send("c1", "n0")
    assert arrivals.got[-1] == ("c1", "n0")


async def test_delays_concern_nodes_and_services() -> None:
    arrivals = Arrivals(Conditions(latency_ms=20))
    arrivals.send("n0", "n1")
    arrivals.send("n0", "lin-kv")
    arrivals.send("c1", "n0")
    assert arrivals.got == [("c1", "n0")]
    await until(lambda: len(arrivals.got) == 3)


async def test_other_nodes_reach_a_node_once_it_has_its_name() -> None:
    arrivals = Arrivals(are_ready=False)
    for src in ("n0", "lin-kv", "c1"):
        arrivals.send(src, "n1")
    assert arrivals.got == [("lin-kv", "n1"), ("c1", "n1")]
    arrivals.network.release("n1")
    assert arrivals.got[2:] == [("n0", "n1")]


async def test_what_is_under_way_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(networks, "IN_FLIGHT_BYTES_MAX", 100)
    arrivals = Arrivals(Conditions(latency_ms=60_000))
    for _ in range(8):  # of 12 bytes
        arrivals.send("n0", "n1")
    with pytest.raises(MessageError, match="on their way to n1"):
        arrivals.send("n0", "n1")
    with pytest.raises(MessageError, match="there is no node 'n7'"):
        arrivals.send("n0", "n7")
    with pytest.raises(msgspec.MsgspecError):
        arrivals.send("n0", "n1", b"[]")
