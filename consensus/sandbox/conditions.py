"""The conditions of an exercise's goal, such as "Y is chosen". docs/reference/exercises.md lists them.

A condition is one or more claims, joined by "and" or "while". A claim is a row of a table here, or its
negation. It is about a state, such as "n2 is down", or about an event, such as "n2 crashes".
"""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

from consensus.protocol.messages.client import Status
from consensus.protocol.types import NodeId
from consensus.protocol.vocabulary import NO_OP
from consensus.sandbox import migrations
from consensus.sandbox.bank import Bank
from consensus.sandbox.client import Request
from consensus.sandbox.fm.practice import Pass
from consensus.sandbox.one_value.outlook import may_be_chosen
from consensus.sandbox.one_value.world import Event, World
from consensus.sandbox.scene import Deed, deeds_of, letter_of
from consensus.sandbox.shape import RefusedError, Shape
from consensus.sandbox.sharding.small_map import SmallMap

BROKEN: Final = "safety is broken"


class BankAtBeat(NamedTuple):
    bank: Bank
    end: str


type State = World | BankAtBeat | Pass | SmallMap


class _Kind(NamedTuple):
    """A kind of claim that an exercise's goal can make, given by an ``example`` such as "n2 is down".

    ``holds`` and ``obstacle`` are called with the sandbox's state and the claim's own node, account or value.

    Attributes:
        lasts: whether the claim stays true once it is true.
        obstacle: returns why the claim can no longer come true, where that is cheap to find out.
        is_event: whether the claim is about an event. ``holds`` then returns how often it has happened.
    """

    example: str
    holds: Callable[..., Any]
    lasts: bool = False
    obstacle: Callable[..., str] = lambda *_: ""
    is_event: bool = False


def _event(example: str, count: Callable[..., int]) -> _Kind:
    return _Kind(example, count, lasts=True, is_event=True)


class Claim(NamedTuple):
    """One claim of a condition, such as "n2 is down", or its negation. ``text`` omits the negation."""

    text: str
    kind: _Kind
    names: dict[str, Any]
    is_negated: bool

    def holds(self, state: State) -> bool:
        return bool(self.kind.holds(state, **self.names)) != self.is_negated

    @property
    def is_event(self) -> bool:
        """Whether the claim is about an event. A negated one ("n2 does not crash") counts as a state."""
        return self.kind.is_event and not self.is_negated

    def level(self, state: State) -> int:
        """How often the claim's event has happened; for a claim about a state, 1 if it holds, else 0.

        The referee compares this number between beats. A rise means that the claim has just come true.
        """
        return int(self.kind.holds(state, **self.names) if self.is_event else self.holds(state))

    def obstacle(self, state: State) -> str:
        if self.holds(state):
            return ""
        if self.is_negated:
            return f"“{self.text}” is true for good" if self.kind.lasts else ""
        return self.kind.obstacle(state, *self.names.values())


class Condition(NamedTuple):
    """One step of an exercise's goal, such as "n2 crashes while n1 is down".

    It is met once each of the ``triggers`` has happened or turned true, in any order, at a time when all
    ``states`` held. Without triggers, it is met when the states begin to hold together. ``claims`` lists both
    kinds in the order of the text.
    """

    text: str
    claims: list[Claim]
    triggers: list[Claim]
    states: list[Claim]

    def holds(self, state: State) -> bool:
        return all(claim.holds(state) for claim in self.states)

    def obstacle(self, state: State) -> str:
        """Why the condition can no longer come true. Empty if it can, or if that is not known."""

        def is_spent(claim: Claim) -> bool:
            return claim.kind.lasts and not claim.is_event and claim.holds(state)

        if spent := next(filter(is_spent, self.triggers), None):
            return f"“{spent.text}” has come true at the wrong time"
        if not self.triggers and all(map(is_spent, self.states)):
            return f"“{self.text}” has come true too early"
        return next(filter(None, (claim.obstacle(state) for claim in self.triggers + self.states)), "")


# --- One value -------------------------------------------------------------------------------


def _attempt(world: World, node: NodeId, kind: str) -> list[Event]:
    """The events of this ``kind`` that belong to the last ballot which ``node`` has started."""
    ballots = [event.ballot for event in world.events if event.kind == "want" and event.node == node]
    return [event for event in world.events if event.kind == kind and event.ballot in ballots[-1:]]


def _has_in_attempt(kind: str) -> Callable[..., bool]:
    return lambda world, node, value: any(event.value == value for event in _attempt(world, node, kind))


def _value_is_held(world: World, value: str, count: int) -> bool:
    return [disk.vote.value for disk in world.disks.values() if disk.vote].count(value) >= count


def _is_chosen_twice(world: World, value: str) -> bool:
    return len({event.ballot for event in world.events if (event.kind, event.value) == ("chosen", value)}) > 1


def _count_acceptances(world: World, node: NodeId, value: str) -> int:
    ballots = {event.ballot for event in world.events if (event.kind, event.value) == ("propose", value)}
    return sum(
        world.events[index].node == node for ballot in ballots for index in world.acceptances(ballot, value)
    )


def _count_crashes(world: World, node: NodeId) -> int:
    return sum((event.kind, event.node) == ("crash", node) for event in world.events)


def _why_never_chosen(world: World, value: str) -> str:
    if world.off or may_be_chosen(world, [value]):
        return ""
    if world.chosen:
        return f"{world.chosen[0]} is chosen, so {value} never will be"
    return f"no majority of promises can let a node propose {value} any more"


_OF_ONE_VALUE: Final = (
    _Kind("X is accepted by 3 nodes", _value_is_held),
    _Kind("X is chosen", lambda world, value: value in world.chosen, True, _why_never_chosen),
    _Kind("X is chosen twice", _is_chosen_twice, True, _why_never_chosen),
    _Kind("a value is chosen", lambda world: world.chosen, True),
    _Kind("n1 wants X", _has_in_attempt("want")),
    _Kind("n1 proposes X", _has_in_attempt("propose")),
    _Kind(
        "n1 is refused",
        lambda world, node: any(event.message == "Accept" for event in _attempt(world, node, "refuse")),
    ),
    _Kind(
        "n1 knows X",
        lambda world, node, value: world.members[node].knows == value,
        obstacle=lambda world, _, value: _why_never_chosen(world, value),
    ),
    _Kind("n1 is down", lambda world, node: node in world.down),
    _event("n1 accepts X", _count_acceptances),
    _event("n1 crashes", _count_crashes),
    _Kind(BROKEN, lambda world: world.is_broken, True),
)


# --- the bank --------------------------------------------------------------------------------


def _request(at: BankAtBeat, letter: str) -> Request | None:
    return next((request for request in at.bank.client.requests if request.letter == letter), None)


def _outcome(at: BankAtBeat, letter: str) -> str:
    request = _request(at, letter)
    if request is None or request.outcome is None:
        return ""
    return "aborted" if request.outcome.status else "committed"


def _has_given_way(at: BankAtBeat, letter: str) -> bool:
    request = _request(at, letter)
    return bool(request and request.outcome and request.outcome.status == Status.LOCK_CONFLICT)


def _has_ended(at: BankAtBeat, letter: str) -> str:
    return f"{letter} has {outcome}" if (outcome := _outcome(at, letter)) else ""


def _chosen_deeds(at: BankAtBeat) -> Iterator[Deed]:
    for history in at.bank.acceptances.values():
        for choice in history.chosen.values():
            yield from deeds_of(choice.value)
            yield from deeds_of(choice.rival.value) if choice.rival else ()


def _request_is_held(at: BankAtBeat, letter: str, count: int) -> bool:
    def has_it(node: NodeId) -> bool:
        cells = at.bank.cells_on_disk(node).values()
        return any(deed["tx"] == letter for cell in cells for deed in cell.get("deeds", ()))

    return sum(map(has_it, at.bank.nodes)) >= count


def _is_blocked(at: BankAtBeat, letter: str) -> bool:
    request = _request(at, letter)
    holders = {letter_of(*tx) for state in at.bank.ahead.values() for tx in state.cross.locks.values()}
    return at.end == "blocked" and request is not None and (request.is_open or letter in holders)


def _is_locked(at: BankAtBeat, account: int) -> bool:
    return any(at.bank.shape.account_named(account) in state.cross.locks for state in at.bank.ahead.values())


def _is_owned(at: BankAtBeat, account: int, cluster: int) -> bool:
    return at.bank.shape.account_named(account) in at.bank.ahead[cluster].accounts


def _is_frozen(at: BankAtBeat, account: int) -> bool:
    return migrations.is_frozen(at.bank.ahead, at.bank.shape.account_named(account))


def _is_copied(at: BankAtBeat, account: int) -> bool:
    copied = {copy.id for state in at.bank.ahead.values() for copy in migrations.copies_in(state)}
    return at.bank.shape.account_named(account) in copied


def _move_is(*stages: migrations.Stage) -> Callable[..., bool]:
    def holds(at: BankAtBeat, account: int) -> bool:
        bank = at.bank
        return migrations.stage_of(bank.ahead, bank.acceptances, bank.shape.account_named(account)) in stages

    return holds


def _is_broken(at: BankAtBeat) -> bool:
    """Whether a safety property is violated: the run has ended as broken, or a read was stale.

    A stale linearizable read is tested separately, because it damages no node and need not end the run.
    """
    return at.end == "broken" or any(request.breaks_linearizability for request in at.bank.client.requests)


_OF_A_BANK: Final = (
    _Kind("A is accepted by 3 nodes", _request_is_held),
    _Kind("A is chosen", lambda at, letter: any(deed.tx == letter for deed in _chosen_deeds(at)), True),
    _Kind("a no-op is chosen", lambda at: any(deed.word == NO_OP.word for deed in _chosen_deeds(at)), True),
    _Kind("A commits", lambda at, letter: _outcome(at, letter) == "committed", True, _has_ended),
    _Kind("A aborts", lambda at, letter: _outcome(at, letter) == "aborted", True, _has_ended),
    _Kind("A is blocked", _is_blocked),
    _Kind("A waits for a lock", lambda at, letter: letter in at.bank.have_waited, True),
    _Kind("A gives way", _has_given_way, True, _has_ended),
    _Kind(
        "a read returns an old balance",
        lambda at: any(request.is_stale for request in at.bank.client.requests),
        True,
    ),
    _Kind("account 1 is locked", _is_locked),
    _Kind("account 1 is in cluster 2", _is_owned),
    _Kind("account 1 is frozen", _is_frozen),
    _Kind("account 1 is copied", _is_copied),
    _Kind("account 1's move has flipped", _move_is("flipped", "finished")),
    _Kind("account 1's move has finished", _move_is("finished")),
    _Kind("account 1's move has rolled back", _move_is("rolled back")),
    _Kind("n1 leads", lambda at, node: at.bank.leads(node)),
    _Kind("n1 is down", lambda at, node: not at.bank.nodes[node].up),
    _event("n1 crashes", lambda at, node: at.bank.crashes[node]),
    _event("n1 writes a checkpoint", lambda at, node: at.bank.checkpoints[node]),
    _event("cluster 2's leader crashes", lambda at, cluster: at.bank.leader_crashes[cluster]),
    _event("cluster 2 votes yes", lambda at, cluster: at.bank.votes[cluster, True]),
    _event("cluster 2 votes no", lambda at, cluster: at.bank.votes[cluster, False]),
    _event("n1 commits a transfer", lambda at, node: list(at.bank.committers.values()).count(node)),
    _Kind(BROKEN, _is_broken, True),
)


# --- a pass of FM ----------------------------------------------------------------------------


def _mistake(state: Pass, *_: object) -> str:
    return state.mistake


OF_A_PASS: Final = (
    _Kind("3 moves are right", lambda state, count: len(state.moved) >= count, True, _mistake),
    _Kind("the pass is complete", lambda state: not state.allowed, True, _mistake),
    _Kind("the best prefix is kept", lambda state: state.kept is not None, True, _mistake),
)


# --- a small map -----------------------------------------------------------------------------

OF_A_MAP: Final = (
    _Kind("at most 3 transfers cross", lambda state, count: state.across <= count),
    _Kind("at most 3 accounts have moved", lambda state, count: state.moved <= count),
    _Kind("each cluster has at most 3 accounts", lambda state, count: max(state.sizes) <= count),
    _Kind("each cluster has at most 3 accesses", lambda state, count: max(state.loads) <= count),
)


# --- reading ---------------------------------------------------------------------------------

_COUNTS: Final = {"one": "1", "two": "2", "three": "3", "four": "4", "five": "5"}
_PLACES: Final = {
    "X": "(?P<value>[XYZ])",
    "A": "(?P<letter>[A-Z])",
    "n1": "n(?P<node>[0-9]{1,3})",
    "3 nodes": "(?P<count>[0-9]{1,2}) nodes?",
    "3 moves are": "(?P<count>[0-9]{1,2}) (?:moves are|move is)",
    "at most 3": "at most (?P<count>[0-9]{1,2})",
    "account 1": "account (?P<account>[0-9]{1,10})",
    "cluster 2": "cluster (?P<cluster>[0-9]{1,3})",
}
_NEGATIONS: Final = {
    " is not ": " is ",
    " has not ": " has ",
    " does not crash": " crashes",
    r" does not (\w+)": r" \1s",
    "^nothing ": "a value ",
}


def condition_of(text: str, shape: Shape, is_one_value: bool) -> Condition:
    """Parse one condition of an exercise's goal.

    Raises ``RefusedError`` if ``text`` is malformed, or names a node, cluster or account that ``shape``
    lacks.
    """
    kinds = _OF_ONE_VALUE if is_one_value else _OF_A_BANK
    sides = [[_claim_of(part, kinds) for part in side.split(" and ")] for side in text.split(" while ", 1)]
    claims = [claim for side in sides for claim in side]
    triggers = sides[0] if len(sides) > 1 else [claim for claim in claims if claim.is_event]
    states = [claim for claim in claims if claim not in triggers]
    if event := next((claim for claim in states if claim.is_event), None):
        raise RefusedError(f"“{event.text}” is an event, so it must stand before “while”.")
    nodes = shape.topology.cluster_by_node
    known = {"node": nodes, "cluster": shape.topology.cluster_by_id, "account": shape.names.values()}
    for claim in claims:
        for place, name in claim.names.items():
            if place in known and name not in known[place]:
                raise RefusedError(f"“{claim.text}”: there is no {place} {name}.")
            if place == "count" and not 1 <= name <= len(nodes):
                raise RefusedError(f"“{claim.text}”: the number must be from 1 to {len(nodes)}.")
    return Condition(text, claims, triggers, states)


def states_of(goal: Iterable[str], kinds: tuple[_Kind, ...]) -> list[Condition]:
    """Parse the goal of a pass of FM or of a small map, where there are no events."""
    parsed = [(text, [_claim_of(part, kinds) for part in text.split(" and ")]) for text in goal]
    return [Condition(text, claims, [], claims) for text, claims in parsed]


def _claim_of(text: str, kinds: tuple[_Kind, ...]) -> Claim:
    plain = text
    for negation, affirmation in _NEGATIONS.items():
        if (plain := re.sub(negation, affirmation, text)) != text:
            break
    in_digits = " ".join(_COUNTS.get(word, word) for word in plain.replace("’", "'").split())
    for kind in kinds:
        pattern = re.sub("|".join(_PLACES), lambda place: _PLACES[place[0]], kind.example)
        if found := re.fullmatch(pattern, in_digits):
            names = {key: int(name) if name.isdigit() else name for key, name in found.groupdict().items()}
            return Claim(plain, kind, names, plain != text)
    examples = ", ".join(f"“{kind.example}”" for kind in kinds)
    raise RefusedError(f"“{text[:60]}” is no condition. Here they look like {examples}.")
