"""Which values are chosen, by the definition: a majority has accepted the value in one ballot.

No node can tell this from its own state, since it learns of a choice later or never. Only a simulation,
which sees every disk, knows it at once.
"""

from collections import defaultdict
from collections.abc import Collection
from typing import NamedTuple

from consensus.protocol.quorums import quorums_of
from consensus.protocol.types import Ballot, NodeId, Slot


class Choice(NamedTuple):
    """A slot's chosen ``value``. ``by`` has all nodes that have accepted it in ``ballot``, even late ones."""

    ballot: Ballot
    value: bytes
    by: set[NodeId]
    rival: Choice | None = None
    """A different value that was later chosen for the same slot.

    That happens only if a safety rule is off.
    """


class Acceptances:
    """The history of one cluster's acceptances. An acceptance counts even after it is overwritten."""

    def __init__(self, members: Collection[NodeId]) -> None:
        self._quorum = quorums_of(len(members)).acceptances
        self._nodes: defaultdict[tuple[Slot, Ballot, bytes], set[NodeId]] = defaultdict(set)
        self.chosen: dict[Slot, Choice] = {}
        """The first choice in each slot."""

    def note(self, node: NodeId, slot: Slot, ballot: Ballot, value: bytes) -> bool:
        """Note an acceptance that is on the node's disk. Returns whether it has made the slot chosen."""
        nodes = self._nodes[slot, ballot, value]
        nodes.add(node)
        if len(nodes) < self._quorum:
            return False
        choice, first = Choice(ballot, value, nodes), self.chosen.get(slot)
        if first is None:
            self.chosen[slot] = choice
        elif first.value != value and first.rival is None:
            self.chosen[slot] = first._replace(rival=choice)
        return first is None

    def by(self, slot: Slot, ballot: Ballot, value: bytes) -> set[NodeId]:
        return self._nodes[slot, ballot, value]

    def values_chosen(self, slot: Slot) -> set[bytes]:
        """The values that are chosen for ``slot``. There can be several only if a safety rule is off."""
        return {
            value
            for (its_slot, _, value), nodes in self._nodes.items()
            if its_slot == slot and len(nodes) >= self._quorum
        }

    def gaps(self) -> list[Slot]:
        """The slots that are not chosen, although a later one is."""
        return [slot for slot in range(1, max(self.chosen, default=0)) if slot not in self.chosen]
