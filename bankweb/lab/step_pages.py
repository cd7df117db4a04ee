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
from functools import partial
from io import BytesIO
from typing import Any, Final

from django.contrib import messages
from django.http import HttpRequest, HttpResponse, QueryDict
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_POST, require_safe

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.lab import step_links
from bankweb.lab.step_links import link
from bankweb.lab.stepping import Player, failed_run_player, player
from bankweb.observatory import recordings
from bankweb.rest.problems import Problem
from consensus.simulation.stepping import rules
from consensus.simulation.stepping.failed_run import FailedRun
from consensus.simulation.stepping.play import MOVES_MAX
from consensus.simulation.stepping.process import Request
from consensus.simulation.stepping.rules import RULES
from consensus.simulation.stepping.view import Board, View
from consensus.simulation.stepping.words import move_in_words
from consensus.trace.events import TraceError

SEARCH_VALUES: Final = ("1", "2")
RUN_GONE_MESSAGE: Final = "This run is not stored any more. Simulate its seed again."


@require_safe
async def step(request: HttpRequest) -> HttpResponse:
    """``/lab/step/?rule=&commit=&search=&run=&moves=&kept=&next=&hint=``: show the board after ``moves``.

    Each possible next move is a link. ``rule`` names the safety rule to switch off. With ``kept=1``, the same
    moves are played with that rule on, to show what the rule prevents. ``next`` is a move to recommend, and
    ``hint=1`` asks for one. :func:`_parse_board` explains the other parameters.
    """
    board, moves = _parse_board(request.GET), _parse_moves(request.GET)
    rule_name = board.get("rule", "")
    failed_run = await asyncio.to_thread(step_links.find, board["run"]) if "run" in board else None
    if "run" in board and failed_run is None:
        error_context = {"rules": RULES, "problem": RUN_GONE_MESSAGE, "start": reverse("step")}
        return render(request, "step.html", error_context, status=404)
    if request.GET.get("amount"):  # the payment form was submitted, so turn its fields into a move
        moves.append("pay {node} {payer}-{payee} {amount}".format_map(_payment_fields(request)))
        return redirect(_step_url(board, moves))
    keep_rule = bool(rule_name) and request.GET.get("kept") == "1"
    is_puzzle = bool(rule_name) and not keep_rule and "search" not in board
    hint = None
    try:
        view = await asyncio.to_thread(
            _player_for(failed_run).play, _player_request(board, moves, failed_run, keep_rule=keep_rule)
        )
        if is_puzzle and not view.end and request.GET.get("hint") == "1":
            hint = await asyncio.to_thread(rules.hint, rule_name, moves, partial(_breaks, rule_name))
    except Problem as problem:
        error_context = {"rules": RULES, "problem": problem.detail, "start": _step_url(board, [])}
        return render(request, "step.html", error_context, status=503)
    assert isinstance(view.board, Board)
    has_two_clusters = "commit" in board or (bool(rule_name) and RULES[rule_name].is_two_phase_commit)
    played = [turn.move for turn in view.turns]
    is_open = not view.end and len(moves) < MOVES_MAX
    accepts_payments = is_open and not (has_two_clusters or failed_run or "search" in board)
    next_move = (view.run.next if view.run else request.GET.get("next", "")) if is_open else ""
    next_link = _step_url(board, [*moves, next_move])
    caption = _caption(view, view.board, rule_name, has_two_clusters, next_move)
    note = "Here the rule stops it" if view.end == "kept" else ""
    if hint is not None:
        if hint.kept == len(moves):
            next_move, note = hint.move, f"Hint: {move_in_words(hint.move)}"
            next_link = link(board, [*moves, next_move], hint="1")
        else:
            place = f"move {hint.kept}" if hint.kept else "the start"
            note = f"Hint: go back to {place}"
            next_link = link(board, moves[: hint.kept], hint="1")
    offers = view.board.offers if is_open else []
    pointed = (each.key for each in offers if any(move == next_move for _, move in each.moves))
    context: dict[str, Any] = {
        "rules": RULES,
        "name": rule_name,
        "rule": RULES.get(rule_name),
        "number": list(RULES).index(rule_name) + 1 if rule_name else 0,
        "kept": keep_rule,
        "is_puzzle": is_puzzle,
        "commit": has_two_clusters,
        "view": view,
        "picture": {
            "scene": view.board.scene,
            "start": _step_url(board, []),
            "moves": played,
            "labels": view.board.turns,
            "end": view.end,
            "caption": caption,
            "note": note,
            "pointed": next(pointed, None),
        },
        "offers": [
            {
                "key": each.key,
                "title": each.title,
                "moves": [(label, move, _step_url(board, [*moves, move])) for label, move in each.moves],
            }
            for each in offers
        ],
        "turns": [(move_in_words(turn.move), turn.effects) for turn in view.turns],
        "used": sum(not move.startswith(("drop ", "double ")) for move in played),
        "leaders": [node.id for node in view.nodes if node.leads] if accepts_payments else [],
        "board": board,
        "moves": ",".join(moves),
        "next": next_link if next_move or hint else "",
        "goes_back": hint is not None and hint.kept < len(moves),
        "hint": link(board, moves, hint="1") if is_puzzle and is_open and hint is None else "",
        "undo": _step_url(board, played[:-1]),
        "with_rule": _step_url(board, moves, keep_rule=True),
        "without_rule": _step_url(board, moves),
        "following": _step_url({"rule": _rule_after(rule_name)}, []) if rule_name else "",
    }
    return render(request, "step.html", context)


def _breaks(rule_name: str, moves: list[str]) -> bool:
    return player.play(Request(moves, rule_name)).end == "broken"


def _caption(view: View, drawn: Board, rule_name: str, has_two_clusters: bool, next_move: str) -> str:
    if not view.end and len(view.turns) >= MOVES_MAX:
        return "The URL cannot hold more moves. Undo some, or start again."
    if next_move and not (view.run and view.turns):
        return f"One step before the violation. Next: {move_in_words(next_move)}."
    if drawn.caption:
        return drawn.caption
    if rule_name:
        return f"{RULES[rule_name].goal} Click a message or a node."
    goal = "lose money between two clusters" if has_two_clusters else "get two values chosen in one slot"
    return f"You are the network: click a message or a node, and try to {goal}."


@require_POST
async def record(request: HttpRequest) -> HttpResponse:
    """``/lab/step/record/``: save the moves (fields ``rule``, ``moves``) as a recording, and open it."""
    board, moves = _parse_board(request.POST), _parse_moves(request.POST)
    rule_name = board.get("rule", "")
    try:
        failed_run = await asyncio.to_thread(step_links.find, board["run"]) if "run" in board else None
        if "run" in board and failed_run is None:
            raise Problem("not_found", RUN_GONE_MESSAGE)
        view = await asyncio.to_thread(
            _player_for(failed_run).play, _player_request(board, moves, failed_run, with_trace=True)
        )
        title = f"Without the rule “{RULES[rule_name].title}”" if rule_name else "All rules on, step by step"
        if failed_run is not None:
            title = f"Seed {failed_run.seed}, step by step"
        trace = b"".join(line + b"\n" for line in map(bytes, view.trace))
        recording_id = await asyncio.to_thread(recordings.add, BytesIO(trace), title)
    except (Problem, TraceError, recordings.FullError, OSError) as error:
        messages.error(request, f"Not recorded: {error}")
        return redirect(_step_url(board, moves))
    await action_log.record(actor_of(request), "recording", {"id": recording_id}, "ok")
    return redirect("recording", recording_id)


def _rule_after(name: str) -> str:
    names = list(RULES)
    return names[(names.index(name) + 1) % len(names)]


def _parse_moves(fields: QueryDict) -> list[str]:
    return [move for move in fields.get("moves", "").split(",") if move]


def _payment_fields(request: HttpRequest) -> dict[str, str]:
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
