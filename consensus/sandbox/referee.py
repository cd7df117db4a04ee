"""Judges a student's moves in an exercise, beat by beat. Both the page and automatic marking use it."""

from collections.abc import Sequence
from typing import Final

from consensus.sandbox.conditions import BankAtBeat, Claim, Condition, State
from consensus.sandbox.one_value.world import World
from consensus.sandbox.shape import RefusedError

PASS: Final = "1"
"""The move that just lets one beat pass.

The referee lists a student's attempt with exactly one move for each beat after the first. This move stands
for a beat in which the student did nothing.
"""
_OTHER_START: Final = "The moves do not begin with the start of the exercise."
_DELIVERIES: Final = ("deliver", "accept", "learn")
_IMPLIED: Final = {"lost": "drop", "crash": "restart"}
"""For the last word of a move, the further kind of move that it implies, which must also be allowed.

For example, ``deliver 1-2 Accept crash`` also restarts a node, so the exercise must allow ``restart``.
"""


def is_allowed(move: str, allowed: Sequence[str], is_one_value: bool) -> bool:
    """Whether an exercise permits ``move``. static/js/sandbox/allowed.js filters menus by the same rule."""
    words = move.split()
    if not allowed or move == PASS:
        return True
    if words[-1] in _IMPLIED and _IMPLIED[words[-1]] not in allowed:
        return False
    return words[0] in allowed or " ".join(words[:2]) in allowed or (is_one_value and words[0] in _DELIVERIES)


class Referee:
    def __init__(self, start: Sequence[str], allowed: Sequence[str], goal: list[Condition]) -> None:
        """Set up the judging of one attempt at ``goal``.

        ``start`` has the exercise's opening moves, with one move for each beat (see :data:`PASS`).
        """
        self.start, self._allowed, self._goal = start, allowed, list(goal)
        self.path: list[str] = []
        self.ticks: list[int] = []
        """For each condition of the goal that is met so far, the index of the beat at which it was met."""
        self._held = [False] * len(goal)
        self._triggers = [claim for condition in goal for claim in condition.triggers]
        self._levels: list[int] = []
        self._state: State | None = None

    @property
    def has_begun(self) -> bool:
        return self._state is not None and len(self.path) >= len(self.start)

    @property
    def is_solved(self) -> bool:
        return len(self.ticks) == len(self._goal)

    def see(self, move: str, state: State) -> None:
        """Check one beat against the goal. Call this for every beat, with its move and the state after it.

        Raises ``RefusedError`` if the exercise does not permit the move.
        """
        if self._state is not None:
            self._admit(" ".join(move.split()) or PASS, is_one_value=isinstance(state, World))
        self._state = state
        if not self.has_begun or self.is_solved:
            return
        held, self._held = self._held, [condition.holds(state) for condition in self._goal]
        fired = self._fired(state)
        for index in range(len(self.ticks), len(self._goal)):
            condition = self._goal[index]
            # What was true before its turn has not come true in order.
            if not self._held[index] or (held[index] and not condition.triggers):
                break
            if awaited := [claim for claim in condition.triggers if claim not in fired]:
                self._goal[index] = condition._replace(triggers=awaited)
                break
            # A goal that names an event twice needs it twice.
            fired = [claim for claim in fired if not (claim.is_event and claim in condition.triggers)]
            self.ticks.append(len(self.path))

    def _fired(self, state: State) -> list[Claim]:
        """The claims in the goal, such as "n2 crashes", that have come true since the previous call.

        The first call returns none.
        """
        levels = [claim.level(state) for claim in self._triggers]
        before, self._levels = self._levels or levels, levels
        return [claim for claim, old, new in zip(self._triggers, before, levels, strict=True) if new > old]

    def _admit(self, move: str, is_one_value: bool) -> None:
        if not self.has_begun and move != self.start[len(self.path)]:
            raise RefusedError(_OTHER_START)
        if self.has_begun and not is_allowed(move, self._allowed, is_one_value):
            raise RefusedError(f"The exercise does not allow the move “{move[:60]}”.")
        self.path.append(move)

    def met(self) -> list[list[bool]]:
        """For each step of the goal that the student has got to, whether each of its parts holds now.

        A part that demands an event holds for good once the event has happened. A part that demands a state
        of the bank is False while the bank is in another state, even if its step was completed earlier.
        """
        state, ticked = self._state, len(self.ticks)

        def is_met(claim: Claim, index: int) -> bool:
            if claim in self._goal[index].states:
                return state is not None and claim.holds(state)
            return index < ticked or claim not in self._goal[index].triggers

        return [
            [is_met(claim, index) for claim in condition.claims]
            for index, condition in enumerate(self._goal[: ticked + 1])
        ]

    def verdict(self) -> str:
        if not self.has_begun:
            return _OTHER_START
        if self.is_solved:
            return f"The goal is reached at beat {self.ticks[-1]}."
        after = f" after “{self._goal[len(self.ticks) - 1].text}”" if self.ticks else ""
        missed = f"“{self._goal[len(self.ticks)].text}” does not come true{after}"
        obstacle = self.obstacle()
        return f"{missed}, and now it is too late: {obstacle}." if obstacle else f"{missed}."

    def obstacle(self) -> str:
        """Why the attempt can no longer succeed, as a clause. Empty if it can, or if that is not known."""
        state = self._state
        if state is None or not self.has_begun or self.is_solved:
            return ""
        if isinstance(state, BankAtBeat) and state.end == "broken":
            return "the run has ended with a safety violation"
        return next(filter(None, (each.obstacle(state) for each in self._goal[len(self.ticks) :])), "")
