"""The sandbox's page, and the routes from which its script gets beats.

The sandbox keeps its moves in the URL's fragment, so the server has no state per visitor. The same page also
shows a *board*, whose moves are in the query string. A board replays an exhaustive search or a failed
simulation. Links of earlier releases also open as a board, and their moves keep their meaning.
"""

import asyncio
from io import BytesIO
from typing import Any, Final
from urllib.parse import urlencode

import msgspec
from django.contrib import messages
from django.http import HttpRequest, HttpResponse, JsonResponse, QueryDict
from django.shortcuts import redirect, render
from django.urls import reverse
from django.views.decorators.http import require_POST, require_safe

from bankweb.identity import action_log
from bankweb.identity.action_log import actor_of
from bankweb.lab import step_links
from bankweb.lab.shelf import shelf
from bankweb.lab.step_links import link
from bankweb.lab.stepping import branch_player, failed_run_player, move_player, player
from bankweb.observatory import recordings
from bankweb.rest.problems import Problem
from consensus.sandbox import play as sandbox
from consensus.sandbox.boards.failed_run import FailedRun
from consensus.sandbox.boards.play import MOVES_MAX
from consensus.sandbox.boards.process import Request
from consensus.sandbox.boards.rules import RULES
from consensus.sandbox.boards.view import View
from consensus.sandbox.boards.words import move_in_words
from consensus.supervisor.folder import cause_of
from consensus.trace.events import TraceError

SEARCH_VALUES: Final = ("1", "2")
RUN_GONE_MESSAGE: Final = "This run is not stored any more. Simulate its seed again."


@require_safe
async def step(request: HttpRequest) -> HttpResponse:
    """``/lab/step/``: the sandbox. With ``?moves=``, ``?search=`` or ``?run=``, it shows a board.

    ``next`` is a move to recommend after the board's moves. ``kept=1`` plays the same moves with the safety
    rule ``rule`` switched on again. :func:`_parse_board` explains the other parameters.
    """
    board, moves = _parse_board(request.GET), _parse_moves(request.GET)
    context: dict[str, Any] = {"mode": "sandbox", "shelf": shelf(), "engine": reverse("step-beats")}
    if not moves and not board.keys() & {"run", "search"}:
        if not board:
            return render(request, "step.html", context)
        return redirect(f"{reverse('step')}#{urlencode(board if 'rule' in board else {'bank': '2x1'})}")
    try:
        run = await _failed_run(board)
    except Problem as problem:
        return render(request, "step.html", context | {"problem": problem.detail}, status=404)
    is_kept = "rule" in board and request.GET.get("kept") == "1"
    given = {"kept": "1" if is_kept else "", "next": request.GET.get("next", ""), "after": len(moves)}
    title = f"Seed {run.seed} breaks “{run.invariant}”" if run else ""
    context["shelf"]["board"] = {"moves": moves, "rule": board.get("rule"), "kept": is_kept, "title": title}
    context |= {"engine": f"{reverse('step-board')}?{urlencode(board | given)}", "board": board}
    return render(request, "step.html", context)


@require_safe
async def beats(request: HttpRequest) -> HttpResponse:
    """``/lab/step/beats/``: plays moves in the sandbox, and returns the resulting beats as JSON.

    The query parameters are the fields of :class:`sandbox.Request`.
    """
    lists = ("moves", "start", "allowed", "goal", "solution")
    fields: dict[str, Any] = request.GET.dict() | {name: _parse_moves(request.GET, name) for name in lists}
    try:
        wanted = msgspec.convert(fields, sandbox.Request, strict=False)
        if wanted.ahead:
            move_player.warm_up(sandbox.Request(ahead=0))
        answer = await (branch_player if wanted.ahead else move_player).answer(wanted)
    except msgspec.ValidationError as error:
        return JsonResponse({"detail": str(error)}, status=400)
    except Problem as problem:
        return JsonResponse({"detail": problem.detail}, status=503)
    return HttpResponse(answer, content_type="application/json")


@require_safe
async def board_beats(request: HttpRequest) -> HttpResponse:
    """``/lab/step/board/``: the beats of a board as JSON, one for each move from ``first`` on."""
    board, moves = _parse_board(request.GET), _parse_moves(request.GET)[:MOVES_MAX]
    first = request.GET.get("first", "")[:3]
    answer: dict[str, Any] = {"beats": []}
    try:
        run = await _failed_run(board)
        for count in range(int(first) if first.isdecimal() else 0, len(moves) + 1):
            view = await _play(board, moves[:count], run, kept=request.GET.get("kept") == "1")
            if view.end == "impossible" or len(view.turns) < count:
                answer["refused"] = view.reason or "The moves end here."
                break
            next_move = request.GET.get("next", "") if request.GET.get("after") == str(count) else ""
            answer["beats"].append(_beat(view, view.run.next if view.run else next_move))
            if view.end:
                break
    except Problem as problem:
        return JsonResponse({"detail": problem.detail}, status=503)
    return HttpResponse(msgspec.json.encode(answer), content_type="application/json")


def _beat(view: View, next_move: str) -> dict[str, Any]:
    caption = view.board.caption or "You are the network: click a message or a node."
    if next_move and not view.end and not (view.run and view.turns):
        caption = f"One step before the violation. Next: {move_in_words(next_move)}."
    beat = {
        "caption": caption,
        "move": view.turns[-1].move if view.turns else "",
        "end": view.end,
        "next": "" if view.end else next_move,
        "state": view.hash,
    }
    return {name: value for name, value in beat.items() if value} | {
        "scene": view.board.scene,
        "offers": view.board.offers,
    }


@require_POST
async def record(request: HttpRequest) -> HttpResponse:
    """``/lab/step/record/``: save a board's ``moves`` as a recording, and open it."""
    board, moves = _parse_board(request.POST), _parse_moves(request.POST)
    rule_name = board.get("rule", "")
    try:
        failed_run = await _failed_run(board)
        view = await _play(board, moves, failed_run, filmed=True)
        title = f"Without the rule “{RULES[rule_name].title}”" if rule_name else "All rules on, step by step"
        if failed_run is not None:
            title = f"Seed {failed_run.seed}, step by step"
        trace = b"".join(line + b"\n" for line in map(bytes, view.trace))
        recording_id = await asyncio.to_thread(recordings.add, BytesIO(trace), title)
    except (Problem, TraceError, recordings.FullError, OSError) as error:
        messages.error(request, f"Not recorded: {cause_of(error)}")
        return redirect(link(board, moves))
    await action_log.record(actor_of(request), "recording", {"id": recording_id}, "ok")
    return redirect("recording", recording_id)


def _parse_moves(fields: QueryDict, name: str = "moves") -> list[str]:
    return [move for move in fields.get(name, "").split(",") if move]


async def _failed_run(board: dict[str, str]) -> FailedRun | None:
    if "run" not in board:
        return None
    run = await asyncio.to_thread(step_links.find, board["run"])
    if run is None:
        raise Problem("not_found", RUN_GONE_MESSAGE)
    return run


async def _play(
    board: dict[str, str], moves: list[str], run: FailedRun | None, kept: bool = False, filmed: bool = False
) -> View:
    rule, searched = board.get("rule", ""), int(board.get("search", "0"))
    request = Request(moves, rule, kept and bool(rule), filmed, "commit" in board, searched, run)
    return msgspec.json.decode(await (failed_run_player if run else player).answer(request), type=View)


def _parse_board(fields: QueryDict) -> dict[str, str]:
    """Pick from ``fields`` the query parameters that define the state in which a board begins.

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
