"""Writes into the action log what the site sees happen to the bank, whoever has done it."""

import asyncio
import logging
from typing import Any, Final

from bankweb.identity import action_log
from bankweb.identity.action_words import deed_of
from bankweb.identity.models import Action
from bankweb.orchestration.bank import topology
from bankweb.orchestration.node_connections import Listener, connections
from bankweb.tasks import start
from consensus.protocol.topology import Topology
from consensus.protocol.types import NodeId

_log = logging.getLogger(__name__)

ACTOR: Final = "the site"
LOST_AFTER_S = 3.0
"""How long a node must stay away to count as lost. A site that stops is gone by then, and logs nothing."""
RETRY_S: Final = 0.5


class Happenings(Listener):
    """Logs how the bank changes while the site runs. What the site finds at its start is no news."""

    def __init__(self) -> None:
        self._lost: dict[NodeId, int] = {}
        """The life of each lost node."""
        self._bank = ""
        self._known: Topology | None = None
        """The bank's topology, once the nodes have told it. The site's file may be stale, or have plans."""
        self._incarnation = 0

    def on_disconnect(self, node: NodeId) -> None:
        start(self._log_if_lost(node))

    async def _log_if_lost(self, node: NodeId) -> None:
        await asyncio.sleep(LOST_AFTER_S)
        if node in topology().nodes and node not in self._lost and not connections().is_up(node):
            self._lost[node] = connections().nodes[node].life
            await _record("saw-node-lost", node=node, host=topology().nodes[node].host)

    def on_connect(self, node: NodeId) -> None:
        if self._lost.pop(node, None) == connections().nodes[node].life:
            start(_record("saw-node-back", node=node))

    def on_report(self, node: NodeId, status: dict[str, Any], *_: object) -> None:
        if status.get("bank", "") not in ("", self._bank):
            self._bank, self._known = status["bank"], None
            start(self._look_at_bank())
        elif self._known and status.get("incarnation", 0) > self._incarnation:
            self._incarnation = status["incarnation"]
            start(self._log_beginning(self._incarnation))

    async def _look_at_bank(self) -> None:
        await connections().follow_topology()
        self._known, self._incarnation = topology(), max(1, connections().incarnation)

    def on_topology(self) -> None:
        if self._known:
            start(_log_changes(self._known, topology()))
            self._known = topology()

    async def _log_beginning(self, incarnation: int) -> None:
        while self._incarnation == incarnation:
            for node in connections().connected():
                reply = await connections().ask(node, "origin")
                if reply and reply["incarnation"] == incarnation and reply["origin"]:
                    command = "saw-restore" if reply["origin"]["ancestors"] else "saw-reset"
                    return await _record(command, incarnation=incarnation)
            await asyncio.sleep(RETRY_S)
        return None


async def _log_changes(before: Topology, after: Topology) -> None:
    for cluster in after.listed:
        if cluster.nodes and cluster.id not in before.listed_by_id:  # one without nodes is from a backup
            await _record("saw-cluster-added", cluster=cluster.id)
    for cluster in after.retired:
        if cluster.id in before.cluster_by_id:
            await _record("saw-cluster-retired", cluster=cluster.id, into=cluster.retired_into)
    for node in after.nodes.values():
        if node.life > before.nodes.get(node.id, node).life:
            await _record("saw-node-replaced", node=node.id, host=node.host)


async def _record(command: str, **arguments: Any) -> None:
    _log.info("%s %s", ACTOR, deed_of(Action(command=command, arguments=arguments)))
    await action_log.record(ACTOR, command, arguments, "ok")
