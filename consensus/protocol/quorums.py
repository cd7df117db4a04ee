"""How many members of a cluster each phase of Paxos needs, for both the replicas and their checkers."""

from typing import NamedTuple

from consensus.protocol.types import majority


class Quorums(NamedTuple):
    """The sizes of a cluster's two quorums.

    Paxos is safe if their sum exceeds the number of members, so that the two always share a member.
    """

    promises: int
    """How many promises a candidate needs to become leader."""
    acceptances: int
    """How many acceptances choose a value. As many replies prove to a leader that it still leads."""


def quorums_of(members: int) -> Quorums:
    return Quorums(promises=majority(members), acceptances=majority(members))
