"""The simulated network. It loses, delays and duplicates messages, and cuts links.

It guarantees less than the TCP connections of real nodes: single messages are lost, reordered or duplicated,
and may arrive after their receiver has restarted. So protocol code that is correct on this network is also
correct on the real one.
"""

from collections.abc import Callable
from typing import Any, Final, NamedTuple

import msgspec

from consensus.protocol.codec import decode_frame, frame
from consensus.simulation.seeded_random import stream

type End = int
"""An endpoint of a link. A node is identified by its id, and client n by -n."""


class Profile(msgspec.Struct, frozen=True):
    """The network's behaviour without injected faults."""

    loss: float = 0.0
    duplicate: float = 0.0
    delay_min_us: int = 100
    delay_spread_us: int = 400
    tail: float = 0.0
    """Share of messages that take up to ``tail_us`` longer, which reorders them."""
    tail_us: int = 20_000


QUIET: Final = Profile()


class Link(msgspec.Struct):
    draw: Callable[[], float]
    """The link's random number generator. Every message consumes two numbers, even if it is lost."""
    cut: bool = False
    delay_us: int = 0
    loss: float = 0.0


class Network:
    """All links, each created on first use. ``lost`` and ``doubled`` count lost and duplicated messages.

    A message's fate depends only on the seed, the link, and its sequence number on that link.
    """

    def __init__(self, seed: int, profile: Profile) -> None:
        self._seed = seed
        self._links: dict[tuple[End, End], Link] = {}
        self.lost = 0
        self.doubled = 0
        self.profile = profile

    def link(self, source: End, target: End) -> Link:
        link = self._links.get((source, target))
        if link is None:
            link = self._links[source, target] = Link(stream(self._seed, "link", source, target))
        return link

    def delays(self, source: End, target: End) -> tuple[int, ...]:
        """Decide the fate of a message that is sent now.

        Returns one delay in microseconds for each copy that arrives: none if the message is lost, and two if
        it is duplicated.
        """
        link = self._links.get((source, target)) or self.link(source, target)
        profile = self.profile
        next_random = link.draw
        loss_roll, delay_roll = next_random(), next_random()
        if link.cut or loss_roll < profile.loss + link.loss:
            self.lost += 1
            return ()
        delay_us = link.delay_us + self._roll_to_delay_us(delay_roll)
        # The lowest values of ``loss_roll`` lose the message, and the highest duplicate it. Rescaled, the
        # roll also gives the duplicate's delay, so that no third random number is needed.
        if 1 - loss_roll <= profile.duplicate:
            self.doubled += 1
            return (delay_us, link.delay_us + self._roll_to_delay_us((1 - loss_roll) / profile.duplicate))
        return (delay_us,)

    def _roll_to_delay_us(self, roll: float) -> int:
        profile = self.profile
        if roll < profile.tail:
            return profile.delay_min_us + profile.delay_spread_us + int(roll / profile.tail * profile.tail_us)
        return profile.delay_min_us + int(roll * profile.delay_spread_us)

    # --- faults ----------------------------------------------------------------

    def cut(self, source: End, target: End) -> None:
        self.link(source, target).cut = True

    def heal(self, source: End, target: End) -> None:
        link = self.link(source, target)
        link.cut, link.delay_us, link.loss = False, 0, 0.0

    def heal_all(self) -> None:
        for link in self._links.values():
            link.cut, link.delay_us, link.loss = False, 0, 0.0


class FromReplacement(NamedTuple):
    """A message, tagged with its sender's ``life``: how often the sender's machine has been replaced.

    Real nodes state that number when they connect, but the simulated network has no connections.
    """

    message: Any
    life: int


def life_in(message: Any) -> int:
    return message.life if type(message) is FromReplacement else 0


def decoded(message: Any) -> list[Any]:
    """Return a delivered message as a one-element list, decoding it if it is bytes."""
    if type(message) is FromReplacement:
        message = message.message
    if type(message) is not bytes:
        return [message]
    # The codec decodes whole frames, so wrap the message in a frame with a dummy header.
    _, messages = decode_frame(frame(incarnation=1, encoded=[message], count=1))
    return messages
