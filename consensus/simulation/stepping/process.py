"""The subprocess that plays moves for the site's stepping page.

It runs as ``python -m consensus.simulation.stepping.process``. It reads a :class:`Request` and writes a
:class:`~consensus.simulation.stepping.view.View`, each as a line of JSON. Switching off a safety rule patches
the core for the whole process, which is why the site does not play moves itself. The process exits at the end
of its input, or after :data:`IDLE_S` without a request.

Replaying a simulated run up to its violation can take seconds. So the process keeps the run in that state,
and forks for each request about it. The child makes the moves, answers, and exits.
"""

from __future__ import annotations

import os
import select
import sys
from typing import Final

import msgspec

from consensus.simulation.config import Config
from consensus.simulation.run import config_of
from consensus.simulation.stepping.failed_run import FailedRun, play_run
from consensus.simulation.stepping.play import play, play_with_rule_on
from consensus.simulation.stepping.view import View
from consensus.simulation.tracing import Tracer

IDLE_S: Final = 600.0


class Request(msgspec.Struct):
    """The moves to play, with ``rule`` switched off.

    If ``kept`` is set, the rule stays on, to show what it prevents. With ``run``, the moves continue a
    simulated run. For ``filmed``, ``commit`` and ``searched``, see
    :func:`~consensus.simulation.stepping.play.play`.
    """

    moves: list[str]
    rule: str = ""
    kept: bool = False
    filmed: bool = False
    commit: bool = False
    searched: int = 0
    run: FailedRun | None = None


class OtherRequestError(Exception):
    """There are no more requests about the run that this process has replayed."""


def main() -> None:
    request = _read()
    while request is not None:
        if request.run is not None and not request.filmed:
            request = _answer_from(request.run, request)
        else:
            _write(_play(request))
            request = _read()


def _play(request: Request) -> View:
    if request.run is not None:
        return _play_with_trace(request.run, request.moves)
    if request.kept:
        return play_with_rule_on(request.moves, request.rule)
    return play(request.moves, request.rule, request.filmed, request.commit, request.searched)


def _play_with_trace(run: FailedRun, moves: list[str]) -> View:
    """Make the moves in ``run``, and attach a trace of the whole run to the view."""
    lines: list[bytes] = []
    config: Config = config_of(run.seed, run.schedule, run.scenario)
    view = play_run(run, lambda: moves, Tracer(config.topology, run.seed, lines.append))
    view.trace = [msgspec.Raw(line) for line in lines]
    return view


def _answer_from(run: FailedRun, request: Request | None) -> Request | None:
    """Answer consecutive requests about ``run``. Returns the first request that is not handled here."""
    parent_pid = os.getpid()

    def fork_for_moves() -> list[str]:
        """Fork for each request. Only the child returns, with that request's moves."""
        nonlocal request
        while request is not None and request.run == run and not request.filmed:
            child_pid = os.fork()
            if child_pid == 0:
                return request.moves
            _, wait_status = os.waitpid(child_pid, 0)
            if wait_status != 0:
                sys.exit(1)  # the child failed; exit too, so that the site does not wait for an answer
            request = _read()
        raise OtherRequestError

    try:
        view = play_run(run, fork_for_moves)
    except OtherRequestError:
        return request
    _write(view)
    if os.getpid() != parent_pid:
        os._exit(0)
    return _read()  # the run did not reach its violation


def _read() -> Request | None:
    """The next request; None at the end of the input, or after the idle timeout."""
    stdin = sys.stdin.buffer
    readable, _, _ = select.select([stdin], [], [], IDLE_S)
    line = stdin.readline() if readable else b""
    return msgspec.json.decode(line, type=Request) if line else None


def _write(view: View) -> None:
    stdout = sys.stdout.buffer
    stdout.write(msgspec.json.encode(view) + b"\n")
    stdout.flush()


if __name__ == "__main__":
    main()
