"""The captions of the mode *One value*.

The events of a beat are turned into facts, and each fact into a sentence. Tests check the facts against the
nodes.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from consensus.protocol.types import BALLOT_NONE, Ballot, NodeId
from consensus.sandbox.one_value.world import ANSWERS, Event, EventKind, World
from consensus.sandbox.words import ballot_words, nodes_words

SENTENCES: Final = {
    "wants": "{who} wants {value}, and sends Prepare {ballot}.",
    "reuses": "It has used that ballot before.",
    "skips": "{who} wants {value}. Without a Prepare, it proposes {value} in {ballot}{accepts_it}.",
    "promises": "{who} promise{s} {ballot}.",
    "promises too": "{who} promise{s}.",
    "reports": "{who} report{s} {value} from {ballot}.",
    "needs": "{who} has {count} of the {quorum} promises that it needs{its_own}.",
    "free": "With {count} of {size} promises and no value reported, {who} proposes {value}{accepts_it}.",
    "bound": "With {count} of {size} promises, {who} must propose {value}{accepts_it}.",
    "highest": "Of the reported ballots, the highest wins: {who} must propose {value}{accepts_it}.",
    "tie": "Their ballots are equal. {who} proposes {value}{accepts_it}.",
    "lowest": "{who} takes the lowest ballot’s value, {value}{accepts_it}.",
    "deaf": "{who} ignores that, proposes {value}{accepts_it}.",
    "refuses": "{who} refuse{s} {other}’s {message}, having promised {ballot}.",
    "accepts": "{who} accept{s} {value} in {ballot}.",
    "breaks": "{who} had promised {ballot}.",
    "stays low": "The promise of {who} stays below that.",
    "decides": "{who} decide{s} {value} at once.",
    "presumes": "{who} take{s} {value} as chosen, but the answers were for different values.",
    "differs": "But {who} decided {value}. Consensus is broken.",
    "short": "So far, {count} of {size} have accepted it in {ballot}.",
    "spread": "{value} is on {count} of {size} nodes, but in different ballots.",
    "open": "Nothing is chosen yet.",
    "chosen": "{value} is chosen: {count} of {size} have accepted it in one ballot{surplus}.",
    "chosen again": "{value} is chosen again.",
    "chosen too": "{value} is chosen too, by {count} of {size}. Consensus is broken.",
    "unknown": "No node knows that.",
    "counts": "{who} learns that from the answers.",
    "counts late": "Now {who} knows that {value} is chosen.",
    "told": "{who} learn{s} that {value} is chosen.",
    "knew": "{who} knew already that {value} is chosen.",
    "hears": "The {message} of {who} reaches {other}.",
    "ignored": "{who} answer{s} too late to count.",
    "repeats": "A second promise of {who} does not count.",
    "quits": "{who} gives up its ballot {ballot}.",
    "late": "The {answer} of {who} {is_} still under way.",
    "lost answer": "The {answer} of {who} {is_} lost.",
    "lost": "The {message} from {other} to {who} is lost.",
    "absent": "No such {message} from {other} to {who} is under way.",
    "unreachable": "{who} {is_} down, and get{s} nothing.",
    "crashes": "{who} crashes.",
    "forgets promise": "It forgets its promise {ballot}.",
    "forgets vote": "It forgets that it accepted {value}.",
    "forgets round": "It forgets that it has used round {count}.",
    "forgets choice": "It no longer knows that {value} is chosen.",
    "keeps promise": "Its promise {ballot} is on disk.",
    "keeps vote": "Its acceptance of {value} in {ballot} is on disk.",
    "keeps value": "Its disk has {value}, but not the ballot in which it accepted that.",
    "restarts": "{who} restarts.",
    "relabels": "It now claims to have accepted {value} in {ballot}.",
}


class Fact(NamedTuple):
    """What one sentence of a caption claims about ``nodes``. ``kind`` selects one of :data:`SENTENCES`."""

    kind: str
    nodes: tuple[NodeId, ...] = ()
    ballot: Ballot = BALLOT_NONE
    value: str = ""
    message: str = ""
    other: NodeId = 0
    number: int = 0


def sentence_of(fact: Fact, world: World) -> str:
    is_one = len(fact.nodes) == 1
    is_acceptor = world.proposers == world.acceptors
    return SENTENCES[fact.kind].format(
        accepts_it=", and accepts it" if is_acceptor else "",
        its_own=", counting its own" if is_acceptor else "",
        who=nodes_words(fact.nodes) if fact.nodes else "",
        s="s" if is_one else "",
        answer="answer" if is_one else "answers",
        is_="is" if is_one else "are",
        ballot=ballot_words(fact.ballot),
        value=fact.value,
        message=fact.message,
        other=f"n{fact.other}",
        count=fact.number,
        quorum=world.quorum,
        surplus=f", and {world.quorum} would do" if fact.number > world.quorum else "",
        size=len(world.acceptors),
    )


def facts_since(world: World, first: int) -> list[Fact]:
    """The caption facts for ``world.events[first:]``. Facts that differ only in their nodes are merged."""
    merged: dict[tuple[Fact, NodeId], list[NodeId]] = {}
    for fact in _Beat(world, first).facts():
        key = (fact._replace(nodes=()), fact.nodes[0] if fact.kind == "hears" else 0)
        merged.setdefault(key, []).extend(fact.nodes)
    return [fact._replace(nodes=tuple(sorted(set(nodes)))) for (fact, _), nodes in merged.items()]


class _Beat:
    def __init__(self, world: World, first: int) -> None:
        self.world = world
        self.first = first

    def all(self, *kinds: EventKind) -> list[Event]:
        return [event for event in self.world.events[self.first :] if event.kind in kinds]

    def earlier(self, *kinds: EventKind) -> list[Event]:
        return [event for event in self.world.events[: self.first] if event.kind in kinds]

    def facts(self) -> Iterator[Fact]:
        yield from self._wishes()
        yield from self._arrivals()
        yield from self._first_phase()
        yield from self._second_phase()
        yield from self._disagreement()
        yield from self._missing()
        for event in self.all("ignore"):
            counted = [self.world.events[index].node for index in self.world.promises(event.ballot)]
            if event.message == "Promise" and event.sender in counted:
                yield Fact("repeats", (event.sender,), event.ballot)
            # Nobody misses an acceptance once the proposer knows.
            elif event.message in ANSWERS and (event.message == "Promise" or not self.all("learn")):
                yield Fact("ignored", (event.sender,), event.ballot, message=event.message)
        yield from (Fact("quits", (event.node,), event.ballot) for event in self.all("quit"))
        yield from self._crashes()

    def _wishes(self) -> Iterator[Fact]:
        for event in self.all("want"):
            kind = "skips" if "prepare" in self.world.off else "wants"
            yield Fact(kind, (event.node,), event.ballot, event.value)
            if any(each.ballot == event.ballot for each in self.earlier("want")):
                yield Fact("reuses", (event.node,), event.ballot)

    def _arrivals(self) -> Iterator[Fact]:
        for event in self.all("promise"):
            yield Fact("promises too" if self.all("want") else "promises", (event.node,), event.ballot)
        for event in self.all("accept"):
            yield Fact("accepts", (event.node,), event.ballot, event.value)
        for event in self.all("accept"):
            if event.promised > event.ballot:
                yield Fact("breaks", (event.node,), event.promised)
            elif self.world.members[event.node].promised < event.ballot:
                yield Fact("stays low", (event.node,), event.ballot)
        for event in self.all("refuse"):
            yield Fact("refuses", (event.node,), event.promised, message=event.message, other=event.sender)
        for event in self.all("absent"):
            if event.node in self.world.down:
                yield Fact("unreachable", (event.node,))
            else:
                yield Fact("absent", (event.node,), message=event.message, other=event.sender)
        for event in self.all("hear"):
            if event.cause is not None and event.cause < self.first:
                yield Fact("hears", (event.sender,), message=event.message, other=event.node)

    def _missing(self) -> Iterator[Fact]:
        for event in self.all("lose"):
            if event.message in ANSWERS:
                yield Fact("lost answer", (event.sender,))
            else:
                yield Fact("lost", (event.node,), message=event.message, other=event.sender)
        for flight in self.world.flights:
            if flight.kind in ANSWERS and flight.cause >= self.first:
                yield Fact("late", (flight.sender,))

    def _first_phase(self) -> Iterator[Fact]:
        world = self.world
        for event in self.all("propose"):
            promises = [world.events[index] for index in event.basis]
            yield from _reports(promises)
            if promises:
                yield Fact(
                    self._reason(promises), (event.node,), event.ballot, event.value, number=len(promises)
                )
        if not self.all("propose"):
            yield from _reports(self.all("want", "promise"))
            ballots = {event.ballot for event in self.all("promise", "hear") if event.message != "Nack"}
            hasty = {event.sender for event in self.all("absent") if event.message == "Accept"}
            for node, member in world.members.items():
                if (ballot := member.asks_in) and (ballot in ballots or node in hasty):
                    yield Fact("needs", (node,), ballot, number=len(world.promises(ballot)))

    def _reason(self, promises: list[Event]) -> str:
        """Why a proposer picks its value after these ``promises``, as the key of a sentence template."""
        votes = {event.vote for event in promises if event.vote}
        if not votes:
            return "free"
        if "earlier-values" in self.world.off and "highest-ballot" not in self.world.off:
            return "deaf"
        if len({vote.value for vote in votes}) == 1:
            return "bound"
        if "highest-ballot" in self.world.off:
            return "lowest"
        highest = max(votes).ballot
        return "tie" if sum(vote.ballot == highest for vote in votes) > 1 else "highest"

    def _second_phase(self) -> Iterator[Fact]:
        world = self.world
        before = {event.value for event in self.earlier("chosen")}
        yield from (Fact("decides", (event.node,), value=event.value) for event in self.all("decide"))
        told = set(before)
        for event in self.all("chosen"):
            kind = "chosen again" if event.value in told else "chosen too" if told else "chosen"
            told.add(event.value)
            yield Fact(
                kind, (), event.ballot, event.value, number=len(world.acceptances(event.ballot, event.value))
            )
            if kind == "chosen" and all(member.knows != event.value for member in world.members.values()):
                yield Fact("unknown", value=event.value)
        for event in self.all("accept")[-1:]:
            yield from self._shortfall(event)
        is_broken = len(world.chosen) > len(before) > 0
        for event in [] if is_broken else self.all("learn"):
            kind = "told" if event.message else "counts" if self.all("chosen") else "counts late"
            yield Fact(
                kind if event.value in world.chosen else "presumes", (event.node,), event.ballot, event.value
            )
        for event in self.all("ignore"):
            if event.message == "Chosen":
                yield Fact(
                    "knew" if event.value in world.chosen else "presumes", (event.node,), value=event.value
                )

    def _disagreement(self) -> Iterator[Fact]:
        """The caption fact that some nodes consider a wrong value chosen, though no second one is chosen.

        That happens only with a rule switched off, if a node has settled on its value too early.
        """
        world, latest = self.world, self.all("decide", "learn", "chosen")[-1:]
        for event in latest if world.is_broken and len(world.chosen) < 2 else ():
            right = world.chosen[0] if world.chosen else event.value
            wrong = min(set(world.decided.values()) - {right})
            yield Fact(
                "differs", tuple(node for node, its in world.decided.items() if its == wrong), value=wrong
            )

    def _shortfall(self, event: Event) -> Iterator[Fact]:
        world = self.world
        count = len(world.acceptances(event.ballot, event.value))
        holders = sum(
            bool(member.vote and member.vote.value == event.value) for member in world.members.values()
        )
        if holders >= world.quorum and not world.chosen:
            yield Fact("spread", value=event.value, number=holders)
        elif count < world.quorum and all(each.value == event.value for each in self.all("accept")):
            yield Fact("short", (), event.ballot, event.value, number=count)
        if not world.chosen:
            yield Fact("open")

    def _crashes(self) -> Iterator[Fact]:
        for event in self.all("crash"):
            who, member = (event.node,), self.world.members[event.node]
            yield Fact("crashes", who)
            if event.promised != BALLOT_NONE:
                is_kept = member.promised == event.promised
                yield Fact("keeps promise" if is_kept else "forgets promise", who, event.promised)
            if event.vote:
                kept = "keeps value" if "accepted-ballot" in self.world.off else "keeps vote"
                yield Fact(kept if member.vote else "forgets vote", who, *event.vote)
            if event.forgotten_round:
                yield Fact("forgets round", who, number=event.forgotten_round)
            if event.value in self.world.chosen:
                yield Fact("forgets choice", who, value=event.value)
        for event in self.all("restart"):
            vote = self.world.members[event.node].vote
            yield Fact("restarts", (event.node,))
            if vote and vote != event.vote:
                yield Fact("relabels", (event.node,), *vote)


def _reports(promises: Iterable[Event]) -> Iterator[Fact]:
    reported = sorted((event.vote, event.node) for event in promises if event.vote)
    return (Fact("reports", (node,), *vote) for vote, node in reported)
