"""The page on which a visitor steps through a simulated cluster by hand, one event at a time.

The visitor may switch off one safety rule of Paxos to see what breaks.

The page works like a board game. The *board* is the initial setup. A *move* is one action, such as delivering
a message, and a *turn* is a move that was played, with its effects. The URL holds the board and all moves, so
the server has no state per visitor.

The board is either a small bank or a *failed run*: a stored simulation that found a violation, which the
visitor can replay.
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
"""Labels for the moves of a node, by the first word of the move."""
MESSAGES_SHOWN: Final = 5
"""When a failed simulation is replayed, this many messages per node are listed. The rest are collapsed."""
SEARCH_VALUES: Final = ("1", "2")
"""The allowed values of the ``search`` parameter (see :func:`_parse_board`)."""
RUN_GONE_MESSAGE: Final = "This run is not stored any more. Simulate its seed again."


@require_safe
async def step(request: HttpRequest) -> HttpResponse:
    """``/lab/step/?rule=&commit=&search=&run=&moves=&kept=&next=``: show the cluster after ``moves``.

    Each possible next move is a link. ``rule`` names the safety rule to switch off. With ``kept=1``, the same
    moves are played with that rule on, to show what the rule prevents. ``next`` is a move to recommend.
    :func:`_parse_board` explains the other parameters.

    The context of ``step.html`` includes:

    * ``rules``: all safety rules.
    * ``rule``, ``name``: the selected rule and its name.
    * ``view``: the state after the moves.
    * ``nodes``: each node with its possible moves and its incoming messages.
    * ``turns``: the moves played, each with a link to the state after it.
    * ``used``: the number of moves played.
    * ``full``: whether the limit on the number of moves is reached.
    * ``leaders``: the nodes to which the visitor can send a payment.
    * ``commit``: whether there are two clusters, for two-phase commit.
    * ``searched``: whether the initial state is the one that the model checker starts from.
    * ``next``: the recommended move, or the move that a replayed simulation made next.
    * ``others``: in a replayed simulation, the possible moves that belong to no node (clients, faults).
    * ``news``: the effects of the last move.
    * ``following``: the URL of the page for the next safety rule.
    """
    board, moves = _parse_board(request.GET), _parse_moves(request.GET)
    rule_name = board.get("rule", "")
    failed_run = await asyncio.to_thread(failed_runs.find, board["run"]) if "run" in board else None
    if "run" in board and failed_run is None:
        error_context = {"rules": RULES, "problem": RUN_GONE_MESSAGE, "start": reverse("step")}
        return render(request, "step.html", error_context, status=404)
    if request.GET.get("amount"):  # the payment form was submitted, so turn its fields into a move
        moves.append("pay {node} {payer}-{payee} {amount}".format_map(_payment_fields(request)))
        return redirect(_step_url(board, moves))
    keep_rule = bool(rule_name) and request.GET.get("kept") == "1"
    try:
        view = await asyncio.to_thread(
            _player_for(failed_run).play, _player_request(board, moves, failed_run, keep_rule=keep_rule)
        )
    except Problem as problem:
        error_context = {"rules": RULES, "problem": problem.detail, "start": _step_url(board, [])}
        return render(request, "step.html", error_context, status=503)
    has_two_clusters = "commit" in board or (bool(rule_name) and RULES[rule_name].is_two_phase_commit)
    accepts_payments = not (has_two_clusters or failed_run or "search" in board)
    last_effects = view.turns[-1].effects if view.turns else []
    context: dict[str, Any] = {
        "rules": RULES,
        "name": rule_name,
        "rule": RULES.get(rule_name),
        "kept": keep_rule,
        "view": view,
        "nodes": [_node_context(view, node, board, moves) for node in view.nodes],
        "turns": [
            {
                "words": move_in_words(turn.move),
                "effects": turn.effects,
                "link": _step_url(board, moves[:number]),
            }
            for number, turn in enumerate(view.turns, start=1)
        ],
        "used": len(view.turns),
        "leaders": [node.id for node in view.nodes if node.leads] if accepts_payments else [],
        "commit": has_two_clusters,
        "searched": "search" in board,
        "next": _move_context(board, moves, view.run.next if view.run else request.GET.get("next", "")),
        "others": [_move_context(board, moves, move) for move in view.run.others] if view.run else [],
        "board": board,
        "moves": ",".join(moves),
        "full": len(moves) >= MOVES_MAX,
        "news": "; ".join([*last_effects, view.reason]),
        "start": _step_url(board, []),
        "undo": _step_url(board, moves[:-1]),
        "with_rule": _step_url(board, moves, keep_rule=True),
        "without_rule": _step_url(board, moves),
        "following": _step_url({"rule": _rule_after(rule_name)}, []) if rule_name else "",
    }
    return render(request, "step.html", context)


@require_POST
async def record(request: HttpRequest) -> HttpResponse:
    """``/lab/step/record/``: save the moves (fields ``rule``, ``moves``) as a recording, and open it."""
    board, moves = _parse_board(request.POST), _parse_moves(request.POST)
    rule_name = board.get("rule", "")
    try:
        failed_run = await asyncio.to_thread(failed_runs.find, board["run"]) if "run" in board else None
        if "run" in board and failed_run is None:
            raise Problem("not_found", RUN_GONE_MESSAGE)
        view = await asyncio.to_thread(
            _player_for(failed_run).play, _player_request(board, moves, failed_run, with_trace=True)
        )
        title = f"Without the rule “{RULES[rule_name].title}”" if rule_name else "All rules on, step by step"
        if failed_run is not None:
            title = f"Seed {failed_run.seed}, step by step"
        trace = b"".join(line + b"\n" for line in map(bytes, view.trace))
        path = await asyncio.to_thread(_save_recording, trace, title)
    except (Problem, TraceError, recordings.FullError, OSError) as error:
        messages.error(request, f"Not recorded: {error}")
        return redirect(_step_url(board, moves))
    recording_id = path.name.removesuffix(SEGMENT_SUFFIX)
    await action_log.record(actor_of(request), "recording", {"id": recording_id}, "ok")
    return redirect("recording", recording_id)


def _save_recording(trace: bytes, title: str) -> Path:
    path = recordings.upload(BytesIO(trace))
    labels.rename(path, title)
    return path


def _rule_after(name: str) -> str:
    """The name of the rule that comes after ``name``, wrapping around at the end of the list."""
    names = list(RULES)
    return names[(names.index(name) + 1) % len(names)]


def _parse_moves(fields: QueryDict) -> list[str]:
    return [move for move in fields.get("moves", "").split(",") if move]


def _payment_fields(request: HttpRequest) -> dict[str, str]:
    """The fields of the payment form, each truncated to nine characters."""
    return {field: request.GET.get(field, "").strip()[:9] for field in ("node", "payer", "payee", "amount")}


def _player_for(failed_run: FailedRun | None) -> Player:
    return player if failed_run is None else failed_run_player


def _player_request(
    board: dict[str, str],
    moves: list[str],
    failed_run: FailedRun | None,
    keep_rule: bool = False,
    with_trace: bool = False,
) -> Request:
    proposed_slots = int(board.get("search", "0"))
    return Request(
        moves=moves,
        rule=board.get("rule", ""),
        kept=keep_rule,
        filmed=with_trace,
        commit="commit" in board,
        searched=proposed_slots,
        run=failed_run,
    )


def _parse_board(fields: QueryDict) -> dict[str, str]:
    """The initial setup, as query parameters.

    ``run`` selects a failed simulation to replay. Without it, the setup is a small bank:

    * ``rule`` is the safety rule to switch off.
    * ``commit=1`` gives the bank two clusters, for two-phase commit. It is ignored if ``rule`` is set.
    * ``search=N`` starts where the model checker's exhaustive search starts, with N slots proposed.
    """
    if run_id := fields.get("run", ""):
        return {"run": run_id}
    board = {"rule": fields["rule"]} if fields.get("rule", "") in RULES else {}
    if not board and fields.get("commit") == "1":
        board = {"commit": "1"}
    return board | ({"search": fields["search"]} if fields.get("search") in SEARCH_VALUES else {})


def _step_url(board: dict[str, str], moves: list[str], keep_rule: bool = False) -> str:
    return link(board, moves, **({"kept": "1"} if keep_rule else {}))


def _move_context(board: dict[str, str], moves: list[str], move: str) -> dict[str, str]:
    """The name, label and link of an offered move; empty if ``move`` is empty."""
    if not move:
        return {}
    return {"name": move, "words": move_in_words(move), "link": _step_url(board, [*moves, move])}


def _node_context(view: View, node: NodeView, board: dict[str, str], moves: list[str]) -> dict[str, Any]:
    """The template context for one node: its possible moves (``acts``) and the messages addressed to it.

    The messages are split into three lists. ``arrived`` holds those that have reached the node. The others
    are in ``waiting``, or in ``further`` if the page collapses them.
    """
    # In a replayed simulation, a message's name is already the name of the move that delivers it.
    move_prefix = "" if view.run else "deliver "
    incoming_messages: list[dict[str, Any]] = [
        {
            "message": message,
            "name": message.name.removeprefix("deliver "),
            "deliver": _step_url(board, [*moves, f"{move_prefix}{message.name}"]),
            "crash": _step_url(board, [*moves, f"{move_prefix}{message.name} crash"]),
        }
        for message in view.messages
        if message.target == node.id
    ]
    undelivered_messages = [entry for entry in incoming_messages if not entry["message"].arrived]
    visible_count = MESSAGES_SHOWN if view.run else len(undelivered_messages)
    return {
        "node": node,
        "acts": [
            {
                "name": move,
                "words": MOVE_LABELS.get(move.partition(" ")[0]) or move_in_words(move),
                "link": _step_url(board, [*moves, move]),
            }
            for move in node.moves
        ],
        "waiting": undelivered_messages[:visible_count],
        "further": undelivered_messages[visible_count:],
        "arrived": [entry for entry in incoming_messages if entry["message"].arrived],
    }
