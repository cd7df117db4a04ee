"""Reads the state of the node processes on this machine, and kills, restarts, pauses or resumes them.

Both go through the supervisor, which is the parent of these processes. The states are cached in this module,
and :func:`refresh` updates them.
"""

import logging
import os
import time
from collections import Counter
from pathlib import Path
from typing import Any, Final

import msgspec
from django.conf import settings

from bankweb.orchestration.bank import topology
from bankweb.rest.problems import Problem, Unanswered
from consensus.protocol.faults import NODE_ACTIONS
from consensus.protocol.types import NodeId
from consensus.supervisor import control_socket
from consensus.supervisor.growth import GrowthStatus
from consensus.supervisor.supervisor import DISK_FAILURE

_log = logging.getLogger(__name__)

OPERATIONS: Final = tuple(name for name, action in NODE_ACTIONS.items() if action.is_on_process)
FRESH_S: Final = 1.0
"""The supervisor's answer is cached for this long."""
STATUS_TIMEOUT_S: Final = 1.0

STEADY_S: Final = 15.0
"""A restarted process counts as healthy once it has run this long.

A process that exited because its disk was full, and still has no room, would have exited again by then.
"""

_states: dict[NodeId, str] = {}
_last_exits: dict[NodeId, tuple[int | None, str]] = {}
"""The exit status and the reason of each node's last unexpected exit.

An entry is removed once the restarted process has run for STEADY_S, or when it is killed on purpose.
"""
_growth: GrowthStatus | None = None
_asked_at = 0.0
_action_count: Counter[NodeId] = Counter()
"""The number of completed actions, such as kills, on each node's process.

If it changes while the supervisor is being asked for the states, the answer for that node is ignored.
"""


def _socket_path() -> Path:
    return Path(settings.BANK_DATA) / "supervisor.sock"


def has_supervisor() -> bool:
    return _socket_path().exists()


def is_offered(action: str) -> bool:
    """Whether this site can carry out ``action``. Only a supervisor can act on a node's process."""
    return not (settings.BANK_SEPARATE_NODES and action in OPERATIONS)


def state(node: NodeId) -> str:
    """The state of a node's process, or "" if it is unknown.

    It is ``running``, ``paused``, ``killed`` (on purpose), or ``down`` (waiting to be restarted).
    """
    return _states.get(node, "")


def reason(node: NodeId) -> str:
    """Why the node's process last exited unexpectedly, or "" once it has run for STEADY_S again."""
    _exit_status, exit_reason = _last_exits.get(node, (None, ""))
    return exit_reason


def disk_failure(node: NodeId) -> str:
    """Like :func:`reason`, but returns "" unless the process exited because of a disk failure."""
    exit_status, exit_reason = _last_exits.get(node, (None, ""))
    if exit_status != DISK_FAILURE:
        return ""
    return exit_reason or "its disk failed"


def growth() -> GrowthStatus | None:
    """What the supervisor says about adding a cluster; None without a supervisor."""
    return _growth


async def fresh_growth() -> GrowthStatus:
    """Ask the supervisor now how far the adding of a cluster has got; :func:`growth` is cached."""
    global _growth  # noqa: PLW0603
    status = _growth = msgspec.convert((await ask_supervisor("status"))["growth"], GrowthStatus)
    return status


async def refresh() -> None:
    """Request the state of the processes from the supervisor, unless the cached answer is fresh.

    If the nodes run on other machines, this machine has no supervisor. The states are then unknown, which is
    not an error.
    """
    global _asked_at, _growth  # noqa: PLW0603  (a site has only one supervisor)
    if time.monotonic() - _asked_at < FRESH_S:
        return
    _asked_at = time.monotonic()
    if not has_supervisor():
        _clear()
        return
    action_count_before = _action_count.copy()
    try:
        reply = await control_socket.ask(_socket_path(), "status", timeout_s=STATUS_TIMEOUT_S)
    except control_socket.ControlError as error:
        _log.info("%s", error)
        if not isinstance(error.__cause__, TimeoutError):  # under a slow supervisor, killed nodes stay killed
            _clear()
        return
    _growth = msgspec.convert(reply.get("growth"), GrowthStatus | None)
    for node, status in reply["nodes"].items():
        if _action_count[int(node)] == action_count_before[int(node)]:
            _update(int(node), status)


async def act(operation: str, node: NodeId) -> None:
    """Kill, restart, pause or resume a node's process."""
    if not has_supervisor():
        text = f"no supervisor runs in {settings.BANK_DATA}, so the site cannot {operation} node {node}"
        is_multi_host = topology().init  # true if the command `init` forms the bank
        if is_multi_host and operation == "restart" and not is_on_kubernetes():
            text += f"; on {topology().nodes[node].host}: {start_command([node])}"
        raise Problem("unavailable", text)
    status = await ask_supervisor(operation, node)
    _action_count[node] += 1
    _update(node, status)


async def ask_supervisor(operation: str, node: NodeId | None = None, *, key: str = "", **more: int) -> Any:
    try:
        return await control_socket.ask(_socket_path(), operation, node, key=key, **more)
    except control_socket.NoResponseError as error:
        if isinstance(error.__cause__, FileNotFoundError | ConnectionRefusedError):
            raise Problem("unavailable", str(error)) from error
        raise Unanswered(str(error)) from error
    except control_socket.ControlError as error:
        raise Problem("conflict", str(error)) from error


def is_on_kubernetes() -> bool:
    return "KUBERNETES_SERVICE_HOST" in os.environ  # every pod has this variable


def start_command(nodes: list[NodeId]) -> str:
    """The shell command that starts nodes on their host. It assumes the setup of docs/howto/hosts.md."""
    numbers = ",".join(map(str, nodes))
    instances = numbers if len(nodes) == 1 else "{" + numbers + "}"  # the shell expands {1,2,3}
    return f"systemctl restart paxos-bank-node@{instances}"


def _update(node: NodeId, status: dict[str, Any]) -> None:
    _states[node] = _state_name(status)
    if _states[node] == "down":
        _last_exits[node] = (status.get("exit"), str(status.get("reason") or ""))
    elif _states[node] == "killed" or float(status.get("uptime_s") or 0.0) >= STEADY_S:
        _last_exits.pop(node, None)


def _clear() -> None:
    global _growth  # noqa: PLW0603
    _growth = None
    _states.clear()
    _last_exits.clear()


def _state_name(status: dict[str, Any]) -> str:
    if status.get("state") == "down":
        # "wanted" is the state that the supervisor was asked to keep the process in.
        return "killed" if status.get("wanted") == "down" else "down"
    return str(status.get("state", ""))


def forget() -> None:
    """Clear the cached states. Only tests call this."""
    global _asked_at  # noqa: PLW0603
    _asked_at = 0.0
    _clear()
