"""Plays the visitor's moves in the mode *One value*, and yields the beats.

A number among the moves lets that many beats pass, as the Play button would. Beats also pass after the last
move.
"""

import re
from collections.abc import Generator, Sequence
from typing import Any, Final, NamedTuple

from consensus.protocol.types import BALLOT_NONE
from consensus.sandbox.one_value import moves, rules
from consensus.sandbox.one_value.facts import Fact, facts_since, sentence_of
from consensus.sandbox.one_value.outlook import may_be_chosen
from consensus.sandbox.one_value.world import World
from consensus.sandbox.shape import RefusedError

SIZES: Final = ("3", "4", "5")
_SIZE: Final = re.compile(f"({'|'.join(SIZES)})(?:p([123]))?")
OPENING: Final = "These nodes must agree on one value. Click a node to let it propose X, Y or Z."
OPENING_APART: Final = "The acceptors must choose one value. Click a proposer to let it propose X, Y or Z."


class Step(NamedTuple):
    """One beat of the mode *One value*, with the state after it.

    ``world`` is not a copy, so it changes when the next step is computed.
    """

    world: World
    facts: list[Fact]
    move: str = ""
    deed: str = ""

    @property
    def caption(self) -> str:
        if not self.facts:
            opening = OPENING if self.world.proposers == self.world.acceptors else OPENING_APART
            return "Nothing happens: a node needs no message from itself." if self.move else opening
        sentences = [sentence_of(fact, self.world) for fact in self.facts]
        if self.facts[0].kind == "wants" and {fact.kind for fact in self.facts} <= {
            "wants",
            "reuses",
            "reports",
        }:
            sentences.append("Whom does the Prepare reach?")
        return " ".join(sentences)

    @property
    def end(self) -> str:
        """The run's result: "broken" if safety is violated, or else a text such as "X chosen".

        The latter is given only once no message is left for the Play button to deliver. Until then, this is
        empty.
        """
        chosen = self.world.chosen
        if self.world.is_broken:
            return "broken"
        return "" if moves.offered(self.world) else f"{chosen[0] if chosen else 'nothing'} chosen"

    @property
    def scene(self) -> dict[str, Any]:
        """The scene of this beat, in the form that static/js/sandbox/onevalue/blackboard.js describes."""
        world, offered = self.world, moves.offered(self.world)
        is_hasty = "decide-chosen" in world.off
        decided = world.decided if is_hasty else {}
        nodes = [
            {
                "id": node,
                "state": "down" if node in world.down else "up",
                "promised": None if member.promised == BALLOT_NONE else member.promised,
                "vote": member.vote,
                "knows": member.knows,
                "decided": decided.get(node, ""),
                "accepts": node in world.acceptors,
                "proposes": node in world.proposers,
            }
            for node, member in world.members.items()
        ]
        flights = [
            {"from": each.sender, "to": each.receiver, "kind": each.kind, "ballot": each.ballot}
            | {"id": moves.name_of(world, each), "cause": each.cause, "isNext": each in offered}
            for each in world.flights
        ]
        return {
            "nodes": nodes,
            "events": list(world.events),
            "flights": flights,
            "chosen": world.chosen,
            "possible": None if world.off else may_be_chosen(world, moves.VALUES),
            "off": [rule._asdict() for name, rule in rules.RULES.items() if name in world.off],
            "prepares": "prepare" not in world.off,
            "isHasty": is_hasty,
            "isBroken": world.is_broken,
            "deed": self.deed,
        }


def size_of(text: str) -> tuple[int, int]:
    """Parse a size such as ``3p2`` into the number of acceptors and the number of separate proposers."""
    found = _SIZE.fullmatch(text)
    if not found:
        raise RefusedError(
            f"One value is played by 3, 4 or 5 nodes, not by “{text[:20]}”."
            " They may have 1 to 3 separate proposers, as in “3p2”."
        )
    return int(found[1]), int(found[2] or 0)


def steps(size: str, made: Sequence[str], rule: str = "", ahead: int = 0, shown: int = 0) -> Generator[Step]:
    """Play the moves ``made``, and yield a step for each beat.

    After the last move, up to ``ahead`` beats pass, or more if that is needed to reach the beat ``shown``.
    The ``rule`` stays off until this generator is closed.
    """
    acceptors, proposers = size_of(size)
    off = rules.rules_in(rule)
    with rules.switched_off(off):
        world = World(acceptors, off, proposers)
        step = Step(world, [])
        yield step
        count = 0
        for given in (*made, None):
            move = str(max(ahead, shown - count)) if given is None else given
            if not (move.isascii() and move.isdigit() and len(move) < 8):
                first = len(world.events)
                deed = moves.make(world, move)
                yield (step := Step(world, facts_since(world, first), move, deed))
                count += 1
                continue
            for _ in range(int(move)):
                if step.end:
                    break
                first = len(world.events)
                moves.play_on(world)
                count += 1
                yield (step := Step(world, facts_since(world, first)))
