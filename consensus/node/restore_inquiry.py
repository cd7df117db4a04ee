"""Finds out whether a node that has no upload for a new incarnation has lost one.

A reset begins with the initial balances, and a restore with a state that was uploaded beforehand. Both are
announced by their number alone, so a node that has lost its disk in between would take the restore for a
reset. Where the number allows both, the node first asks the others with the operator's command ``origin``.
docs/protocol/operator-commands.md has the rules.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from enum import Enum, auto
from typing import Final

import msgspec

from consensus.client.errors import OperatorError
from consensus.client.operator import Operator
from consensus.core.bank.origin import Origin
from consensus.protocol.messages.control import RESTORES_FROM
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId

ASK_TIMEOUT_S: Final = 0.5
ASK_TIMEOUT_MAX_S: Final = 4.0
PAUSE_S: Final = 0.05
PAUSE_MAX_S: Final = 1.0
"""The timeout and the pause double after each round that settles nothing."""


class Finding(Enum):
    """What one node shows about the new incarnation."""

    RESTORED = auto()
    """It has begun from a backup, or holds the upload."""
    RESET = auto()
    """It has begun with the initial balances."""
    NO_UPLOAD = auto()
    """It still votes in an earlier incarnation, and holds no upload."""
    LOST_DATA = auto()
    """It is a learner without an upload, and so cannot tell."""


class _OriginReply(msgspec.Struct):
    incarnation: int
    origin: Origin | None
    upload: int

    def finding(self, incarnation: int) -> Finding | None:
        if self.upload == incarnation:
            return Finding.RESTORED
        if self.incarnation > incarnation:
            return None
        if self.incarnation < incarnation and self.upload > incarnation:
            return None  # the upload of a later restore may have replaced this one's
        if self.origin is None:
            return Finding.LOST_DATA
        if self.incarnation < incarnation:
            return Finding.NO_UPLOAD
        return Finding.RESET if self.origin == Origin(complete=True) else Finding.RESTORED


def may_be_restore(present: int, new: int) -> bool:
    """A reset adds one to the incarnation. A restore adds more, and takes at least the Unix time."""
    return new >= RESTORES_FROM and new > present + 1


def lacks_state(me: NodeId, topology: Topology, findings: Mapping[NodeId, Finding]) -> bool | None:
    """Whether node ``me`` should have an upload; None until enough nodes have answered.

    Every backup has the clusters that began with accounts, but it may lack one that was added later.
    """
    own = topology.cluster_by_node[me]
    members = set(own.members)
    in_every_backup = {node for each in topology.clusters if not each.begins_empty for node in each.members}

    def found_among(nodes: set[NodeId]) -> set[Finding | None]:
        return set(map(findings.get, nodes))

    is_restore = Finding.RESTORED in found_among(in_every_backup)
    if Finding.RESTORED in found_among(members) or (is_restore and not own.begins_empty):
        return True
    found = found_among(members if is_restore else members | in_every_backup)
    if Finding.RESET in found:
        return False
    return None if None in found else Finding.NO_UPLOAD not in found


async def inquire(
    me: NodeId, topology: Topology, incarnation: int, own: Finding | None, dial: Callable[[NodeId], Operator]
) -> bool:
    """Ask all other nodes until their answers settle :func:`lacks_state`."""

    async def ask(node: NodeId) -> None:
        with suppress(TimeoutError, ConnectionError, OperatorError):  # the next round asks again
            async with dial(node) as operator:
                reply = msgspec.convert(await operator.call("origin", timeout_s=timeout_s), _OriginReply)
                if finding := reply.finding(incarnation):
                    findings[node] = finding

    timeout_s, pause_s = ASK_TIMEOUT_S, PAUSE_S
    while True:
        findings = {me: own} if own else {}
        await asyncio.gather(*(ask(node) for node in topology.nodes if node != me))
        if (verdict := lacks_state(me, topology, findings)) is not None:
            return verdict
        await asyncio.sleep(pause_s)
        timeout_s, pause_s = min(2 * timeout_s, ASK_TIMEOUT_MAX_S), min(2 * pause_s, PAUSE_MAX_S)
