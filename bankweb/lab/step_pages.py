"""The page on which a visitor steps through a simulated cluster by hand, one event at a time.

The visitor may switch off one safety rule of Paxos to see what breaks.

The page works like a board game. The *board* is the initial setup. A *move* is one action, such as delivering
a message, and a *turn* is a move that was played, with its effects. The URL holds the board and all moves, so
the server has no state per visitor.
"""

from __future__ import annotations

import asyncio
from io import BytesIO
from pathlib import Path
from typing import Any, Final

from django.contrib import messages
from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_POST, require_safe

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.lab import failed_runs
from bankweb.lab.step_links import link
from bankweb.lab.stepping import Player, failed_run_player, player
from bankweb.observatory import labels, recordings
from bankweb.rest.problems import Problem
from consensus.simulation.stepping.failed_run import FailedRun
from consensus.simulation.stepping.play import MOVES_MAX
from consensus.simulation.stepping.process import Request
from consensus.simulation.stepping.rules import RULES
from consensus.simulation.stepping.view import NodeView, View
from consensus.simulation.stepping.words import move_in_words
from consensus.trace.events import TraceError
from consensus.trace.recorder import SEGMENT_SUFFIX

MOVE_LABELS: Final = {
    "stand": "Stand for election",
    "announce": "Announce what is chosen",
    "restart": "Crash and restart",
    "retry": "Client retries",
    "wait": "Wait for ten seconds",
    "timer": "A timer expires",
    "written": "The disk write completes",
    "checkpoint": "Continue the checkpoint",
    "turn": "Process what has arrived",
}
MESSAGES_SHOWN: Final = 5
"""When a failed simulation is replayed, this many messages per node are listed. The rest are collapsed."""
SEARCH_VALUES: Final = ("1", "2")
"""The allowed values of the ``search`` parameter (see :func:`_board`)."""
RUN_GONE_MESSAGE: Final = "This run is not stored any more. Simulate its seed again."


@require_safe
async def step(request: HttpRequest) -> HttpResponse:
    """``/lab/step/?rule=&commit=&search=&run=&moves=&kept=&next=``: show the cluster after ``moves``.

    Each possible next move is a link. The safety rule ``rule`` is switched off, unless ``kept=1`` keeps it on
    to show what it prevents. ``next`` is a move to recommend. :func:`_board` explains the other parameters.

    The context of ``step.html`` includes:

    * ``rules``: all rules; ``name`` and ``rule`` identify the selected one.
    * ``view``: the state after the moves.
    * ``nodes``: each node with its possible moves and its incoming messages.
    * ``turns``: the moves played, each with a link to the state after it; ``used`` is their number.
    * ``leaders``: the nodes to which the visitor can send a payment.
    * ``commit``: whether there are two clusters, for two-phase commit.
    * ``searched``: whether the initial state is the one that the model checker starts from.
    * ``next``: the recommended move, or the move that a replayed simulation made next.
    * ``others``: in a replayed simulation, the possible moves that belong to no node (clients, faults).
    * ``news``: the effects of the last move.
    """
    board, moves = _board(request.GET), _moves(request.GET)
    rule_name = board.get("rule", "")
    run = await asyncio.to_thread(failed_runs.find, board["run"]) if "run" in board else None
    if "run" in board and run is None:
        error_context = {"rules": RULES, "problem": RUN_GONE_MESSAGE, "start": reverse("step")}
        return render(request, "step.html", error_context, status=404)
    if request.GET.get("amount"):
        moves.append("pay {node} {payer}-{payee} {amount}".format_map(_payment(request)))
        return redirect(_link(board, moves))
    keep_rule = bool(rule_name) and request.GET.get("kept") == "1"
    try:
        view = await asyncio.to_thread(
            _player(run).play, _player_request(board, moves, run, keep_rule=keep_rule)
        )
    except Problem as problem:
        error_context = {"rules": RULES, "problem": problem.detail, "start": _link(board, [])}
        return render(request, "step.html", error_context, status=503)
    has_two_clusters = "commit" in board or (bool(rule_name) and RULES[rule_name].is_two_phase_commit)
    accepts_payments = not (has_two_clusters or run or "search" in board)
    context: dict[str, Any] = {
        "rules": RULES,
        "name": rule_name,
        "rule": RULES.get(rule_name),
        "kept": keep_rule,
        "view": view,
        "nodes": [_node(view, node, board, moves) for node in view.nodes],
        "turns": [
            {"words": move_in_words(turn.move), "effects": turn.effects, "link": _link(board, moves[:number])}
            for number, turn in enumerate(view.turns, start=1)
        ],
        "used": len(view.turns),
        "leaders": [node.id for node in view.nodes if node.leads] if accepts_payments else [],
        "commit": has_two_clusters,
        "searched": "search" in board,
        "next": _move_link(board, moves, view.run.next if view.run else request.GET.get("next", "")),
        "others": [_move_link(board, moves, move) for move in view.run.others] if view.run else [],
        "board": board,
        "moves": ",".join(moves),
        "full": len(moves) >= MOVES_MAX,
        "news": "; ".join([*(view.turns[-1].effects if view.turns else []), view.reason]),
        "start": _link(board, []),
        "undo": _link(board, moves[:-1]),
        "with_rule": _link(board, moves, keep_rule=True),
        "without_rule": _link(board, moves),
        "following": _link({"rule": _rule_after(rule_name)}, []) if rule_name else "",
    }
    return render(request, "step.html", context)


@require_POST
async def record(request: HttpRequest) -> HttpResponse:
    """``/lab/step/record/``: save the moves (fields ``rule``, ``moves``) as a recording, and open it."""
    board, moves = _board(request.POST), _moves(request.POST)
    rule_name = board.get("rule", "")
    try:
        run = await asyncio.to_thread(failed_runs.find, board["run"]) if "run" in board else None
        if "run" in board and run is None:
            raise Problem("not_found", RUN_GONE_MESSAGE)
        view = await asyncio.to_thread(_player(run).play, _player_request(board, moves, run, with_trace=True))
        title = f"Without the rule “{RULES[rule_name].title}”" if rule_name else "All rules on, step by step"
        if run is not None:
            title = f"Seed {run.seed}, step by step"
        trace = b"".join(line + b"\n" for line in map(bytes, view.trace))
        path = await asyncio.to_thread(_save_recording, trace, title)
    except (Problem, TraceError, recordings.FullError, OSError) as error:
        messages.error(request, f"Not recorded: {error}")
        return redirect(_link(board, moves))
    recording_id = path.name.removesuffix(SEGMENT_SUFFIX)
    await action_log.record(actor_of(request), "recording", {"id": recording_id}, "ok")
    return redirect("recording", recording_id)


def _save_recording(trace: bytes, title: str) -> Path:
    path = recordings.upload(BytesIO(trace))
    labels.rename(path, title)
    return path


def _rule_after(name: str) -> str:
    """The name of the next rule; the first rule follows the last."""
    names = list(RULES)
    return names[(names.index(name) + 1) % len(names)]


def _moves(fields: QueryDict) -> list[str]:
    return [move for move in fields.get("moves", "").split(",") if move]


def _payment(request: HttpRequest) -> dict[str, str]:
    """The fields of the payment's form."""
    return {field: request.GET.get(field, "").strip()[:9] for field in ("node", "payer", "payee", "amount")}


def _player(run: FailedRun | None) -> Player:
    return player if run is None else failed_run_player


def _player_request(
    board: dict[str, str],
    moves: list[str],
    run: FailedRun | None,
    keep_rule: bool = False,
    with_trace: bool = False,
) -> Request:
    proposed_slots = int(board.get("search", "0"))
    return Request(
        moves, board.get("rule", ""), keep_rule, with_trace, "commit" in board, proposed_slots, run
    )


def _board(fields: QueryDict) -> dict[str, str]:
    """The initial setup, as query parameters.

    ``run`` selects a failed simulation to replay. Without it, the setup is a small bank:

    * ``rule`` is the safety rule to switch off.
    * ``commit=1`` gives the bank two clusters, for two-phase commit.
    * ``search=N`` starts where the model checker's exhaustive search starts, with N slots proposed.
    """
    if run := fields.get("run", ""):
        return {"run": run}
    board = {"rule": fields["rule"]} if fields.get("rule", "") in RULES else {}
    if not board and fields.get("commit") == "1":
        board = {"commit": "1"}
    return board | ({"search": fields["search"]} if fields.get("search") in SEARCH_VALUES else {})


def _link(board: dict[str, str], moves: list[str], keep_rule: bool = False) -> str:
    return link(board, moves, **({"kept": "1"} if keep_rule else {}))


def _move_link(board: dict[str, str], moves: list[str], move: str) -> dict[str, str]:
    """The name, label and link of an offered move; empty if ``move`` is empty."""
    return {"name": move, "words": move_in_words(move), "link": _link(board, [*moves, move])} if move else {}


def _node(view: View, node: NodeView, board: dict[str, str], moves: list[str]) -> dict[str, Any]:
    """The template context for one node: its possible moves and the messages addressed to it."""
    # In a replayed simulation, a message's name is already the name of the move that delivers it.
    prefix = "" if view.run else "deliver "
    incoming: list[dict[str, Any]] = [
        {
            "message": message,
            "name": message.name.removeprefix("deliver "),
            "deliver": _link(board, [*moves, f"{prefix}{message.name}"]),
            "crash": _link(board, [*moves, f"{prefix}{message.name} crash"]),
        }
        for message in view.messages
        if message.target == node.id
    ]
    waiting = [entry for entry in incoming if not entry["message"].arrived]
    visible_count = MESSAGES_SHOWN if view.run else len(waiting)
    return {
        "node": node,
        "acts": [
            {
                "name": move,
                "words": MOVE_LABELS.get(move.partition(" ")[0]) or move_in_words(move),
                "link": _link(board, [*moves, move]),
            }
            for move in node.moves
        ],
        "waiting": waiting[:visible_count],
        "further": waiting[visible_count:],
        "arrived": [entry for entry in incoming if entry["message"].arrived],
    }
