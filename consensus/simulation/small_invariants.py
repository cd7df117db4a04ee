"""The Paxos invariants that are checked by the exhaustive search over the states of a small cluster.

:mod:`consensus.simulation.stepping.searched_cluster` checks them too, when a visitor of the site replays a
path that the search found. A *vote* is an accepted value that a node has synced to its disk.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from consensus.protocol.codec import decode_batch
from consensus.protocol.types import Ballot, NodeId, Slot
from consensus.simulation.small_world import Vote


class ViolationError(Exception):
    """An invariant is broken."""


class Beliefs(Protocol):
    """What a node has promised, and the values that it considers chosen."""

    @property
    def node(self) -> NodeId: ...
    @property
    def promised(self) -> Ballot: ...
    @property
    def chosen(self) -> Mapping[Slot, bytes]: ...


def check_node(before: Beliefs, after: Beliefs, votes: Iterable[Vote], restarted: bool) -> None:
    """Check a node's state before and after an event.

    ``votes`` are the votes that the node synced during the event. ``restarted`` is true if the event
    restarted the node.

    Raises:
        ViolationError: the node breaks a promise, or forgets a chosen value although it was not restarted.
    """
    node = before.node
    if after.promised < before.promised:
        raise ViolationError(f"node {node} lowers its promise from {before.promised} to {after.promised}")
    for vote in votes:
        if vote.ballot < before.promised:
            raise ViolationError(f"node {node} accepts in {vote.ballot} below its promise {before.promised}")
    if restarted:
        return
    for slot, value in before.chosen.items():
        if after.chosen.get(slot) != value:
            raise ViolationError(f"node {node} forgets that slot {slot} is chosen")


def check_chosen(local: Beliefs, decided: Mapping[Slot, bytes]) -> None:
    """Check that every value that a node considers chosen is really chosen.

    ``local`` is the state of the node. ``decided`` has the values that are really chosen, by slot.

    Raises:
        ViolationError: the node wrongly considers a value chosen.
    """
    for slot, value in local.chosen.items():
        if decided.get(slot) != value:
            description = describe(value)
            raise ViolationError(f"node {local.node} wrongly considers {description} chosen in slot {slot}")


def find_chosen_values(votes: Iterable[Vote], majority: int) -> tuple[dict[Slot, bytes], bool]:
    """Work out from the votes of all nodes which values are chosen.

    Returns the chosen values by slot, and whether any slot's value was chosen in more than one ballot.
    That is legal, as long as the value is the same.

    Raises:
        ViolationError: a slot has votes for two values in one ballot, or has two chosen values.
    """
    voters_by_slot_and_ballot: dict[tuple[Slot, Ballot], dict[bytes, set[NodeId]]] = {}
    for vote in votes:
        voters_by_value = voters_by_slot_and_ballot.setdefault((vote.slot, vote.ballot), {})
        voters_by_value.setdefault(vote.value, set()).add(vote.node)
    chosen: dict[Slot, bytes] = {}
    is_chosen_in_two_ballots = False
    for (slot, ballot), voters_by_value in sorted(voters_by_slot_and_ballot.items()):
        if len(voters_by_value) > 1:
            raise ViolationError(f"two values for slot {slot} in ballot {ballot}")
        ((value, voters),) = voters_by_value.items()  # there is exactly one item
        if len(voters) < majority:
            continue
        is_chosen_in_two_ballots = is_chosen_in_two_ballots or slot in chosen
        if chosen.setdefault(slot, value) != value:
            both_values = f"{describe(chosen[slot])} and {describe(value)}"
            raise ViolationError(f"{both_values} are both chosen in slot {slot}")
    return chosen, is_chosen_in_two_ballots


def describe(value: bytes) -> str:
    """Describe a slot's value by its entry types and the ballot in which it was first proposed."""
    batch = decode_batch(value)
    entry_types = ", ".join(type(entry).__name__ for entry in batch.entries) or "a no-op"
    return f"{entry_types} of ballot {tuple(batch.ballot)}"
