"""Routes a Maelstrom run's messages between nodes, services and clients, with delays, loss and partitions."""

from __future__ import annotations

import asyncio
import itertools
import random
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

import msgspec

from consensus.node.faults import Faults
from consensus.protocol.faults import LinkFault

IN_FLIGHT_BYTES_MAX: Final = 64 << 20
"""Maximum bytes in flight to one receiver."""
CONSTANT, UNIFORM, EXPONENTIAL = "constant", "uniform", "exponential"


class MessageError(Exception):
    """A message cannot be delivered; the text says why."""


class Message(msgspec.Struct):
    """A line of standard input or output. ``id`` is assigned by the network."""

    src: str
    dest: str
    body: msgspec.Raw
    id: Any = None


class Head(msgspec.Struct):
    """The fields of a body that the network reads."""

    type: Any = None
    in_reply_to: Any = None


class Conditions(msgspec.Struct, frozen=True):
    """The network's mean delay in milliseconds, the delay's distribution, and the share of lost messages."""

    latency_ms: float = 0.0
    distribution: str = CONSTANT
    loss: float = 0.0

    def delay_s(self, rng: random.Random) -> float:
        mean_s = self.latency_ms / 1e3
        if self.distribution == UNIFORM:
            return rng.uniform(0, 2 * mean_s)
        if self.distribution == EXPONENTIAL and mean_s:
            return rng.expovariate(1 / mean_s)
        return mean_s


class Observer(Protocol):
    """Notified of each message, and of each link that is cut or healed."""

    def sent(self, message: Message, kind: str) -> None: ...

    def received(self, message: Message, kind: str) -> None: ...

    def lost(self, message: Message, kind: str, why: str) -> None: ...

    def cut(self, source: str, target: str) -> None: ...

    def healed(self, source: str, target: str) -> None: ...


class Network:
    """Routes messages by participant name.

    Losses and partitions affect only messages between nodes. Messages from or to a client are not delayed.

    Attributes:
        between_nodes: number of messages that nodes have sent to other nodes.
    """

    def __init__(
        self, nodes: Sequence[str], conditions: Conditions, rng: random.Random, observer: Observer | None
    ) -> None:
        self.between_nodes = 0
        self._node_indexes = {name: index for index, name in enumerate(nodes)}
        self._conditions = conditions
        self._rng = rng
        self._observer = observer
        self._receivers: dict[str, Callable[[Message], None]] = {}
        self._clients: set[str] = set()
        self._bytes_in_flight: dict[str, int] = {}
        self._message_ids = itertools.count()
        self._faults = {name: Faults() for name in nodes}
        self._held: dict[str, list[tuple[Message, str]]] = {name: [] for name in nodes}
        """Node-to-node messages held back because the receiver has not answered ``init`` yet."""
        self._cuts: set[tuple[str, str]] = set()
        self.partition([nodes])

    def join(self, name: str, receive: Callable[[Message], None], *, is_client: bool = False) -> None:
        self._receivers[name] = receive
        if is_client:
            self._clients.add(name)

    def partition(self, groups: Sequence[Sequence[str]]) -> None:
        """Allow messages only between nodes that share a group. One group of all nodes ends the partition."""
        connected = {(source, target) for group in groups for source in group for target in group}
        for source, target in itertools.permutations(self._node_indexes, 2):
            is_cut = (source, target) not in connected
            self._faults[source].set_link(
                self._node_indexes[target], LinkFault(cut=is_cut, loss=0 if is_cut else self._conditions.loss)
            )
            was_cut = (source, target) in self._cuts
            if is_cut and not was_cut:
                self._cuts.add((source, target))
                if self._observer is not None:
                    self._observer.cut(source, target)
            elif was_cut and not is_cut:
                self._cuts.remove((source, target))
                if self._observer is not None:
                    self._observer.healed(source, target)

    def send(self, message: Message) -> None:
        """Deliver a message now or later, or lose it.

        Raises:
            MessageError: the sender or receiver does not exist, or too much is in flight to the receiver.
            msgspec.MsgspecError: the body is not an object.
        """
        kind = str(msgspec.json.decode(message.body, type=Head).type)
        if message.dest not in self._receivers or message.src not in self._receivers:
            missing = message.src if message.dest in self._receivers else message.dest
            raise MessageError(f"there is no node {missing!r}, only {', '.join(self._node_indexes)}")
        message.id = next(self._message_ids)
        # Each of these is None if that end of the message is a client or a service.
        sender_faults, target_index = self._faults.get(message.src), self._node_indexes.get(message.dest)
        why_lost = ""
        if sender_faults is not None and target_index is not None and message.src != message.dest:
            self.between_nodes += 1
            why_lost, _ = sender_faults.decide(target_index, len(message.body))
        if self._observer is not None:
            if why_lost:
                self._observer.lost(message, kind, why_lost)
            else:
                self._observer.sent(message, kind)
        if why_lost:
            return
        involves_client = message.src in self._clients or message.dest in self._clients
        delay_s = 0.0 if involves_client else self._conditions.delay_s(self._rng)
        is_held = message.dest in self._held and sender_faults is not None and message.src != message.dest
        if not delay_s and not is_held:
            self._deliver(message, kind)
            return
        in_flight = self._bytes_in_flight.get(message.dest, 0) + len(message.body)
        if in_flight > IN_FLIGHT_BYTES_MAX:
            raise MessageError(
                f"{in_flight >> 20} MB are on their way to {message.dest}; send less at a time"
            )
        self._bytes_in_flight[message.dest] = in_flight
        if is_held:
            self._held[message.dest].append((message, kind))
            return
        asyncio.get_running_loop().call_later(delay_s, self._arrive, message, kind)

    def release(self, node: str) -> None:
        """Deliver the messages held until ``node`` answered ``init``, and stop holding new ones."""
        for message, kind in self._held.pop(node, []):
            self._arrive(message, kind)

    def _arrive(self, message: Message, kind: str) -> None:
        self._bytes_in_flight[message.dest] -= len(message.body)
        self._deliver(message, kind)

    def _deliver(self, message: Message, kind: str) -> None:
        if self._observer is not None:
            self._observer.received(message, kind)
        self._receivers[message.dest](message)
