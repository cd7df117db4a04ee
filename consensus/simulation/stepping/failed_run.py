"""Opens a failed simulated run one event before the violation, and lets a visitor choose the next events.

The run is replayed from its seed and its faults. Then each *move* of the visitor triggers one pending event:
a message arrives, a timer expires, a disk write completes, a client acts, or a fault begins. A skipped event
happens later, or never. So the site's stepping page shows only states that the simulation could reach.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from heapq import heapify, heappop
from typing import Any, Final

import msgspec

from consensus.core.step_io import Event
from consensus.protocol.messages.base import Message
from consensus.protocol.types import NodeId
from consensus.simulation.config import Config
from consensus.simulation.network import decoded
from consensus.simulation.node import FAR_US, SimNode
from consensus.simulation.run import COMMITS, Failure, config_of, play
from consensus.simulation.schedule import Fault
from consensus.simulation.stepping import words
from consensus.simulation.stepping.rules import switched_off
from consensus.simulation.stepping.view import End, MessageView, RunView, Turn, View, node_view, with_hash
from consensus.simulation.tracing import Tracer
from consensus.simulation.world import World

SLOTS_SHOWN: Final = 6
MOVES_MAX: Final = 100
CRASH: Final = " crash"
"""Suffix of a move after which the receiver crashes before it syncs its disk."""
Pending = tuple[int, int, Callable[[Any], None], Any]
"""An event of the world's queue: time, order, callback and its argument."""
_NODE_EVENTS: Final = {
    "_wake": "timer",
    "_synced": "written",
    "_checkpoint": "checkpoint",
    "_checkpoint_done": "checkpoint",
    "_end_turn": "turn",
    "_disconnect": "disconnect",
}
"""Maps the names of the simulator's callbacks for one node to the names of their moves."""


class FailedRun(msgspec.Struct, frozen=True):
    """The data to replay a run.

    Event number ``event`` breaks ``invariant``. ``rule`` names the safety rule that was switched off, if any.
    """

    seed: int
    steps: int
    event: int
    invariant: str
    schedule: list[Fault]
    scenario: str = ""
    rule: str = ""


def failed_run(failure: Failure, rule: str = "") -> FailedRun:
    schedule = msgspec.convert(failure.schedule, list[Fault])
    return FailedRun(
        failure.seed, failure.steps, failure.event, failure.invariant, schedule, failure.scenario, rule
    )


class PausedError(Exception):
    """Raised to stop the run once all of the visitor's moves are made."""


class _Effects:
    """Takes the place of a tracer, and collects sentences that describe the effects of a move."""

    def __init__(self) -> None:
        self.sentences: list[str] = []

    def stepped(self, world: World, node: SimNode, events: list[Event]) -> None:
        self.sentences += [f"n{node.id} {text}" for event in events if (text := words.event(node.id, event))]

    def sent(
        self, world: World, source: NodeId, to: NodeId, data: bytes, message: Message, lost: bool
    ) -> int:
        self.sentences.append(
            f"n{source} sends {type(message).__name__} to n{to}{', which is lost' if lost else ''}"
        )
        return 0

    def replied(self, world: World, node: NodeId, message: Message) -> None:
        if text := words.reply(message):
            self.sentences.append(f"n{node} {text}")


class SteppedWorld(World):
    """Runs normally until just before event number ``event``.

    From then on, ``choose`` returns the move to make next, or raises an exception to stop.
    """

    def __init__(self, config: Config, event: int, choose: Callable[[SteppedWorld], str]) -> None:
        super().__init__(config)
        self._pause_at = event - 1
        self._choose = choose

    def run(self, steps: int, end_us: int = FAR_US) -> None:
        queue = self._queue
        while self.steps < steps and queue[0][0] <= end_us:
            if self.events >= self._pause_at:
                self._make_move(self._choose(self))
            else:
                self.events += 1
                at, _, callback, argument = heappop(queue)
                self.now_us = max(at, self.now_us)
                callback(argument)

    # --- moves -------------------------------------------------------------------------

    def waiting(self) -> dict[str, Pending]:
        """The events that may happen next, keyed by the names of their moves, in the order of the queue."""
        by_name: dict[str, Pending] = {}
        for pending in sorted(self._queue, key=lambda pending: pending[:2]):  # by time and order
            name = self._move_name(pending)
            if not name or (name in by_name and name.startswith("timer ")):
                continue
            # Later events with the same name get the suffixes 2, 3 and so on.
            number = 1
            while (unique_name := name if number == 1 else f"{name} {number}") in by_name:
                number += 1
            by_name[unique_name] = pending
        return by_name

    def _move_name(self, pending: Pending) -> str:
        """The name of the move that triggers an event.

        It is empty for an obsolete event (such as a timer of a crashed process), unless that event is next in
        the queue.
        """
        _, _, callback, argument = pending
        callback_name = callback.__name__
        if callback_name in _NODE_EVENTS:
            node, life = argument[:2]
            is_stale = node.life != life or node.replica is None
            if callback_name == "_wake":
                fires_at_us = argument[2]
                is_stale = is_stale or fires_at_us != node.wake_us  # another timer took its place
            if is_stale and pending is not self._queue[0]:
                return ""
            return f"{_NODE_EVENTS[callback_name]} {node.id}"
        if callback_name in ("_deliver", "_store_idle"):
            source, target, message, _ = argument
            return f"deliver {source}-{target} {type(decoded(message)[0]).__name__}"
        if callback_name == "_request":
            target, connection, messages = argument
            return f"request {self.client_of(connection)}-{target} {type(messages[0]).__name__}"
        if callback_name == "_reply":
            client, source, message = argument
            return f"reply {source}-{client} {type(message).__name__}"
        if callback_name in ("_tick", "_tick_once"):
            return f"client {argument.number}"
        if callback_name == "_inject":
            return f"fault {argument.kind.replace('_', '-')}"
        # All remaining callbacks end a fault.
        return {"_audit": "audit", "_move": "migrate"}.get(callback_name, "heal")

    def _make_move(self, move: str) -> None:
        """Make a move. An unknown one raises LookupError."""
        name, _, rest = move.partition(" ")
        if name == "restart" and rest.isdigit() and int(rest) in self.nodes:
            self._restart(self.nodes[int(rest)])
            return
        pending = self.waiting()[move.removesuffix(CRASH)]
        self._queue.remove(pending)
        heapify(self._queue)
        self.events += 1
        at, _, callback, argument = pending
        self.now_us = max(self.now_us, at)
        callback(argument)
        if move.endswith(CRASH) and name in ("deliver", "request"):
            receiver = argument[1] if name == "deliver" else argument[0]
            self._restart(self.nodes[receiver])

    def _restart(self, node: SimNode) -> None:
        if node.replica is not None:
            node.crash()
        self.boot(node)


def play_run(run: FailedRun, ask: Callable[[], list[str]], tracer: Tracer | None = None) -> View:
    """Replay ``run`` up to the event before the violation, then call ``ask`` for the moves and make them.

    ``ask`` is not called if the run ends earlier, which can happen when the code has changed since the
    failure.
    """
    turns: list[Turn] = []
    moves: list[str] | None = None
    effects = _Effects()
    world: SteppedWorld | None = None

    def choose(stepped: SteppedWorld) -> str:
        nonlocal moves, world
        if moves is None:  # the first call: the run has reached the event before the violation
            world = stepped
            moves = ask()[:MOVES_MAX]
            if tracer is None:
                stepped.tracer = effects  # type: ignore[assignment]
            for node in stepped.nodes.values():
                if node.replica is not None:
                    node.replica.trace_level = 1
        elif turns:
            turns[-1].effects, effects.sentences = effects.sentences, []
        if len(turns) == len(moves):
            raise PausedError
        turns.append(Turn(moves[len(turns)], [], []))
        return turns[-1].move

    end: End = "over"
    reason = "The run ends here, and every invariant holds."
    begin = partial(SteppedWorld, event=run.event, choose=choose)
    with switched_off(run.rule):
        try:
            final_world, violation = play(
                config_of(run.seed, run.schedule, run.scenario), run.steps, tracer, COMMITS, begin=begin
            )
            if violation is not None:
                end, reason = "broken", f"{violation.invariant}: {violation.detail}"
                if tracer is not None:
                    tracer.violated(final_world, violation.invariant, violation.detail)
            if turns:
                turns[-1].effects = effects.sentences
        except PausedError:
            end, reason = "", ""
        except LookupError as error:
            end, reason = "impossible", f"“{str(error.args[0])[:60]}” cannot happen now."
        if world is None:
            assert isinstance(final_world, SteppedWorld)
            world = final_world
            reason = f"The run no longer reaches the event that this link refers to. {reason}"
        return _view(run, world, turns, end, reason)


def _view(run: FailedRun, world: SteppedWorld, turns: list[Turn], end: End, reason: str) -> View:
    waiting = {} if end else world.waiting()
    moves_by_node: dict[NodeId, list[str]] = {node: [] for node in world.nodes}
    messages: list[MessageView] = []
    other_moves: list[str] = []
    for move, (_, _, callback, argument) in waiting.items():
        name, _, rest = move.partition(" ")
        if name == "deliver":
            source, target, message = argument[0], argument[1], decoded(argument[2])[0]
            text = words.message(message)
            messages.append(MessageView(move, source, target, type(message).__name__, text, arrived=0))
        elif name == "request":
            target, connection, requests = argument
            text = " ".join(map(words.message, requests))
            client = world.client_of(connection)
            messages.append(MessageView(move, -client, target, type(requests[0]).__name__, text, arrived=0))
        elif callback.__name__ in _NODE_EVENTS:
            node_id = int(rest.split(" ")[0])
            moves_by_node[node_id].append(move)
        else:
            other_moves.append(move)
    nodes = [
        node_view(node, world.nodes[node].replica, [*moves, f"restart {node}"], SLOTS_SHOWN)
        for node, moves in moves_by_node.items()
    ]
    next_move = next((name for name, pending in waiting.items() if pending is world._queue[0]), "")
    run_view = RunView(run.seed, world.events, world.now_us / 1e3, next_move, other_moves, run.invariant)
    return with_hash(View(nodes, messages, turns, end, reason, run=run_view))
