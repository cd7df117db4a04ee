"""The state of the mode *One value*: nodes, disks, messages in transit, and the events so far."""

from typing import Final, Literal, NamedTuple

import msgspec

from consensus.core.context import Context
from consensus.protocol.messages.base import Message
from consensus.protocol.messages.paxos import Accept, Accepted, Chosen, Nack, Prepare, Promise
from consensus.protocol.quorums import Quorums
from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId, majority
from consensus.sandbox.one_value.member import Member, Proposer, Vote
from consensus.sandbox.shape import one_cluster
from consensus.sandbox.words import ballot_words

KINDS: Final = {kind.__name__: kind for kind in (Prepare, Promise, Accept, Accepted, Nack, Chosen)}
"""The types of message that this mode delivers, by name. Others, such as heartbeats, are discarded."""
ANSWERS: Final = ("Promise", "Accepted", "Nack")

type EventKind = Literal[
    "want",
    "promise",
    "propose",
    "accept",
    "refuse",
    "hear",
    "ignore",
    "chosen",
    "learn",
    "decide",
    "quit",
    "lose",
    "absent",
    "crash",
    "restart",
]


class Event(msgspec.Struct, omit_defaults=True):
    """Something that has happened at ``node`` and concerns ``ballot``, such as a promise or an acceptance.

    Attributes:
        message: the type of the message that has arrived, was lost, or was not there to be delivered.
        sender: the node that has sent that message.
        cause: the index of the event in which that message was sent.
        promised: the ballot that the node had promised before the event.
        vote: what the node had accepted before the event. A promise reports it.
        basis: the indexes of earlier events: a proposal's promises, or the acceptances that chose a value.
        damage: in a few words, what a crash or a restart has done because a rule is off.
    """

    kind: EventKind
    node: NodeId
    ballot: Ballot = BALLOT_NONE
    value: str = ""
    message: str = ""
    sender: NodeId = 0
    cause: int | None = None
    promised: Ballot = BALLOT_NONE
    vote: Vote | None = None
    basis: list[int] = []
    damage: list[str] = []
    forgotten_round: int = 0


class Flight(NamedTuple):
    """A message in transit.

    ``ballot`` is the ballot that the message is about. For a Nack, it is the rejected one, not the higher
    one.
    """

    sender: NodeId
    receiver: NodeId
    message: Message
    ballot: Ballot
    cause: int

    @property
    def kind(self) -> str:
        return type(self.message).__name__


class Disk(msgspec.Struct):
    """The state of a node that survives a crash. ``last_round`` keeps a proposer from reusing a ballot."""

    promised: Ballot = BALLOT_NONE
    vote: Vote | None = None
    last_round: int = 0


class World:
    """A run of single-decree Paxos: its nodes, their disks, the messages in transit and the events so far.

    Nodes 1 to ``size`` are acceptors. If ``proposers`` is nonzero, that many further nodes propose; otherwise
    the acceptors do. Disk writes take no time. ``off`` names the rules that are off, and the object must be
    used inside ``rules.switched_off(off)``.
    """

    def __init__(self, size: int, off: frozenset[str] = frozenset(), proposers: int = 0) -> None:
        self.off = off
        self.quorum = size // 2 if "majority" in off else majority(size)
        self._topology = one_cluster(size + proposers).topology
        self.acceptors = range(1, size + 1)
        self.proposers = range(size + 1, size + proposers + 1) or self.acceptors
        self.disks = {node: Disk() for node in range(1, size + proposers + 1)}
        self.members = {node: self._boot(node) for node in self.disks}
        self.down: set[NodeId] = set()
        self.flights: list[Flight] = []
        """The messages in transit, the newest last."""
        self.events: list[Event] = []

    @property
    def chosen(self) -> list[str]:
        """The values that a quorum has accepted in one ballot, whether or not anybody knows."""
        return sorted({event.value for event in self.events if event.kind == "chosen"})

    @property
    def decided(self) -> dict[NodeId, str]:
        """For each node, the first value that it has considered chosen, even if it has crashed since."""
        return {each.node: each.value for each in reversed(self.events) if each.kind in ("decide", "learn")}

    @property
    def is_broken(self) -> bool:
        return len({*self.chosen, *self.decided.values()}) > 1

    def acceptances(self, ballot: Ballot, value: str) -> list[int]:
        """The indexes of the events in which acceptors have accepted ``value`` in ``ballot``, one per node.

        A proposer that is also an acceptor accepts in the event in which it proposes.
        """
        by_node: dict[NodeId, int] = {}
        for index in self._indexes(ballot, "propose", "accept"):
            event = self.events[index]
            if event.value == value and event.node in self.acceptors:
                by_node.setdefault(event.node, index)
        return list(by_node.values())

    def promises(self, ballot: Ballot) -> list[int]:
        """The promises that the proposer of ``ballot`` has counted, as indexes into ``events``.

        For the proposer's own promise, the index is that of the ``want`` event, in which it began the ballot.
        """
        want = self._indexes(ballot, "want")[-1]
        own = [want] if ballot.node in self.acceptors else []
        heard = [self.events[index] for index in self._indexes(ballot, "hear") if index > want]
        causes = [event.cause for event in heard if event.message == "Promise" and event.cause is not None]
        return [] if "prepare" in self.off else own + causes

    def _indexes(self, ballot: Ballot, *kinds: EventKind) -> list[int]:
        return [i for i, event in enumerate(self.events) if event.ballot == ballot and event.kind in kinds]

    # --- what can be done ------------------------------------------------------------------

    def want(self, node: NodeId, value: str) -> None:
        member = self.members[node]
        vote = member.vote
        ballot = member.want(value, prepares="prepare" not in self.off)
        self.disks[node].last_round = ballot.round
        self._settle(node, Event("want", node, ballot, value, vote=vote))

    def deliver(self, flight: Flight) -> None:
        node, member = flight.receiver, self.members[flight.receiver]
        self.flights.remove(flight)
        event = self._event_of(flight, "hear")
        event.promised, event.vote = member.promised, member.vote
        asked_in, waited_in, knew = member.asks_in, member.waits_in, member.knows
        has_promised = flight.sender in member.election.promises
        member.handlers[type(flight.message)](flight.sender, flight.message)
        is_refused = any(isinstance(send.message, Nack) for send in member.ctx.out.sends)
        match flight.message:
            case Prepare():
                event.kind = "refuse" if is_refused else "promise"
            case Accept(value=value):
                event.kind, event.value = "refuse" if is_refused else "accept", value.decode()
            case Chosen():
                event.kind, event.value = "ignore" if member.knows == knew else "learn", member.knows
            case Promise() if flight.ballot != asked_in or has_promised:
                event.kind = "ignore"
            case Accepted() if flight.ballot != waited_in:
                event.kind = "ignore"
        has_quit = member.waits_in is None and member.leader is None
        self._settle(node, event)
        if waited_in and has_quit:
            self.events.append(Event("quit", node, waited_in))

    def lose(self, flight: Flight) -> None:
        self.flights.remove(flight)
        self.events.append(self._event_of(flight, "lose"))

    def crash(self, node: NodeId) -> None:
        member, disk = self.members[node], self.disks[node]
        event = Event("crash", node, value=member.knows, promised=member.promised, vote=member.vote)
        if "promise-on-disk" in self.off and disk.promised != BALLOT_NONE:
            event.damage.append(f"forgets {ballot_words(disk.promised)}")
            disk.promised = BALLOT_NONE
        if "accepted-on-disk" in self.off and disk.vote:
            event.damage.append(f"forgets {disk.vote.value}")
            disk.vote = None
        if "fresh-ballot" in self.off and disk.last_round > disk.promised.round:
            event.damage.append(f"forgets round {disk.last_round}")
            event.forgotten_round, disk.last_round = disk.last_round, 0
        self.events.append(event)
        self.members[node] = self._boot(node)
        self.down.add(node)

    def restart(self, node: NodeId) -> None:
        disk = self.disks[node]
        event = Event("restart", node, promised=disk.promised, vote=disk.vote)
        if "accepted-ballot" in self.off and disk.vote and disk.promised > disk.vote.ballot:
            disk.vote = Vote(disk.promised, disk.vote.value)
            event.damage.append(f"claims {disk.vote.value} {ballot_words(disk.promised)}")
        self.events.append(event)
        self.members[node] = self._boot(node)
        self.down.remove(node)

    # --- what follows from it --------------------------------------------------------------

    def _boot(self, node: NodeId) -> Member:
        ctx, disk = Context(node, self._topology, seed=node), self.disks[node]
        ctx.quorums = Quorums(self.quorum, self.quorum)
        if node not in self.acceptors:
            return Proposer(ctx, disk.last_round)
        return Member(ctx, disk.promised, disk.vote, disk.last_round, "accept-promises" not in self.off)

    @staticmethod
    def _event_of(flight: Flight, kind: EventKind) -> Event:
        return Event(
            kind,
            flight.receiver,
            flight.ballot,
            message=flight.kind,
            sender=flight.sender,
            cause=flight.cause,
        )

    def _settle(self, node: NodeId, event: Event) -> None:
        """Finish a step of ``node``: sync its disk, record ``event``, and queue the messages that it sends.

        If the node has gone on to propose or to learn a value, that is recorded as a further event.
        """
        self._sync(node)
        cause = self._note(event)
        ctx, ballot = self.members[node].ctx, event.ballot
        sends, ctx.out.sends = ctx.out.sends, []
        for send in sends:
            match send.message:
                case Accept(value=value):
                    cause = self._note(
                        Event("propose", node, ballot, value.decode(), basis=self.promises(ballot))
                    )
                case Chosen():
                    cause = self._note(Event("learn", node, ballot, self.members[node].knows))
            if type(send.message) in KINDS.values():
                is_request = isinstance(send.message, Prepare | Accept)
                receivers = [to for to in send.to if to in self.acceptors or not is_request]
                self.flights += [Flight(node, to, send.message, ballot, cause) for to in receivers]

    def _sync(self, node: NodeId) -> None:
        """Write the node's promise and acceptance to its disk, and tell the node so.

        The node then counts its own vote, which may cause another write. So this repeats until none is
        pending.
        """
        member, disk = self.members[node], self.disks[node]
        ctx = member.ctx
        while ctx.out.persist:
            ctx.out.persist.pop(0)
            disk.promised, disk.vote = member.promised, member.vote
            ctx.synced += 1
            member.on_persisted()

    def _note(self, event: Event) -> int:
        """Record ``event``, and return its index. If it gets a value chosen, record that as well."""
        index = len(self.events)
        self.events.append(event)
        if event.kind in ("propose", "accept") and event.node in self.acceptors:
            if "decide-chosen" in self.off and event.node not in self.decided:
                self.events.append(Event("decide", event.node, event.ballot, event.value))
            acceptances = self.acceptances(event.ballot, event.value)
            if len(acceptances) == self.quorum and index in acceptances:
                self.events.append(Event("chosen", event.node, event.ballot, event.value, basis=acceptances))
        return index
