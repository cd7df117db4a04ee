"""Computes which values may still be chosen in single-decree Paxos, provided that every safety rule is on.

A value can be chosen exactly if a new, highest ballot could propose it. Such a ballot is free to propose any
value if a majority has accepted nothing. Otherwise it must propose the highest report of some majority.

Acceptances that may still happen count too: an Accept may be in transit, and a proposer that is collecting
promises may yet send one. None of them has to happen, and a node that is down may restart.
"""

from collections.abc import Iterable, Iterator

from consensus.protocol.messages.paxos import Accept, Prepare, Promise
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId
from consensus.sandbox.one_value.member import Vote
from consensus.sandbox.one_value.world import World

_NOTHING = Vote(BALLOT_NONE, "")
type _Reports = dict[NodeId, set[Vote]]
"""For each node, the accepted values that it might report in a promise."""


def may_be_chosen(world: World, values: Iterable[str]) -> list[str]:
    """Those of ``values`` that are chosen already, or that some further moves could get chosen."""
    members = world.members
    votes = {node: {members[node].vote or _NOTHING} for node in world.acceptors}

    def offer(node: NodeId, vote: Vote) -> None:
        if vote.ballot >= members[node].acceptor.promised:
            votes[node].add(vote)

    for flight in world.flights:
        if isinstance(flight.message, Accept):
            offer(flight.receiver, Vote(flight.ballot, flight.message.value.decode()))
    # What a lower ballot proposes, a higher one may be told.
    for ballot in sorted(member.asks_in for member in members.values() if member.asks_in):
        counted = {world.events[i].node: {world.events[i].vote or _NOTHING} for i in world.promises(ballot)}
        for best in _highest(counted, _further_reports(world, ballot, votes), world.quorum):
            for node in world.acceptors:
                offer(node, Vote(ballot, best.value or members[ballot.node].wish))
    found = {best.value for best in _highest({}, votes, world.quorum)}
    return sorted(value for value in values if value in found or _NOTHING.value in found)


def _further_reports(world: World, ballot: Ballot, votes: _Reports) -> _Reports:
    reports: _Reports = {}
    for flight in world.flights:
        if flight.ballot == ballot and isinstance(flight.message, Promise):
            reports[flight.sender] = {world.events[flight.cause].vote or _NOTHING}
        elif flight.ballot == ballot and isinstance(flight.message, Prepare):
            node = flight.receiver
            if world.members[node].acceptor.promised < ballot:
                reports[node] = {vote for vote in votes[node] if vote.ballot < ballot}
    return reports


def _highest(counted: _Reports, further: _Reports, quorum: int) -> Iterator[Vote]:
    """Yield each accepted value that could have the highest ballot in a quorum of promises.

    Both arguments map acceptors to what their promises may report. The quorum must include all acceptors in
    ``counted``, whose promises have arrived, and may include any in ``further``.
    """
    reports = counted | further
    for vote in set().union(*reports.values()):
        below = {node for node, its in reports.items() if min(its).ballot <= vote.ballot}
        if len(below) >= quorum and below >= counted.keys():
            yield vote
