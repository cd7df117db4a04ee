"""How many members of a cluster each phase of Paxos needs. The core and its checkers both ask here."""

from typing import NamedTuple

from consensus.protocol.types import majority


class Quorums(NamedTuple):
    """Paxos is safe if the two together exceed the number of members, so that they always share one."""

    promises: int
    """For an election."""
    acceptances: int
    """For a value to be chosen, and for a leader to know that it has not been replaced."""


def quorums_of(members: int) -> Quorums:
    return Quorums(promises=majority(members), acceptances=majority(members))
