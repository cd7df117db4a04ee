"""The subprocess that plays boards for the site. It answers a :class:`Request` with a ``View``.

A request may also continue a failed simulated run, from just before its invariant violation. Replaying the
run to that point can take seconds. So a process replays it once, pauses there, and forks for each request
about that run. Its child makes the moves, answers, and exits.
"""

import os
import sys
from typing import Final

import msgspec

from consensus.sandbox.boards.failed_run import FailedRun, play_run
from consensus.sandbox.boards.play import play, play_with_rule_on
from consensus.sandbox.boards.view import View
from consensus.sandbox.fork_server import IDLE_S, Connection, serve
from consensus.simulation.tracing import Tracer

LONGEST_S: Final = 10.0
FAILED_RUN_LONGEST_S: Final = 120.0
"""The limit on processor time for a request that replays a failed simulated run.

It is long because the run may have up to 200,000 steps before its violation.
"""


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


def _converse(site: Connection) -> None:
    request = _read_request(site)
    while request is not None:
        if request.run is not None and not request.filmed:
            request = _answer_requests_about(site, request.run, request)
        else:
            site.answer(msgspec.json.encode(_play(request)))
            request = _read_request(site)


def _play(request: Request) -> View:
    if (run := request.run) is not None:
        lines: list[bytes] = []
        view = play_run(run, lambda: request.moves, Tracer(run.config().topology, run.seed, lines.append))
        view.trace = [msgspec.Raw(line) for line in lines]
        return view
    if request.kept:
        return play_with_rule_on(request.moves, request.rule)
    return play(request.moves, request.rule, request.filmed, request.commit, request.searched)


def _answer_requests_about(site: Connection, run: FailedRun, request: Request | None) -> Request | None:
    """Answer consecutive requests about ``run``. Returns the first request that is not handled here.

    ``play_run`` replays the run, and then calls ``fork_for_moves``. The parent stays inside that call, while
    each child returns from it and finishes ``play_run``.
    """
    parent_pid = os.getpid()

    def fork_for_moves() -> list[str]:
        """Fork a child for each request about ``run``. In the child, return that request's moves.

        The parent never returns. It raises ``_NoMoreRequestsError`` when there is no further such request.
        """
        nonlocal request
        while request is not None and request.run == run and not request.filmed:
            child_pid = os.fork()
            if child_pid == 0:
                site.allow(FAILED_RUN_LONGEST_S)  # a child inherits no timer
                return request.moves
            _, wait_status = os.waitpid(child_pid, 0)
            if wait_status != 0:
                sys.exit(1)  # the child failed; exit too, so that the site does not wait for an answer
            request = _read_request(site)
        raise _NoMoreRequestsError

    try:
        view = play_run(run, fork_for_moves)
    except _NoMoreRequestsError:
        return request
    site.answer(msgspec.json.encode(view))
    if os.getpid() != parent_pid:
        os._exit(0)  # this is a child, and it has answered its request
    return _read_request(site)  # the run did not reach its violation, so no child was forked


def _read_request(site: Connection) -> Request | None:
    """Wait for the site's next request, and start the limit on the processor time that it may use.

    Returns None if the site has hung up or stays idle.
    """
    if not (line := site.next_request(IDLE_S)):
        return None
    request = msgspec.json.decode(line, type=Request)
    site.allow(FAILED_RUN_LONGEST_S if request.run else LONGEST_S)
    return request


if __name__ == "__main__":
    serve(_converse)
