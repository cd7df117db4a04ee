"""The simulated network of a Maelstrom run, with delays, message loss and partitions."""

import asyncio
import itertools
import math
import random
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from consensus.node.faults import Faults
from consensus.protocol.faults import LinkFault

IN_FLIGHT_BYTES_MAX: Final = 64 << 20
CONSTANT, UNIFORM, EXPONENTIAL = "constant", "uniform", "exponential"
DELAYS: Final[dict[str, Callable[[random.Random, float], float]]] = {
    CONSTANT: lambda _, mean_s: mean_s,
    UNIFORM: lambda rng, mean_s: rng.uniform(0, 2 * mean_s),
    EXPONENTIAL: lambda rng, mean_s: mean_s and rng.expovariate(1 / mean_s),
}


class MessageError(Exception):
    """A message cannot be delivered; the text says why."""


class Message(msgspec.Struct):
    """One JSON line on a node's standard input or output. ``id`` is assigned by the network."""

    src: str
    dest: str
    body: msgspec.Raw
    id: Any = None


type OnMessage = Callable[[str, Message], None]
"""Called with ``send`` or ``recv``, and the message."""


class Head(msgspec.Struct):
    """The two fields of a message body that are decoded in transit. All other fields are skipped."""

    type: Any = None
    in_reply_to: Any = None


class Conditions(msgspec.Struct, frozen=True):
    latency_ms: float = 0.0
    distribution: str = CONSTANT
    loss: float = 0.0

    def delay_s(self, rng: random.Random) -> float:
        mean_s = self.latency_ms / 1e3
        return DELAYS[self.distribution](rng, mean_s)


class Observer:
    """Is told what happens to messages, links and nodes. This base class ignores it all."""

    def sent(self, message: Message, kind: str) -> None: ...

    def received(self, message: Message, kind: str) -> None: ...

    def lost(self, message: Message, kind: str, why: str) -> None: ...

    def link_changed(self, event_kind: str, source: str, target: str) -> None: ...

    def node_changed(self, event_kind: str, node: str) -> None: ...


class Network:
    """Routes messages by participant name.

    Losses and partitions affect only messages between nodes. Messages from or to a client are not delayed.
    """

    def __init__(
        self,
        nodes: Sequence[str],
        conditions: Conditions,
        rng: random.Random,
        observer: Observer,
        on_message: OnMessage = lambda event, message: None,
    ) -> None:
        self.inter_node_message_count = self.server_message_count = 0
        self.service_message_counts: Counter[str] = Counter()
        self._on_message = on_message
        self._down_nodes: set[str] = set()
        self._node_indexes = {name: index for index, name in enumerate(nodes)}
        self._conditions = conditions
        self._rng = rng
        self._observer = observer
        self._receivers: dict[str, Callable[[Message], None]] = {}
        self._client_names: set[str] = set()
        self._bytes_in_flight: dict[str, int] = {}
        self._message_ids = itertools.count()
        self._faults_by_sender = {name: Faults() for name in nodes}
        self._held_messages: dict[str, list[tuple[Message, str]]] = {name: [] for name in nodes}
        """Messages from other nodes wait here, with their types, until the receiver answers ``init``."""
        self._cut_links: set[tuple[str, str]] = set()
        self.partition([nodes])  # connect all nodes

    def join(self, name: str, receive: Callable[[Message], None], *, is_client: bool = False) -> None:
        self._receivers[name] = receive
        if is_client:
            self._client_names.add(name)
        if name in self._down_nodes:
            self._down_nodes.remove(name)
            self._held_messages[name] = []

    def leave(self, node: str) -> None:
        """Mark a killed node as down. Messages to it are lost until it joins the network again."""
        self._down_nodes.add(node)

    def partition(self, groups: Sequence[Sequence[str]]) -> None:
        """Allow messages only between nodes that share a group. One group of all nodes ends the partition."""
        connected_pairs = {(source, target) for group in groups for source in group for target in group}
        for source, target in itertools.permutations(self._node_indexes, 2):
            is_cut = (source, target) not in connected_pairs
            self._faults_by_sender[source].set_link(
                self._node_indexes[target], LinkFault(cut=is_cut, loss=0 if is_cut else self._conditions.loss)
            )
            if is_cut != ((source, target) in self._cut_links):
                self._cut_links ^= {(source, target)}
                self._observer.link_changed("link.cut" if is_cut else "link.heal", source, target)

    def send(self, message: Message) -> None:
        kind = str(msgspec.json.decode(message.body, type=Head).type)
        if message.dest not in self._receivers or message.src not in self._receivers:
            unknown_name = message.src if message.dest in self._receivers else message.dest
            raise MessageError(f"there is no node {unknown_name!r}, only {', '.join(self._node_indexes)}")
        message.id = next(self._message_ids)
        self._on_message("send", message)
        involves_client = message.src in self._client_names or message.dest in self._client_names
        if not involves_client:
            self.server_message_count += 1
            if message.dest not in self._node_indexes:
                self.service_message_counts[message.dest] += 1
        # Each of these is None if that end of the message is a client or a service.
        sender_faults = self._faults_by_sender.get(message.src)
        target_index = self._node_indexes.get(message.dest)
        why_lost = ""  # stays empty unless the message is lost
        if sender_faults is not None and target_index is not None and message.src != message.dest:
            self.inter_node_message_count += 1
            why_lost, _ = sender_faults.decide(target_index, len(message.body))
        if why_lost:
            self._observer.lost(message, kind, why_lost)
            return
        self._observer.sent(message, kind)
        delay_s = 0.0 if involves_client else self._conditions.delay_s(self._rng)
        if not delay_s and not self._must_hold(message):
            self._deliver(message, kind)
            return
        in_flight_bytes = self._bytes_in_flight.get(message.dest, 0) + len(message.body)
        if in_flight_bytes > IN_FLIGHT_BYTES_MAX:
            raise MessageError(
                f"{in_flight_bytes >> 20} MB are on their way to {message.dest}; send less at a time"
            )
        self._bytes_in_flight[message.dest] = in_flight_bytes
        if delay_s:
            asyncio.get_running_loop().call_later(delay_s, self._deliver_delayed, message, kind)
        else:
            self._deliver_delayed(message, kind)

    def _must_hold(self, message: Message) -> bool:
        return (
            message.dest in self._held_messages
            and message.src in self._node_indexes
            and message.src != message.dest
        )

    def release(self, node: str) -> None:
        """Deliver the messages that were held back for ``node``. Call this once it has answered ``init``."""
        for message, kind in self._held_messages.pop(node, []):
            self._deliver_delayed(message, kind)

    def _deliver_delayed(self, message: Message, kind: str) -> None:
        if self._must_hold(message):
            self._held_messages[message.dest].append((message, kind))
            return
        self._bytes_in_flight[message.dest] -= len(message.body)
        self._deliver(message, kind)

    def _deliver(self, message: Message, kind: str) -> None:
        if message.dest in self._down_nodes:
            self._observer.lost(message, kind, "down")
            return
        self._on_message("recv", message)
        self._observer.received(message, kind)
        self._receivers[message.dest](message)


type Neighbours = dict[str, list[str]]
"""The neighbours of each node. The ``broadcast`` workload suggests them in its ``topology`` message."""


def _build_neighbours(nodes: Sequence[str], are_linked: Callable[[int, int], bool]) -> Neighbours:
    """Each node's neighbours, according to ``are_linked``, which takes two indexes, the lower one first."""
    neighbours: Neighbours = {node: [] for node in nodes}
    for low, high in itertools.combinations(range(len(nodes)), 2):
        if are_linked(low, high):
            neighbours[nodes[low]].append(nodes[high])
            neighbours[nodes[high]].append(nodes[low])
    return neighbours


def grid(nodes: Sequence[str]) -> Neighbours:
    row_length = math.ceil(math.sqrt(len(nodes)))

    def are_linked(low: int, high: int) -> bool:
        is_below = high == low + row_length
        is_next_in_row = high == low + 1 and high % row_length != 0
        return is_below or is_next_in_row

    return _build_neighbours(nodes, are_linked)


def line(nodes: Sequence[str]) -> Neighbours:
    return _build_neighbours(nodes, lambda low, high: high == low + 1)


def total(nodes: Sequence[str]) -> Neighbours:
    return _build_neighbours(nodes, lambda low, high: True)


def tree(branches: int, nodes: Sequence[str]) -> Neighbours:
    """Arrange the nodes level by level, like a heap, in a tree with ``branches`` children per node."""
    return _build_neighbours(nodes, lambda low, high: (high - 1) // branches == low)


TOPOLOGIES: Final[dict[str, Callable[[Sequence[str]], Neighbours]]] = {
    "grid": grid,
    "line": line,
    "total": total,
    "tree": partial(tree, 2),
    "tree2": partial(tree, 2),
    "tree3": partial(tree, 3),
    "tree4": partial(tree, 4),
}
