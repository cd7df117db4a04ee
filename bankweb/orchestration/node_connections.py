"""Manages the control connections: the websockets over which nodes report to the site and get commands.

A node connects to ``/ws/worker/`` (:mod:`bankweb.orchestration.consumers`) and stays connected.
:class:`NodeConnections` sends commands and keeps each node's last status. It passes the nodes' reports
(status and trace events) on to listeners, and sets their rate and level of detail. It closes connections that
have gone silent (:mod:`bankweb.orchestration.liveness`).
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Coroutine
from functools import cache
from typing import Any, Final

from bankweb.orchestration import processes
from bankweb.orchestration.bank import look_up, no_node, topology
from bankweb.orchestration.liveness import CHECK_INTERVAL_S, SILENT_S, WATCHED_SILENT_S, Pulse, UnblockedClock
from bankweb.rest.problems import Problem, Unanswered
from bankweb.tasks import start
from consensus.client.connection import BankIdentity
from consensus.client.errors import OperatorError
from consensus.client.pending_commands import PendingCommands
from consensus.protocol import codec
from consensus.protocol.messages.control import CommandReply, Telemetry
from consensus.protocol.types import NodeId
from consensus.trace.convoys import MemberSteps

_log = logging.getLogger(__name__)

CALL_DEADLINE_S: Final = 3.0
ASK_DEADLINE_S: Final = 1.0
OUTSTANDING_MAX: Final = 256
IDLE_HZ: Final = 1.0
LIVE_HZ: Final = 10.0
LOOK_UP_PAUSE_S: Final = 0.5
CLOSE_RETIRED: Final = 4404
CLOSE_REPLACED: Final = 4409
CLOSE_SILENT: Final = 4410
"""The codes with which the site closes a node's websocket.

In order, they mean that the node has left the bank, has opened a newer connection, or no longer reports.
"""
_DEFAULT_DETACH_REASON: Final = "its control connection ended"

type Send = Callable[[bytes], Awaitable[None]]
type Close = Callable[[int], Coroutine[Any, Any, None]]
"""Closes a websocket with the given close code."""


class Listener:
    """Receives the reports of nodes on the event loop; must not block. Override what is of interest."""

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int, /
    ) -> None:
        """A node has sent its status and its new trace events. It has left out ``dropped`` events."""

    def on_connect(self, node: NodeId) -> None: ...

    def on_disconnect(self, node: NodeId) -> None: ...

    def on_event(self, event: dict[str, Any]) -> None:
        """The site itself has emitted a trace event. The event has no sequence number yet."""

    def on_topology(self) -> None:
        """The site's topology has just changed."""


class Connection:
    def __init__(self, node: NodeId, incarnation: int, send: Send, close: Close) -> None:
        self.node = node
        self.incarnation = incarnation
        self.send = send
        self.close = close
        self.commands = PendingCommands()


class NodeView:
    def __init__(self, node: NodeId) -> None:
        self.node = node
        self.life = 0
        """The highest *life* (generation number) with which this node has connected.

        The number increases when a lost machine is replaced, so that the old process can be refused.
        """
        self.connection: Connection | None = None
        self.status: dict[str, Any] = {}
        self.reported_at = 0.0
        """Monotonic time of the last report, 0 for never."""
        self.reports = 0
        self.dropped = 0
        self.pulse = Pulse()
        self.disconnect_reason = ""
        """A phrase that says why the last connection ended; "" if none has ended yet."""

    @property
    def age_s(self) -> float | None:
        return time.monotonic() - self.reported_at if self.reported_at else None


class NodeConnections:
    def __init__(self) -> None:
        self.nodes: dict[NodeId, NodeView] = {node: NodeView(node) for node in topology().nodes}
        self.listeners: list[Listener] = []
        self.identity = BankIdentity()
        """The identity of the site's bank.

        The site learns it from the nodes that its own clients connect to. It does not trust incoming
        connections, since a node of any bank could open one.
        """
        self.is_first_site: bool | None = None
        """Whether this site is the first in the nodes' list of sites; None until a node has connected.

        A bank may have several sites, and each node connects to all of them.
        """
        self.bad_frames = 0
        self.audit_cut_lock = asyncio.Lock()
        self.silence_clock = UnblockedClock()
        self._liveness_task: asyncio.Task[None] | None = None
        self._look_up_task: asyncio.Task[None] | None = None
        self._look_up_lock = asyncio.Lock()
        self._member_steps = MemberSteps()
        self._report_hz = IDLE_HZ
        self._detail: dict[str, int] = {"level": 0}

    async def follow_topology(self) -> None:
        """Ask the nodes for the bank's present topology, and tell the listeners if it has changed.

        The connections of nodes that have left the bank are closed.
        """
        async with self._look_up_lock:
            if not await look_up(self.identity):
                return
            for node, view in self.nodes.items():
                if node not in topology().nodes and view.connection is not None:
                    view.connection.commands.fail(_connection_lost(node))
                    start(view.connection.close(CLOSE_RETIRED))
            # A new dictionary, since a task may be waiting in the middle of a loop over the old one.
            self.nodes = {node: self.nodes.get(node) or NodeView(node) for node in topology().nodes}
            for listener in self.listeners:
                listener.on_topology()

    def follow_topology_soon(self) -> None:
        """Run :meth:`follow_topology` in the background, unless it is running or has just run.

        Call this when a node has said something that does not fit the site's topology.
        """

        async def follow() -> None:
            await self.follow_topology()
            await asyncio.sleep(LOOK_UP_PAUSE_S)

        if self._look_up_task is None or self._look_up_task.done():
            self._look_up_task = start(follow())

    # --- connections, as opened and closed by the websocket consumer --------

    def attach(self, connection: Connection) -> None:
        """Add a connection whose hello was accepted; an older one of the same node is closed."""
        view = self.nodes[connection.node]
        old_connection, view.connection = view.connection, connection
        view.status.pop("role", None)  # the role is stale if the node has restarted
        view.pulse.beat(self.silence_clock.seconds())
        if old_connection is not None:
            old_connection.commands.fail(_connection_lost(old_connection.node))
            start(old_connection.close(CLOSE_REPLACED))
        if self._liveness_task is None or self._liveness_task.done():
            self._liveness_task = asyncio.get_running_loop().create_task(
                self._close_silent_connections(), name="liveness"
            )
        for listener in self.listeners:
            listener.on_connect(connection.node)
        start(self._send_report_settings(connection.node))

    def detach(self, connection: Connection, why: str = _DEFAULT_DETACH_REASON) -> None:
        view = self.nodes.get(connection.node)
        connection.commands.fail(_connection_lost(connection.node))
        if view is not None and view.connection is connection:
            view.connection, view.disconnect_reason = None, why
            for listener in self.listeners:
                listener.on_disconnect(connection.node)

    @property
    def incarnation(self) -> int:
        """The highest incarnation that a node has reported."""
        return max(int(view.status.get("incarnation") or 0) for view in self.nodes.values())

    def is_up(self, node: NodeId) -> bool:
        view = self.nodes.get(node)
        if view is None or view.connection is None:
            return False
        return not view.pulse.is_silent(self.silence_clock.seconds(), self._silent_s)

    @property
    def _silent_s(self) -> float:
        return WATCHED_SILENT_S if self._report_hz > IDLE_HZ else SILENT_S

    async def _close_silent_connections(self) -> None:
        """Check periodically for silent connections and close them. Return once no node is connected."""
        while self.connected():
            await asyncio.sleep(CHECK_INTERVAL_S)
            self.silence_clock.advance()
            silent_nodes = [node for node in self.connected() if not self.is_up(node)]
            if silent_nodes:
                await processes.refresh()
            for node in self.nodes.keys() & silent_nodes:
                self._close_if_silent(node)

    def _close_if_silent(self, node: NodeId) -> None:
        view = self.nodes[node]
        if processes.state(node) == "paused":
            view.pulse.restart_timeout(self.silence_clock.seconds())  # silent on purpose: restart its timeout
        elif view.connection is not None and not self.is_up(node):
            connection = view.connection
            duration_text = "" if view.age_s is None else f" for {view.age_s:.0f} s"
            _log.warning("node %d is silent%s; its connection is closed", node, duration_text)
            self.detach(connection, f"nothing has come from it{duration_text}")
            start(connection.close(CLOSE_SILENT))

    def handle_message(self, connection: Connection, message: Any) -> bool:
        """Handle a message from a node. Return False if its type is not one that nodes may send."""
        if connection.node not in self.nodes:
            return True  # its connection is being closed
        self.nodes[connection.node].pulse.beat(self.silence_clock.seconds(), self._silent_s)
        if isinstance(message, CommandReply):
            connection.commands.on_reply(message)
            return True
        if isinstance(message, Telemetry):
            view = self.nodes[connection.node]
            view.status = message.status
            if _has_news(view):
                self.follow_topology_soon()
            view.reported_at = time.monotonic()
            view.reports += 1
            view.dropped += message.dropped
            events = self._member_steps.added_to(message.events)
            for listener in self.listeners:
                listener.on_report(connection.node, message.status, events, message.dropped)
            return True
        return False

    # --- commands ------------------------------------------------------------

    def connected(self) -> list[NodeId]:
        return [node for node, view in self.nodes.items() if view.connection is not None]

    async def call(self, node: NodeId, name: str, *, deadline_s: float = CALL_DEADLINE_S, **args: Any) -> Any:
        """Send a command to ``node`` and return the body of its answer."""
        view = self.nodes.get(node)
        if view is None:
            raise Problem("not_found", no_node(node))
        connection = view.connection
        if connection is None:
            raise Problem("unavailable", f"node {node} is not connected to the site; is it running?")
        if len(connection.commands) >= OUTSTANDING_MAX:
            raise Problem("overloaded", f"{OUTSTANDING_MAX} commands to node {node} wait for an answer")

        async def send(command: bytes) -> None:
            # A node accepts a frame with incarnation 0 whatever its own incarnation is.
            await connection.send(codec.frame(incarnation=0, encoded=[command], count=1))

        try:
            async with asyncio.timeout(deadline_s):
                return await connection.commands.call(send, name, args)
        except TimeoutError:
            raise Unanswered(f"node {node} did not answer `{name}` within {deadline_s:g} s") from None
        except OperatorError as error:
            raise Problem("conflict", f"node {node} refused {error}") from None

    async def ask(self, node: NodeId, name: str, *, deadline_s: float = ASK_DEADLINE_S, **args: Any) -> Any:
        """Like :meth:`call`, but with a shorter default deadline, and returns None instead of raising."""
        try:
            return await self.call(node, name, deadline_s=deadline_s, **args)
        except Problem:
            return None

    # --- telemetry ---------------------------------------------------------

    def watch(self, hz: float, level: int, sample: int | None = None) -> None:
        """Set the arguments of the nodes' ``watch`` command, including for nodes that connect later."""
        detail = {"level": level} if sample is None else {"level": level, "sample": sample}
        if (hz, detail) == (self._report_hz, self._detail):
            return
        self._report_hz, self._detail = hz, detail
        for node in self.connected():
            start(self._send_report_settings(node))

    async def _send_report_settings(self, node: NodeId) -> None:
        try:
            await self.call(node, "watch", hz=self._report_hz, **self._detail)
        except Problem as problem:
            # The command is sent again when the node reconnects; until then its status is old.
            _log.info("watch: %s", problem)

    def on_event(self, event: dict[str, Any]) -> None:
        for listener in self.listeners:
            listener.on_event(event)


def _has_news(view: NodeView) -> bool:
    serving = topology().cluster_by_id.keys()
    return (
        view.life > topology().nodes[view.node].life or set(view.status.get("serving") or serving) != serving
    )


def _connection_lost(node: NodeId) -> Problem:
    return Unanswered(f"node {node} is not connected to the site any more, and did not answer")


@cache
def connections() -> NodeConnections:
    return NodeConnections()


forget = connections.cache_clear


class FirstConnectionListener(Listener):
    """Runs ``work`` when the first node connects, since Daphne has no start-up hook."""

    def __init__(self, work: Callable[[], Awaitable[Any]]) -> None:
        self._work = work
        self._task: asyncio.Future[Any] | None = None

    def on_connect(self, node: NodeId) -> None:
        if self._task is None:
            self._task = asyncio.ensure_future(self._run())

    async def _run(self) -> None:
        try:
            await self._work()
        except Exception:
            _log.exception("a startup task failed")


def run_at_first_connection(work: Callable[[], Awaitable[Any]]) -> None:
    connections().listeners.append(FirstConnectionListener(work))
