"""Plays a visitor's moves on a simulated bank, and returns the beats. The result is deterministic.

Besides the visitor's moves (``moves.py``), the list of moves may hold two things. A number lets that many
beats pass. ``until <cluster> <step>``, such as ``until 2 vote``, lets beats pass up to that protocol step.
After the last move, beats pass until nothing more happens.
"""

from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from functools import lru_cache
from itertools import islice
from typing import Annotated, Final, NamedTuple

import msgspec

from consensus.protocol.messages.txn import TxDecision, TxPrepare
from consensus.protocol.vocabulary import MESSAGES
from consensus.sandbox import moves
from consensus.sandbox.bank import Bank
from consensus.sandbox.boards import rules
from consensus.sandbox.conditions import OF_A_MAP, OF_A_PASS, BankAtBeat, State, condition_of, states_of
from consensus.sandbox.damage import Damage, DamageError
from consensus.sandbox.ending import check_at_rest, ending_of, is_at_rest
from consensus.sandbox.facts import Fact, fact
from consensus.sandbox.fm import practice
from consensus.sandbox.moment import Moment, News
from consensus.sandbox.news import news_of, rounds, transactions
from consensus.sandbox.one_value import play as one_value
from consensus.sandbox.picture import scene_of
from consensus.sandbox.referee import PASS, Referee
from consensus.sandbox.scene import Mark
from consensus.sandbox.shape import RefusedError, Shape, one_cluster, shape_of
from consensus.sandbox.sharding import play as sharding
from consensus.simulation.invariants import Violation

MOVES_MAX: Final = 100
BEATS_MAX: Final = 300
CONDITIONS_MAX: Final = 6
SILENCE_US: Final = 1_000_000
"""How much simulated time may pass without a new beat before the run is considered over.

It is longer than any timeout of the nodes or the client, so nothing new can happen after it.
"""
CAPTION_MAX: Final = 180
"""The length in characters above which a caption is shortened, by leaving out its less important news."""
FULL_CAPTION_MAX: Final = 260
"""A sentence about an ignored message is added only if the caption then has at most this many characters.

Such a sentence never displaces other news.
"""
_UNDRAWN: Final = 10**6
"""A beat number that is never reached.

With it as a request's ``first``, the moves are played but not drawn.
"""
type _Count = Annotated[int, msgspec.Meta(ge=0, le=10**6)]


class Request(msgspec.Struct, frozen=True):
    """The setup of a sandbox, the moves to play in it, and which of the resulting beats to return.

    Attributes:
        rule: the safety rule to switch off.
        first: the index of the first beat to return, if the caller already has the earlier ones.
        last: the index of the last beat to return.
        ahead: how many beats may pass after the last move.
        kept: leave ``rule`` on, and stop at the first beat that differs from the run with the rule off.
        one: selects the mode *One value* (single-decree Paxos) instead of a bank, and gives its size.
        goal: the conditions of an exercise. The moves must then begin with ``start``, and be ``allowed``.
        solution: the moves that solve the exercise. If given, the answer includes a hint at the next move.
        variant: the textbook variants of two-phase commit to switch on, separated by commas.
        nets: with ``sides`` and ``limit``, a hypergraph to partition by hand (FM) instead of a bank.
        blind: when partitioning by hand, hide the gains, the cuts, and whether a move is right.
        map: selects the sharding demo instead of a bank, and names the traffic pattern that it begins with.
    """

    bank: str = "2x3"
    moves: tuple[str, ...] = ()
    rule: str = ""
    first: _Count = 0
    last: _Count = BEATS_MAX + 1
    ahead: _Count = BEATS_MAX + 1
    kept: bool = False
    one: str = ""
    start: tuple[str, ...] = ()
    allowed: tuple[str, ...] = ()
    goal: tuple[str, ...] = ()
    solution: tuple[str, ...] = ()
    variant: str = ""
    nets: str = ""
    sides: str = ""
    limit: str = ""
    blind: bool = False
    map: str = ""


class Beat(msgspec.Struct, omit_defaults=True):
    """One beat of a sandbox, with its caption and its picture (``scene``).

    Attributes:
        ms: the simulated time.
        move: the visitor's move, if this beat shows one.
        end: a word for the run's result, such as "broken", if it has one by now.
        reached: how many conditions of an exercise's goal have come true. None during its opening moves.
        obstacle: why the remaining conditions can no longer come true, if that is known.
        met: for each condition so far, which of its parts hold now.
        waited_s: for each node, how far the move ``wait`` has put its clock ahead of ``ms``.
    """

    caption: str
    ms: float
    scene: Mark
    move: str = ""
    steps: list[str] = []
    end: str = ""
    reached: int | None = None
    obstacle: str = ""
    met: list[list[bool]] = []
    waited_s: dict[str, int] = {}


class Answer(msgspec.Struct, omit_defaults=True):
    """The beats that a :class:`Request` has asked for.

    If a move was impossible, ``refused`` says why, and the beats stop before that move.
    """

    beats: list[Beat]
    refused: str = ""
    hint: rules.Hint | None = None


class Attempt(NamedTuple):
    """The result of playing a student's moves in an exercise.

    Attributes:
        moves: how many moves the student has made after the exercise's opening moves.
        beat: the index of the beat that solves the exercise, or else of the last beat.
        path: one move for each beat, from the end of the opening moves to ``beat``.
        is_disqualified: whether a move was impossible or not allowed.
    """

    is_solved: bool
    reason: str
    has_begun: bool
    reached: int
    moves: int
    beat: int
    path: list[str]
    is_disqualified: bool


def play(request: Request) -> Answer:
    """Play the request's moves, and return its beats.

    Two threads must not call this at once: switching a rule off patches the replicas' classes.
    """
    answer = Answer([])
    try:
        _check_limits(request)
        if request.kept and not request.one:
            return _with_the_rule(request)
        referee = _referee_of(request) if request.goal else None
        with closing(_beats(request)) as beats:
            for index, (beat, state) in enumerate(islice(beats, request.last + 1)):
                if referee:
                    referee.see(beat.move, state)
                if index >= request.first:
                    if referee and referee.has_begun:
                        beat.reached, beat.obstacle = len(referee.ticks), referee.obstacle()
                        beat.met = referee.met()
                    answer.beats.append(beat)
        if referee and request.solution:
            answer.hint = _hint(request, referee)
    except RefusedError as refusal:
        answer.refused = str(refusal)
    return answer


def play_json(request: bytes | str) -> bytes:
    return msgspec.json.encode(play(msgspec.json.decode(request, type=Request)))


def attempt(request: Request, shown: int = 0) -> Attempt:
    """Play a student's moves in an exercise, without drawing the beats, and judge them.

    A simulated bank runs on by itself after the last move, but the mode *One value* does not. There, messages
    go on being delivered only until beat number ``shown`` is reached.
    """
    referee, refused = _referee_of(request), ""
    left = sum(map(_is_by_hand, request.moves))
    try:
        _check_limits(request)
        with closing(_beats(msgspec.structs.replace(request, first=_UNDRAWN), shown)) as beats:
            for beat, state in beats:
                referee.see(beat.move, state)
                left -= bool(beat.move)
                if referee.is_solved and not left:
                    break
    except RefusedError as refusal:
        refused = str(refusal).removesuffix(" Go back, or start again.")
    is_solved = referee.is_solved and not refused
    first, last = len(referee.start), referee.ticks[-1] if is_solved else len(referee.path)
    by_hand = sum(move != PASS for move in referee.path[first:])
    reason = (
        f"Stopped at beat {last}: {refused}"
        if refused and referee.has_begun
        else refused or referee.verdict()
    )
    return Attempt(
        is_solved,
        reason,
        referee.has_begun,
        len(referee.ticks),
        by_hand,
        last,
        referee.path[first:last],
        bool(refused),
    )


def shape_for(request: Request) -> Shape:
    return one_cluster(sum(one_value.size_of(request.one))) if request.one else shape_of(request.bank)


def _check_limits(request: Request) -> None:
    if request.rule and request.rule not in rules.RULES and not request.one:
        raise RefusedError(f"There is no rule “{request.rule[:40]}”. A bank has {', '.join(rules.RULES)}.")
    if request.map and (request.one or request.nets or request.rule or request.variant):
        raise RefusedError("A small map has no nodes, so it has neither rules nor variants.")
    if request.variant and (request.one or request.nets):
        raise RefusedError("One value and the partitioner have no variants of two-phase commit.")
    for listed in (request.moves, request.start + request.solution):
        if len(listed) > 2 * MOVES_MAX or sum(map(_is_by_hand, listed)) > MOVES_MAX:
            raise RefusedError(f"A sandbox takes {MOVES_MAX} moves. Go back, or start again.")
    if len(request.goal) > CONDITIONS_MAX:
        raise RefusedError(f"An exercise has at most {CONDITIONS_MAX} conditions.")


def _beats(request: Request, shown: int = 0) -> Generator[tuple[Beat, State]]:
    """Yield every beat with the state after it. Beats before ``request.first`` may lack their picture.

    The request's safety rule stays switched off until this generator is closed.
    """
    if request.nets:
        for each in practice.steps(request.nets, request.sides, request.limit, request.moves, request.blind):
            yield Beat(each.caption, 0, msgspec.to_builtins(each.scene), each.move, end=each.end), each.state
        return
    if request.map:
        for move, state in sharding.steps(request.map, request.moves):
            caption, marks = sharding.caption_of(state), sharding.scene_of(state, move)
            yield Beat(caption, 0, marks, move, end=marks["tally"]), state
        return
    if not request.one:
        with rules.switched_off(request.rule):
            run = Run(request)
            yield from ((beat, BankAtBeat(run.bank, beat.end)) for beat in run.all_beats())
        return
    with closing(one_value.steps(request.one, request.moves, request.rule, request.ahead, shown)) as steps:
        for index, step in enumerate(steps):
            beat = Beat("", 0, {}, step.move)
            if index >= request.first:
                # What may still be chosen would give an exercise away.
                hidden = {"possible": None} if request.goal else {}
                beat.caption, beat.scene, beat.end = step.caption, step.scene | hidden, step.end
            yield beat, step.world


def _referee_of(request: Request) -> Referee:
    if request.nets:
        return Referee(request.start, (), states_of(request.goal, OF_A_PASS))
    if request.map:
        return Referee(request.start, request.allowed, states_of(request.goal, OF_A_MAP))
    opening = Request(request.bank, request.start, request.rule, _UNDRAWN, ahead=0, one=request.one)
    start = _path_of(msgspec.structs.replace(opening, variant=request.variant))
    goal = [condition_of(text, shape_for(request), bool(request.one)) for text in request.goal]
    return Referee(start, request.allowed, goal)


@lru_cache(maxsize=32)
def _path_of(request: Request) -> tuple[str, ...]:
    return tuple(" ".join(beat.move.split()) or PASS for beat, _ in _beats(request))[1:]


def _is_by_hand(move: str) -> bool:
    return not move.isdigit() and not move.startswith("until ")


def _with_the_rule(request: Request) -> Answer:
    broken = play(Request(request.bank, request.moves, request.rule, ahead=0, variant=request.variant)).beats
    kept = play(Request(request.bank, request.moves, ahead=0, variant=request.variant)).beats
    pairs = enumerate(zip(map(_essence, broken), map(_essence, kept), strict=False))
    same = next((index for index, (one, other) in pairs if one != other), len(kept))
    beats = kept[: same + 1]
    if beats:
        beats[-1].end = "kept"
    return Answer(beats[request.first :])


def _essence(beat: Beat) -> object:
    """The parts of a beat's picture that are compared between a run with a safety rule and one without.

    Timers are left out, because a rule can change how long the bank takes to start.
    """
    nodes = [node for cluster in beat.scene["clusters"] for node in cluster["nodes"]]
    accounts = [cluster["accounts"] for cluster in beat.scene["clusters"]]
    return [node | {"timer": 0, "timerMs": 0} for node in nodes], accounts, beat.scene["messages"]


def _hint(request: Request, referee: Referee) -> rules.Hint:
    """Advise a student what to do next in an exercise, or how far to go back.

    The hint's ``kept`` is the number of beats of the student's run that stay; later ones are to be undone.
    Its ``move`` is what to do then, which may be just to let one beat pass.
    """

    def after_the_start(tried: Sequence[str], ahead: int = 0) -> Attempt:
        return attempt(msgspec.structs.replace(request, moves=(*request.start, *tried), ahead=ahead))

    first = len(referee.start)
    made, solved = referee.path[first:], after_the_start(request.solution, BEATS_MAX)
    if not solved.is_solved or not solved.path:
        raise RefusedError("The solution of this exercise does not lead to its goal.")
    # In One value, one move of a solution may stand for several clicks, so the moves cannot be compared.
    for index in reversed(range(len(solved.path) if request.one else 0)):
        if after_the_start([*made, *solved.path[index:]]).is_solved:
            return rules.Hint(first + len(made), solved.path[index])
    kept, move = rules.hint_towards(solved.path, made, lambda tried: after_the_start(tried).is_solved)
    return rules.Hint(first + kept, move)


class Run:
    """Plays the moves of one request on a new bank, and turns what happens into beats."""

    def __init__(self, request: Request) -> None:
        self._request = request
        self.bank = Bank(shape_of(request.bank), request.rule, request.variant)
        self.facts: list[Fact] = []
        """The facts that the latest beat's caption states."""
        self._holdups: list[Fact] = []
        self._count = 0
        self._told: set[tuple[object, ...]] = set()
        self._moment = Moment(self.bank)
        self._first_trip = 0
        self._steps: list[str] = []
        """The protocol steps, such as ``2 vote`` (cluster 2 votes), that were reached since the last move.

        A move such as ``until 2 vote`` lets beats pass until its step is in this list.
        """
        self._end = "at rest"

    def beats(self) -> Iterator[Beat]:
        """Yield the requested beats. While the caller handles one, ``self.bank`` is in that beat's state."""
        return islice(self.all_beats(), self._request.first, self._request.last + 1)

    def all_beats(self) -> Iterator[Beat]:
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
        self._moment = Moment(self.bank, move)
        self._steps = []
        # A request changes nothing for a node that campaigns in vain.
        is_request = move.startswith(("pay", "read", "peek"))
        self._told = {key for key in self._told if is_request and key[0] == "timeout"}
        opening = moves.make(self.bank, move)
        if self.bank.watchman is not None:
            self.bank.watchman.after_move(opening)
        news = [each for each in self._fresh_news() if not each.is_aside]
        self._end = ""
        return self._beat(opening, news)

    def _next(self) -> Beat:
        bank = self.bank
        until_us = bank.now_us + SILENCE_US
        self._moment = Moment(bank)
        while not (is_resting := is_at_rest(bank)) and bank.pass_to_next(until_us):
            news = self._fresh_news()
            if not all(each.is_aside for each in news):
                return self._beat(self._unseen_causes(news), news)
            self._moment = Moment(bank)
        if is_resting and bank.is_checked:
            check_at_rest(bank)
        self._end, facts = ending_of(bank)
        return self._beat(facts, [])

    def _unseen_causes(self, news: list[News]) -> list[Fact]:
        """Caption facts on the resent prepare requests and decisions that have caused ``news``.

        A resent message gets no beat of its own. If the caption did not mention it, the participant would
        seem to act without a cause.
        """
        causes = [
            fact("arrives", trip.source, other=trip.target, word=MESSAGES[type(trip.message)].noun)
            for trip in self.bank.arrivals
            if trip.id >= self._first_trip and isinstance(trip.message, TxPrepare | TxDecision)
            if self._moment.has_brought(trip) and self._moment.bank.leads(trip.target)
            if any(each.node == trip.target for each in news)
        ]
        return list(dict.fromkeys(causes))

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
        self.bank.ignored.clear()  # the caption is about the damage alone
        is_misled = self._request.rule == "same-ballot" and damage.slot
        cause = rounds.misread_announcement(self._moment, damage.slot) if is_misled else []
        return self._beat([*cause, *damage.facts], [], damage)

    def _beat(self, opening: list[Fact], news: list[News], damage: Damage | None = None) -> Beat:
        bank = self.bank
        if self._count > BEATS_MAX:
            raise RefusedError(f"A sandbox holds {BEATS_MAX} beats. Go back, or start again.")
        moment = self._moment
        is_wanted = self._count >= self._request.first
        marks = scene_of(moment, news, self._first_trip, self._end == "blocked", damage) if is_wanted else {}
        self._count += 1
        self._first_trip = bank.network.next_id
        bank.arrivals.clear()
        bank.taken.clear()
        steps = [f"{moment.cluster(each.node)} {step}" for each in news for step in each.steps]
        self._steps += steps
        self.facts = self._with_ignored(self._caption(opening, news), len(opening))
        caption = " ".join(each.sentence for each in self.facts)
        ms = (bank.now_us - bank.start_us) / 1_000
        offsets_us = {f"n{node}": each.clock.offset_us for node, each in bank.nodes.items()}
        waited_s = {name: round(us / 1e6) for name, us in offsets_us.items() if us >= moves.WAIT_US}
        return Beat(caption, ms, marks, moment.move, steps, self._end, waited_s=waited_s)

    def _with_ignored(self, facts: list[Fact], opening: int) -> list[Fact]:
        """Add to a caption's ``facts`` the messages that nodes have ignored, as far as there is room.

        If the beat shows a move, they follow the first ``opening`` facts, which describe that move. Otherwise
        they come first, since the messages were ignored before the beat.
        """
        place, told = opening if self._moment.move else 0, list[Fact]()
        for each in self.bank.ignored:
            if (each,) not in self._told and _length_of([*facts, *told, each]) <= FULL_CAPTION_MAX:
                self._told.add((each,))
                told.append(each)
        self.bank.ignored.clear()
        return [*facts[:place], *told, *facts[place:]]

    def _caption(self, opening: list[Fact], news: list[News]) -> list[Fact]:
        """Assemble a caption's facts: ``opening``, then ``news``, then newly chosen slots and new gaps.

        If the caption gets too long, minor news is left out.
        """
        holdups = rounds.holdups(self.bank)
        closing = [
            *rounds.choices(self.bank),
            *transactions.end_records(self.bank),
            *(each for each in holdups if each not in self._holdups),
        ]
        self.bank.fresh_choices.clear()
        self._holdups = holdups
        first = next((each for each in news if not each.is_aside), None)
        minor = [each for each in news if not each.steps and not each.is_aside and each is not first]
        while True:
            facts = [*opening, *(one for each in news for one in each.facts), *closing]
            if not minor or _length_of(facts) <= CAPTION_MAX:
                return facts
            least = minor.pop()
            news = [each for each in news if each is not least]


def _length_of(facts: list[Fact]) -> int:
    return sum(len(each.sentence) + 1 for each in facts)


def _violation(text: str) -> Damage:
    return Damage([fact("violation", word=text)])
