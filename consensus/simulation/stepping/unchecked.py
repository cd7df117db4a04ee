"""An invariant checker that checks nothing, for the site's stepping page.

A visitor of that page can switch off a safety rule. The normal checker would stop the cluster at the first
violated invariant. This one lets the cluster continue until the damage is visible.
"""

from __future__ import annotations

from typing import Any

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.records import Record
from consensus.protocol.types import NodeId
from consensus.simulation.invariants import Checker


class Unchecked(Checker):
    """Ignores the events that the simulator reports to a :class:`Checker`."""

    def appended(self, record: Any) -> None: ...
    def synced(self, node: NodeId, records: list[Record]) -> None: ...
    def booted(self, node: NodeId, replica: Any) -> None: ...
    def stepped(self, node: NodeId, life: int, replica: Any) -> None: ...
    def leaving(self, node: NodeId, replica: Any, message: Message) -> None: ...
