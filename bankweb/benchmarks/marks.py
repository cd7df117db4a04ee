"""Notices the faults, elections and redistributions of the live bank during a benchmark or a move."""

import time
from typing import Any, Final, Protocol

from bankweb.benchmarks.schemas import MarkKind
from bankweb.orchestration import faults, processes
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.orchestration.nodes import state_of
from consensus.protocol.types import NodeId
from consensus.trace.events import FAULT_STATES, RETURN_KINDS

_PLAN_STEPS: Final = {"hg.snapshot": "planning", "mig.start": "moves begin"}
"""A plan has many such events, and only its first of each kind is marked."""
_PLAN_ENDS: Final = {"mig.done": "moves end", "mig.abort": "moves stop"}
REPORT_DELAY_MAX_S: Final = 3.0
"""An event that seems older when it arrives has its time from a wrong clock."""


class Marked(Protocol):
    def mark(self, at: float, kind: MarkKind, text: str) -> None: ...


class Marker(Listener):
    """With ``marks_present``, it begins with the faults that the bank already has."""

    def __init__(self, course: Marked, *, marks_plans: bool = True, marks_present: bool = True) -> None:
        self._course = course
        self._marks_plans = marks_plans
        self._latest: dict[object, str] = {}
        """The latest text about each node, link, ballot and step of a plan."""
        if not marks_present:
            return
        for node in connections().nodes:
            self._node_is(node, state_of(node))
        for link in faults.links():
            self.on_event({"k": "link.cut", "a": link.source, "b": link.target, "what": str(link.fault)})

    def on_report(
        self, node: NodeId, status: dict[str, Any], events: list[dict[str, Any]], dropped: int, /
    ) -> None:
        for event in events:
            self.on_event(event)

    def on_connect(self, node: NodeId) -> None:
        self._node_is(node, "up")

    def on_disconnect(self, node: NodeId) -> None:
        if processes.state(node) != "paused":
            self._node_is(node, "down")

    def on_event(self, event: dict[str, Any]) -> None:
        kind, at_us = event.get("k"), event.get("ts")
        if kind in FAULT_STATES or kind in RETURN_KINDS:
            self._node_is(event["n"], FAULT_STATES.get(kind, "up"), at_us)
        elif kind in ("link.cut", "link.heal"):
            ends = min(event["a"], event["b"]), max(event["a"], event["b"])
            text = f"link {ends[0]}–{ends[1]} {event.get('what', 'healed')}"
            self._mark(ends, "fault" if kind == "link.cut" else "recovery", text, at_us)
        elif kind == "paxos.leader" and event["leader"] == event["n"]:
            self._mark(("ballot", *event["b"]), "election", f"node {event['n']} elected", at_us)
        elif kind in _PLAN_STEPS and self._marks_plans:
            self._mark((event["plan"], kind), "redistribution", _PLAN_STEPS[kind], at_us)
        elif kind in _PLAN_ENDS and "batch" not in event and self._marks_plans:
            self._mark((event["plan"], kind), "redistribution", _PLAN_ENDS[kind], at_us)

    def _node_is(self, node: NodeId, state: str, at_us: int | None = None) -> None:
        if state != "up":
            self._mark(node, "fault", f"node {node} {state}", at_us)
        elif node in self._latest:
            self._mark(node, "recovery", f"node {node} back", at_us)

    def _mark(self, subject: object, kind: MarkKind, text: str, at_us: int | None) -> None:
        if self._latest.get(subject) != text:
            self._latest[subject] = text
            now = time.time()
            at = now if at_us is None else min(now, max(at_us / 1e6, now - REPORT_DELAY_MAX_S))
            self._course.mark(at, kind, text)
