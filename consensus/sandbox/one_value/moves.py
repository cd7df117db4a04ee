"""The moves of the mode *One value*, and what its Play button does. docs/howto/one-value.md lists them."""

import re
from typing import Final

from consensus.protocol.types import BALLOT_NONE, NodeId
from consensus.sandbox.one_value.world import ANSWERS, KINDS, Event, Flight, World
from consensus.sandbox.shape import RefusedError
from consensus.sandbox.words import nodes_words

VALUES: Final = ("X", "Y", "Z")
_PHASES: Final = {"prepare": "Prepare", "accept": "Accept", "learn": "Chosen"}
_EXAMPLES: Final = {
    "prepare": "prepare 1 X 2.3",
    "accept": "accept 1 2.3",
    "learn": "learn 1 2.3",
    "deliver": "deliver 1-2 Accept",
    "drop": "drop 1-2 Accept",
    "kill": "kill 1",
    "restart": "restart 1",
}
VERBS: Final = tuple(_EXAMPLES)
VERBS_OF_A_NODE: Final = ("prepare", "kill", "restart")


def make(world: World, move: str) -> str:
    """Make ``move``, and return its short label for the time line."""
    words = move.split()
    fate = words.pop() if words[2:] and words[-1] in ("late", "lost") else ""
    match words:
        case ["prepare", node, value, *reached] if len(reached) <= 1:
            return _prepare(world, _node(world, node), value, _nodes(world, *reached), fate)
        case ["accept" | "learn" as verb, node, reached]:
            receivers = _nodes(world, reached)
            _reach(world, _node(world, node), _PHASES[verb], receivers, fate)
            return f"{_PHASES[verb]}→{','.join(f'n{each}' for each in receivers)}"
        case ["deliver" | "drop" as verb, link, kind, *round] if len(round) <= 1 and link.count("-") == 1:
            sender, receiver = (_node(world, each) for each in link.split("-"))
            flight = _find(world, sender, receiver, _kind(kind), *_round(*round), verb)
            if flight and verb == "drop":
                world.lose(flight)
            elif flight:
                _answer(world, _arrive(world, flight), fate)
            return f"drop {kind}" if verb == "drop" else f"{kind}→n{receiver}"
        case ["kill" | "restart" as verb, node]:
            return _crash(world, verb, _node(world, node))
        case [verb, *_] if verb in _EXAMPLES:
            raise RefusedError(f"“{move[:40]}” is no move. It should look like “{_EXAMPLES[verb]}”.")
    raise RefusedError(f"“{move[:40]}” is no move. One value has {', '.join(_EXAMPLES)}.")


def offered(world: World) -> list[Flight]:
    """The messages that the Play button would deliver next. They all have the same type and ballot.

    The ballot of the most recent event is preferred. If it has nothing to deliver, the highest round is
    taken.
    """
    attempts = [
        event.ballot for event in world.events if event.ballot != BALLOT_NONE and event.kind != "quit"
    ]
    useful = [flight for flight in world.flights if _is_useful(world, flight)]
    if not useful:
        return []
    order = (*ANSWERS, "Chosen", "Accept", "Prepare")
    first = min(
        reversed(useful),
        key=lambda each: (each.ballot != attempts[-1], -each.ballot.round, order.index(each.kind)),
    )
    return [flight for flight in useful if (flight.ballot, flight.kind) == (first.ballot, first.kind)]


def play_on(world: World) -> None:
    """Advance by one beat, as the Play button does: deliver the next messages, and then their answers."""
    _answer(world, [answer for flight in offered(world) for answer in _arrive(world, flight)], "")


def _is_useful(world: World, flight: Flight) -> bool:
    if flight.receiver in world.down:
        return False
    proposer = world.members[flight.ballot.node]
    match flight.kind:
        case "Prepare" | "Promise":
            return proposer.asks_in == flight.ballot
        case "Accepted" | "Nack":
            return proposer.waits_in == flight.ballot
    return not world.members[flight.receiver].knows


def _prepare(world: World, node: NodeId, value: str, reached: list[NodeId], fate: str) -> str:
    if value not in VALUES:
        raise RefusedError(f"There is no value “{value[:20]}”. A node can propose X, Y or Z.")
    if node not in world.proposers:
        raise RefusedError(f"n{node} is only an acceptor. Let {nodes_words(world.proposers)} propose.")
    if node in world.down:
        raise RefusedError(f"n{node} is down, so it cannot propose.")
    world.want(node, value)
    if "prepare" not in world.off:
        _reach(world, node, "Prepare", reached, fate)
    return f"n{node} wants {value}"


def _crash(world: World, verb: str, node: NodeId) -> str:
    if node not in world.down:
        world.crash(node)
    elif verb == "kill":
        raise RefusedError(f"n{node} is down already.")
    if verb == "restart":
        world.restart(node)
    return f"{verb} n{node}"


def _reach(world: World, sender: NodeId, kind: str, receivers: list[NodeId], fate: str) -> None:
    """Deliver the sender's message of this ``kind`` to ``receivers``.

    ``fate`` says whether their answers are delivered, lost or left in transit. If the sender is among the
    receivers, it is skipped, because it needs no message from itself.
    """
    answers = []
    for receiver in receivers:
        if receiver != sender and (flight := _find(world, sender, receiver, kind)):
            answers += _arrive(world, flight)
    _answer(world, answers, fate)


def _arrive(world: World, flight: Flight) -> list[Flight]:
    """Deliver ``flight``, and return the receiver's answer, if there is one."""
    index = len(world.events)
    world.deliver(flight)
    return [each for each in world.flights if each.cause == index and each.kind in ANSWERS]


def _answer(world: World, answers: list[Flight], fate: str) -> None:
    for answer in answers:
        if fate == "lost":
            world.lose(answer)
        elif fate != "late" and answer.receiver not in world.down:
            world.deliver(answer)


def _find(
    world: World,
    sender: NodeId,
    receiver: NodeId,
    kind: str,
    round: int = 0,
    newer: int = 0,
    verb: str = "deliver",
) -> Flight | None:
    """Find a message in transit with this sender, receiver and kind: the newest, after skipping ``newer``.

    If there is none, this records an ``absent`` event and returns None. It raises no error, because one list
    of moves must play with a rule on and off, although the rule changes which messages are sent.
    """
    alike = _alike(world, sender, receiver, kind, round)
    if newer < len(alike) and (verb == "drop" or receiver not in world.down):
        return alike[newer]
    world.events.append(Event("absent", receiver, message=kind, sender=sender))
    return None


def _alike(world: World, sender: NodeId, receiver: NodeId, kind: str, round: int) -> list[Flight]:
    return [
        each
        for each in reversed(world.flights)
        if (each.sender, each.receiver, each.kind) == (sender, receiver, kind)
        and round in (0, each.ballot.round)
    ]


def name_of(world: World, flight: Flight) -> str:
    """The name by which moves refer to a message: ``1-2 Accept 3`` is n1's Accept to n2 in round 3.

    With a rule switched off, a node may use a ballot twice, so two such messages can be in transit. The older
    one then has the suffix ``.1``.
    """
    sender, receiver, round = flight.sender, flight.receiver, flight.ballot.round
    newer = _alike(world, sender, receiver, flight.kind, round).index(flight)
    return f"{sender}-{receiver} {flight.kind} {round}" + (f".{newer}" if newer else "")


def _node(world: World, text: str) -> NodeId:
    if text not in map(str, world.members):
        raise RefusedError(f"There is no node “{text[:20]}”. The nodes are 1 to {len(world.members)}.")
    return int(text)


def _nodes(world: World, text: str = "") -> list[NodeId]:
    nodes = [_node(world, each) for each in text.split(".")] if text else []
    if len(set(nodes)) < len(nodes):
        raise RefusedError(f"“{text[:20]}” names a node twice.")
    return nodes


def _kind(text: str) -> str:
    if text not in KINDS:
        raise RefusedError(f"There is no message “{text[:20]}”. One value has {', '.join(KINDS)}.")
    return text


def _round(text: str = "") -> tuple[int, int]:
    if text and not re.fullmatch(r"[1-9][0-9]{0,2}(\.[0-9]{1,2})?", text):
        raise RefusedError(f"“{text[:20]}” is neither the round of a ballot, nor “late” or “lost”.")
    round, _, newer = text.partition(".")
    return int(round or 0), int(newer or 0)
