"""From moves to beats. The same bank and moves always give the same beats.

Besides the visitor's moves (``moves.py``), the list may hold a number, which lets that many beats pass, and
``until <cluster> <step>``, which lets them pass up to a step such as ``until 2 vote``. After the last move,
beats pass until nothing more happens.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from itertools import islice
from typing import Annotated, Final

import msgspec

from consensus.simulation import scene
from consensus.simulation.invariants import Violation
from consensus.simulation.sandbox import moves
from consensus.simulation.sandbox.bank import Bank
from consensus.simulation.sandbox.damage import Damage, DamageError
from consensus.simulation.sandbox.ending import check_at_rest, ending_of, is_at_rest
from consensus.simulation.sandbox.facts import Fact, fact
from consensus.simulation.sandbox.moment import Moment, News
from consensus.simulation.sandbox.news import news_of, rounds
from consensus.simulation.sandbox.one_value import play as one_value
from consensus.simulation.sandbox.picture import scene_of
from consensus.simulation.sandbox.shape import RefusedError, shape_of
from consensus.simulation.stepping import rules

MOVES_MAX: Final = 100
BEATS_MAX: Final = 300
SILENCE_US: Final = 1_000_000
"""After this long without news, none will come: it is longer than any timeout of the nodes or the client."""
CAPTION_MAX: Final = 180
"""Minor news is left out of a caption that would get longer than this."""
_Count = Annotated[int, msgspec.Meta(ge=0, le=10**6)]


class Request(msgspec.Struct, frozen=True):
    """What to play.

    Attributes:
        rule: the safety rule to switch off.
        first: the first beat that is wanted, if the caller has those before it.
        last: the last one.
        ahead: how many beats are wanted after the last move.
        kept: keep ``rule`` on after all, and end at the first beat in which that makes a difference.
        hint: also say how a puzzle could be solved from the end of the moves.
        one: the number of nodes of the mode *One value*, which has moves and rules of its own, and no bank.
    """

    bank: str = "2x3"
    moves: tuple[str, ...] = ()
    rule: str = ""
    first: _Count = 0
    last: _Count = BEATS_MAX + 1
    ahead: _Count = BEATS_MAX + 1
    kept: bool = False
    hint: bool = False
    one: str = ""


class Beat(msgspec.Struct, omit_defaults=True):
    """``move`` is the visitor's, if this beat is one. ``end`` is a word for how it came out, if it has."""

    caption: str
    ms: float
    scene: scene.Mark
    move: str = ""
    steps: list[str] = []
    end: str = ""


class Answer(msgspec.Struct, omit_defaults=True):
    """The beats from ``first`` on. If a move was ``refused``, they stop before it."""

    beats: list[Beat]
    refused: str = ""
    hint: rules.Hint | None = None


def play(request: Request) -> Answer:
    """Not for two threads at once: switching a rule off patches the replicas' classes."""
    if request.rule and request.rule not in rules.RULES and not request.one:
        return Answer([], f"There is no rule “{request.rule[:40]}”.")
    if len(request.moves) > 2 * MOVES_MAX or sum(map(_is_by_hand, request.moves)) > MOVES_MAX:
        return Answer([], f"A sandbox takes {MOVES_MAX} moves. Go back, or start again.")
    if request.one:
        return _one_value(request)
    if request.kept:
        return _with_the_rule(request)
    answer = Answer([])
    with rules.switched_off(request.rule):
        try:
            for beat in Run(request).beats():
                answer.beats.append(beat)
        except RefusedError as refusal:
            answer.refused = str(refusal)
    if request.hint and request.rule:
        answer.hint = _hint(request)
    return answer


def play_json(request: bytes | str) -> bytes:
    return msgspec.json.encode(play(msgspec.json.decode(request, type=Request)))


def _one_value(request: Request) -> Answer:
    answer = Answer([])
    try:
        with closing(one_value.steps(request.one, request.moves, request.rule, request.ahead)) as steps:
            for step in islice(steps, request.first, request.last + 1):
                answer.beats.append(Beat(step.caption, 0, step.scene, step.move, end=step.end))
    except RefusedError as refusal:
        answer.refused = str(refusal)
    return answer


def _is_by_hand(move: str) -> bool:
    return not move.isdigit() and not move.startswith("until ")


def _with_the_rule(request: Request) -> Answer:
    broken = play(Request(request.bank, request.moves, request.rule, ahead=0)).beats
    kept = play(Request(request.bank, request.moves, ahead=0)).beats
    same = next(
        (index for index, pair in enumerate(zip(broken, kept, strict=False)) if _differ(*pair)), len(kept)
    )
    beats = kept[: same + 1]
    if beats:
        beats[-1].end = "kept"
    return Answer(beats[request.first :])


def _differ(one: Beat, other: Beat) -> bool:
    return _essence(one) != _essence(other)


def _essence(beat: Beat) -> object:
    """Timers are left out: a rule can change how long the opening of the bank takes."""
    nodes = [node for cluster in beat.scene["clusters"] for node in cluster["nodes"]]
    accounts = [cluster["accounts"] for cluster in beat.scene["clusters"]]
    return [node | {"timer": 0, "timerMs": 0} for node in nodes], accounts, beat.scene["messages"]


def _hint(request: Request) -> rules.Hint:
    """A puzzle's first move is given. It is the transfer that its solution starts from."""
    opening, *made = request.moves or ("",)

    def breaks(tried: list[str]) -> bool:
        beats = play(Request(request.bank, (opening, *tried), request.rule, ahead=0)).beats
        return bool(beats) and beats[-1].end == "broken"

    kept, move = rules.hint(request.rule, made, breaks)
    return rules.Hint(kept + 1, move)


class Run:
    """One playing of a request."""

    def __init__(self, request: Request) -> None:
        self._request = request
        self.bank = Bank(shape_of(request.bank), request.rule)
        self.facts: list[Fact] = []
        """Those of the last beat's caption."""
        self._holdups: list[Fact] = []
        self._count = 0
        self._told: set[tuple[object, ...]] = set()
        self._moment = Moment(self.bank)
        self._first_trip = 0
        self._steps: list[str] = []
        """Those that were reached since the last move."""
        self._end = "at rest"

    def beats(self) -> Iterator[Beat]:
        """While the caller holds a beat, ``bank`` is as the beat shows it."""
        return islice(self._all_beats(), self._request.first, self._request.last + 1)

    def _all_beats(self) -> Iterator[Beat]:
        yield self._beat([fact("invitation")], [])
        try:
            for move in self._request.moves:
                yield from self._carry_out(move)
            yield from self._let_pass(self._request.ahead)
        except DamageError as error:
            yield self._broken(error.damage)
        except Violation as error:
            yield self._broken(_violation(f"The invariant “{error.invariant}” is broken: {error.detail}."))
        except AssertionError as error:
            yield self._broken(_violation(f"A node has found that it contradicts itself. {error}".strip()))

    def _carry_out(self, move: str) -> Iterator[Beat]:
        if _is_by_hand(move):
            yield self._by_hand(move)
        elif move.startswith("until "):
            while move.removeprefix("until ") not in self._steps and not self._end:
                yield self._next()
        elif move.isascii() and len(move) < 4:
            yield from self._let_pass(int(move))
        else:
            raise RefusedError(f"A sandbox holds {BEATS_MAX} beats.")

    def _let_pass(self, count: int) -> Iterator[Beat]:
        for _ in range(count):
            if self._end:
                return
            yield self._next()

    def _by_hand(self, move: str) -> Beat:
        self._begin_happening(move)
        self._steps = []
        # A request changes nothing for a node that campaigns in vain.
        is_request = move.startswith(("pay", "read", "peek"))
        self._told = {key for key in self._told if is_request and key[0] == "timeout"}
        opening = moves.make(self.bank, move)
        news = [each for each in self._fresh_news() if not each.is_aside]
        self._end = ""
        return self._beat(opening, news)

    def _next(self) -> Beat:
        bank = self.bank
        until_us = bank.now_us + SILENCE_US
        self._begin_happening()
        while not (is_resting := is_at_rest(bank)) and bank.pass_to_next(until_us):
            news = self._fresh_news()
            if not all(each.is_aside for each in news):
                return self._beat([], news)
            self._begin_happening()
        if is_resting and not self._request.rule:
            check_at_rest(bank)
        self._end, facts = ending_of(bank)
        return self._beat(facts, [])

    def _begin_happening(self, move: str = "") -> None:
        self._moment = Moment(self.bank, move)

    def _fresh_news(self) -> list[News]:
        fresh = []
        for news in news_of(self._moment):
            if news.is_aside:
                fresh.append(news)
            elif news.key not in self._told:
                self._told.add(news.key)
                fresh.append(news)
        return fresh

    def _broken(self, damage: Damage) -> Beat:
        self._end = "broken"
        return self._beat(damage.facts, [], damage)

    def _beat(self, opening: list[Fact], news: list[News], damage: Damage | None = None) -> Beat:
        bank = self.bank
        if self._count > BEATS_MAX:
            raise RefusedError(f"A sandbox holds {BEATS_MAX} beats. Go back, or start again.")
        moment = self._moment
        is_wanted = self._count >= self._request.first
        marks = scene_of(moment, news, self._first_trip, self._end == "blocked", damage) if is_wanted else {}
        self._count += 1
        self._first_trip = bank.network.next_id
        steps = [f"{moment.cluster(each.node)} {step}" for each in news for step in each.steps]
        self._steps += steps
        self.facts = self._caption(opening, news)
        caption = " ".join(each.sentence for each in self.facts)
        return Beat(caption, (bank.now_us - bank.start_us) / 1_000, marks, moment.move, steps, self._end)

    def _caption(self, opening: list[Fact], news: list[News]) -> list[Fact]:
        """It ends with what has been chosen or held up since the last beat."""
        holdups = rounds.holdups(self.bank)
        closing = [*rounds.choices(self.bank), *(each for each in holdups if each not in self._holdups)]
        self.bank.fresh_choices.clear()
        self._holdups = holdups
        first = next((each for each in news if not each.is_aside), None)
        minor = [each for each in news if not each.steps and not each.is_aside and each is not first]
        while True:
            facts = [*opening, *(one for each in news for one in each.facts), *closing]
            if not minor or sum(len(each.sentence) + 1 for each in facts) <= CAPTION_MAX:
                return facts
            least = minor.pop()
            news = [each for each in news if each is not least]


def _violation(text: str) -> Damage:
    return Damage([fact("violation", word=text)])
