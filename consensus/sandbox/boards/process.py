"""The subprocess that plays moves for the site's stepping page.

It runs as ``python -m consensus.sandbox.boards.process``. It reads a :class:`Request` and writes a
:class:`~consensus.sandbox.boards.view.View`, each as a line of JSON. The process exits at the end of its
input, or after :data:`IDLE_S` seconds without a request.

The site cannot play the moves itself, because switching off a safety rule patches the replica code for the
whole process.

A request may also continue a failed simulated run, from just before its invariant violation. Replaying the
run to that point can take seconds. So the process replays it once, pauses there, and forks for each request
about that run. The child makes the moves, answers, and exits.
"""

import os
import select
import sys
from typing import Final

import msgspec

from consensus.sandbox.boards.failed_run import FailedRun, play_run
from consensus.sandbox.boards.play import play, play_with_rule_on
from consensus.sandbox.boards.view import View
from consensus.simulation.config import Config
from consensus.simulation.run import config_of
from consensus.simulation.tracing import Tracer

IDLE_S: Final = 600.0


class Request(msgspec.Struct):
    """The moves to play, with ``rule`` switched off.

    Attributes:
        kept: keep ``rule`` switched on instead, to show what it prevents.
        run: the failed simulated run that the moves continue, if any.
    """

    moves: list[str]
    rule: str = ""
    kept: bool = False
    filmed: bool = False
    commit: bool = False
    searched: int = 0
    run: FailedRun | None = None


class _NoMoreRequestsError(Exception):
    """Raised to leave the paused run when the next request is not for it, or there is no next request."""


def main() -> None:
    request = _read_request()
    while request is not None:
        if request.run is not None and not request.filmed:
            request = _answer_requests_about(request.run, request)
        else:
            _write_view(_play(request))
            request = _read_request()


def _play(request: Request) -> View:
    if request.run is not None:
        return _play_with_trace(request.run, request.moves)
    if request.kept:
        return play_with_rule_on(request.moves, request.rule)
    return play(request.moves, request.rule, request.filmed, request.commit, request.searched)


def _play_with_trace(run: FailedRun, moves: list[str]) -> View:
    trace_lines: list[bytes] = []
    config: Config = config_of(run.seed, run.schedule, run.scenario)
    view = play_run(run, lambda: moves, Tracer(config.topology, run.seed, trace_lines.append))
    view.trace = [msgspec.Raw(line) for line in trace_lines]
    return view


def _answer_requests_about(run: FailedRun, request: Request | None) -> Request | None:
    """Answer consecutive requests about ``run``. Returns the first request that is not handled here.

    ``play_run`` replays the run, and then calls ``fork_for_moves``. The parent stays inside that call, while
    each child returns from it and finishes ``play_run``.
    """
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
            request = _read_request()
        raise _NoMoreRequestsError

    try:
        view = play_run(run, fork_for_moves)
    except _NoMoreRequestsError:
        return request
    _write_view(view)
    if os.getpid() != parent_pid:
        os._exit(0)  # this is a child, and it has answered its request
    return _read_request()  # the run did not reach its violation, so no child was forked


def _read_request() -> Request | None:
    """The next request; None at the end of the input, or after the idle timeout."""
    stdin = sys.stdin.buffer
    readable_files, _, _ = select.select([stdin], [], [], IDLE_S)
    line = stdin.readline() if readable_files else b""
    return msgspec.json.decode(line, type=Request) if line else None


def _write_view(view: View) -> None:
    stdout = sys.stdout.buffer
    stdout.write(msgspec.json.encode(view) + b"\n")
    stdout.flush()


if __name__ == "__main__":
    main()
