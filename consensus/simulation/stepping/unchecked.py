"""A checker that checks nothing.

With a safety rule switched off, it lets the cluster continue until the damage is visible.
"""

from __future__ import annotations

from typing import Any

from consensus.protocol.messages.base import Message
from consensus.protocol.messages.records import Record
from consensus.protocol.types import NodeId
from consensus.simulation.invariants import Checker


class Unchecked(Checker):
    """Checks nothing."""

    def appended(self, record: Any) -> None: ...
    def synced(self, node: NodeId, records: list[Record]) -> None: ...
    def booted(self, node: NodeId, replica: Any) -> None: ...
    def stepped(self, node: NodeId, life: int, replica: Any) -> None: ...
    def leaving(self, node: NodeId, replica: Any, message: Message) -> None: ...
