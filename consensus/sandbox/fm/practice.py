"""Judges a pass of the Fiduccia-Mattheyses method (FM) that a student makes by hand.

The student writes ``move A`` to move a vertex, and finally ``keep 3`` to name the best prefix. This module
never picks a move itself. It computes cuts and gains from their definitions, without the partitioner's code.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from consensus.files.small_graph import LETTERS, Net, SmallGraph, graph_of
from consensus.sandbox.shape import RefusedError
from consensus.wording import listed

_NETS_NAMED_MAX: Final = 3


class Scene(msgspec.Struct, omit_defaults=True):
    """What the page draws of a pass.

    ``locked`` has the moved vertices, in the order of their moves. The vertices in ``blocked`` cannot move,
    because the other side has no room.

    In homework, the student works out the ``cut`` and the ``gains``, so they are missing. ``picked`` is the
    vertex of a wrong move, and ``kept`` the length of a prefix that was picked, rightly or not.
    """

    nets: list[Net]
    limit: int
    sides: list[int]
    locked: list[int]
    blocked: list[int]
    cut: int | None = None
    gains: list[int] | None = None
    picked: int | None = None
    kept: int | None = None


class Pass(NamedTuple):
    """The state of a student's pass of FM.

    ``moved`` lists the vertices moved so far. ``kept`` is the length of the prefix that the student has
    picked at the end. ``mistake`` describes a wrong step, which ends the pass.
    """

    graph: SmallGraph
    moved: tuple[int, ...] = ()
    kept: int | None = None
    mistake: str = ""

    @property
    def sides(self) -> list[int]:
        moved = set(self.moved)
        return [side ^ (vertex in moved) for vertex, side in enumerate(self.graph.sides)]

    @property
    def cut(self) -> int:
        sides = self.sides
        return sum(net.weight for net in self.graph.nets if _is_cut(net, sides))

    def prefix(self, count: int) -> Pass:
        return Pass(self.graph, self.moved[:count])

    @property
    def blocked(self) -> list[int]:
        sides = self.sides
        return [vertex for vertex, side in enumerate(sides) if sides.count(1 - side) >= self.graph.limit]

    @property
    def allowed(self) -> list[int]:
        return sorted(set(range(len(self.graph.sides))).difference(self.moved, self.blocked))

    def effects(self, vertex: int) -> list[tuple[Net, int]]:
        """Each net of ``vertex``, with the amount by which that net's cut falls if the vertex moves."""
        before = self.sides
        after = [side ^ (other == vertex) for other, side in enumerate(before)]
        nets = [net for net in self.graph.nets if vertex in net.pins]
        return [(net, net.weight * (_is_cut(net, before) - _is_cut(net, after))) for net in nets]

    def gain(self, vertex: int) -> int:
        return sum(effect for _, effect in self.effects(vertex))


class Step(NamedTuple):
    """One beat of a student's pass of FM: the move, its caption, its picture, and the state after it.

    ``end`` is "wrong" after a mistake, "kept" once the student has named the prefix to keep, and else empty.
    """

    move: str
    caption: str
    scene: Scene
    state: Pass
    end: str = ""


def steps(nets: str, sides: str, limit: str, moves: Sequence[str], is_blind: bool) -> Iterator[Step]:
    """Play the student's ``moves``, and yield the opening step and then a step for each move.

    A move against the rules raises ``RefusedError``. A legal but wrong move ends the pass, unless
    ``is_blind``.
    """
    try:
        state = Pass(graph_of(nets, sides, limit))
    except ValueError as error:
        raise RefusedError(str(error)) from None
    task = "Pick the vertex with the highest gain among those that the balance allows to move."
    yield Step("", task, _scene_of(state, is_blind), state)
    for move in moves:
        if state.kept is not None:
            raise RefusedError("The pass has ended, because you have picked its prefix.")
        found = re.fullmatch("move ([A-Za-z])|keep ([0-9]{1,2})", " ".join(move.split()))
        if not found:
            raise RefusedError(f"“{move[:40]}” is no move of a pass. They look like “move A” and “keep 3”.")
        step = _move(state, found[1], is_blind) if found[1] else _keep(state, int(found[2]), is_blind)
        yield step
        if step.end == "wrong":
            return
        state = step.state


def _move(state: Pass, name: str, is_blind: bool) -> Step:
    move, vertex = f"move {name}", LETTERS[: len(state.graph.sides)].find(name)
    if vertex < 0:
        raise RefusedError(f"There is no vertex {name}.")
    if vertex in state.moved:
        raise RefusedError(f"{name} is locked: a vertex moves only once in a pass.")
    if vertex in state.blocked:
        limit = state.graph.limit
        raise RefusedError(
            f"{name} cannot move now. The other cluster would hold {limit + 1} vertices, "
            f"and the balance allows {limit}."
        )
    gain, best = state.gain(vertex), max(state.allowed, key=state.gain)
    if gain < state.gain(best) and not is_blind:
        mistake = (
            f"move {len(state.moved) + 1} is {name}, with the gain {_signed(gain)}, "
            f"but {LETTERS[best]} has {_signed(state.gain(best))}"
        )
        caption = f"Not {name}. {_explained(state, vertex)} Another allowed move is better."
        return Step(move, caption, _scene_of(state, picked=vertex), state._replace(mistake=mistake), "wrong")
    after = state._replace(moved=(*state.moved, vertex))
    verdict = f"{name} has moved" if is_blind else f"Right: {name} moves with the gain {_signed(gain)}"
    task = (
        "Pick the next move." if after.allowed else "No move is left. Now pick the best prefix in the table."
    )
    return Step(move, f"{verdict}, and is locked. {task}", _scene_of(after, is_blind), after)


def _keep(state: Pass, count: int, is_blind: bool) -> Step:
    move, cuts = f"keep {count}", [state.prefix(length).cut for length in range(len(state.moved) + 1)]
    if state.allowed:
        raise RefusedError("The pass is not complete: it goes on while any vertex can move, even at a loss.")
    if count > len(state.moved):
        raise RefusedError(f"The pass has only {_moves(len(state.moved))}.")
    if cuts[count] > min(cuts) and not is_blind:
        mistake = f"keeping {_moves(count)} leaves a cut of {cuts[count]}, but the lowest is {min(cuts)}"
        caption = (
            f"Not that row. Keeping {_moves(count)} leaves a cut of {cuts[count]}, and another row is lower."
        )
        return Step(move, caption, _scene_of(state, kept=count), state._replace(mistake=mistake), "wrong")
    undone = len(state.moved) - count
    caption = f"The pass keeps {_moves(count)}, and undoes {undone or 'none'}."
    if not is_blind:
        change = f"falls from {cuts[0]} to" if cuts[count] < cuts[0] else "stays at"
        caption = f"Right. {caption} The cut {change} {cuts[count]}."
    scene = _scene_of(state.prefix(count), is_blind, kept=count)
    return Step(move, caption, scene, state._replace(kept=count), "kept")


def _explained(state: Pass, vertex: int) -> str:
    effects = state.effects(vertex)
    groups = {
        "takes {} out of the cut": [net for net, effect in effects if effect > 0],
        "cuts {}": [net for net, effect in effects if effect < 0],
        "leaves {} cut": [net for net, effect in effects if effect == 0],
    }
    clauses = [words.format(_named(nets)) for words, nets in groups.items() if nets]
    what = f"Its move {', and '.join(clauses)}" if clauses else "It is on no net"
    return f"{what}. So its gain is {_signed(state.gain(vertex))}."


def _named(nets: list[Net]) -> str:
    names = [f"{'–'.join(LETTERS[pin] for pin in net.pins)} ({net.weight})" for net in nets]
    if len(nets) > _NETS_NAMED_MAX:
        return f"{len(nets)} nets ({sum(net.weight for net in nets)} in all)"
    return listed(names)


def _scene_of(
    state: Pass, is_blind: bool = False, picked: int | None = None, kept: int | None = None
) -> Scene:
    graph = state.graph
    scene = Scene(
        graph.nets, graph.limit, state.sides, list(state.moved), state.blocked, picked=picked, kept=kept
    )
    if not is_blind:
        scene.cut, scene.gains = state.cut, [state.gain(vertex) for vertex in range(len(graph.sides))]
    return scene


def _is_cut(net: Net, sides: list[int]) -> bool:
    return len({sides[pin] for pin in net.pins}) > 1


def _signed(number: int) -> str:
    return f"{number:+}".replace("-", "−") if number else "0"


def _moves(count: int) -> str:
    return {0: "no move", 1: "1 move"}.get(count, f"{count} moves")
