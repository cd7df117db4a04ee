"""How many members of a cluster each phase of Paxos needs. The core and its checkers both ask here."""

from typing import NamedTuple

from consensus.protocol.types import majority


class Quorums(NamedTuple):
    """The sizes of a cluster's two quorums.

    Paxos is safe if their sum exceeds the number of members, so that the two always share a member.
    """

    promises: int
    """For an election."""
    acceptances: int
    """For a value to be chosen, and for a leader to know that it has not been replaced."""


def quorums_of(members: int) -> Quorums:
    return Quorums(promises=majority(members), acceptances=majority(members))
