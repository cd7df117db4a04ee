"""Opens a failed simulated run one event before the violation, and lets a visitor choose the next events.

The run is replayed from its seed and its faults. Then each *move* of the visitor triggers one pending event:
a message arrives, a timer expires, a disk write completes, a client acts, or a fault begins. A skipped event
happens later, or never. So the site's stepping page shows only states that the simulation could reach.
"""

from collections.abc import Callable
from functools import partial
from heapq import heapify, heappop, heappush
from typing import Any, Final

import msgspec

from consensus.core.step_io import Event
from consensus.protocol.messages.base import Message
from consensus.protocol.types import NodeId
from consensus.sandbox.boards import board, words
from consensus.sandbox.boards.cluster import MoveError
from consensus.sandbox.boards.rules import switched_off
from consensus.sandbox.boards.view import Board, End, RunView, Turn, View, with_board
from consensus.simulation.config import Config
from consensus.simulation.network import decoded
from consensus.simulation.node import FAR_US, SimNode
from consensus.simulation.run import COMMITS, Failure, config_of, play
from consensus.simulation.schedule import Fault
from consensus.simulation.tracing import Tracer
from consensus.simulation.world import World

MOVES_MAX: Final = 100
CRASH_SUFFIX: Final = " crash"
type QueuedEvent = tuple[int, int, Callable[[Any], None], Any]
"""An event of the world's queue: (due time, tie-breaker, callback, the callback's argument)."""
_MOVE_BY_NODE_CALLBACK: Final = {
    "_wake": "timer",
    "_synced": "written",
    "_checkpoint": "checkpoint",
    "_checkpoint_done": "checkpoint",
    "_end_turn": "turn",
    "_disconnect": "disconnect",
}


class FailedRun(msgspec.Struct, frozen=True):
    """The data to replay a run.

    ``schedule`` lists its faults, and ``steps`` is its length in replica steps. ``event`` is the number of
    the event that breaks ``invariant``. ``rule`` names the safety rule that was switched off, if any.
    """

    seed: int
    steps: int
    event: int
    invariant: str
    schedule: list[Fault]
    scenario: str = ""
    rule: str = ""
    has_convoys: bool | None = None
    """None in a run that release 0.12 or an earlier one has stored."""

    def config(self) -> Config:
        config = config_of(self.seed, self.schedule, self.scenario)
        return msgspec.structs.replace(config, has_convoys=self.has_convoys or config.had_convoys)


def failed_run(failure: Failure, rule: str = "") -> FailedRun:
    schedule = msgspec.convert(failure.schedule, list[Fault])
    return FailedRun(
        failure.seed, failure.steps, failure.event, failure.invariant, schedule, failure.scenario, rule, True
    )


class PausedError(Exception):
    """Raised to stop the run once all of the visitor's moves are made."""


class _EffectCollector:
    """Takes the place of a tracer, and collects sentences that describe the effects of a move."""

    def __init__(self) -> None:
        self.sentences: list[str] = []

    def stepped(self, world: World, node: SimNode, events: list[Event]) -> None:
        self.sentences += [
            f"n{node.id} {text}" for event in events if (text := words.describe_event(node.id, event))
        ]

    def sent(
        self, world: World, source: NodeId, to: NodeId, data: bytes, message: Message, lost: bool
    ) -> int:
        self.sentences.append(
            f"n{source} sends {type(message).__name__} to n{to}{', which is lost' if lost else ''}"
        )
        return 0

    def replied(self, world: World, node: NodeId, message: Message) -> None:
        if text := words.describe_reply(message):
            self.sentences.append(f"n{node} {text}")


class SteppedWorld(World):
    """A simulated run that proceeds by itself until just before event number ``event``, and then by moves.

    From then on, ``choose_move`` returns the move to make next, or raises an exception to stop.
    """

    def __init__(self, config: Config, event: int, choose_move: Callable[[SteppedWorld], str]) -> None:
        super().__init__(config)
        self._events_before_pause = event - 1
        self._choose_move = choose_move

    def run(self, steps: int, end_us: int = FAR_US) -> None:
        queue = self._queue  # a heap; queue[0][0] is the due time of the next event
        while self.steps < steps and queue[0][0] <= end_us:
            if self.events >= self._events_before_pause:
                self._make_move(self._choose_move(self))
            else:
                self.events += 1
                due_us, _, callback, argument = heappop(queue)
                self.now_us = max(due_us, self.now_us)
                callback(argument)

    # --- moves -------------------------------------------------------------------------

    def next_events(self) -> dict[str, QueuedEvent]:
        """The events that may happen next, keyed by the names of their moves, in the order of the queue."""
        event_by_move: dict[str, QueuedEvent] = {}
        for queued_event in sorted(self._queue, key=lambda queued_event: queued_event[:2]):
            name = self._move_name(queued_event)
            is_repeated_timer = name in event_by_move and name.startswith("timer ")
            if not name or is_repeated_timer:
                continue
            # Later events with the same name get the suffixes 2, 3 and so on.
            number = 1
            while (unique_name := name if number == 1 else f"{name} {number}") in event_by_move:
                number += 1
            event_by_move[unique_name] = queued_event
        return event_by_move

    def _move_name(self, queued_event: QueuedEvent) -> str:
        """The name of the move that triggers ``queued_event``, such as ``deliver 1-2 Accept``.

        An event that can have no effect, such as a timer of a crashed process, gets an empty name. The first
        event in the queue is an exception, so that the visitor can always follow the original run.
        """
        _, _, callback, argument = queued_event
        callback_name = callback.__name__
        if callback_name in _MOVE_BY_NODE_CALLBACK:
            node, life = argument[:2]  # ``life`` was the node's start count when the event was queued
            is_stale = node.life != life or node.replica is None
            if callback_name == "_wake":
                fires_at_us = argument[2]
                is_stale = is_stale or fires_at_us != node.wake_us  # another timer took its place
            if is_stale and queued_event is not self._queue[0]:
                return ""
            return f"{_MOVE_BY_NODE_CALLBACK[callback_name]} {node.id}"
        if callback_name in ("_deliver", "_store_idle"):
            source, target, message, _ = argument
            return f"deliver {source}-{target} {type(decoded(message)[0]).__name__}"
        if callback_name == "_request":
            target, connection, messages = argument
            return f"request {self.client_of(connection)}-{target} {type(messages[0]).__name__}"
        if callback_name == "_reply":
            client, source, message = argument
            return f"reply {source}-{client} {type(message).__name__}"
        if callback_name in ("_tick", "hurry"):
            return f"client {argument.number}"
        if callback_name == "_inject":
            return f"fault {argument.kind.replace('_', '-')}"
        others = {"_audit": "audit", "_move": "migrate", "_storm": "fault storm"}
        return others.get(callback_name, "heal")  # all remaining callbacks end a fault

    def _make_move(self, move: str) -> None:
        verb, _, operands = move.partition(" ")
        if verb == "restart" and operands.isdigit() and int(operands) in self.nodes:
            self._restart(self.nodes[int(operands)])
            return
        event_name = f"deliver {operands}" if verb in ("drop", "double") else move.removesuffix(CRASH_SUFFIX)
        queued_event = self.next_events().get(event_name)
        if queued_event is None:
            raise MoveError(f"“{event_name[:60]}” cannot happen now")
        due_us, _, callback, argument = queued_event
        if verb == "double":
            heappush(self._queue, (due_us, next(self._event_numbers), callback, argument))
            return
        self._queue.remove(queued_event)
        heapify(self._queue)
        if verb == "drop":
            return
        self.events += 1
        self.now_us = max(self.now_us, due_us)
        callback(argument)
        if move.endswith(CRASH_SUFFIX) and verb in ("deliver", "request"):
            # The argument starts with (source, target) for a delivery, and with the target for a request.
            receiver = argument[1] if verb == "deliver" else argument[0]
            self._restart(self.nodes[receiver])

    def _restart(self, node: SimNode) -> None:
        if node.replica is not None:
            node.crash()
        self.boot(node)


def play_run(run: FailedRun, get_moves: Callable[[], list[str]], tracer: Tracer | None = None) -> View:
    """Replay ``run`` up to the event before the violation, then make the moves from ``get_moves()``.

    ``get_moves`` is not called if the run ends earlier, which can happen when the code has changed since the
    failure.
    """
    turns: list[Turn] = []
    moves: list[str] | None = None
    effects = _EffectCollector()
    world: SteppedWorld | None = None

    def choose_move(paused_world: SteppedWorld) -> str:
        nonlocal moves, world
        if moves is None:  # the first call: the run has reached the event before the violation
            world = paused_world
            moves = get_moves()[:MOVES_MAX]
            if tracer is None:
                paused_world.tracer = effects  # type: ignore[assignment]
            for node in paused_world.nodes.values():
                if node.replica is not None:
                    node.replica.trace_level = 1
        elif turns:  # the previous move is complete
            turns[-1].effects, effects.sentences = effects.sentences, []
        if len(turns) == len(moves):
            raise PausedError
        turns.append(Turn(moves[len(turns)], effects=[], sent=[]))
        return turns[-1].move

    end: End = "over"
    reason = "The run ends here, and every invariant holds."
    create_world = partial(SteppedWorld, event=run.event, choose_move=choose_move)
    with switched_off(run.rule):
        try:
            final_world, violation = play(run.config(), run.steps, tracer, COMMITS, begin=create_world)
            if violation is not None:
                end, reason = "broken", f"{violation.invariant}: {violation.detail}"
                if tracer is not None:
                    tracer.violated(final_world, violation.invariant, violation.detail)
            if turns:
                turns[-1].effects = effects.sentences
        except PausedError:
            end, reason = "", ""  # the run can continue
        except MoveError as error:
            end, reason = "impossible", f"{error}."
        if world is None:  # the run never paused
            assert isinstance(final_world, SteppedWorld)
            world = final_world
            reason = f"The run no longer reaches the event that this link refers to. {reason}"
        return _view(world, turns, end, reason)


def _view(world: SteppedWorld, turns: list[Turn], end: End, reason: str) -> View:
    event_by_move = {} if end else world.next_events()
    next_move = next((move for move, event in event_by_move.items() if event is world._queue[0]), "")
    view = View(turns, end, reason, run=RunView(world.events, next_move))
    return with_board(view, _board(view, world, event_by_move))


def _board(view: View, world: SteppedWorld, event_by_move: dict[str, QueuedEvent]) -> Board:
    waiting = [
        board.Waiting(str(number), move.removeprefix("deliver "), source, target, decoded(payload)[0])
        for move, (_, number, _, argument) in world.next_events().items()
        if move.startswith("deliver ")
        for source, target, payload, _ in [argument]
    ]
    replicas = {node: sim_node.replica for node, sim_node in world.nodes.items()}
    own_moves: dict[NodeId, list[str]] = {node: [] for node in world.nodes}
    further: list[tuple[str, str, str]] = []  # what each is about, its label and the move
    for move, (_, _, callback, argument) in event_by_move.items():
        if callback.__name__ in _MOVE_BY_NODE_CALLBACK:
            own_moves[argument[0].id].append(move)
        elif move.startswith("request "):
            target, connection, requests = argument
            label = f"{type(requests[0]).__name__} from client {world.client_of(connection)} arrives"
            further.append((f"node {target}", label, move))
            further.append((f"node {target}", f"{label}; crash before the disk write", move + CRASH_SUFFIX))
        elif not move.startswith("deliver "):
            further.append(("others", words.move_in_words(move), move))
    own_moves = {node: [*moves, f"restart {node}"] for node, moves in own_moves.items()}
    drawn = board.draw(view, world.config.topology, replicas, own_moves, waiting)
    board.draw_choices(drawn.scene, world.checkers)
    drawn.scene["open"] = [drawn.scene.get("active", drawn.scene["clusters"][0]["id"])]
    for subject, label, move in further:
        drawn.offers.setdefault(subject, []).append((label, move))
    drawn.caption = view.reason
    if view.end == "broken" and view.turns:
        invariant, _, detail = view.reason.partition(": ")
        drawn.caption = f"The invariant “{invariant}” is broken ({detail})."
    if view.turns and not view.end:
        turn = view.turns[-1]
        drawn.caption = "".join(f"{each}. " for each in [words.move_in_words(turn.move), *turn.effects[:2]])
    return drawn
