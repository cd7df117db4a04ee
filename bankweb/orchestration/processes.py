"""The state of the node processes on this machine, from their supervisor."""

from __future__ import annotations

import logging
import time
from pathlib import Path
from typing import Any, Final

from django.conf import settings

from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem
from consensus.protocol.types import NodeId
from consensus.supervisor import control_socket
from consensus.supervisor.supervisor import DISK_FAILURE

_log = logging.getLogger(__name__)

OPERATIONS: Final = ("kill", "restart", "pause", "resume")
FRESH_S: Final = 1.0
"""The supervisor is not asked again within this time."""
STATUS_TIMEOUT_S: Final = 1.0

STEADY_S: Final = 15.0
"""A restarted process is healthy after this time; with a full disk, its next write would have failed."""

_states: dict[NodeId, str] = {}
_ends: dict[NodeId, tuple[int | None, str]] = {}
"""Exit status and reason of the last unexpected exit, kept until the process has run steadily again."""
_asked_at = 0.0


def _socket() -> Path:
    return Path(settings.BANK_DATA) / "supervisor.sock"


def state(node: NodeId) -> str:
    """``killed`` (on purpose), ``paused``, ``down`` (waits to be started again), ``running``; "" unknown."""
    return _states.get(node, "")


def reason(node: NodeId) -> str:
    """The supervisor's reason for an unexpected exit of the process; "" if it runs."""
    return _ends.get(node, (None, ""))[1]


def disk_failure(node: NodeId) -> str:
    """As :func:`reason`, but only if the process exited because of a disk failure; else ""."""
    status, words = _ends.get(node, (None, ""))
    return words or "its disk failed" if status == DISK_FAILURE else ""


async def refresh() -> None:
    """Request the state of the processes from the supervisor, unless that was done a moment ago.

    Without a supervisor here (nodes on other machines) the state is unknown, which is not an error.
    """
    global _asked_at  # noqa: PLW0603  (one supervisor per process)
    if time.monotonic() - _asked_at < FRESH_S:
        return
    _asked_at = time.monotonic()
    if not _socket().exists():
        _clear()
        return
    try:
        body = await control_socket.ask(_socket(), "status", timeout_s=STATUS_TIMEOUT_S)
    except control_socket.ControlError as error:
        _log.info("%s", error)
        _clear()
        return
    for node, status in body["nodes"].items():
        _note(int(node), status)


async def act(operation: str, node: NodeId) -> None:
    """Kill, restart, pause or resume a worker process.

    Raises:
        Problem: no supervisor answers here, or it refused (503, 409).
    """
    if not _socket().exists():
        text = f"no supervisor runs in {settings.BANK_DATA}, so the site cannot {operation} node {node}"
        if topology().init and operation == "restart":
            text += f"; on {topology().nodes[node].host}: {start_command([node])}"
        raise Problem("unavailable", text)
    try:
        status = await control_socket.ask(_socket(), operation, node)
    except control_socket.SilentError as error:
        raise Problem("unavailable", str(error)) from error
    except control_socket.ControlError as error:
        raise Problem("conflict", str(error)) from error
    _note(node, status)


def start_command(nodes: list[NodeId]) -> str:
    """The shell command that starts nodes on their host, if set up as in docs/howto/hosts.md."""
    numbers = ",".join(map(str, nodes))
    return f"systemctl restart paxos-bank-node@{numbers if len(nodes) == 1 else f'{{{numbers}}}'}"


def _note(node: NodeId, status: dict[str, Any]) -> None:
    _states[node] = _word(status)
    if _states[node] == "down":
        _ends[node] = (status.get("exit"), str(status.get("reason") or ""))
    elif _states[node] == "killed" or float(status.get("uptime_s") or 0.0) >= STEADY_S:
        _ends.pop(node, None)


def _clear() -> None:
    _states.clear()
    _ends.clear()


def _word(status: dict[str, Any]) -> str:
    if status.get("state") == "down":
        return "killed" if status.get("wanted") == "down" else "down"
    return str(status.get("state", ""))


def forget() -> None:
    """Forget all states; for tests."""
    global _asked_at  # noqa: PLW0603
    _asked_at = 0.0
    _clear()
