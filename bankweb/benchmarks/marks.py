"""Marks the live bank's faults, elections and redistributions on the chart of a benchmark or a move.

A node timestamps its own events, but it cannot report that it was killed or paused. The site has to notice
such a fault, and a busy site may do so only after the election that the fault caused. The chart would then
show the effect before its cause. So the fault is dated back to the moment when the candidate in that election
last heard from the node.
"""

import math
import time
from collections import deque
from dataclasses import dataclass
from typing import Any, Final, NamedTuple, Protocol

from bankweb.benchmarks.schemas import MarkKind
from bankweb.orchestration import faults, processes
from bankweb.orchestration.clocks import clocks
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.orchestration.nodes import state_of
from consensus.protocol.types import NodeId
from consensus.trace.events import FAULT_STATES, RETURN_KINDS

_PLAN_STEPS: Final = {"hg.snapshot": "planning", "mig.start": "moves begin"}
"""The label of the chart's mark for each kind of trace event that begins a phase of a redistribution.

A redistribution may emit many events of one kind, and only the first gets a mark.
"""
_PLAN_ENDS: Final = {"mig.done": "moves end", "mig.abort": "moves stop"}
FAULTS_MAX: Final = 200


class Marked(Protocol):
    def mark(self, at: float, kind: MarkKind, text: str) -> None: ...

    def unmark(self, at: float, text: str) -> None: ...


@dataclass
class Fault:
    """A fault of a node, or of the link between two nodes. The times are UNIX times.

    ``last_sign`` is when the node was last known to work. It is set if the fault may have begun that early,
    because the site noticed it only later.
    """

    nodes: tuple[NodeId, ...]
    text: str
    began: float
    last_sign: float = math.inf
    ended: float = math.inf


class _Timeout(NamedTuple):
    """A node has given up on its leader, and stands for election."""

    at: float
    silent_since: float


class Marker(Listener):
    """Marks the live bank's faults, elections and redistributions on the time series ``course``.

    With ``marks_present``, it begins by marking the faults that the bank already has. If ``marks_plans`` is
    false, it does not mark redistributions.
    """

    def __init__(self, course: Marked, *, marks_plans: bool = True, marks_present: bool = True) -> None:
        self._course = course
        self._marks_plans = marks_plans
        self._latest: dict[object, str] = {}
        """The text of the latest mark for each node, link, ballot and phase of a plan, to avoid repeats."""
        self.faults: deque[Fault] = deque(maxlen=FAULTS_MAX)
        self._last_signs: dict[NodeId, float] = {}
        self._timeouts: dict[NodeId, _Timeout] = {}
        """For each leader that fell silent, the first election timeout that its silence has caused."""
        if not marks_present:
            return
        for node in connections().nodes:
            self._node_is(node, state_of(node), time.time())
        for link in faults.links():
            self.on_event({"k": "link.cut", "a": link.source, "b": link.target, "what": str(link.fault)})

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int, /
    ) -> None:
        for event in events:
            self.on_event(event)
        if events:
            self._last_signs[node] = _time_of(events[-1])

    def on_connect(self, node: NodeId) -> None:
        self._node_is(node, "up", time.time())

    def on_disconnect(self, node: NodeId) -> None:
        if processes.state(node) != "paused":
            self._node_is(node, "down", time.time())

    def on_event(self, event: dict[str, Any]) -> None:
        kind = event.get("k")
        if kind in FAULT_STATES or kind in RETURN_KINDS:
            self._node_is(event["n"], FAULT_STATES.get(kind, "up"), _time_of(event), is_own="ns" in event)
        elif kind in ("link.cut", "link.heal"):
            self._link_is(event)
        elif kind == "paxos.ballot" and event.get("silent"):
            at = _time_of(event)
            self._on_timeout(event["silent"], _Timeout(at, at - event.get("since_ms", 1) / 1_000))
        elif kind == "paxos.leader" and event["leader"] == event["n"]:
            self._mark(("ballot", *event["b"]), "election", f"node {event['n']} elected", _time_of(event))
        elif kind in _PLAN_STEPS and self._marks_plans:
            self._mark((event["plan"], kind), "redistribution", _PLAN_STEPS[kind], _time_of(event))
        elif kind in _PLAN_ENDS and "batch" not in event and self._marks_plans:
            self._mark((event["plan"], kind), "redistribution", _PLAN_ENDS[kind], _time_of(event))

    def _link_is(self, event: dict[str, Any]) -> None:
        ends, at = (min(event["a"], event["b"]), max(event["a"], event["b"])), _time_of(event)
        text, fault = f"link {ends[0]}–{ends[1]} {event.get('what', 'healed')}", self._newest_fault(ends)
        if event["k"] == "link.heal":
            if self._mark(ends, "recovery", text, at):
                self._end_fault(ends, at)
        elif self._mark(ends, "fault", text, at):
            self._end_fault(ends, at)
            self.faults.append(Fault(ends, text, at))
        elif fault and at < fault.began:  # the site has dated it by the node's answer, which came first
            self._date_back(fault, at)

    def _node_is(self, node: NodeId, state: str, at: float, *, is_own: bool = False) -> None:
        if state == "up":
            if node in self._latest and self._mark(node, "recovery", f"node {node} back", at):
                self._end_fault((node,), at)
                self._last_signs[node] = max(at, self._last_signs.get(node, at))
        elif self._mark(node, "fault", text := f"node {node} {state}", at):
            was_silent = self._end_fault((node,), at)
            last_sign = math.inf if is_own or was_silent else self._last_signs.get(node, -math.inf)
            self.faults.append(Fault((node,), text, at, last_sign))
            self._explain_timeout(node)

    def _on_timeout(self, node: NodeId, timeout: _Timeout) -> None:
        first = self._timeouts.get(node)
        if first is None or timeout.at < first.at or first.at < self._last_signs.get(node, -math.inf):
            self._timeouts[node] = timeout
            self._explain_timeout(node)

    def _explain_timeout(self, node: NodeId) -> None:
        """Date the fault of ``node`` back, if another node timed out on it before the site noticed the fault.

        The site hears of the timeout and the fault over different connections, and so in either order.
        """
        fault, timeout = self._newest_fault((node,)), self._timeouts.get(node)
        if fault and timeout and fault.last_sign <= timeout.at < fault.began:
            self._date_back(fault, max(fault.last_sign, timeout.silent_since))

    def _newest_fault(self, nodes: tuple[NodeId, ...]) -> Fault | None:
        return next((fault for fault in reversed(self.faults) if fault.nodes == nodes), None)

    def _end_fault(self, nodes: tuple[NodeId, ...], at: float) -> bool:
        """End the ongoing fault of a node or a link. Returns whether there was such a fault."""
        fault = self._newest_fault(nodes)
        if fault is None or fault.ended < math.inf:
            return False
        fault.ended = at
        return True

    def _date_back(self, fault: Fault, at: float) -> None:
        self._course.unmark(fault.began, fault.text)
        fault.began = at
        self._course.mark(at, "fault", fault.text)

    def _mark(self, subject: object, kind: MarkKind, text: str, at: float) -> bool:
        """Add a mark, unless ``text`` repeats the last mark of ``subject``. Returns whether it was added."""
        if self._latest.get(subject) == text:
            return False
        self._latest[subject] = text
        self._course.mark(at, kind, text)
        return True


def _time_of(event: dict[str, Any]) -> float:
    """The UNIX time of ``event`` by the site's clock.

    A node's timestamp is corrected only if the node's clock is certain to differ from the site's.
    """
    now, at_us = time.time(), event.get("ts")
    if at_us is None:
        return now
    reading = clocks().reading(event.get("n", 0)) if "ns" in event else None
    if reading is not None and abs(reading.offset_us) > reading.within_us:
        at_us -= reading.offset_us
    return min(now, float(at_us) / 1e6)
